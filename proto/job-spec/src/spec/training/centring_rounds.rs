//! `training.centring_rounds`: which jobs can measure the mean of their embeddings, and for how many rounds by default.
//! The computation is in `tributary_job::model::centring`.

use super::calibration::Response;
use crate::family::ModelSpec;
use crate::spec::JobSpec;
use crate::spec::derived_defaults::heads;
use crate::validation::{SpecError, require};

/// One in this many rounds measures the mean by default. The steps lose the same share of the budget.
const ROUNDS_PER_CENTRING_ROUND: u32 = 25;

/// A shorter job needs all its rounds for steps.
const MIN_ROUNDS: u32 = 12;

/// Returns the default of `training.centring_rounds`; `None` if the job is too short or cannot have such rounds.
pub(crate) fn default_rounds(spec: &JobSpec) -> Option<u32> {
    let rounds = spec.training.fitting_rounds();
    let default = rounds.div_ceil(ROUNDS_PER_CENTRING_ROUND).min(max_rounds(spec));
    (rounds >= MIN_ROUNDS && default > 0 && check_support(spec).is_ok()).then_some(default)
}

/// Checks `training.centring_rounds` against the rest of the job.
pub(crate) fn check(spec: &JobSpec) -> Result<(), SpecError> {
    let field = "training.centring_rounds";
    let rounds = spec.training.centring_rounds.unwrap_or(0);
    if rounds == 0 {
        return Ok(());
    }
    check_support(spec)
        .map_err(|reason| SpecError::new(field, format!("{reason}: omit this setting")))?;
    let problem = "must be at most half of the rounds that are not calibration rounds, and less than evaluation.every if \
                   the job may stop early";
    require(rounds <= max_rounds(spec), field, problem)
}

/// Centring rounds do not change the model, so an evaluation among them would count towards an early stop.
pub fn max_rounds(spec: &JobSpec) -> u32 {
    let stopping = spec.evaluation.filter(|evaluation| evaluation.stopping.is_some());
    let first_evaluation = stopping.and_then(|evaluation| evaluation.every).unwrap_or(u32::MAX);
    (spec.training.fitting_rounds() / 2).min(first_evaluation.saturating_sub(1))
}

/// Returns the typical norm of the classifier's input with the 1 of its bias, or the reason why it cannot be centred.
pub fn check_support(spec: &JobSpec) -> Result<f64, &'static str> {
    let (privacy, training) = (&spec.privacy, &spec.training);
    if !privacy.mode.is_private() {
        return Err("centring serves only training with differential privacy");
    }
    // Fairness attribution linearises training in the model's own parameters.
    let has_attribution = spec.fairness.as_ref().is_some_and(|fairness| fairness.attribution);
    let has_own_steps = training.local.is_some() || training.has_second_moment();
    if has_own_steps || has_attribution || privacy.adaptive_clip.is_some() {
        return Err(
            "centring needs the optimiser sgd, and is not possible with training.local, privacy.adaptive_clip \
             or fairness.attribution",
        );
    }
    let has_classes =
        matches!(Response::from_job(spec), Some(Response::Binary | Response::Classes(_)));
    let has_pairs = matches!(&spec.model, ModelSpec::Encoder(model) if model.pairs);
    heads::input_norm(spec).filter(|_| has_classes && !has_pairs && !spec.data.has_words()).ok_or(
        "only a classifier without hidden layers on a column of vectors, or on a frozen encoder with \
         model.embedding_norm, can be centred",
    )
}
