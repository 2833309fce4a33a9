//! Checks the guarantees that the sensitivity bound relies on.

use tributary_training::batch::MICROBATCH;
use tributary_training::float_error;
use tributary_training::trainer::TrainerError;

use super::fixtures::{Random, cases, distance, norm};
use super::{SuiteConfig, is_full_test_run};

/// Relative tolerance by which one record's gradient norm may exceed the clip norm.
const NORM_SLACK: f64 = 1e-9;

/// Checks the norm bound for single records and for batches, both with extreme features and model parameters.
pub(super) fn no_contribution_exceeds_the_clip_norm(config: &SuiteConfig<'_>) {
    const EXTREME_VALUES: [f32; 12] =
        [0.0, -0.0, 1e-45, -1e-40, 1.0, -1.0, 6.0, 1e10, -1e19, 3e38, f32::NAN, f32::INFINITY];
    const MODERATE_VALUES: [f32; 4] = [0.0, 1.0, -6.0, 1e4];
    // The factors by which the model's parameters are multiplied.
    const SCALES: [f32; 6] = [0.0, 1e-30, 1.0, 1e3, 1e20, 3e38];
    let mut random = Random::new(4);
    for mut case in cases(config) {
        let initial = case.parameters.clone();
        for (trial, scale) in SCALES.iter().cycle().take(24).enumerate() {
            case.parameters = initial.iter().map(|v| v * scale).collect();
            let feature_values: &[f32] =
                if trial % 2 == 0 { &EXTREME_VALUES } else { &MODERATE_VALUES };
            let mut records = case.random_records(12, 1.0, trial as u64);
            records.values.iter_mut().for_each(|v| *v = random.pick(feature_values));
            let clip = random.pick(&[1e-6, 0.3, 1.0, 1e5]);
            for i in 0..records.len() {
                let gradient_norm = norm(&case.clipped_sum(&records.select([i]), clip));
                assert!(
                    gradient_norm <= clip * (1.0 + NORM_SLACK),
                    "a record contributed a gradient of norm {gradient_norm}, which exceeds the clip norm {clip}"
                );
            }
            let bound = records.len() as f64 * clip * (1.0 + float_error(records.len()));
            assert!(
                norm(&case.clipped_sum(&records, clip)) <= bound,
                "the norm of a batch's sum exceeds the bound that clipping implies"
            );
        }
    }
}

/// Adding or removing a record at any position changes the sum by at most `clip_norm * (1 + eta)`, where eta is the
/// rounding error bound `float_error`.
pub(super) fn one_record_moves_the_sum_by_at_most_the_clip_norm(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        for (clip, scale) in [(1e-3, 2.0), (0.5, 1e3), (1e4, 2.0)] {
            let records = case.random_records(270, scale, 5);
            let full_sum = case.clipped_sum(&records, clip);
            // Positions 255 and 256 are on either side of the boundary between two microbatches.
            for removed in [0, 1, 130, 255, 256, 269] {
                let rest = records.select((0..records.len()).filter(|i| *i != removed));
                let change = distance(&full_sum, &case.clipped_sum(&rest, clip));
                let bound = clip * (1.0 + NORM_SLACK) * (1.0 + float_error(records.len()));
                assert!(
                    change <= bound,
                    "record {removed} moved the sum by {change}, but the clip norm is {clip}"
                );
            }
        }
    }
}

