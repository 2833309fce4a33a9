//! Non-private training on local records, for a node's local steps in a federated round, and for the pooled and
//! single-agency baselines.
//!
//! Nothing here clips or adds noise, so the caller must apply the protection that the job requires before a result
//! leaves an agency. Training is deterministic for a given seed and trainer.

mod encoded;
mod order;
mod skipping;
mod steps;
pub mod validated;

use tributary_job::Normalisation;
use tributary_job::spec::{LocalSpec, OptimiserKind};

use crate::batch::{Batch, MICROBATCH, Rows};
use crate::trainer::module::{Descent, ModuleTraining};
use crate::trainer::{Trainer, TrainerError};
use order::BatchOrder;
use steps::{ShuffledBatches, gather};

pub use crate::selected_units::Source;
pub use crate::trainer::descent::{Optimiser, Trained};
pub use skipping::train_skipping;

/// Maximum number of rows whose features are copied into the trainer's input buffer at once.
const MAX_ROWS_IN_MEMORY: usize = MICROBATCH;

/// Hyperparameters of local training.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LocalTraining {
    /// Passes over the records.
    pub epochs: u32,
    /// The exact number of steps, which replaces `epochs`.
    pub steps: Option<u32>,
    /// Records per step; at least 1. Multiples of [`crate::MICROBATCH`] need no padding rows.
    pub batch_size: usize,
    /// Update rule on the mean gradient.
    pub optimiser: Optimiser,
    /// Seed of the shuffles.
    pub seed: u64,
    /// The coefficient mu of FedProx's proximal term `mu / 2 |w - initial|^2`; 0 disables it.
    pub proximal: f32,
}

impl LocalTraining {
    /// Returns a job's settings for a training round, which is counted from 0.
    #[must_use]
    pub fn from_spec(local: &LocalSpec, round: u32, seed: u64) -> Self {
        let learning_rate = local.learning_rate_at(round);
        let optimiser = match local.optimiser {
            OptimiserKind::Sgd => Optimiser::Sgd { learning_rate, momentum: local.momentum },
            OptimiserKind::Adam => Optimiser::Adam { learning_rate },
        };
        let LocalSpec { epochs, steps, batch_size, proximal, .. } = *local;
        Self { epochs, steps, batch_size: batch_size as usize, optimiser, seed, proximal }
    }
}

