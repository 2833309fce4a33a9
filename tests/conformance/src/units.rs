//! Checks privacy units of several records: the gradients of a unit's records are summed, and this sum is clipped as a
//! whole and is independent of other units.

use tributary_training::batch::MICROBATCH;
use tributary_training::unit_float_error;

use super::SuiteConfig;
use super::fixtures::{Case, Random, Records, cases, distance, norm};

/// Relative tolerance by which one unit's gradient norm may exceed the clip norm.
const NORM_SLACK: f64 = 1e-9;

/// Returns random unit lengths that add up to `count` rows.
fn random_unit_lengths(count: usize, seed: u64) -> Vec<u32> {
    let mut random = Random::new(seed);
    let mut out = Vec::new();
    let mut remaining = count;
    while remaining > 0 {
        let length = random.pick(&[1, 1, 2, 3, 5, 16, 40]).min(remaining);
        out.push(length as u32);
        remaining -= length;
    }
    out
}

/// Returns the sum of each unit's gradients, which are computed one record at a time.
fn unit_gradients(case: &mut Case, records: &Records, lengths: &[u32]) -> Vec<Vec<f64>> {
    let mut next = 0;
    lengths
        .iter()
        .map(|length| {
            let mut sum = vec![0.0; case.parameters.len()];
            for i in next..next + *length as usize {
                let record_gradient = case.unclipped_sum(&records.select([i]));
                sum.iter_mut().zip(&record_gradient).for_each(|(s, g)| *s += g);
            }
            next += *length as usize;
            sum
        })
        .collect()
}

/// Compares the clipped sum of a batch that spans several microbatches with that of a naive loop. About half of the
/// units are clipped.
pub(super) fn a_unit_is_clipped_by_the_norm_of_its_sum(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(600, 2.0, 50);
        let lengths = random_unit_lengths(records.len(), 51);
        let gradients = unit_gradients(&mut case, &records, &lengths);
        let mut norms: Vec<f64> = gradients.iter().map(|g| norm(g)).collect();
        norms.sort_by(f64::total_cmp);
        let clip = norms[norms.len() / 2];
        let mut expected = vec![0.0; case.parameters.len()];
        for gradient in &gradients {
            let factor = (clip / norm(gradient)).min(1.0);
            expected.iter_mut().zip(gradient).for_each(|(e, g)| *e += factor * g);
        }
        let found = case.clipped_units(&records, &lengths, clip);
        assert_eq!(found.non_finite, 0);
        let error = distance(&found.sum, &expected);
        assert!(error <= 1e-6 * norm(&expected), "clipped sum of units: off by {error}");
        let as_records = case.clipped_sum(&records, clip);
        assert!(
            distance(&found.sum, &as_records) > 1e-3 * norm(&expected),
            "per-unit clipping must differ from per-record clipping"
        );
    }
}

/// Checks the norm bound for one unit at a time. The unit's records have extreme features, or gradients that nearly
/// cancel.
pub(super) fn no_unit_exceeds_the_clip_norm(config: &SuiteConfig<'_>) {
    const EXTREME_VALUES: [f32; 9] = [0.0, 1e-45, 1.0, -1.0, 6.0, 1e10, -1e19, 3e38, f32::NAN];
    for mut case in cases(config) {
        let classes = case.outputs.max(2);
        let initial = case.parameters.clone();
        let mut random = Random::new(52);
        for trial in 0..24 {
            let scale = random.pick(&[0.0, 1e-30, 1.0, 1.0, 1e3, 1e20]);
            case.parameters = initial.iter().map(|v| v * scale).collect();
            let length = random.pick(&[2, 3, 16, 100, MICROBATCH]);
            let clip = random.pick(&[1e-6, 0.3, 1.0, 1e5]);
            let mut records = case.random_records(length, random.pick(&[1.0, 1e4]), trial);
            if trial % 3 == 0 {
                let feature_values =
                    if trial % 2 == 0 { &EXTREME_VALUES[..] } else { &EXTREME_VALUES[..6] };
                records.values.iter_mut().for_each(|v| *v = random.pick(feature_values));
            } else {
                // Repeat one row with every label, so that the gradients nearly cancel.
                for i in 1..length {
                    let first = records.select([0]);
                    records.replace_record(i, &first, 0);
                    records.set_label(i, (i % classes) as f32);
                    records.values[i * records.width] += random.pick(&[0.0, 1e-3]);
                }
            }
            let found = norm(&case.clipped_units(&records, &[length as u32], clip).sum);
            assert!(
                found <= clip * (1.0 + NORM_SLACK),
                "a unit of {length} records contributed a gradient of norm {found}, but the clip norm is {clip}"
            );
        }
    }
}

/// Adding or removing a unit at any position changes the sum by at most `clip_norm * (1 + eta)`, where eta is the
/// rounding error bound `unit_float_error`. This holds although all later units shift to other positions and
/// microbatches.
pub(super) fn one_unit_moves_the_sum_by_at_most_the_clip_norm(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        for (clip, scale) in [(1e-3, 2.0), (0.5, 1e3)] {
            let records = case.random_records(400, scale, 53);
            let lengths = random_unit_lengths(records.len(), 54);
            let full_sum = case.clipped_units(&records, &lengths, clip).sum;
            for removed in [0, 1, lengths.len() / 2, lengths.len() - 1] {
                let start: usize = lengths[..removed].iter().map(|n| *n as usize).sum();
                let unit = start..start + lengths[removed] as usize;
                let rest = records.select((0..records.len()).filter(|i| !unit.contains(i)));
                let remaining_lengths: Vec<u32> =
                    [&lengths[..removed], &lengths[removed + 1..]].concat();
                let change =
                    distance(&full_sum, &case.clipped_units(&rest, &remaining_lengths, clip).sum);
                let eta = unit_float_error(lengths.len(), records.len());
                let bound = clip * (1.0 + NORM_SLACK) * (1.0 + eta);
                assert!(
                    change <= bound,
                    "unit {removed} moved the sum by {change}, but the clip norm is {clip}"
                );
            }
        }
    }
}