/// A record's contribution is bit-identical alone, at every position, and among any other records.
///
/// To isolate that contribution, the other records are chosen to contribute exact zeros: they are NaN, or are predicted
/// correctly with a probability of exactly 0 or 1.
pub(super) fn bits_do_not_depend_on_other_records(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(3, 2.0, 6);
        let nan_records = case.constant_records(MICROBATCH + 40, f32::NAN);
        let saturated = case.saturated_records(MICROBATCH + 40);
        let record_count = if is_full_test_run() { records.len() } else { 1 };
        for i in 0..record_count {
            let single_record = records.select([i]);
            for clip in [1e-2, 1e3] {
                let expected = case.clipped_sum(&single_record, clip);
                assert!(norm(&expected) > 0.0, "the test record must have a nonzero gradient");
                for neighbours in [&nan_records, &saturated] {
                    for position in batch_positions() {
                        let mut mixed_batch = neighbours.clone();
                        mixed_batch.replace_record(position, &records, i);
                        assert!(
                            case.clipped_sum(&mixed_batch, clip) == expected,
                            "position {position}: other records changed the bits of a record's gradient"
                        );
                    }
                }
            }
            let expected = case.predicted_bits(&single_record, 0);
            let mut mixed_batch = case.random_records(MICROBATCH, 2.0, 7);
            for position in 0..MICROBATCH {
                mixed_batch.replace_record(position, &records, i);
            }
            let predicted = case.predict(&mixed_batch);
            let bits: Vec<u32> = predicted.iter().map(|p| p.to_bits()).collect();
            assert!(
                bits.chunks_exact(expected.len()).all(|row| row == expected),
                "the position in the batch changed a prediction's bits"
            );
            let mut mixed_batch = case.random_records(MICROBATCH + 40, 2.0, 8);
            mixed_batch.replace_record(77, &records, i);
            assert_eq!(
                case.predicted_bits(&mixed_batch, 77),
                expected,
                "other records changed a prediction's bits"
            );
        }
    }
}

/// Returns batch positions on both sides of every likely SIMD and tile boundary, and some in a second microbatch. A short
/// run takes every third one.
fn batch_positions() -> impl Iterator<Item = usize> {
    let borders = [0, 1, 2, 3, 4, 5, 7, 8, 11, 12, 15, 16, 23, 24, 31, 32, 47, 48, 63, 64];
    borders
        .into_iter()
        .chain([95, 100, 127, 128, 191, 192, 239, 240, 250, 251, 252, 253, 254, 255])
        .chain([256, 257, 279, 295])
        .step_by(if is_full_test_run() { 1 } else { 3 })
}

/// Non-finite features, labels or parameters make a record contribute zeros. Such a record is counted in `non_finite`,
/// and does not affect other records.
pub(super) fn non_finite_records_contribute_exact_zeros(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let width = case.inputs;
        let good = case.random_records(20, 2.0, 10);
        let expected = case.clipped_sum(&good, 0.5);
        // A network that predicts features reads NaN as a missing value.
        let accepts_nan = case.model.family().targets_are_features();
        if accepts_nan {
            for at in [0, width - 1] {
                let mut record = good.select([3]);
                record.values[at] = f32::NAN;
                let gradient_norm = norm(&case.clipped_sum(&record, 1e-3));
                assert!(
                    gradient_norm.is_finite() && gradient_norm <= 1e-3 * (1.0 + NORM_SLACK),
                    "a record with a missing value contributed a gradient of norm {gradient_norm}"
                );
            }
        }
        for poison in
            [f32::INFINITY, f32::NEG_INFINITY].into_iter().chain((!accepts_nan).then_some(f32::NAN))
        {
            let mut records = good.select((0..20).chain([3, 4]));
            records.values[20 * width] = poison;
            records.set_label(21, f32::NAN);
            let parameters = &case.parameters;
            let total = case.trainer.clipped_gradient_sum(parameters, &records.batch(), 0.5);
            let total = total.expect("non-finite values should not cause an error with clipping");
            assert_eq!(total.non_finite, 2, "must count non-finite records but not padding rows");
            assert!(total.sum == expected, "non-finite records must contribute exact zeros");
            let unclipped = case.trainer.gradient_sum(parameters, &records.batch());
            assert_eq!(
                unclipped,
                Err(TrainerError::NonFinite),
                "without clipping, a non-finite record must be an error"
            );
        }
        case.parameters[0] = f32::NAN;
        let total = case.trainer.clipped_gradient_sum(&case.parameters, &good.batch(), 0.5);
        let total = total.expect("non-finite values should not cause an error with clipping");
        assert_eq!(
            total.non_finite,
            good.len(),
            "a NaN parameter must make every record non-finite"
        );
        assert!(total.sum.iter().all(|v| *v == 0.0), "a NaN parameter must give exact zeros");
    }
}
