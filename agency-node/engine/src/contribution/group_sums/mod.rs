//! The summation that the fairness, direction and attribution rounds share. It applies the final model to each record,
//! and the calling round defines a record's contribution.

use tributary_dp::sum::{Accumulator, Bound};
use tributary_training::scoring::units::sum_scored_units;
use tributary_training::{LastLayer, Rows, Trainer, TrainerError};

use super::padding::ComputedRows;
use super::repair::{Repair, is_positive};
use super::{ContributionError, LocalSum, RoundInput};

/// A record with the model's prediction.
pub(super) struct PredictedRecord<'a> {
    /// The record's group for each sensitive attribute.
    pub(super) groups: &'a [u8],
    pub(super) label: bool,
    /// The inputs of the last layer, if the round needs them.
    pub(super) inputs: Vec<f32>,
    /// The predicted probability.
    pub(super) probability: f64,
    /// Whether the random subsampling of [`Repair`] keeps the record. Always true in a job without `[repair]`.
    pub(super) is_kept: bool,
}

/// Sums over the round's privacy units the `length` values that `add` computes from their records.
///
/// A unit with several records contributes the mean of its records' contributions, so the unit counts once. Clipping
/// the sum of those contributions instead would underweight people with a high predicted probability and bias every
/// rate.
///
/// # Errors
/// Returns the errors of `predict`.
pub(super) fn sum_units(
    input: &mut RoundInput<'_>,
    length: usize,
    predict: impl Fn(&mut dyn Trainer, Rows<'_>) -> Result<LastLayer, TrainerError>,
    add: impl Fn(&PredictedRecord<'_>, &mut [f64]),
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, state, job, .. } = *input;
    let repair = job.and_then(|(job, _)| Repair::from_spec(job.spec()));
    let sample = input.sample()?;
    let (units, mut features) = (input.rows_of(&sample), Vec::new());
    let score = |rows: &[u32]| {
        data.features(rows, &state.normalisation, &mut features);
        let predictions = predict(input.trainer, Rows::new(&features, data.input_width())?)?;
        let row_probabilities = rows.iter().zip(&predictions.probabilities).enumerate();
        let records = row_probabilities.map(|(i, (row, probability))| PredictedRecord {
            groups: data.groups(*row),
            label: is_positive(data, *row),
            inputs: predictions.inputs_of(i).to_vec(),
            probability: f64::from(*probability),
            is_kept: repair.is_none_or(|repair| repair.keeps(data, *row, input.rng)),
        });
        Ok(records.collect())
    };
    let sum = Accumulator::new(length, Bound::inclusive(operation.clip_norm()));
    let sum = sum_scored_units(sum, &units, 1, score, |records, out| {
        let (values, _) = out.dense(length, 0);
        records.iter().for_each(|record| add(record, values));
        if records.len() > 1 {
            values.iter_mut().for_each(|value| *value /= records.len() as f64);
        }
    })?;
    Ok(LocalSum { rows: ComputedRows::from_units(&units), ..sum.into() })
}

#[cfg(test)]
mod tests;
