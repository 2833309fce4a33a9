//! Derives the privacy mechanism's parameters for a query.

use tributary_dp::{NoiseScope, ReleaseParameters};
use tributary_secagg::Thresholds;

use super::QuerySpec;
use crate::Rules;

/// The sums have room for tables that have grown to this many times their declared size, where the integers allow it.
const MAX_GROWTH: u64 = 16;

/// Room never leaves an SQL query fewer steps for one row than this. With fewer, the row account, which has 0.24 of them, would
/// get much more noise or vanish.
const MIN_STEPS: u64 = 16;

/// The part of a 31-bit total that room may fill. The rest is for the noise.
const MAX_TOTAL: u64 = 7 << 28;

/// Room raises the sensitivity of an analysis by at most about this share, through its coarser rounding.
const MAX_ROUNDING_COST: f64 = 0.02;

impl QuerySpec {
    /// Returns the number of rows for which one agency's sums have room. `declared` is the largest declared record count.
    pub fn rows_with_room(&self, agencies: u16, declared: u64) -> u64 {
        let per_agency = MAX_TOTAL / u64::from(agencies.max(1));
        // A person can add more than 1 to a count of persons.
        let weight = u64::from(self.person_weight(Rules::FromVersion10));
        let wanted = declared.saturating_mul(MAX_GROWTH * weight);
        wanted.min(per_agency / MIN_STEPS).max(declared)
    }

    /// Like [`Self::rows_with_room`], for an analysis with `length` sums in a round. Rounding adds `sqrt(length)` steps to the
    /// sensitivity, and one row has `per_agency / rows` steps.
    pub fn analysis_rows_with_room(agencies: u16, declared: u64, length: usize) -> u64 {
        let per_agency = (MAX_TOTAL / u64::from(agencies.max(1))) as f64;
        let affordable = (MAX_ROUNDING_COST * per_agency / (length.max(1) as f64).sqrt()) as u64;
        declared.saturating_mul(MAX_GROWTH).min(declared.saturating_add(affordable))
    }

    /// Returns the parameters of the query's single release (invocation of the privacy mechanism). The sums of one
    /// agency have room for `max_rows` rows.
    pub fn release(
        &self,
        thresholds: &Thresholds,
        max_rows: u64,
        rules: impl Into<Rules>,
    ) -> ReleaseParameters {
        ReleaseParameters {
            clip_norm: self.norm(rules),
            // A query without a valid layout has nothing to release.
            dimension: self.vector_length(),
            noise_multiplier: self.noise_multiplier,
            sampling_rate: 1.0,
            cohort: thresholds.n,
            min_survivors: thresholds.u_min,
            colluders: thresholds.corrupt.max(1),
            float_error: 0.0,
            max_units_per_node: max_rows.max(1),
            noise: NoiseScope::Distributed,
            count_noise: None,
            compact: None,
            rounding: None,
            // Exact encoding means that privacy units contribute integers. Noise is still added.
            exact: true,
            apart: false,
            fallback_survivors: None,
            room: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_dp::Release;

    use super::super::tests::spec;
    use super::*;

    #[test]
    fn release_parameters_are_derived_from_the_query() {
        let spec = spec();
        let thresholds = Thresholds::solve(10, 0.2, 0.2, 3).unwrap();
        let derive = |spec: &QuerySpec| {
            Release::derive(&spec.release(&thresholds, 20_000, Rules::FromVersion10))
        };
        let release = derive(&spec).unwrap();
        // `COUNT(*), AVG(x)` needs three sums: the row count, the count of missing x, and the sum of x. A row changes
        // the first and one of the other two by at most 1 each, so the sensitivity is sqrt(2), rounded up.
        assert_eq!(release.parameters.dimension, 3);
        let norm = spec.norm(Rules::FromVersion10);
        assert!(norm > 2.0_f64.sqrt() && norm < 1.415);
        assert!(release.grid().unwrap().steps() >= 8192);
        assert!(derive(&QuerySpec { tables: Vec::new(), ..spec }).is_err());
    }

    #[test]
    fn room_to_grow_never_costs_the_row_account() {
        let query = spec().with_current_methods();
        let thresholds = Thresholds::solve(10, 0.2, 0.2, 3).unwrap();
        let derive = |rows| {
            Release::derive(&query.release(&thresholds, rows, Rules::FromVersion10)).unwrap()
        };
        for declared in [100, 3000, 700_000, 3_000_000, 20_000_000, 100_000_000] {
            let (before, after) = (derive(declared), derive(query.rows_with_room(10, declared)));
            let room = after.clamp as f64 / after.scale;
            assert!(
                room >= declared as f64 * if declared <= 700_000 { 16.0 } else { 1.0 },
                "{declared}: {room}"
            );
            assert!(after.scale >= before.scale.min(16.0), "{declared}: {}", after.scale);
        }
    }
}
