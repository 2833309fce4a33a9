//! Public bounds on how much floating-point summation can increase sensitivity, for one trainer call and for a node's
//! sum over its whole table.
//!
//! The bounds depend only on the number of records and on how sums are partitioned, never on the data. Throughout, C is
//! the clip norm and a unit is a privacy unit.

use crate::batch::{MICROBATCH, SUM_GROUP_ROWS};
use crate::numerics::clipping::MIN_NORM_FRACTION;

/// Returns the relative increase eta in the sensitivity of a sum of at most `max_records` clipped records. For two
/// batches that differ in one record, the computed sums differ by at most `C * (1 + eta)` in L2 norm.
///
/// # Derivation
/// Let `x_i` be the exact product of a record's rounded gradient factors (each layer's output gradient and input) and
/// clip factor. Then `||x_i|| <= C`, because the norm is rounded up by more than its rounding error (see
/// [`crate::numerics::clipping`]). `x_i` is the same in both batches, because a record's gradient is bitwise
/// independent of other records. Each coordinate is a sum of at most m = `max_records` terms, each of which undergoes
/// at most `k = MICROBATCH + ceil(m / MICROBATCH) + 4` roundings. In any order, and with or without fused multiply-add,
/// its error is at most `gamma_k * sum_i |x_i|` with `gamma_k = k u / (1 - k u)` and `u = 2^-53` (Higham, *Accuracy and
/// Stability of Numerical Algorithms*, section 4.2). In L2 norm that is at most `gamma_k * m * C`. Both sums may have
/// this error, so `eta = 2 m gamma_k`. The factor m is necessary, because changing one record may change the rounding
/// of every other (Casacuberta et al. 2022, "Widespread Underestimation of Sensitivity in Differentially Private
/// Libraries").
///
/// The result is rounded up. It is 6.7e-10 at ten thousand and 2.4e-4 at 2^24 records.
pub fn float_error(max_records: usize) -> f64 {
    let records = max_records.max(1) as f64;
    let depth = (MICROBATCH + max_records.div_ceil(MICROBATCH) + 4) as f64;
    2.0 * records * gamma(depth) * (1.0 + 1e-9)
}

/// As [`float_error`], for units of several records that are summed before they are clipped: at most
/// `max_units` units that have at most `max_records` records together.
///
/// # Derivation
/// A unit's records are not summed separately: each enters the sum with the unit's clip factor f, so a term is
/// `f g_i a_i`, with output gradient `g_i` and layer input `a_i`, and the terms of one unit may cancel. Their sum has a
/// norm of at most C, because the factor comes from an upper bound on the norm that allows for rounding error (see
/// [`ClipNorm::factor_of_sum`](crate::numerics::clipping::ClipNorm::factor_of_sum)); but the summation error grows with
/// A, the sum of the records' gradient norms. That error remains bounded because the factor also keeps
/// `f A <= C / MIN_NORM_FRACTION`. Hence, with m units, `gamma_k * m * C / MIN_NORM_FRACTION` bounds the error of one
/// sum, and `eta = 2 m gamma_k / MIN_NORM_FRACTION`. Units are packed into microbatches in order, as many as fit, so
/// any two consecutive microbatches hold more than [`MICROBATCH`] records together. A caller that splits its records
/// into groups of several microbatches also fills each group with as many units as fit. Therefore
/// `k = MICROBATCH + 2 ceil(records / MICROBATCH) + 64` roundings suffice.
///
/// The result is 1.3e-4 for a million units of one record each, and 2.7e-6 for ten thousand persons with a hundred
/// thousand records.
pub fn unit_float_error(max_units: usize, max_records: usize) -> f64 {
    let units = max_units.max(1) as f64;
    let depth = (MICROBATCH + 2 * max_records.div_ceil(MICROBATCH) + 64) as f64;
    2.0 * units * gamma(depth) / MIN_NORM_FRACTION * (1.0 + 1e-9)
}

