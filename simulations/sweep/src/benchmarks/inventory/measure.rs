//! Trains one sweep cell of the inventory benchmark, whose task is to classify descriptions of AI use cases.
//! Predictions are made for each agency's own test rows. Many agencies have too few descriptions to train alone or to
//! form a test set.

use std::sync::{Mutex, PoisonError};

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::{DataDir, Tables, all_rows};
use tributary_federation::trainers;
use tributary_job::JobSpec;
use tributary_training::Trainer;

use super::predictions::{apply_offsets, compute_quality, fit_offset, predict_rows};
use crate::cells::ProgressCallback;
use crate::experiment::file::SweepCell;
use crate::experiment::plan::TrainingMethod;
use crate::experiment::results::Run;
use crate::experiment::runner::Runner;

/// Minimum descriptions of each class that an agency needs to train alone.
const MIN_PER_CLASS: usize = 5;

/// The tables and trainer that all cells share.
pub struct Agencies<'a> {
    runner: &'a Runner<'a>,
    tables: Tables,
    /// Each agency's own held-out rows, in the order of the roster.
    tests: Vec<Dataset>,
    /// The trainer, which is shared so that all cells reuse its cached outputs of the frozen base model.
    trainer: Mutex<Box<dyn Trainer>>,
}

impl<'a> Agencies<'a> {
    /// Loads the agencies' tables.
    pub fn new(
        data: &DataDir,
        job: &JobSpec,
        runner: &'a Runner<'a>,
    ) -> Result<Self, SimulationError> {
        let tables = data.load(&job.agencies, &job.data)?;
        let test = |agency: &String| {
            let path = data.train(agency).with_file_name("test.csv");
            Dataset::load_tolerant(&path, &job.data, &tables.assets).map(|(test, _)| test)
        };
        let tests = job.agencies.iter().map(test).collect::<Result<_, _>>()?;
        let trainer = trainers::make(runner.trainer, (&job.model, &job.data), &tables.assets)?;
        Ok(Self { runner, tables, tests, trainer: Mutex::new(trainer) })
    }

    /// Trains and evaluates a cell. This benchmark calls it instead of [`Runner::train`].
    pub fn train(
        &self,
        SweepCell { cell, conditions, .. }: &SweepCell,
        run: &mut Run,
        on_status: ProgressCallback<'_>,
    ) -> Result<(), SimulationError> {
        let mut trainer = self.trainer.lock().unwrap_or_else(PoisonError::into_inner);
        let (trainer, job) = (trainer.as_mut(), &cell.job);
        let silos: Vec<&Dataset> = self.tables.silos.iter().map(|(_, silo)| silo).collect();
        // The one model for all agencies: trained on the pooled rows if the cell has a baseline's training schedule
        // (`passes`), and otherwise federated.
        let shared_model = match (cell.method, cell.passes) {
            (TrainingMethod::Alone, _) => None,
            (_, Some(passes)) => Some(passes.train(trainer, job, &silos, |_, _, _| Ok(()))?),
            (_, None) => {
                let (cell, reporting) = ((cell, conditions), (&mut *run, on_status));
                let trained = self.runner.federate(cell, &self.tables, reporting, |_, _| Ok(()))?;
                Some(trained.replay.state.parameters)
            }
        };
        let (mut predictions, mut offsets, mut can_train) = (Vec::new(), Vec::new(), Vec::new());
        for ((agency, silo), test) in self.tables.silos.iter().zip(&self.tests) {
            let labels = silo.labels(&all_rows(silo));
            let (positives, row_count) =
                (labels.iter().filter(|label| **label > 0.5).count(), labels.len());
            let can_train_alone = positives.min(row_count - positives) >= MIN_PER_CLASS;
            can_train.push(can_train_alone);
            predictions.push(match (&shared_model, cell.passes) {
                (Some(model), _) => {
                    // Each agency adapts the shared model by fitting a constant that is added to the logits.
                    offsets.push(fit_offset(&predict_rows(trainer, model, silo)?));
                    predict_rows(trainer, model, test)?
                }
                (None, Some(passes)) if can_train_alone && !test.is_empty() => {
                    on_status(&format!("alone: {agency}"));
                    let model = passes.train(trainer, job, &[silo], |_, _, _| Ok(()))?;
                    predict_rows(trainer, &model, test)?
                }
                // Without a model, predict for every test row the fraction of positive labels in the agency's training
                // rows.
                _ => (
                    vec![positives as f32 / row_count.max(1) as f32; test.len()],
                    test.labels(&all_rows(test)),
                ),
            });
        }
        let without_offsets = compute_quality(&predictions, &can_train)?;
        (run.quality, run.auc, run.accuracy) =
            (Some(without_offsets), Some(without_offsets.auc), Some(without_offsets.accuracy));
        run.with_offsets = shared_model
            .map(|_| compute_quality(&apply_offsets(&predictions, &offsets), &can_train))
            .transpose()?;
        Ok(())
    }
}
