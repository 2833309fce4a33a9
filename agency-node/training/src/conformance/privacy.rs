//! Checks the guarantees that the sensitivity bound relies on.

use super::SuiteConfig;
use super::fixtures::{Random, cases, distance, norm};
use crate::batch::MICROBATCH;
use crate::numerics::float_error::float_error;
use crate::trainer::TrainerError;

/// Slack allowed on one record's norm.
const NORM_SLACK: f64 = 1e-9;

/// Checks the norm bound for single records and batches with extreme features and parameters.
pub(super) fn no_contribution_exceeds_the_clip_norm(config: &SuiteConfig<'_>) {
    const CELLS: [f32; 12] =
        [0.0, -0.0, 1e-45, -1e-40, 1.0, -1.0, 6.0, 1e10, -1e19, 3e38, f32::NAN, f32::INFINITY];
    const MILD: [f32; 4] = [0.0, 1.0, -6.0, 1e4];
    const SCALES: [f32; 6] = [0.0, 1e-30, 1.0, 1e3, 1e20, 3e38];
    let mut random = Random::new(4);
    for mut case in cases(config) {
        let initial = case.parameters.clone();
        for (round, scale) in SCALES.iter().cycle().take(24).enumerate() {
            case.parameters = initial.iter().map(|v| v * scale).collect();
            let cells: &[f32] = if round % 2 == 0 { &CELLS } else { &MILD };
            let mut records = case.random(12, 1.0, round as u64);
            records.values.iter_mut().for_each(|v| *v = random.pick(cells));
            let clip = random.pick(&[1e-6, 0.3, 1.0, 1e5]);
            for i in 0..records.len() {
                let length = norm(&case.clipped_sum(&records.select([i]), clip));
                assert!(
                    length <= clip * (1.0 + NORM_SLACK),
                    "a record contributed {length} under the clip norm {clip}"
                );
            }
            let bound = records.len() as f64 * clip * (1.0 + float_error(records.len()));
            assert!(norm(&case.clipped_sum(&records, clip)) <= bound, "a batch exceeded its bound");
        }
    }
}

/// Adding or removing a record at any position changes the sum by at most `C (1 + eta)`.
pub(super) fn one_record_moves_the_sum_by_at_most_the_clip_norm(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        for (clip, scale) in [(1e-3, 2.0), (0.5, 1e3), (1e4, 2.0)] {
            let records = case.random(270, scale, 5);
            let all = case.clipped_sum(&records, clip);
            for removed in [0, 1, 130, 255, 256, 269] {
                let rest = records.select((0..records.len()).filter(|i| *i != removed));
                let moved = distance(&all, &case.clipped_sum(&rest, clip));
                let bound = clip * (1.0 + NORM_SLACK) * (1.0 + float_error(records.len()));
                assert!(moved <= bound, "record {removed} moved the sum by {moved}, clip {clip}");
            }
        }
    }
}

/// A record's contribution is bit-identical alone, at every position, and among any other records.
///
/// To isolate it, the other records contribute exact zeros: they are NaN, or are predicted correctly with a probability
/// of exactly 0 or 1.
pub(super) fn bits_do_not_depend_on_other_records(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random(3, 2.0, 6);
        let broken = case.constant(MICROBATCH + 40, f32::NAN);
        let saturated = case.saturated_records(MICROBATCH + 40);
        // `cargo xtask test --all` also checks the remaining records.
        let record_count =
            if std::env::var_os("TRIBUTARY_ALL").is_some() { records.len() } else { 1 };
        for i in 0..record_count {
            let alone = records.select([i]);
            for clip in [1e-2, 1e3] {
                let expected = case.clipped_sum(&alone, clip);
                assert!(norm(&expected) > 0.0, "the record has a gradient");
                for neighbours in [&broken, &saturated] {
                    for slot in slots() {
                        let mut mixed_batch = neighbours.clone();
                        mixed_batch.replace_record(slot, &records, i);
                        assert!(
                            case.clipped_sum(&mixed_batch, clip) == expected,
                            "slot {slot}: neighbours changed the bits of a record's gradient"
                        );
                    }
                }
            }
            let expected = case.predicted_bits(&alone, 0);
            let mut mixed_batch = case.random(MICROBATCH, 2.0, 7);
            for slot in 0..MICROBATCH {
                mixed_batch.replace_record(slot, &records, i);
            }
            let predicted = case.predict(&mixed_batch);
            let bits: Vec<u32> = predicted.iter().map(|p| p.to_bits()).collect();
            assert!(
                bits.chunks_exact(expected.len()).all(|row| row == expected),
                "a slot changed a prediction's bits"
            );
            let mut mixed_batch = case.random(MICROBATCH + 40, 2.0, 8);
            mixed_batch.replace_record(77, &records, i);
            assert_eq!(case.predicted_bits(&mixed_batch, 77), expected, "neighbours changed bits");
        }
    }
}

/// Slots on both sides of every likely vector and tile border, and in a second microbatch.
fn slots() -> impl Iterator<Item = usize> {
    let borders = [0, 1, 2, 3, 4, 5, 7, 8, 11, 12, 15, 16, 23, 24, 31, 32, 47, 48, 63, 64];
    borders
        .into_iter()
        .chain([95, 100, 127, 128, 191, 192, 239, 240, 250, 251, 252, 253, 254, 255])
        .chain([256, 257, 279, 295])
}

/// Non-finite features, labels or parameters contribute zeros, are counted, and do not affect other records.
pub(super) fn non_finite_records_contribute_exact_zeros(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let width = case.inputs;
        let good = case.random(20, 2.0, 10);
        let expected = case.clipped_sum(&good, 0.5);
        for poison in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY] {
            let mut records = good.select((0..20).chain([3, 4]));
            records.values[20 * width] = poison;
            records.set_label(21, f32::NAN);
            let parameters = &case.parameters;
            let total = case.trainer.clipped_gradient_sum(parameters, &records.batch(), 0.5);
            let total = total.expect("a valid call");
            assert_eq!(total.non_finite, 2, "broken records are counted, padding is not");
            assert!(total.sum == expected, "broken records contribute exact zeros");
            let plain = case.trainer.gradient_sum(parameters, &records.batch());
            assert_eq!(plain, Err(TrainerError::NonFinite), "without clipping it is an error");
        }
        case.parameters[0] = f32::NAN;
        let total = case.trainer.clipped_gradient_sum(&case.parameters, &good.batch(), 0.5);
        let total = total.expect("a valid call");
        assert_eq!(total.non_finite, good.len(), "a broken model breaks every record");
        assert!(total.sum.iter().all(|v| *v == 0.0), "a broken model contributes exact zeros");
    }
}
