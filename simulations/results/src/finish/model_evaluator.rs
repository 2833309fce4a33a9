//! Evaluates models on one test table, and caches the results.
//!
//! This module is independent of rounds and evidence.

use tributary_data::language::masking::fingerprint;
use tributary_data::{Assets, Dataset};
use tributary_job::family::{Encoder, Graph};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{JobSpec, Normalisation};
use tributary_training::local::Source;
use tributary_training::scoring::classes::{Decision, decide, mark_uncodable};
use tributary_training::scoring::evaluation::{CHUNK, evaluate_in_parts, predict};
use tributary_training::scoring::parts::Scores;
use tributary_training::trainer::WINDOW_BATCH_SIZE;
use tributary_training::{Evaluation, Trainer};

use tributary_federation::error::SimulationError;
use tributary_federation::parallel::cores;
use tributary_federation::tables::data::all_rows;
use tributary_federation::trainers::{self, TrainerKind};

/// A model's parameters and input normalisation.
pub(super) type Model<'a> = (&'a [f32], &'a Normalisation);

/// Evaluates the models of one job.
pub(super) struct ModelEvaluator {
    pub(super) trainer: Box<dyn Trainer>,
    /// Number of records per call to the trainer.
    chunk_size: usize,
    /// Cached evaluations, by parameter hash and normalisation.
    cache: Vec<([u8; 32], Normalisation, Evaluation)>,
}

/// Returns whether a model builds on a pretrained base. Such a model processes records slowly and has few trainable
/// parameters.
pub(super) fn has_base(model: &ModelSpec) -> bool {
    matches!(
        model,
        ModelSpec::Pretrained(_)
            | ModelSpec::Transformers(_)
            | ModelSpec::Encoder(Encoder { base: Some(_), .. })
            | ModelSpec::Graph(Graph { base: Some(_), .. })
    )
}

/// Returns a classifier's decisions from its predictions for every row of a table. Other models have none.
pub(super) fn to_decisions(data: &DataSpec, table: &Dataset, predictions: &[f32]) -> Vec<Decision> {
    if data.class_count().is_none() {
        return Vec::new();
    }
    let rows = &all_rows(table);
    let decisions = decide(predictions, data.output_width(), &table.labels(rows));
    mark_uncodable(decisions, Source { dataset: table, rows })
}

impl ModelEvaluator {
    pub(super) fn new(
        kind: TrainerKind,
        job: &JobSpec,
        assets: &Assets,
    ) -> Result<Self, SimulationError> {
        let trainer = trainers::make_multithreaded(kind, (&job.model, &job.data), assets)?;
        // A chunk is large enough to use every core, but small enough that progress is reported often and that
        // agencies do not wait long for the shared trainer process.
        let chunk_size =
            if has_base(&job.model) { WINDOW_BATCH_SIZE * cores().get() } else { CHUNK };
        Ok(Self { trainer, chunk_size, cache: Vec::new() })
    }

    /// Evaluates a model on the test table, which must be the same in every call. `on_progress` receives the number of
    /// records evaluated so far.
    pub(super) fn measure(
        &mut self,
        test: &Dataset,
        (parameters, norm): Model<'_>,
        on_progress: &mut dyn FnMut(usize),
    ) -> Result<Evaluation, SimulationError> {
        let hash = fingerprint(parameters);
        if let Some((.., evaluation)) = self
            .cache
            .iter()
            .find(|(cached_hash, cached_norm, _)| (cached_hash, cached_norm) == (&hash, norm))
        {
            return Ok(*evaluation);
        }
        let evaluation = self.measure_on(test, (parameters, norm), on_progress)?;
        self.cache.push((hash, norm.clone(), evaluation));
        Ok(evaluation)
    }

    /// Predictions for every row of a table, `[rows, outputs]`.
    pub(super) fn predict(
        &mut self,
        table: &Dataset,
        (parameters, norm): Model<'_>,
    ) -> Result<Vec<f32>, SimulationError> {
        let mut predictions = Vec::new();
        for part in all_rows(table).chunks(self.chunk_size) {
            predictions.extend(predict(self.trainer.as_mut(), parameters, table, part, norm)?);
        }
        Ok(predictions)
    }

    /// Scores a model on a table and on its parts.
    pub(super) fn score(
        &mut self,
        data: &DataSpec,
        dataset: &Dataset,
        model: Model<'_>,
    ) -> Result<Scores, SimulationError> {
        let test = Source { dataset, rows: &all_rows(dataset) };
        Ok(trainers::with_all_cores(|| Scores::measure(self.trainer.as_mut(), model, data, test))?)
    }

    /// Evaluates a model on any table, without caching. The result does not depend on the thread count.
    pub(super) fn measure_on(
        &mut self,
        table: &Dataset,
        (parameters, norm): Model<'_>,
        on_progress: &mut dyn FnMut(usize),
    ) -> Result<Evaluation, SimulationError> {
        let (trainer, rows) = (self.trainer.as_mut(), all_rows(table));
        Ok(evaluate_in_parts(
            trainer,
            parameters,
            (table, &rows),
            norm,
            (self.chunk_size, on_progress),
        )?)
    }
}
