//! A question about the agencies' tables: sums of whole numbers, of which the answer is made.

use super::outline::{Derived, Outline};
use super::{Kind, Reach, Round};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;

pub(super) struct Query;

impl Kind for Query {
    /// A question in SQL has one round, whose every attempt is a release by itself.
    fn plan(&self, job: &Outline<'_>) -> Option<Derived> {
        let query = job.spec.query.as_ref()?;
        if let Some(shape) = job.spec.analysis_shape() {
            return Some(super::analysis::plan(job, query, shape));
        }
        let parameters = query.release(&job.thresholds, job.max_records, job.version);
        let parameters = job.adapt_to_cohort(parameters);
        Some(job.plan(Operation::Query, &parameters, u32::from(job.max_attempts)))
    }

    fn reach(&self, _: &Plan) -> Reach {
        Reach::Outline
    }

    /// The round's certificate covers the sum. An analysis keeps its sums in the state, because later rounds depend on them.
    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        if let Some(sums) = &mut next.kept_sums {
            sums.push(round.sum.to_vec());
        }
        next.completed += 1;
    }
}
