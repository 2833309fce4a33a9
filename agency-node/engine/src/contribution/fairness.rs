//! A fairness round, which counts held-out records by group, label and prediction.

use tributary_job::fairness::Cells;
use tributary_training::LastLayer;

use super::{Contribution, ContributionError, LocalSum, RoundInput, group_sums};

pub(super) struct Fairness;

impl Contribution for Fairness {
    fn sum(&self, input: &mut RoundInput<'_>) -> Result<LocalSum, ContributionError> {
        let (job, _) = input.job()?;
        let (cells, released_parameters) =
            (Cells::from_spec(job.spec()), input.state.released_parameters());
        group_sums::sum_units(
            input,
            input.operation.vector_len as usize,
            |trainer, features| {
                let probabilities = trainer.predict(released_parameters, features)?;
                Ok(LastLayer { probabilities, ..LastLayer::default() })
            },
            |record, out| cells.add(record.groups, record.label, record.probability, out),
        )
    }
}