/// A unit's contribution is the same alone, at every position, and among any other units. The result is bit-identical
/// if only one of the unit's records has a nonzero gradient. Otherwise the result may differ by summation order, which
/// the rounding error bound `unit_float_error` covers.
pub(super) fn bits_do_not_depend_on_other_units(config: &SuiteConfig<'_>) {
    let clip_norms: &[f64] = if super::is_full_test_run() { &[1e-2, 1e3] } else { &[1e-2] };
    for mut case in cases(config) {
        // The other units contribute exact zeros: units with NaN features are left out, and saturated records, which
        // the model predicts exactly, have a zero gradient.
        let nan_records = case.constant_records(MICROBATCH + 40, f32::NAN);
        let saturated = case.saturated_records(MICROBATCH + 40);
        for (length, positions) in
            [(1, &[0, 5, 255][..]), (3, &[0, 1, 2, 7, 129, 253, 256]), (16, &[3, 240])]
        {
            let random_unit = case.random_records(length, 2.0, 55);
            let mut single_gradient_unit = saturated.select(0..length);
            single_gradient_unit.replace_record(length / 2, &random_unit, length / 2);
            for (unit, exact) in [(&single_gradient_unit, true), (&random_unit, length == 1)] {
                for &clip in clip_norms {
                    let expected = case.clipped_units(unit, &[length as u32], clip).sum;
                    assert!(norm(&expected) > 0.0, "the test unit must have a nonzero gradient");
                    let tolerance = if exact { 0.0 } else { 1e-12 * norm(&expected) };
                    for (others, position) in [&nan_records, &saturated]
                        .into_iter()
                        .flat_map(|o| positions.iter().map(move |s| (o, s)))
                    {
                        let mut mixed_batch = others.clone();
                        for i in 0..length {
                            mixed_batch.replace_record(position + i, unit, i);
                        }
                        let rows_after = mixed_batch.len() - position - length;
                        let mut units = random_unit_lengths(*position, 56);
                        units.push(length as u32);
                        units.extend(random_unit_lengths(rows_after, 57));
                        let found = case.clipped_units(&mixed_batch, &units, clip).sum;
                        let change = distance(&found, &expected);
                        assert!(
                            change <= tolerance,
                            "position {position}: other units changed a {length}-record unit's gradient by {change}"
                        );
                    }
                }
            }
        }
    }
}

/// One non-finite record zeroes its whole unit. The unit is counted once in `non_finite`, and other units are
/// unaffected.
pub(super) fn a_non_finite_record_zeroes_its_unit(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let good = case.random_records(20, 2.0, 58);
        let expected = case.clipped_units(&good, &[3, 1, 16], 0.5).sum;
        for bad_row in 0..4 {
            // Append the unit, so that the others keep their positions and summation order.
            let mut records = good.select((0..20).chain([7, 8, 9, 10]));
            if bad_row == 3 {
                records.set_label(20 + bad_row, f32::NAN);
            } else {
                records.values[(20 + bad_row) * records.width] = f32::INFINITY;
            }
            let found = case.clipped_units(&records, &[3, 1, 16, 4], 0.5);
            assert_eq!(found.non_finite, 1, "the non-finite unit must be counted once");
            assert!(
                found.sum == expected,
                "a unit with a non-finite record must contribute exact zeros"
            );
            let alone = case.clipped_units(&records.select(20..24), &[4], 0.5).sum;
            assert!(
                alone.iter().all(|v| *v == 0.0),
                "a batch with only a non-finite unit must give exact zeros"
            );
        }
    }
}

/// One-record units match the same records in a batch without unit lengths: exactly, or approximately if the trainer
/// has a separate code path for units.
pub(super) fn one_record_units_match_plain_records(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(MICROBATCH + 30, 2.0, 59);
        let units = vec![1; records.len()];
        let (by_unit, by_record) =
            (case.clipped_units(&records, &units, 0.3).sum, case.clipped_sum(&records, 0.3));
        let error = distance(&by_unit, &by_record);
        let tolerance = if config.single_path { 0.0 } else { 1e-5 * norm(&by_record) };
        assert!(error <= tolerance, "units of one record are off by {error}");
        let batch =
            tributary_training::Batch::with_units(records.batch().rows(), &records.labels, &units);
        let unclipped = case.trainer.gradient_sum(&case.parameters, &batch.expect("units"));
        assert!(
            unclipped.expect("the trainer should accept valid input")
                == case.unclipped_sum(&records)
        );
    }
}

/// A record of a multiclass model contributes exact zeros unless its label is a valid class index.
pub(super) fn invalid_class_labels_contribute_exact_zeros(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let classes = case.outputs;
        if classes < 2 {
            continue;
        }
        for label in [-1.0, 0.5, classes as f32, 1e30] {
            let mut records = case.random_records(3, 2.0, 60);
            let expected = case.clipped_sum(&records.select([0, 2]), 0.5);
            records.set_label(1, label);
            let last = case.clipped_sum(&records.select([0, 2, 1]), 0.5);
            assert!(last == expected, "label {label}");
            // A record that takes a later one's position defers it to the next batch, which reorders the sum in f64.
            let error = distance(&case.clipped_sum(&records, 0.5), &expected);
            let tolerance = if config.single_path { 0.0 } else { 4.0 * f64::EPSILON };
            assert!(error <= tolerance, "label {label} moves the sum by {error}");
        }
    }
}
