//! The query operation: integer sums over the agencies' tables, from which the answer is computed.

use super::outline::{PlanInputs, PlanResult};
use super::{OperationKind, Round, StateAccess};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;

pub(super) struct Query;

impl OperationKind for Query {
    /// A SQL query has one round, and each attempt at that round counts as a separate release of a noisy sum.
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let query = job.spec.query.as_ref()?;
        if let Some(shape) = job.spec.analysis_shape() {
            return Some(super::analysis::plan(job, query, shape));
        }
        let mut rows = job.max_records;
        if job.version.leaves_room_to_grow() {
            rows = query.rows_with_room(job.thresholds.n, rows);
        }
        let parameters = query.release(&job.thresholds, rows, job.version);
        let parameters = job.adapt_to_cohort(parameters);
        Some(job.plan(Operation::Query, &parameters, u32::from(job.max_attempts)))
    }

    fn state_access(&self, _: &Plan) -> StateAccess {
        StateAccess::Outline
    }

    /// A SQL query's sum is not stored in the state, because the round's certificate already covers the sum. An
    /// analysis keeps its sums in the state, because later rounds depend on them.
    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        if let Some(sums) = &mut next.kept_sums {
            sums.push(round.sum.to_vec());
        }
        next.completed += 1;
    }
}