/// Trains on the records of all sources, starting from the parameters `initial`, and returns the trained parameters.
/// With no records or no epochs, returns `initial` unchanged.
///
/// # Errors
/// As [`Trainer::gradient_sum`]; [`TrainerError::NonFinite`] means that the model diverged.
pub fn train(
    trainer: &mut dyn Trainer,
    sources: &[Source<'_>],
    norm: &Normalisation,
    initial: Vec<f32>,
    settings: &LocalTraining,
) -> Result<Vec<f32>, TrainerError> {
    train_shifted(trainer, sources, norm, initial, settings, &[])
}

/// As [`train`]. Unless `shift` is empty, it is added to the mean gradient of every step, as SCAFFOLD adds `c - c_i` (Karimireddy
/// et al. 2020, Algorithm 1, line 10).
///
/// # Errors
/// As [`train`].
fn train_shifted(
    trainer: &mut dyn Trainer,
    sources: &[Source<'_>],
    norm: &Normalisation,
    mut initial: Vec<f32>,
    settings: &LocalTraining,
    shift: &[f64],
) -> Result<Vec<f32>, TrainerError> {
    if let Some(module) = trainer.module_training() {
        return Ok(train_module(module, sources, norm, &initial, settings, shift)?.parameters);
    }
    // Pairs of source index and row. The vector is preallocated, because growing would copy it.
    let mut order: Vec<(u32, u32)> =
        Vec::with_capacity(sources.iter().map(|source| source.rows.len()).sum());
    for (i, source) in (0..).zip(sources) {
        order.extend(source.rows.iter().map(|row| (i, *row)));
    }
    let is_plain = shift.is_empty() && settings.proximal == 0.0;
    if let (Optimiser::Sgd { learning_rate, momentum: 0.0 }, true) = (settings.optimiser, is_plain)
    {
        let mut steps =
            ShuffledBatches::new((sources, norm), BatchOrder::new(&mut order, settings));
        if trainer.try_local_sgd(&mut initial, learning_rate, &mut steps)? {
            return Ok(initial);
        }
    }
    let mut rows = Vec::new();
    let mut read = |records: &[(u32, u32)], inputs: &mut Vec<f32>, labels: &mut Vec<f32>| {
        gather(sources, norm, records, (&mut rows, inputs, labels));
    };
    let reader = (&mut read as &mut Reader<'_, _>, rows_in_memory(sources));
    descend(trainer, &mut order, reader, initial, settings, shift)
}

/// As [`train_shifted`], by a researcher's module, which gets the same batches as a trainer would.
fn train_module(
    module: &mut dyn ModuleTraining,
    sources: &[Source<'_>],
    normalisation: &Normalisation,
    initial: &[f32],
    settings: &LocalTraining,
    shift: &[f64],
) -> Result<Trained, TrainerError> {
    let count: usize = sources.iter().map(|source| source.rows.len()).sum();
    let mut positions = Vec::from_iter(0..count as u32);
    let mut order = BatchOrder::new(&mut positions, settings);
    let batches = std::iter::from_fn(|| order.next_batch().map(<[u32]>::to_vec)).collect();
    let LocalTraining { optimiser, proximal, seed, .. } = *settings;
    module.descend(
        initial,
        &Descent { sources, normalisation, batches, optimiser, proximal, seed, shift },
    )
}

/// Overwrites two buffers with the inputs and the labels of some records.
type Reader<'a, Record> = dyn FnMut(&[Record], &mut Vec<f32>, &mut Vec<f32>) + 'a;

/// Returns the number of rows whose features are copied into the trainer's input buffer at once.
fn rows_in_memory(sources: &[Source<'_>]) -> usize {
    sources.iter().map(|source| source.dataset.rows_per_call()).fold(MAX_ROWS_IN_MEMORY, usize::min)
}

/// As [`train_shifted`], on the records in `order`, of which `read` is given at most `rows_in_memory` at a time.
fn descend<Record>(
    trainer: &mut dyn Trainer,
    order: &mut [Record],
    (read, rows_in_memory): (&mut Reader<'_, Record>, usize),
    initial: Vec<f32>,
    settings: &LocalTraining,
    shift: &[f64],
) -> Result<Vec<f32>, TrainerError> {
    let has_proximal_term = settings.proximal > 0.0;
    let (mut parameters, initial) =
        if has_proximal_term { (initial.clone(), initial) } else { (initial, Vec::new()) };
    let mut state = OptimiserState::new(settings.optimiser, parameters.len());
    let (mut inputs, mut labels) = (Vec::new(), Vec::new());
    let mut order = BatchOrder::new(order, settings);
    while let Some(step) = order.next_batch() {
        let mut total = vec![0.0; parameters.len()];
        // A large batch is copied into the input buffer in parts.
        for group in step.chunks(rows_in_memory) {
            read(group, &mut inputs, &mut labels);
            let batch = Batch::new(Rows::new(&inputs, inputs.len() / group.len())?, &labels)?;
            let sum = trainer.gradient_sum(&parameters, &batch)?;
            total.iter_mut().zip(&sum).for_each(|(t, s)| *t += s);
        }
        if has_proximal_term {
            // `total` is a sum over the batch, not a mean, so mu is multiplied by the number of records.
            let mu = f64::from(settings.proximal) * step.len() as f64;
            for ((t, p), start) in total.iter_mut().zip(&parameters).zip(&initial) {
                *t += mu * (f64::from(*p) - f64::from(*start));
            }
        }
        let records = step.len() as f64;
        for (t, shift) in total.iter_mut().zip(shift) {
            *t += records * shift;
        }
        state.apply(&mut parameters, &total, records);
    }
    Ok(parameters)
}

/// An optimiser's moment estimates and step count.
struct OptimiserState {
    rule: Optimiser,
    first_moment: Vec<f32>,
    second_moment: Vec<f32>,
    steps: i32,
}

impl OptimiserState {
    fn new(rule: Optimiser, dimension: usize) -> Self {
        let second_moment_len = match rule {
            Optimiser::Sgd { .. } => 0,
            Optimiser::Adam { .. } => dimension,
        };
        Self {
            rule,
            first_moment: vec![0.0; dimension],
            second_moment: vec![0.0; second_moment_len],
            steps: 0,
        }
    }

    fn apply(&mut self, parameters: &mut [f32], sum: &[f64], records: f64) {
        const BETA: (f32, f32) = (0.9, 0.999);
        self.steps = self.steps.saturating_add(1);
        let gradients = sum.iter().map(|s| (s / records) as f32);
        match self.rule {
            Optimiser::Sgd { learning_rate, momentum } => {
                for ((p, m), g) in parameters.iter_mut().zip(&mut self.first_moment).zip(gradients)
                {
                    *m = momentum * *m + g;
                    *p -= learning_rate * *m;
                }
            }
            Optimiser::Adam { learning_rate } => {
                let corrections = (1.0 - BETA.0.powi(self.steps), 1.0 - BETA.1.powi(self.steps));
                let moments = self.first_moment.iter_mut().zip(&mut self.second_moment);
                for ((p, (m, v)), g) in parameters.iter_mut().zip(moments).zip(gradients) {
                    *m = BETA.0 * *m + (1.0 - BETA.0) * g;
                    *v = BETA.1 * *v + (1.0 - BETA.1) * g * g;
                    let (m_hat, v_hat) = (*m / corrections.0, *v / corrections.1);
                    *p -= learning_rate * m_hat / (v_hat.sqrt() + 1e-8);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore, SeedableRng};

    use super::order::shuffle;
    use super::*;
    use crate::built_in::BuiltInTrainer;
    use crate::scoring::evaluation::evaluate;
    use tributary_data::dataset::Dataset;
    use tributary_job::ParameterLayout;
    use tributary_job::family;
    use tributary_job::model::state::Noise;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};

    /// Returns a dataset whose label is positive inside a circle, which is not linearly separable.
    fn circle_dataset(count: u32) -> Dataset {
        let numeric = |column| FeatureSpec::numeric(column, -1.0, 1.0, Transform::Identity);
        let spec =
            DataSpec::new(LabelSpec::binary("y", "in", "out"), vec![numeric("a"), numeric("b")]);
        let mut rng = ChaCha20Rng::seed_from_u64(5);
        let mut random_coordinate = || f64::from(rng.next_u32()) / f64::from(u32::MAX) * 2.0 - 1.0;
        let mut text = String::from("a,b,y\n");
        for _ in 0..count {
            let (a, b) = (random_coordinate(), random_coordinate());
            let label = if a * a + b * b < 0.6 { "in" } else { "out" };
            text += &format!("{a},{b},{label}\n");
        }
        Dataset::read_csv(text.as_bytes(), &spec).unwrap()
    }

    #[test]
    fn both_optimisers_learn_a_circular_boundary_deterministically() {
        let data = circle_dataset(2000);
        let rows: Vec<u32> = (0..2000).collect();
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![16] });
        let norm =
            Normalisation::from_sums(&data.statistics_contribution(&rows), Noise::InSums(0.0));
        let initial = ParameterLayout::from_model(&model, 2, 1).initial_parameters(3);
        let mut trainer = BuiltInTrainer::new(&model, 2, 1);
        for optimiser in [
            Optimiser::Sgd { learning_rate: 0.3, momentum: 0.9 },
            Optimiser::Adam { learning_rate: 0.02 },
        ] {
            let settings = LocalTraining {
                epochs: 15,
                steps: None,
                batch_size: 128,
                optimiser,
                seed: 1,
                proximal: 0.0,
            };
            let (fit, held_out) = rows.split_at(1500);
            let halves = fit.split_at(700);
            let sources = [
                Source { dataset: &data, rows: halves.0 },
                Source { dataset: &data, rows: halves.1 },
            ];
            let mut run = |seed| {
                let settings = LocalTraining { seed, ..settings };
                train(&mut trainer, &sources, &norm, initial.clone(), &settings).unwrap()
            };
            let trained = run(1);
            assert_eq!(trained, run(1));
            assert_ne!(trained, run(2));
            let encoded = encoded::EncodedRecords::new(&sources, &norm).unwrap();
            assert_eq!(encoded.train(&mut trainer, initial.clone(), &settings).unwrap(), trained);
            let mut auc =
                |p: &[f32]| evaluate(&mut trainer, p, &data, held_out, &norm).unwrap().auc.unwrap();
            let (before, after) = (auc(&initial), auc(&trained));
            assert!(after > 0.97 && after > before + 0.1, "{optimiser:?}: {before} {after}");
        }
    }

    /// A larger mu keeps the model closer to its initial parameters. At convergence, the gradient of the proximal term
    /// cancels that of the loss.
    #[test]
    fn proximal_term_keeps_the_model_near_its_initial_parameters() {
        let data = circle_dataset(512);
        let rows: Vec<u32> = (0..512).collect();
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![8] });
        let norm = Normalisation::identity(2);
        let initial = ParameterLayout::from_model(&model, 2, 1).initial_parameters(3);
        let mut trainer = BuiltInTrainer::new(&model, 2, 1);
        let mut distance = |proximal| {
            let optimiser = Optimiser::Sgd { learning_rate: 0.1, momentum: 0.0 };
            let settings = LocalTraining {
                epochs: 20,
                steps: None,
                batch_size: 64,
                optimiser,
                seed: 1,
                proximal,
            };
            let source = Source { dataset: &data, rows: &rows };
            let trained =
                train(&mut trainer, &[source], &norm, initial.clone(), &settings).unwrap();
            let square = |(a, b): (&f32, &f32)| f64::from(a - b).powi(2);
            trained.iter().zip(&initial).map(square).sum::<f64>().sqrt()
        };
        let (unconstrained, weak, strong) = (distance(0.0), distance(0.1), distance(5.0));
        assert!(
            strong < 0.2 * unconstrained && weak < unconstrained,
            "{unconstrained} {weak} {strong}"
        );
    }

    /// The correction is added to the mean gradient for exactly the given number of steps, and shifts each step in
    /// proportion to the learning rate.
    #[test]
    fn a_correction_shifts_every_step_and_fixes_their_number() {
        let data = circle_dataset(100);
        let rows: Vec<u32> = (0..100).collect();
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
        let norm = Normalisation::identity(2);
        let initial = ParameterLayout::from_model(&model, 2, 1).initial_parameters(3);
        let mut trainer = BuiltInTrainer::new(&model, 2, 1);
        let optimiser = Optimiser::Sgd { learning_rate: 0.5, momentum: 0.0 };
        let mut run = |epochs, batch_size, rows: &[u32], correction: Option<(&[f64], u32)>| {
            let (shift, steps) = correction.unzip();
            let settings =
                LocalTraining { epochs, steps, batch_size, optimiser, seed: 1, proximal: 0.0 };
            let source = [Source { dataset: &data, rows }];
            let shift = shift.unwrap_or_default();
            train_shifted(&mut trainer, &source, &norm, initial.clone(), &settings, shift).unwrap()
        };
        let uncorrected = run(1, 100, &rows, None);
        let shift = [2.0, -1.0, 0.0];
        // One step overrides the 9 epochs. The expected differences are the shift times the learning rate of 0.5.
        let shifted = run(9, 100, &rows, Some((&shift, 1)));
        for ((a, b), expected) in uncorrected.iter().zip(&shifted).zip([1.0, -0.5, 0.0]) {
            assert!((a - b - expected).abs() < 1e-6, "{a} {b} {expected}");
        }
        // Each epoch has four batches, the last of them partial, so two epochs equal eight steps and differ from
        // seven.
        let zero_shift = [0.0; 3];
        let steps = |steps| Some((&zero_shift[..], steps));
        let two_epochs = run(2, 32, &rows, None);
        // Uncorrected training takes another code path, which rounds differently.
        let near = |a: &[f32], b: &[f32]| a.iter().zip(b).all(|(a, b)| (a - b).abs() < 1e-5);
        assert!(near(&run(1, 32, &rows, steps(8)), &two_epochs));
        let seven_steps = run(1, 32, &rows, steps(7));
        assert!(
            !near(&seven_steps, &two_epochs) && !near(&seven_steps, &run(1, 32, &rows, steps(6)))
        );
        // A single record is reused for as many steps as needed. Without records the parameters do not change.
        assert!(near(&run(1, 32, &rows[..1], steps(5)), &run(5, 32, &rows[..1], None)));
        assert_eq!(run(1, 32, &[], steps(5)), initial);
    }

    #[test]
    fn empty_data_leaves_parameters_unchanged_and_divergence_is_an_error() {
        let data = circle_dataset(64);
        let rows: Vec<u32> = (0..64).collect();
        let model = ModelSpec::Mlp(family::Mlp { hidden: vec![4] });
        let norm = Normalisation::identity(2);
        let initial = ParameterLayout::from_model(&model, 2, 1).initial_parameters(3);
        let mut trainer = BuiltInTrainer::new(&model, 2, 1);
        let optimiser = Optimiser::Sgd { learning_rate: f32::MAX, momentum: 0.9 };
        let settings = LocalTraining {
            epochs: 9,
            steps: None,
            batch_size: 8,
            optimiser,
            seed: 1,
            proximal: 0.0,
        };
        let mut run = |rows| {
            let source = Source { dataset: &data, rows };
            train(&mut trainer, &[source], &norm, initial.clone(), &settings)
        };
        assert_eq!(run(&[]).unwrap(), initial);
        assert_eq!(run(&rows).unwrap_err(), TrainerError::NonFinite);
    }

    #[test]
    fn a_shuffle_keeps_every_item() {
        let mut items: Vec<u32> = (0..1000).collect();
        shuffle(&mut items, &mut ChaCha20Rng::seed_from_u64(1));
        assert_ne!(items, (0..1000).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..1000).collect::<Vec<_>>());
    }
}
