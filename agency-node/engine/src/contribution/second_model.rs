//! Finds the second model that an evaluation scores. This module reads no records.

use std::borrow::Cow;

use tributary_job::{Job, ModelState, OperationPlan};
use tributary_training::Trainer;
use tributary_training::scoring::model_pair::{Model, ModelPair};
use tributary_training::trainers::make_self_contained;

use super::ContributionError;

/// Calls `score` with the job's `model` and the second model in its state.
///
/// # Errors
/// If the state has no such model, and those of `score`.
pub(crate) fn with_pair<T>(
    (job, state): (&Job, &ModelState),
    trainer: &mut dyn Trainer,
    model: Model<'_>,
    score: impl FnOnce(&mut ModelPair<'_>) -> Result<T, ContributionError>,
) -> Result<T, ContributionError> {
    let unusable = ContributionError::ComparedModel;
    let compared = job.plan().compared_model(state);
    let (parameters, normalisation) =
        compared.ok_or_else(|| unusable("the job's state lacks it".to_owned()))?;
    let own_model = job.spec().separate_compared_model();
    let other_trainer = own_model.map(|model| make_self_contained(model, &job.spec().data));
    let other_trainer = other_trainer.transpose().map_err(unusable)?;
    score(&mut ModelPair { trainer, model, other_trainer, other: (parameters, &normalisation) })
}

/// Returns the parameters of the base that a language model's evaluation scores, if any.
pub(crate) fn base_parameters<'a>(
    operation: &OperationPlan,
    state: &'a ModelState,
    length: usize,
) -> Option<Cow<'a, [f32]>> {
    operation.per_record.filter(|models| models.has_base())?;
    // Adapters whose parameters are all zero leave their base unchanged.
    Some(state.compared.get(..length).map_or_else(|| vec![0.0; length].into(), Cow::Borrowed))
}
