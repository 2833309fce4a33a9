//! Histograms of features and outcomes, which are collected before any tree is grown.

use tributary_data::Dataset;
use tributary_job::family::Trees;
use tributary_job::family::trees::bins;
use tributary_job::trees::Outcomes;

use super::binned::{BinnedTable, record_folds};
use super::sums::{FIXED_POINT_SCALE, to_fixed_point};
use crate::numerics::clipping::Weighting;
use crate::numerics::softmax;
use crate::selected_units::SelectedUnits;
use crate::survival::times::SurvivalTimes;

/// Clips the L2 norm of each privacy unit's vector of counts, and sums these vectors. The result starts with one count
/// per outcome. The counts of each column follow: a numeric column has one count per group of adjacent bins and one for
/// missing values, and a categorical column has one count per combination of fold, bin and outcome. Last come the count, sum
/// and sum of squares of a numeric label, or, for a survival label, the number of records last observed at each
/// interval boundary (a record between two boundaries is split between them) and the number of events in each interval.
///
/// In classification, the outcomes are the classes. A record with a numeric or survival label divides its count of 1
/// between a low and a high outcome. Records without a valid label are skipped.
pub(super) fn sum_counts(
    trees: &Trees,
    (kind, survival_times): (Outcomes, Option<&SurvivalTimes>),
    table: &Dataset,
    units: &SelectedUnits,
    weighting: Weighting,
) -> Vec<f64> {
    let binned_table = BinnedTable::from_table(trees, table);
    let (outcomes, counts_len) = (kind.count(), kind.statistics_counts(trees));
    let mut total = vec![0i64; counts_len + kind.moments()];
    let (mut unit_counts, mut touched_indices) = (vec![0.0; total.len()], Vec::new());
    let (column_weight, counts_per_numeric_column) =
        (kind.column_weight(trees), trees.numeric_column_counts());
    let (bins_per_count, folds) = (trees.bins_per_count(), record_folds(trees, table));
    for unit in 0..units.len() {
        for row in units.rows(unit) {
            let label = table.label(*row);
            let weighted_outcomes = match survival_times {
                Some(survival_times) => survival_times
                    .outcome_weights(label)
                    .map(|weights| vec![(0, weights[0]), (1, weights[1])]),
                None => outcome_weights(kind, table, *row),
            };
            let Some(weighted_outcomes) = weighted_outcomes else { continue };
            let mut add = |index: usize, value: f64| {
                unit_counts[index] += value;
                touched_indices.push(index);
            };
            weighted_outcomes
                .iter()
                .for_each(|(outcome, outcome_weight)| add(*outcome, *outcome_weight));
            let mut start = outcomes;
            for (column, category_count) in trees.columns.iter().enumerate() {
                let bin = binned_table.bin(*row, column);
                // A category count of 0 marks a numeric column.
                if *category_count == 0 {
                    let is_missing = bin == bins(0) - 1;
                    add(
                        start
                            + if is_missing {
                                counts_per_numeric_column - 1
                            } else {
                                bin / bins_per_count
                            },
                        column_weight,
                    );
                    start += counts_per_numeric_column;
                } else {
                    let fold_count = trees.column_folds(*category_count).max(1);
                    let fold = usize::from(folds[*row as usize]) % fold_count;
                    let index = start + (fold * bins(*category_count) + bin) * outcomes;
                    weighted_outcomes.iter().for_each(|(outcome, outcome_weight)| {
                        add(index + outcome, column_weight * outcome_weight)
                    });
                    start += fold_count * bins(*category_count) * outcomes;
                }
            }
            // Add the count, sum and sum of squares of a scaled numeric label.
            for (cell, start) in table.label_cells(*row).iter().zip((counts_len..).step_by(3)) {
                let cell = f64::from(*cell);
                [1.0, cell, cell * cell]
                    .iter()
                    .zip(start..)
                    .for_each(|(value, index)| add(index, *value));
            }
            let follow_up_moments = survival_times
                .map(|survival_times| survival_times.moments(label))
                .unwrap_or_default();
            follow_up_moments.into_iter().for_each(|(index, value)| add(counts_len + index, value));
        }
        touched_indices.sort_unstable();
        touched_indices.dedup();
        let squared_norm =
            touched_indices.iter().map(|index| unit_counts[*index] * unit_counts[*index]).sum();
        let factor = weighting.factor(squared_norm).unwrap_or(0.0);
        for index in touched_indices.drain(..) {
            total[index] += to_fixed_point(factor * unit_counts[index]);
            unit_counts[index] = 0.0;
        }
    }
    total.iter().map(|fixed_point_sum| *fixed_point_sum as f64 / FIXED_POINT_SCALE).collect()
}

/// Returns the outcomes under which a record is counted, with weights that sum to 1. In classification, the record's
/// class gets all the weight. Otherwise the weight is divided between outcome 0 (low) and outcome 1 (high), and a
/// larger label gives more to outcome 1.
fn outcome_weights(kind: Outcomes, table: &Dataset, row: u32) -> Option<Vec<(usize, f64)>> {
    let scaled_label = table.label_cells(row).first().copied().map(f64::from);
    let high_outcome_weight = match kind {
        Outcomes::Classes(classes) => {
            return softmax::class(table.label(row), classes).map(|class| vec![(class, 1.0)]);
        }
        // Maps the scaled label from `[-1, 1]` to `[0, 1]`.
        Outcomes::Number => (scaled_label? + 1.0) / 2.0,
        Outcomes::Count(_) | Outcomes::Times(_) => scaled_label?,
    };
    Some(vec![(0, 1.0 - high_outcome_weight), (1, high_outcome_weight)])
}
