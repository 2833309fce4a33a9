//! Histograms of features and outcomes, which are collected before any tree is grown.

use tributary_data::Dataset;
use tributary_job::family::Trees;
use tributary_job::family::trees::{Outcomes, bins};

use super::binned::BinnedTable;
use super::sums::{FIXED_POINT_SCALE, to_fixed_point};
use crate::numerics::clipping::Weighting;
use crate::numerics::softmax;
use crate::selected_units::SelectedUnits;
use crate::survival::times::SurvivalTimes;

/// Sums clipped counts over units. The layout is: counts per outcome; per bin for each numeric column, or per bin and
/// outcome for each categorical one; then count, sum and sum of squares of a numeric label, or the follow-up moments of
/// a survival label.
///
/// Numeric and survival labels are split between two outcomes. Records without a valid label are skipped.
pub(super) fn sum_counts(
    trees: &Trees,
    (kind, times): (Outcomes, Option<&SurvivalTimes>),
    table: &Dataset,
    units: &SelectedUnits,
    weighting: Weighting,
) -> Vec<f64> {
    let codes = BinnedTable::from_table(trees, table);
    let (outcomes, counts_len) = (kind.count(), trees.statistics_counts(kind));
    let mut total = vec![0i64; counts_len + kind.moments()];
    let (mut unit_counts, mut touched) = (vec![0.0; total.len()], Vec::new());
    let (weight, number_counts) = (trees.column_weight(kind), trees.numeric_column_counts());
    let bins_per_count = trees.bins_per_count();
    for unit in 0..units.len() {
        for row in units.rows(unit) {
            let label = table.label(*row);
            let shares = match times {
                Some(times) => times
                    .outcomes(label)
                    .map(|unit_counts| vec![(0, unit_counts[0]), (1, unit_counts[1])]),
                None => outcome_weights(kind, table, *row),
            };
            let Some(shares) = shares else { continue };
            let mut add = |at: usize, value: f64| {
                unit_counts[at] += value;
                touched.push(at);
            };
            shares.iter().for_each(|(outcome, share)| add(*outcome, *share));
            let mut start = outcomes;
            for (column, values) in trees.columns.iter().enumerate() {
                let bin = codes.bin(*row, column);
                if *values == 0 {
                    let is_missing = bin == bins(0) - 1;
                    add(
                        start + if is_missing { number_counts - 1 } else { bin / bins_per_count },
                        weight,
                    );
                    start += number_counts;
                } else {
                    let at = start + bin * outcomes;
                    shares.iter().for_each(|(outcome, share)| add(at + outcome, weight * share));
                    start += bins(*values) * outcomes;
                }
            }
            for (cell, start) in table.label_cells(*row).iter().zip((counts_len..).step_by(3)) {
                let cell = f64::from(*cell);
                [1.0, cell, cell * cell]
                    .iter()
                    .zip(start..)
                    .for_each(|(value, at)| add(at, *value));
            }
            let follow_up_moments = times.map(|times| times.moments(label)).unwrap_or_default();
            follow_up_moments.into_iter().for_each(|(at, value)| add(counts_len + at, value));
        }
        touched.sort_unstable();
        touched.dedup();
        let squared = touched.iter().map(|at| unit_counts[*at] * unit_counts[*at]).sum();
        let factor = weighting.factor(squared).unwrap_or(0.0);
        for at in touched.drain(..) {
            total[at] += to_fixed_point(factor * unit_counts[at]);
            unit_counts[at] = 0.0;
        }
    }
    total.iter().map(|steps| *steps as f64 / FIXED_POINT_SCALE).collect()
}

/// Returns a record's outcomes with their weights, which sum to 1.
fn outcome_weights(kind: Outcomes, table: &Dataset, row: u32) -> Option<Vec<(usize, f64)>> {
    let number = table.label_cells(row).first().copied().map(f64::from);
    let high = match kind {
        Outcomes::Classes(classes) => {
            return softmax::class(table.label(row), classes).map(|class| vec![(class, 1.0)]);
        }
        Outcomes::Number => (number? + 1.0) / 2.0,
        Outcomes::Count(_) | Outcomes::Times(_) => number?,
    };
    Some(vec![(0, 1.0 - high), (1, high)])
}
