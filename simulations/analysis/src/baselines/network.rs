//! Trains a baseline network.
//!
//! Features are normalised with exact means and variances. The caller chooses the validation rows.

use std::num::{NonZeroU32, NonZeroUsize};

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::all_rows;
use tributary_federation::trainers;
use tributary_job::model::state::Noise;
use tributary_job::spec::{LocalSpec, OptimiserKind};
use tributary_job::{JobSpec, Normalisation, ParameterLayout};
use tributary_training::local::{self, LocalTraining, Optimiser, Source};
use tributary_training::{Trainer, TrainerError, evaluate};

use super::Contest;
use super::aside::Parts;

/// Records per step.
const BATCH: usize = 256;
/// Maximum passes over the records, unless the network is trained to convergence.
const MAX_PASSES: u32 = 12;
/// Passes without a better validation loss before training stops.
const PATIENCE: u32 = 2;
/// Minimum steps per pass. Small tables are repeated to reach it.
const MIN_STEPS: usize = 100;
/// Learning rate of the first pass. Pass `p` divides it by `1 + p / 2`.
const LEARNING_RATE: f32 = 0.05;
/// Heavy-ball momentum.
const MOMENTUM: f32 = 0.9;
/// Learning rate for regression, which uses Adam because its steps do not grow with the unbounded residuals.
const ADAM_RATE: f32 = 0.005;
/// Maximum passes when a network is trained to convergence.
const MOST_PASSES: u32 = 60;
/// Number of times that training restores the best parameters and halves the learning rate before it stops.
const HALVINGS: u32 = 5;
/// Hyperparameters of a language model if the job does not configure local training.
const LANGUAGE: LocalSpec = LocalSpec {
    epochs: 1,
    batch_size: 32,
    learning_rate: 2e-3,
    momentum: 0.0,
    optimiser: OptimiserKind::Adam,
    decay: 0.9,
    proximal: 0.0,
    scaffold: false,
};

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
    /// Trains on the given datasets, and calls `visit` with the parameters after each pass.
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
        let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
        let layout = ParameterLayout::of(&job.model, inputs, outputs);
        let mut parameters = layout.initial_parameters(job.training.seed);
        let rows: Vec<Vec<u32>> = data.iter().map(|data| all_rows(data)).collect();
        let sources = data.iter().zip(&rows).map(|(dataset, rows)| Source { dataset, rows });
        let sources: Vec<_> = sources.collect();
        let (count, batch_size) = (self.count.get(), self.batch_size.get());
        for pass in 0..count {
            let left = 1.0 - pass as f32 / count as f32;
            let factor = self.decay.map_or(left, |decay| decay.powi(pass as i32));
            let optimiser = Optimiser::Adam { learning_rate: self.learning_rate * factor };
            let seed = job.training.seed << 32 | u64::from(pass);
            let settings = LocalTraining { epochs: 1, batch_size, optimiser, seed, proximal: 0.0 };
            let norm = Normalisation::identity(0);
            let pass_over = || local::train(trainer, &sources, &norm, parameters, &settings);
            parameters = trainers::with_all_cores(pass_over)?;
            visit(trainer, pass + 1, &parameters)?;
        }
        Ok(parameters)
    }
}

/// The training schedule of a baseline.
#[derive(Debug, Clone, Copy)]
pub(super) enum Recipe {
    /// Tabular classification, for a few passes.
    Table,
    /// Tabular classification, until a smaller learning rate no longer helps.
    ToTheEnd,
    /// Tabular regression.
    Numbers,
    /// Text: an agency's local training, repeated for this many rounds.
    Language(LocalSpec, u32),
}

impl Recipe {
    pub(super) fn of(job: &JobSpec, contest: Contest) -> Self {
        match (job.data.text.is_some(), job.training.local) {
            (false, _) if job.data.learns_numbers() => Self::Numbers,
            (false, _) if contest == Contest::Best => Self::ToTheEnd,
            (false, _) => Self::Table,
            (true, Some(local)) => Self::Language(local, job.training.rounds),
            (true, None) => Self::Language(LANGUAGE, MAX_PASSES),
        }
    }

    fn passes(self) -> u32 {
        match self {
            Self::Table | Self::Numbers => MAX_PASSES,
            Self::ToTheEnd => MOST_PASSES,
            Self::Language(_, rounds) => rounds,
        }
    }

