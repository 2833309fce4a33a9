//! The direction operation: how the gap between two groups depends on the training data.

use super::fairness::keep;
use super::outline::{Derived, Outline};
use super::{Kind, Reach, Round};
use crate::fairness::{Direction as Sum, FURTHER_NOISE, MAIN};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;

pub(super) struct Direction;

impl Kind for Direction {
    /// All units take part, including held-out ones.
    fn plan(&self, job: &Outline<'_>) -> Option<Derived> {
        let noise = job.spec.fairness.as_ref()?.noise_multiplier * FURTHER_NOISE;
        let (dimension, attempts) = (Sum::coordinates(job.spec)?, u32::from(job.max_attempts));
        Some(job.measuring(Operation::Direction, job.wide(dimension, 1.0, noise), attempts, MAIN))
    }

    fn reach(&self, _: &Plan) -> Reach {
        Reach::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        keep(round, next);
    }
}
