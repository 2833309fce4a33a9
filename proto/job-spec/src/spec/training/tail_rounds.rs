//! `training.tail_rounds`: which jobs can measure what clipping removes from their label, and for how many rounds by
//! default. The computation is in `tributary_job::calibration`.

use super::calibration::check_mechanism;
use crate::spec::JobSpec;
use crate::validation::{SpecError, require};

/// The default number of rounds of each measurement.
const DEFAULT_ROUNDS: u32 = 2;

/// A job needs this many rounds, besides its calibration rounds, for each round of a measurement.
const ROUNDS_PER_TAIL_ROUND: u32 = 8;

/// Returns the default of `training.tail_rounds`; `None` if the job is too short or cannot have such rounds.
pub(crate) fn default_rounds(spec: &JobSpec) -> Option<u32> {
    let rounds = DEFAULT_ROUNDS.min(max_rounds(spec));
    (rounds > 0 && check_support(spec).is_ok()).then_some(rounds)
}

/// Checks `training.tail_rounds` against the rest of the job.
pub(crate) fn check(spec: &JobSpec) -> Result<(), SpecError> {
    let (field, rounds) = ("training.tail_rounds", spec.training.tail_round_count());
    if rounds == 0 {
        return Ok(());
    }
    check_support(spec)
        .map_err(|reason| SpecError::new(field, format!("{reason}: omit this setting")))?;
    let problem = "must be at most an eighth of the rounds that are not calibration rounds";
    require(rounds <= max_rounds(spec), field, problem)
}

/// Returns the most tail rounds that a job may have.
pub fn max_rounds(spec: &JobSpec) -> u32 {
    spec.training.rounds.saturating_sub(spec.training.calibration_rounds) / ROUNDS_PER_TAIL_ROUND
}

fn check_support(spec: &JobSpec) -> Result<(), &'static str> {
    if !spec.data.label.is_number() {
        return Err("only a numeric or count label has tails");
    }
    check_mechanism(spec).map_err(|_| {
        "tail rounds need differential privacy, and are not possible with training.local, privacy.adaptive_clip, \
         early stopping or keep = \"best\""
    })
}
