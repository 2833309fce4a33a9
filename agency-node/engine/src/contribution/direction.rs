//! The direction round, which prepares fairness attribution. It estimates how the fairness gap, the difference in a
//! metric between two groups, depends on the training data.

use tributary_job::fairness;

use super::{Contribution, ContributionError, LocalSum, RoundInput, attribution_model, group_sums};

pub(super) struct Direction;

impl Contribution for Direction {
    /// Sums over all records, including held-out ones: see [`fairness::Direction::add_to_hessian`].
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let (job, _) = input.job()?;
        let direction = fairness::Direction::from_job(job, input.state);
        let direction = direction.ok_or(ContributionError::MissingGap)?;
        let (model, released_parameters) =
            (attribution_model(job.spec()), input.state.released_parameters());
        group_sums::sum_units(
            input,
            input.operation.vector_len as usize,
            |_, features| model.compute_last_layer(released_parameters, features),
            |record, out| {
                let group_sums::PredictedRecord { groups, label, ref inputs, probability, is_kept } =
                    *record;
                if is_kept {
                    // The Hessian omits the records that the job's fairness repair would drop from a training sample.
                    // The gap's gradient does not omit them.
                    direction.add_to_hessian(label, inputs, probability, out);
                }
                direction.add_to_gradient(groups, label, inputs, probability, out);
            },
        )
    }
}
