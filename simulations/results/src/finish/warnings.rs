//! The warnings about a trained model that a single run and a sweep's run share.

use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::Tables;
use tributary_federation::trainers::TrainerKind;
use tributary_job::JobSpec;
use tributary_job::calibration::MeanCheck;
use tributary_model_files::adapted;
use tributary_model_files::card::calibration;
use tributary_training::Evaluation;

use super::model_evaluator::ModelEvaluator;
use super::replay_evaluator::ReplayEvaluator;
use crate::card;

/// Returns the warnings that the noisy counts of a simulation's rounds give. Its rows have an exact account instead.
pub(super) fn from_counts(Replay { job, state, .. }: &Replay) -> Vec<String> {
    let (spec, plan) = (job.spec(), job.plan());
    let unlabelled = plan.unlabelled_targets_warning(spec, state).into_iter();
    unlabelled.chain(plan.person_weight_warning(spec, state, job.declared_counts())).collect()
}

/// Returns the warnings about what a model has learned from, and about its test `evaluation`.
pub(super) fn about_model(replayed: &Replay, evaluation: &Evaluation) -> Vec<String> {
    let warnings = [
        card::missing_targets_warning(replayed),
        replayed.job.spec().first_rows_warning(),
        evaluation.failed_predictions_warning(),
        adapted::is_inherited_by(&replayed.job).then(|| adapted::WARNING.to_owned()),
    ];
    warnings.into_iter().flatten().collect()
}

/// Returns the warnings about a simulated model whose test metrics are `evaluation`, without writing any results. `located` is
/// the job with the folder of its tensor file.
///
/// # Errors
/// If the trainer fails.
pub fn model_warnings(
    replayed: &Replay,
    (located, trainer, tables): (&JobSpec, TrainerKind, &Tables),
    evaluation: &Evaluation,
) -> Result<Vec<String>, SimulationError> {
    let (job, spec) = (&replayed.job, replayed.job.spec());
    let mut warnings = [from_counts(replayed), about_model(replayed, evaluation)].concat();
    let mean_check = job.plan().mean_check(spec, Some(&replayed.state));
    let mean_check = mean_check.filter(|check| *check != MeanCheck::Passed && check.is_warning());
    warnings.extend(mean_check.map(|check| check.describe(spec)));
    // Opening a trainer for texts is slow, and such a model without a label has no calibration.
    if !spec.data.is_language_model() {
        let evaluator = ModelEvaluator::new(trainer, located, &tables.assets)?;
        let mut evaluator = ReplayEvaluator::new(evaluator, spec, &tables.test);
        let measured = evaluator.calibration(replayed, evaluation)?;
        warnings.extend(measured.iter().flat_map(calibration::warnings));
    }
    Ok(warnings)
}
