//! The direction round, which estimates how the gap between two groups depends on the training data.

use tributary_job::{OperationPlan, Plan, fairness};

use super::{Contribution, ContributionError, RoundInput, Sum, comparing, explained};

pub(super) struct Direction;

impl Contribution for Direction {
    /// Sums over all records, including held-out ones: see [`fairness::Direction::add_training`].
    fn sum(&self, at: &mut RoundInput<'_>) -> Result<Sum, ContributionError> {
        let (job, _) = at.job()?;
        let direction = fairness::Direction::of(job, at.state);
        let direction = direction.ok_or(ContributionError::MissingGap)?;
        let (model, released, all) = (explained(job.spec()), at.state.released(), at.sample()?);
        comparing::sum(
            at,
            &all,
            |_, features| model.see(released, features),
            |record, out| {
                let comparing::Record { groups, label, inputs, p, is_kept } = *record;
                if is_kept {
                    direction.add_training(label, inputs, p, out);
                }
                direction.add_held_out(groups, label, inputs, p, out);
            },
        )
    }

    fn leaves(&self, _: &Plan, operation: &OperationPlan) -> String {
        format!(
            "if the model does not pass: one masked vector of {} numbers on how what it has learned moves the gap between two \
             groups (up to {} attempts)",
            operation.vector_len, operation.attempts
        )
    }
}
