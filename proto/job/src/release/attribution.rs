//! The attribution operation: each named agency's influence on the gap between two groups.

use tributary_dp::ReleaseParameters;

use super::fairness::{holdout, keep};
use super::outline::{Derived, Outline};
use super::{Kind, Reach, Round};
use crate::fairness::{FURTHER_NOISE, MAIN, Scores};
use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::{OperationPlan, Plan};

pub(super) struct Attribution;

impl Kind for Attribution {
    fn plan(&self, job: &Outline<'_>) -> Option<Derived> {
        let asked = job.spec.fairness.as_ref().filter(|fairness| fairness.attribution)?;
        let noise = asked.noise_multiplier * FURTHER_NOISE;
        let dimension = Scores::coordinates(job.thresholds.n);
        let attempts = u32::from(job.max_attempts);
        let own = ReleaseParameters { apart: true, ..job.wide(dimension, 1.0, noise) };
        let plan = job.measuring(Operation::Attribution, own, attempts, MAIN);
        Some(plan.map(|plan| OperationPlan { holdout: holdout(job), ..plan }))
    }

    fn reach(&self, _: &Plan) -> Reach {
        Reach::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        keep(round, next);
    }
}
