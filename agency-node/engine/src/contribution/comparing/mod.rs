//! The summation that all rounds comparing groups share. It evaluates the model that would be released on each record,
//! and each round defines a record's contribution.

use tributary_training::{LastLayer, Rows, Trainer, TrainerError};

use super::gradients::{Group, groups};
use super::repair::{Repair, is_positive};
use super::{ContributionError, RoundInput, Sum};

/// A record with the model's prediction.
pub(super) struct Record<'a> {
    /// The record's group for each sensitive attribute.
    pub(super) groups: &'a [u8],
    pub(super) label: bool,
    /// The inputs of the last layer, if the round needs them.
    pub(super) inputs: &'a [f32],
    /// The predicted probability.
    pub(super) p: f64,
    /// Whether a training sample would keep the record; [`Repair`] excludes some.
    pub(super) is_kept: bool,
}

/// Sums over privacy units the contributions that `add` computes from their records.
///
/// A unit with several records contributes their mean, so it counts once. Clipping their sum instead would underweight
/// people with a high predicted probability and bias every rate. `add` must itself keep a record within the release's
/// norm: single-record units are not clipped, because the vector may be a thousand times longer than a record. Chunks
/// of records are summed separately, as the rounding bound assumes.
///
/// # Errors
/// From `predict`.
pub(super) fn sum(
    at: &mut RoundInput<'_>,
    units: &[u32],
    predict: impl Fn(&mut dyn Trainer, Rows<'_>) -> Result<LastLayer, TrainerError>,
    add: impl Fn(&Record<'_>, &mut [f64]),
) -> Result<Sum, ContributionError> {
    let RoundInput { operation, data, persons, state, job, .. } = *at;
    let repair = job.and_then(|(job, _)| Repair::of(job.spec()));
    let zeros = vec![0.0; operation.vector_len as usize];
    let (mut total, mut sum, mut own) = (zeros.clone(), zeros.clone(), zeros);
    let mut features = Vec::new();
    for Group { rows, lengths } in groups(persons, units) {
        data.features(&rows, &state.normalisation, &mut features);
        let features = Rows::new(&features, data.input_width())?;
        let seen = predict(at.trainer, features)?;
        let of_rows = rows.iter().zip(&seen.probabilities).enumerate();
        let mut records = of_rows.map(|(i, (row, p))| Record {
            groups: data.groups(*row),
            label: is_positive(data, *row),
            inputs: seen.inputs_of(i),
            p: f64::from(*p),
            is_kept: repair.is_none_or(|repair| repair.keeps(data, *row, at.rng)),
        });
        sum.fill(0.0);
        match lengths {
            None => records.for_each(|record| add(&record, &mut sum)),
            Some(lengths) => {
                for length in lengths {
                    own.fill(0.0);
                    let of_unit = records.by_ref().take(length as usize);
                    of_unit.for_each(|record| add(&record, &mut own));
                    own.iter_mut().for_each(|value| *value /= f64::from(length.max(1)));
                    tributary_dp::add_clipped(&own, operation.clip_norm(), &mut sum)?;
                }
            }
        }
        total.iter_mut().zip(&sum).for_each(|(total, value)| *total += value);
    }
    Ok(Sum { values: total, ..Sum::default() })
}

#[cfg(test)]
mod tests;
