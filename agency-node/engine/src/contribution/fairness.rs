//! A fairness round, which counts held-out records by group, label and prediction.

use tributary_job::fairness::Cells;
use tributary_job::{OperationPlan, Plan};
use tributary_training::LastLayer;

use super::{Contribution, ContributionError, RoundInput, Sum, comparing};

pub(super) struct Fairness;

impl Contribution for Fairness {
    fn sum(&self, at: &mut RoundInput<'_>) -> Result<Sum, ContributionError> {
        let (job, _) = at.job()?;
        let (cells, released) = (Cells::of(job.spec()), at.state.released());
        let held = at.sample()?;
        comparing::sum(
            at,
            &held,
            |trainer, features| {
                let probabilities = trainer.predict(released, features)?;
                Ok(LastLayer { probabilities, ..LastLayer::default() })
            },
            |record, out| cells.add(record.groups, record.label, record.p, out),
        )
    }

    fn leaves(&self, _: &Plan, operation: &OperationPlan) -> String {
        format!(
            "one masked vector of {} counts of held-out records by group, label and prediction (up to {} attempts); \
             all parties use their sum to check the fairness gate",
            operation.vector_len, operation.attempts
        )
    }
}