/// As [`float_error`], for a node's sum over its whole table, with any privacy unit, trainer and operation. At most
/// `max_records` records are summed in groups of at most [`SUM_GROUP_ROWS`] (`GROUP` below), and the group sums are
/// then added sequentially.
///
/// # Derivation
/// A group ends when the next unit, of at most [`MICROBATCH`] records, does not fit. So there are at most
/// `ceil(records / (GROUP - MICROBATCH))` groups. Let `K` be that number plus 64 for the microbatches within a group;
/// `K` bounds the number of additions that follow a microbatch's sum. By [`float_error`]'s argument, a one-record unit
/// adds an error of at most `gamma_(GROUP + K) C`, in whatever order its group is summed. In a unit of several records,
/// terms may cancel, and their norms add up to at most `C / MIN_NORM_FRACTION` (see [`unit_float_error`]). They cancel
/// within one microbatch, however, and later additions involve only sums of whole units, each of norm at most C. Such a
/// unit therefore adds an error of at most `gamma_(MICROBATCH / MIN_NORM_FRACTION + K) C`
/// (`j gamma_k + gamma_l <= gamma_(j k + l)`: Higham, lemma 3.3), and each of its records accounts for at most half of
/// that error, because the unit has at least two records. Hence `eta = 2 records gamma_k`, where k is the larger of
/// `GROUP + K` and `(MICROBATCH / MIN_NORM_FRACTION + K) / 2`.
///
/// The bound grows as the squared record count divided by [`SUM_GROUP_ROWS`], rather than by [`MICROBATCH`]. It is
/// 1.9e-6 at a million records, and 2.1e-4 at 50 * 2^20.
pub fn table_float_error(max_records: usize) -> f64 {
    let records = max_records.max(1);
    let outer_depth = outer_depth(records);
    let single_record_depth = SUM_GROUP_ROWS as f64 + outer_depth;
    let multi_record_depth = (MICROBATCH as f64 / MIN_NORM_FRACTION + outer_depth) / 2.0;
    2.0 * records as f64 * gamma(single_record_depth.max(multi_record_depth)) * (1.0 + 1e-9)
}

/// As [`table_float_error`], for at most `max_units` documents or persons, of each of which a round uses at most
/// `max_windows` windows, and no more than [`MICROBATCH`].
///
/// # Derivation
/// [`table_float_error`] derives the error that one unit adds, and here it is multiplied by the number of units instead
/// of being divided among their records. The number of windows affects only `K`.
///
/// The bound is 1.6e-4 at 3 * 2^20 units of 256 windows, and 1.9e-4 at 2^24 units of 8 windows.
pub fn document_float_error(max_units: usize, max_windows: usize) -> f64 {
    let units = max_units.max(1);
    let inner_depth = (MICROBATCH as f64 / MIN_NORM_FRACTION).max(SUM_GROUP_ROWS as f64);
    let depth = inner_depth + outer_depth(units.saturating_mul(max_windows));
    2.0 * units as f64 * gamma(depth) * (1.0 + 1e-9)
}

/// Returns `K` of [`table_float_error`].
fn outer_depth(records: usize) -> f64 {
    (records.div_ceil(SUM_GROUP_ROWS - MICROBATCH) + 64) as f64
}

