//! Trains a text baseline by the fixed schedule that a sweep states, for its learning curves.

use std::num::{NonZeroU32, NonZeroUsize};

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::all_rows;
use tributary_federation::trainers;
use tributary_job::{JobSpec, Normalisation, ParameterLayout};
use tributary_training::Trainer;
use tributary_training::local::{self, LocalTraining, Optimiser, Source};

/// Schedule for training a text model centrally, with Adam and without early stopping.
#[derive(Debug, Clone, Copy, PartialEq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Passes {
    /// Passes over the records.
    pub count: NonZeroU32,
    batch_size: NonZeroUsize,
    /// Learning rate of the first pass.
    learning_rate: f32,
    /// Factor applied to the learning rate after each pass. If absent, the rate falls linearly to zero.
    decay: Option<f32>,
}

impl Passes {
    /// Trains on the given datasets, and after each pass calls `visit` with the number of completed passes and the
    /// parameters.
    ///
    /// # Errors
    /// If the trainer or `visit` fails.
    pub fn train(
        &self,
        trainer: &mut dyn Trainer,
        job: &JobSpec,
        data: &[&Dataset],
        mut visit: impl FnMut(&mut dyn Trainer, u32, &[f32]) -> Result<(), SimulationError>,
    ) -> Result<Vec<f32>, SimulationError> {
        let (inputs, outputs) = (job.data.feature_width(), job.data.output_width());
        let layout = ParameterLayout::from_model(&job.model, inputs, outputs);
        let mut parameters = layout.initial_parameters(job.training.seed);
        let rows: Vec<Vec<u32>> = data.iter().map(|data| all_rows(data)).collect();
        let sources = data.iter().zip(&rows).map(|(dataset, rows)| Source { dataset, rows });
        let sources: Vec<_> = sources.collect();
        let (count, batch_size) = (self.count.get(), self.batch_size.get());
        for pass in 0..count {
            let remaining_fraction = 1.0 - pass as f32 / count as f32;
            let factor = self.decay.map_or(remaining_fraction, |decay| decay.powi(pass as i32));
            let optimiser = Optimiser::Adam { learning_rate: self.learning_rate * factor };
            let seed = job.training.seed << 32 | u64::from(pass);
            let settings = LocalTraining {
                epochs: 1,
                steps: None,
                batch_size,
                optimiser,
                seed,
                proximal: 0.0,
            };
            let normalisation = Normalisation::identity(0);
            let train_pass =
                || local::train(trainer, &sources, &normalisation, parameters, &settings);
            parameters = trainers::with_all_cores(train_pass)?;
            visit(trainer, pass + 1, &parameters)?;
        }
        Ok(parameters)
    }
}
