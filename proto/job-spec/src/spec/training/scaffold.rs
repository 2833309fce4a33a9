//! The settings that SCAFFOLD needs, and the number and size of its local steps. The update of its control variate is in
//! `model/scaffold.rs`.

use super::{LocalSpec, OptimiserKind, TrainingSpec};
use crate::arithmetic::power;
use crate::spec::PrivacyMode;
use crate::validation::{SpecError, require};

/// A job is rejected if its local learning rate decays below this value.
const MIN_LEARNING_RATE: f64 = 1e-9;

/// Returns the number K of local steps per round, for `epochs` passes over `records`. `records` is the expected size of
/// an average agency's training sample in one round. It is computed from the declared record counts, so K is public and
/// the same for all agencies.
pub fn local_step_count(local: &LocalSpec, records: f64) -> u32 {
    let batches = (records / f64::from(local.batch_size)).ceil().max(1.0);
    local.steps.unwrap_or((f64::from(local.epochs) * batches) as u32)
}

/// Returns `K eta`, the number of local steps times the decayed local learning rate, for a training round counted
/// from 0.
pub fn total_step_size(steps: u32, local: &LocalSpec, training_round: u32) -> f64 {
    let decayed = f64::from(local.learning_rate) * power(f64::from(local.decay), training_round);
    f64::from(steps) * decayed
}

/// Rejects settings that are incompatible with SCAFFOLD.
pub(crate) fn check(training: &TrainingSpec, mode: PrivacyMode) -> Result<(), SpecError> {
    let Some(local) = training.local.filter(|local| local.scaffold) else { return Ok(()) };
    let problem = format!(
        "is only for mode \"none\": in mode {:?} the noise of every round would add up in the shared control \
         variate, which corrects all later steps; leave out scaffold or change privacy.mode",
        mode.name()
    );
    require(mode == PrivacyMode::None, "training.local.scaffold", problem)?;
    // Option II infers the mean gradient from the model update, which is valid only for plain SGD.
    let local_sgd_problem = "scaffold derives its control variates from plain SGD steps: remove either this setting \
        or `scaffold`";
    require(local.optimiser == OptimiserKind::Sgd, "training.local.optimiser", local_sgd_problem)?;
    require(local.momentum == 0.0, "training.local.momentum", local_sgd_problem)?;
    require(local.proximal == 0.0, "training.local.proximal", local_sgd_problem)?;
    // Control variates are model updates divided by the decayed local learning rate, so that rate must not be close to
    // zero even in the last round.
    let last_rate = total_step_size(1, &local, training.rounds.saturating_sub(1));
    let problem = format!(
        "with scaffold the agencies' learning rate must still be at least {MIN_LEARNING_RATE:e} in the \
         last round: raise this setting or use fewer rounds"
    );
    require(last_rate >= MIN_LEARNING_RATE, "training.local.decay", problem)?;
    let server_problem = "scaffold requires the server to take the plain mean of the model updates: remove either \
        this setting or `scaffold`";
    require(training.server.is_none(), "training.server", server_problem)?;
    require(training.optimiser == OptimiserKind::Sgd, "training.optimiser", server_problem)?;
    require(training.momentum == 0.0, "training.momentum", server_problem)
}
