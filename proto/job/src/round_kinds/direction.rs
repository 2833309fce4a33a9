//! The direction operation, the first round of fairness attribution. It measures how the fairness gap between two
//! groups depends on the training data. The direction is `H^-1 g`, where H is the Hessian of the loss and g is the
//! gradient of the gap, both with respect to the model's last layer.

use super::fairness::store_sum;
use super::outline::{PlanInputs, PlanResult};
use super::{OperationKind, Round, StateAccess};
use crate::fairness::{ATTRIBUTION_NOISE_FACTOR, Direction as Sum, PRIMARY_WEIGHT};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;

pub(super) struct Direction;

impl OperationKind for Direction {
    /// All privacy units take part, including held-out ones. The clip norm is 1, and `PRIMARY_WEIGHT` is the most that
    /// a record adds to one coordinate.
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let noise = job.spec.fairness.as_ref()?.noise_multiplier * ATTRIBUTION_NOISE_FACTOR;
        let (dimension, attempts) = (Sum::coordinates(job.spec)?, u32::from(job.max_attempts));
        Some(job.plan_measurement(
            Operation::Direction,
            job.wide_parameters(dimension, 1.0, noise),
            attempts,
            PRIMARY_WEIGHT,
        ))
    }

    fn state_access(&self, _: &Plan) -> StateAccess {
        // The outline is the state without its model-sized vectors.
        StateAccess::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        store_sum(round, next);
    }
}
