//! The constructors that take a bound on trust, for code that never forms a privacy unit's whole vector.
//!
//! An architecture test lists their callers, and `docs/trust/sensitivity.md` names the test that compares each with the
//! [`Accumulator`](super::Accumulator).

use rand_core::{CryptoRng, RngCore};

use super::{BoundedSum, QuantisedSum};
use crate::error::DpError;
use crate::mechanism::Release;

impl BoundedSum {
    /// Wraps a trainer's sum over `units` privacy units, of which `unclipped` were within `clip_norm`. For trees, the
    /// gradients are sums by leaf.
    pub fn trust_gradients(
        values: Vec<f64>,
        clip_norm: f64,
        unclipped: usize,
        units: usize,
    ) -> Self {
        Self { values, bound: clip_norm, centred_count: unclipped as f64 - units as f64 / 2.0 }
    }

    /// Wraps the histograms of a forest's statistics round, in which the trainer has clipped each unit to `clip_norm`.
    pub fn trust_tree_counts(values: Vec<f64>, clip_norm: f64) -> Self {
        Self::new(values, clip_norm)
    }

    /// Wraps the row account that the reader of queries has counted, in which each unit divides `weight` among the items.
    pub fn trust_query_account(values: Vec<f64>, weight: f64) -> Self {
        Self::new(values, weight)
    }
}

impl QuantisedSum {
    /// Clamps the sums of an SQL query, which are whole steps of the release's grid.
    pub fn trust_sql(mut values: Vec<i64>, release: &Release) -> Self {
        release.clamp_sums(&mut values);
        Self { values, is_within_sensitivity: release.parameters.exact }
    }
}

impl Release {
    /// Adds a fresh noise share to [`QuantisedSum::trust_sql`] and returns the lanes, for a simulated query.
    ///
    /// # Errors
    /// If the encoding is not exact, or there are not `dimension` sums.
    pub fn noisy_sums<R: RngCore + CryptoRng + ?Sized>(
        &self,
        sums: Vec<i64>,
        rng: &mut R,
    ) -> Result<Vec<u32>, DpError> {
        let noise = self.sampler()?.prepare(self.parameters.dimension, rng);
        Ok(crate::lanes::to_lanes(&noise.add_to(QuantisedSum::trust_sql(sums, self))?))
    }
}
