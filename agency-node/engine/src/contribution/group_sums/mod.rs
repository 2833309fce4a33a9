//! The summation that the fairness, direction and attribution rounds share. It applies the final model to each record,
//! and the calling round defines a record's contribution.

use tributary_training::{LastLayer, Rows, Trainer, TrainerError};

use super::gradients::{UnitChunk, chunk_units};
use super::repair::{Repair, is_positive};
use super::{ContributionError, LocalSum, RoundInput};

/// A record with the model's prediction.
pub(super) struct PredictedRecord<'a> {
    /// The record's group for each sensitive attribute.
    pub(super) groups: &'a [u8],
    pub(super) label: bool,
    /// The inputs of the last layer, if the round needs them.
    pub(super) inputs: &'a [f32],
    /// The predicted probability.
    pub(super) probability: f64,
    /// Whether the random subsampling of [`Repair`] keeps the record. Always true in a job without `[repair]`.
    pub(super) is_kept: bool,
}

/// Sums over privacy units the contributions that `add` computes from their records.
///
/// A unit with several records contributes the mean of its records' contributions, so the unit counts once. Clipping
/// the sum of those contributions instead would underweight people with a high predicted probability and bias every
/// rate. `add` must itself keep a record's contribution within the round's clip norm, because nothing is clipped here
/// when each record is its own unit. Clipping each record would be slow, because the vector may have a thousand times
/// more elements than one record contributes to. Chunks of records are summed separately, as the bound on the sum's
/// floating-point error (`table_float_error`) assumes.
///
/// # Errors
/// Returns the errors of `predict` and of clipping.
pub(super) fn sum_units(
    input: &mut RoundInput<'_>,
    units: &[u32],
    predict: impl Fn(&mut dyn Trainer, Rows<'_>) -> Result<LastLayer, TrainerError>,
    add: impl Fn(&PredictedRecord<'_>, &mut [f64]),
) -> Result<LocalSum, ContributionError> {
    let RoundInput { operation, data, persons, state, job, .. } = *input;
    let repair = job.and_then(|(job, _)| Repair::from_spec(job.spec()));
    let zeros = vec![0.0; operation.vector_len as usize];
    let (mut total, mut chunk_sum, mut unit_sum) = (zeros.clone(), zeros.clone(), zeros);
    let mut features = Vec::new();
    for UnitChunk { rows, lengths } in chunk_units(persons, units) {
        data.features(&rows, &state.normalisation, &mut features);
        let features = Rows::new(&features, data.input_width())?;
        let predictions = predict(input.trainer, features)?;
        let row_probabilities = rows.iter().zip(&predictions.probabilities).enumerate();
        let mut records = row_probabilities.map(|(i, (row, probability))| PredictedRecord {
            groups: data.groups(*row),
            label: is_positive(data, *row),
            inputs: predictions.inputs_of(i),
            probability: f64::from(*probability),
            is_kept: repair.is_none_or(|repair| repair.keeps(data, *row, input.rng)),
        });
        chunk_sum.fill(0.0);
        match lengths {
            None => records.for_each(|record| add(&record, &mut chunk_sum)),
            Some(lengths) => {
                for length in lengths {
                    unit_sum.fill(0.0);
                    let unit_records = records.by_ref().take(length as usize);
                    unit_records.for_each(|record| add(&record, &mut unit_sum));
                    unit_sum.iter_mut().for_each(|value| *value /= f64::from(length.max(1)));
                    tributary_dp::add_clipped(&unit_sum, operation.clip_norm(), &mut chunk_sum)?;
                }
            }
        }
        total.iter_mut().zip(&chunk_sum).for_each(|(total, value)| *total += value);
    }
    Ok(LocalSum { values: total, ..LocalSum::default() })
}

#[cfg(test)]
mod tests;