/// `gamma_k = k u / (1 - k u)` with `u = 2^-53`.
fn gamma(depth: f64) -> f64 {
    const UNIT_ROUNDOFF: f64 = f64::EPSILON / 2.0;
    depth * UNIT_ROUNDOFF / (1.0 - depth * UNIT_ROUNDOFF)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tributary_data::Dataset;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

    #[test]
    fn the_bound_grows_and_stays_small_where_it_is_used() {
        assert!(float_error(1) > 0.0 && float_error(1) < 1e-12);
        assert!(float_error(10_000) < 1e-9);
        assert!(float_error(1_000_000) < 1e-6);
        assert!(float_error(1 << 24) < 3e-4);
        let bounds = [1, 100, 10_000, 1_000_000, 1 << 24].map(float_error);
        assert!(bounds.windows(2).all(|w| w[0] < w[1]));
    }

    #[test]
    fn unit_bound_exceeds_the_record_bound_but_stays_small() {
        assert!(unit_float_error(1 << 20, 1 << 20) < 1.3e-4);
        assert!(unit_float_error(10_000, 100_000) < 2.7e-6);
        assert!(unit_float_error(100, 100) > float_error(100));
        assert!(unit_float_error(0, 0) > 0.0);
    }

    #[test]
    fn units_whose_records_cancel_stay_within_the_bound() {
        // Each unit has two large opposite terms, within what the clip factor permits, and one term of norm up to 1. A
        // tiny first unit changes the rounding of all later additions.
        let clip = 1.0;
        let cancelling_term = clip / MIN_NORM_FRACTION / 2.0;
        let sum = |first_term: f64| {
            let mut total = first_term;
            for block in 0..16 {
                let mut block_sum = 0.0;
                // 85 units of three records fill one microbatch of 256 records.
                for i in 0..85 {
                    let contribution = 1.0 - f64::from(block * 85 + i) * 1e-5;
                    block_sum += cancelling_term / 3.0;
                    block_sum += contribution / 7.0;
                    block_sum -= cancelling_term / 3.0;
                }
                total += block_sum;
            }
            total
        };
        let mut max_error = 0.0f64;
        for i in 1..2000 {
            let first_term = f64::from(i) * 1e-13;
            max_error = max_error.max(((sum(first_term) - sum(0.0)) - first_term).abs());
        }
        let bound = unit_float_error(16 * 85 + 1, 3 * 16 * 85 + 1);
        assert!(max_error > 0.0 && max_error <= bound, "{max_error} {bound}");
    }

    #[test]
    fn the_worst_rounding_that_a_search_finds_stays_within_the_bound() {
        // A tiny record in front shifts the rounding of every later term of a running sum.
        let terms: Vec<f64> = (0..4096).map(|i| 1.0 - f64::from(i) * 1e-5).collect();
        let sum = |first_term: f64| {
            let mut total = first_term;
            for block in terms.chunks(MICROBATCH) {
                total += block.iter().sum::<f64>();
            }
            total
        };
        let mut max_error = 0.0f64;
        for i in 1..2000 {
            let first_term = f64::from(i) * 1e-13;
            max_error = max_error.max(((sum(first_term) - sum(0.0)) - first_term).abs());
        }
        assert!(max_error > 0.0 && max_error <= float_error(4097));
    }

    #[test]
    fn bound_for_fifty_million_records_is_within_the_planned_error() {
        assert!(table_float_error(50 << 20) <= tributary_job::plan::FLOAT_ERROR);
        assert!(table_float_error(1 << 20) < 2e-6);
        let bounds = [1, 100, 10_000, 1_000_000, 50_000_000].map(table_float_error);
        assert!(bounds.windows(2).all(|w| w[0] < w[1]));
        // One trainer call sums at most one group of `SUM_GROUP_ROWS` records, and the bound for that call must not
        // exceed `table_float_error`.
        for records in [1, 256, 257, SUM_GROUP_ROWS] {
            assert!(float_error(records) <= table_float_error(records), "{records}");
        }
    }

    /// Prepending a record shifts the position of every other record in the summation blocks.
    #[test]
    fn extra_record_changes_statistics_within_the_rounding_bound() {
        let numeric = FeatureSpec::numeric("a", -1.0, 1.0, Transform::Identity);
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
        let rows = 3 * SUM_GROUP_ROWS + 300;
        let cell = |i: usize| (i as f64 * 0.377).sin();
        let text: String = (0..rows).map(|i| format!("{},1\n", cell(i))).collect();
        let data = Dataset::read_csv(format!("a,y\n{text}").as_bytes(), &spec).unwrap();
        let all: Vec<u32> = (0..rows as u32).collect();
        let sum_with = data.statistics_contribution(&all);
        let (sum_without, contribution) =
            (data.statistics_contribution(&all[1..]), data.statistics_contribution(&all[..1]));
        let rounding_error = sum_with
            .iter()
            .zip(&sum_without)
            .zip(&contribution)
            .map(|((a, b), contribution)| (a - b - contribution).powi(2));
        let rounding_error = rounding_error.sum::<f64>().sqrt();
        // A record contributes three statistics, each at most 1 in magnitude, so its norm is at most `sqrt(3)`.
        assert!(rounding_error <= 3f64.sqrt() * table_float_error(rows), "{rounding_error}");
        assert_eq!(sum_with[0], rows as f64);
    }

    /// Returns a multiple of 2^-52 in `[-1, 1]`, which `exact` can sum without rounding. `state` is that of a linear
    /// congruential generator. The result can be negative only if `cancels` is set.
    fn term(state: &mut u64, cancels: bool) -> f64 {
        *state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let size = (*state >> 12) as f64 / (1_u64 << 52) as f64;
        if cancels && (*state >> 11) & 1 == 1 { -size } else { size }
    }

    /// Returns the exact sum of the terms, in units of 2^-52.
    fn exact(terms: &[f64]) -> i128 {
        terms.iter().map(|v| (v * (1_u64 << 52) as f64) as i128).sum()
    }

    /// Sums units of `length` records as a node does: by microbatch, then by group.
    /// Each partial sum is rounded to f64.
    fn in_groups(terms: &[f64], length: usize) -> f64 {
        let (group, block) = (SUM_GROUP_ROWS / length * length, MICROBATCH / length * length);
        let group_sum = |terms: &[f64]| -> f64 {
            terms.chunks(block).map(|block| block.iter().sum::<f64>()).sum()
        };
        terms.chunks(group).map(group_sum).sum()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// For any terms and signs, one more record changes the computed sum by at most its own value plus the bound.
        #[test]
        fn no_record_moves_a_sum_by_more_than_itself_and_the_bound(seed in any::<u64>(),
            records in 2usize..60_000, cancels in any::<bool>(), shrink_bits in 0u32..50) {
            let mut state = seed;
            let mut terms: Vec<f64> = (0..records).map(|_| term(&mut state, cancels)).collect();
            // A tiny first term changes the rounding of all others.
            terms[0] = (terms[0] * (1_u64 << (52 - shrink_bits)) as f64).round() / (1_u64 << 52) as f64;
            let (with, without) = (in_groups(&terms, 1), in_groups(&terms[1..], 1));
            let bound = table_float_error(records);
            prop_assert!((with - without - terms[0]).abs() <= bound, "{} {bound}", with - without);
            let error = (with * (1_u64 << 52) as f64) as i128 - exact(&terms);
            prop_assert!(error.unsigned_abs() as f64 / (1_u64 << 52) as f64 <= bound / 2.0);
        }

        /// Tests units whose records are as large as the clip factor permits and nearly cancel.
        #[test]
        fn units_that_cancel_stay_within_the_bound(seed in any::<u64>(), units in 2usize..20_000) {
            let mut state = seed;
            let mut terms = Vec::with_capacity(2 * units);
            for _ in 0..units {
                let value = term(&mut state, false) * (0.5 / MIN_NORM_FRACTION - 1.0);
                let rest = term(&mut state, true) / 64.0;
                terms.extend([value, rest - value]);
            }
            let (with, without) = (in_groups(&terms, 2), in_groups(&terms[2..], 2));
            let bound = table_float_error(terms.len());
            let first_unit_sum = terms[0] + terms[1];
            prop_assert!((with - without - first_unit_sum).abs() <= bound, "{} {bound}", with - without - first_unit_sum);
        }
    }
}
