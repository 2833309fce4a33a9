//! The attribution operation: a separate estimate of each agency's influence on the fairness gap between two groups.

use tributary_dp::ReleaseParameters;

use super::fairness::{holdout, store_sum};
use super::outline::{PlanInputs, PlanResult};
use super::{OperationKind, Round, StateAccess};
use crate::fairness::{ATTRIBUTION_NOISE_FACTOR, PRIMARY_WEIGHT, Scores};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::{OperationPlan, Plan};

pub(super) struct Attribution;

impl OperationKind for Attribution {
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let settings = job.spec.fairness.as_ref().filter(|fairness| fairness.attribution)?;
        let noise = settings.noise_multiplier * ATTRIBUTION_NOISE_FACTOR;
        let dimension = Scores::coordinates(job.thresholds.n);
        let attempts = u32::from(job.max_attempts);
        // With `apart`, each agency fills only its own coordinates of the sum. The vector uses the wide (non-compact)
        // encoding, and the clip norm is 1.
        let per_agency =
            ReleaseParameters { apart: true, ..job.wide_parameters(dimension, 1.0, noise) };
        // `PRIMARY_WEIGHT` is the most that one record adds to a coordinate.
        let plan =
            job.plan_measurement(Operation::Attribution, per_agency, attempts, PRIMARY_WEIGHT);
        Some(plan.map(|plan| OperationPlan { holdout: holdout(job), ..plan }))
    }

    fn state_access(&self, _: &Plan) -> StateAccess {
        // The outline is the state without its model-sized vectors.
        StateAccess::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        store_sum(round, next);
    }
}
