//! Sums that carry their sensitivity. A node's noise can be added to nothing else.
//!
//! A [`BoundedSum`] comes from the [`Accumulator`], [`BoundedSum::count`], [`BoundedSum::from_agency_update`], or a
//! constructor in `fast_paths.rs`. Its values cannot be edited, and each operation on it derives the new bound. This module is
//! independent of tables, models and jobs.

mod accumulator;
mod bound;
mod contribution;
mod fast_paths;
mod quantised;
#[cfg(test)]
mod tests;

pub use self::accumulator::Accumulator;
pub use self::bound::{Bound, NORM_SLACK};
pub use self::contribution::{Contribution, sum_squares};
pub use self::quantised::QuantisedSum;
use crate::clip::clip_in_place;

/// An agency's sum before noise, with the L2 distance by which one privacy unit can move it.
#[derive(Clone, PartialEq)]
pub struct BoundedSum {
    values: Vec<f64>,
    /// The bound in exact arithmetic. A release's `float_error` covers the rounding.
    bound: f64,
    /// The statistic of adaptive clipping: +1/2 for each unit within the clip norm, and -1/2 for each other unit.
    centred_count: f64,
}

impl BoundedSum {
    fn new(values: Vec<f64>, bound: f64) -> Self {
        Self { values, bound, centred_count: 0.0 }
    }

    /// Returns zeros, which depend on no record.
    pub fn zeros(length: usize) -> Self {
        Self::new(vec![0.0; length], 0.0)
    }

    /// Returns the number of `units`, in which each privacy unit is listed at most once.
    pub fn count<Unit>(units: &[Unit]) -> Self {
        Self::new(vec![units.len() as f64], 1.0)
    }

    /// Wraps values for a round without noise. Noise refuses them.
    pub fn unbounded(values: Vec<f64>) -> Self {
        Self::new(values, f64::INFINITY)
    }

    /// Clips the update of an agency that is itself the privacy unit. Also returns whether the update is finite; if it is
    /// not, the sum is zero.
    pub fn from_agency_update(mut values: Vec<f64>, clip_norm: f64) -> (Self, bool) {
        let norm = clip_in_place(&mut values, clip_norm);
        let centred_count = if norm <= clip_norm { 0.5 } else { -0.5 };
        (Self { values, bound: clip_norm, centred_count }, norm.is_finite())
    }

    /// Whether more of the sum's units have exceeded the clip norm than not. In a private job, this must not leave the agency.
    pub fn is_mostly_clipped(&self) -> bool {
        self.centred_count < 0.0
    }

    /// Turns a sum over `records` into their mean, clipped as one contribution, for an agency that is itself the privacy
    /// unit.
    #[must_use]
    pub fn into_agency_mean(self, records: usize) -> Self {
        let mean: Vec<f64> = self.values.iter().map(|sum| sum / records.max(1) as f64).collect();
        let mut agency = Accumulator::new(mean.len(), Bound::inclusive(self.bound));
        agency.add(|out| out.add_all(&mean));
        agency.finish()
    }

    /// Multiplies the sum by a public factor.
    #[must_use]
    pub fn scaled(mut self, factor: f64) -> Self {
        if factor != 1.0 {
            self.values.iter_mut().for_each(|value| *value *= factor);
        }
        Self { bound: self.bound * factor.abs(), ..self }
    }

    /// Appends another sum over the same units. The coordinates are separate, so the squared bounds add up.
    #[must_use]
    pub fn followed_by(mut self, other: &Self) -> Self {
        // A model-sized vector would otherwise double its capacity.
        self.values.reserve_exact(other.values.len());
        self.values.extend(&other.values);
        Self { bound: sum_squares(&[self.bound, other.bound]).sqrt(), ..self }
    }

    /// Appends zeros until the sum has at least `length` values.
    #[must_use]
    pub fn padded_to(mut self, length: usize) -> Self {
        self.values.resize(self.values.len().max(length), 0.0);
        self
    }

    /// Returns the values, which must not leave the agency in a private job.
    pub fn values(&self) -> &[f64] {
        &self.values
    }

    /// Like [`Self::values`], without a copy.
    pub fn into_values(self) -> Vec<f64> {
        self.values
    }
}

impl std::fmt::Debug for BoundedSum {
    /// Omits the values, because they depend on records.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BoundedSum").field("bound", &self.bound).finish_non_exhaustive()
    }
}
