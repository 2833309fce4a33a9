//! A round of attribution: what each agency's records do to the gap between two groups, beside its name.

use tributary_dp::ReleaseParameters;

use super::fairness::{holdout, keep};
use super::outline::{Draft, Outline};
use super::{Kind, Reach, Round};
use crate::fairness::{FURTHER_NOISE, MAIN, Scores};
use crate::plan::Plan;
use crate::state::ModelState;

pub(super) struct Attribution;

impl Kind for Attribution {
    fn draft(&self, job: &Outline<'_>) -> Option<Draft> {
        let asked = job.spec.fairness.as_ref().filter(|fairness| fairness.attribution)?;
        let noise = asked.noise_multiplier * FURTHER_NOISE;
        let dimension = Scores::coordinates(job.thresholds.n);
        let attempts = u32::from(job.max_attempts);
        let measuring = job.measuring(dimension, 1.0, noise, attempts, MAIN);
        let parameters = ReleaseParameters { apart: true, ..measuring.parameters };
        Some(Draft { parameters, holdout: holdout(job), ..measuring })
    }

    fn reach(&self, _: &Plan) -> Reach {
        Reach::Outline
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        keep(round, next);
    }
}
