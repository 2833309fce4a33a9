//! Scores the model that a job started from, on the same test table as the released model.

use tributary_data::Dataset;
use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_job::{JobSpec, Manifest};
use tributary_training::scoring::gain::Gain;

use super::model_evaluator::ModelEvaluator;
use crate::summary::start::StartScores;

/// Whether a job trains a model that could already predict, and that all agencies share.
pub(super) fn is_trained_further(Manifest { spec, start, .. }: &Manifest) -> bool {
    // The first state of a job that completes another's plan is that of an unfinished training.
    let continues = start.is_some() && spec.continuation.is_none();
    (continues || spec.model.starts_trained() || spec.model.tunes_language_model())
        && !spec.only_evaluates()
        && spec.training.personal.is_empty()
}

/// Whether each agency's own test texts show how a job's model compares with its start, which is then its pretrained base.
pub(super) fn is_compared_at_sites(spec: &JobSpec, own_tests: &[Option<Dataset>]) -> bool {
    spec.model.tunes_language_model()
        && spec.from_job.is_none()
        && own_tests.iter().any(Option::is_some)
}

/// Compares the released model with the parameters `start`. Returns `None` if either has no finite loss.
pub(super) fn measure(
    replayed: &Replay,
    start: &[f32],
    evaluator: &mut ModelEvaluator,
    test: &Dataset,
) -> Result<Option<StartScores>, SimulationError> {
    let (data, state) = (&replayed.job.spec().data, &replayed.state);
    let before = evaluator.score(data, test, (start, &state.normalisation))?;
    let after = evaluator.score(data, test, (state.released_parameters(), &state.normalisation))?;
    let quality = before.whole.primary_metric(data).filter(|_| !data.targets_are_features());
    let quality_gain = quality.and_then(|_| Gain::in_primary_metric(data, &after, &before));
    let losses = before.whole.log_loss.zip(Gain::in_loss(&after, &before));
    Ok(losses.map(|(loss, loss_gain)| StartScores { loss, loss_gain, quality, quality_gain }))
}