    /// Returns the hyperparameters of a pass over `records` records, after `stalled_passes` passes without improvement.
    fn settings(self, (pass, vain): (u32, u32), records: usize) -> LocalTraining {
        let seed = u64::from(pass);
        match self {
            Self::Table | Self::Numbers | Self::ToTheEnd => {
                let epochs = (MIN_STEPS * BATCH).div_ceil(records.max(1)).clamp(1, MIN_STEPS);
                let falls = 1.0 + pass as f32 / 2.0;
                let optimiser = match self {
                    Self::Numbers => Optimiser::Adam { learning_rate: ADAM_RATE / falls },
                    // Adam fits the agency's own rare values closer, and does worse on other agencies' records.
                    Self::ToTheEnd => {
                        let learning_rate = LEARNING_RATE / 2f32.powi(vain as i32);
                        Optimiser::Sgd { learning_rate, momentum: MOMENTUM }
                    }
                    _ => {
                        let learning_rate = LEARNING_RATE / falls;
                        Optimiser::Sgd { learning_rate, momentum: MOMENTUM }
                    }
                };
                LocalTraining {
                    epochs: epochs as u32,
                    batch_size: BATCH,
                    optimiser,
                    seed,
                    proximal: 0.0,
                }
            }
            Self::Language(local, _) => {
                let learning_rate = local.learning_rate_at(pass);
                let optimiser = match local.optimiser {
                    OptimiserKind::Sgd => {
                        Optimiser::Sgd { learning_rate, momentum: local.momentum }
                    }
                    OptimiserKind::Adam => Optimiser::Adam { learning_rate },
                };
                let batch_size = local.batch_size as usize;
                LocalTraining { epochs: local.epochs, batch_size, optimiser, seed, proximal: 0.0 }
            }
        }
    }
}

/// Trains pass by pass, on all records mixed or on one dataset after another. Returns the parameters with the lowest
/// validation loss, and that loss.
pub(super) fn fit(
    trainer: &mut dyn Trainer,
    (data, rows): (&[&Dataset], &[Parts]),
    norm: &Normalisation,
    initial: Vec<f32>,
    recipe: Recipe,
    in_turns: bool,
) -> Result<(Vec<f32>, f64), TrainerError> {
    let sources: Vec<_> = data
        .iter()
        .zip(rows)
        .map(|(dataset, (fitted, _))| Source { dataset, rows: fitted })
        .collect();
    let records: usize = rows.iter().map(|(fitted, _)| fitted.len()).sum();
    let to_the_end = matches!(recipe, Recipe::ToTheEnd);
    let (mut best, mut best_loss) = (initial.clone(), f64::INFINITY);
    let (mut parameters, mut vain) = (initial, 0);
    for pass in 0..recipe.passes() {
        let turns = if in_turns { sources.chunks(1) } else { sources.chunks(sources.len().max(1)) };
        for turn in turns {
            let own = turn.iter().map(|source| source.rows.len()).sum();
            let settings = recipe.settings((pass, vain), if in_turns { own } else { records });
            parameters = local::train(trainer, turn, norm, parameters, &settings)?;
        }
        let loss = validation_loss(trainer, &parameters, data, rows, norm)?;
        if loss < best_loss {
            (best, best_loss) = (parameters.clone(), loss);
            vain = if to_the_end { vain } else { 0 };
        } else {
            vain += 1;
            if vain >= if to_the_end { HALVINGS } else { PATIENCE } {
                break;
            }
            if to_the_end {
                parameters.clone_from(&best);
            }
        }
    }
    Ok((best, best_loss))
}

fn validation_loss(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    data: &[&Dataset],
    rows: &[Parts],
    norm: &Normalisation,
) -> Result<f64, TrainerError> {
    let (mut total, mut records) = (0.0, 0.0);
    for (dataset, (_, aside)) in data.iter().zip(rows) {
        let measured = evaluate(trainer, parameters, dataset, aside, norm)?;
        if let Some(loss) = measured.log_loss {
            total += loss * aside.len() as f64;
            records += aside.len() as f64;
        }
    }
    Ok(if records > 0.0 { total / records } else { f64::INFINITY })
}

/// Means and variances of all these records.
pub(super) fn exact_normalisation(data: &[&Dataset]) -> Normalisation {
    let mut sums: Vec<f64> = Vec::new();
    for dataset in data {
        let part = dataset.statistics_contribution(&all_rows(dataset));
        sums.resize(part.len(), 0.0);
        sums.iter_mut().zip(part).for_each(|(sum, v)| *sum += v);
    }
    Normalisation::from_sums(&sums, Noise::InSums(0.0))
}
