//! Derives the privacy mechanism's parameters for a query.

use tributary_dp::{NoiseScope, ReleaseParameters};
use tributary_secagg::Thresholds;

use super::QuerySpec;
use crate::Rules;

impl QuerySpec {
    /// Returns the parameters of the query's single release (invocation of the privacy mechanism). `max_rows` is the
    /// largest of the agencies' declared record counts.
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
}
