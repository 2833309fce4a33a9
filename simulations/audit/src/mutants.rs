//! Mechanisms with plausible implementation mistakes, all of which the audit must detect. Production code does not
//! depend on them.
//!
//! Each one calls the node's pipeline and corrupts its input or output.

use rand_core::RngCore as _;
use tributary_dp::{DiscreteGaussian, Rotation, SecretRng};
use tributary_federation::error::SimulationError;
use tributary_job::OperationPlan;
use tributary_secagg::Lanes;
use tributary_training::{Batch, ClippedSum, Rows, Trainer, TrainerError};

use super::mechanism::{Mechanism, MechanismCall, NodePipeline, Seed};
use super::runner::BACKGROUND_RECORDS;

/// The injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Mutant {
    /// One honest node adds no noise.
    ShareMissing,
    /// The standard deviation of every node's noise share is too small by a factor of `sqrt(honest nodes)`.
    SharesTooSmall,
    /// The noise has half the planned standard deviation.
    HalfSigma,
    /// Gradients are not clipped.
    NoClip,
    /// The sum is divided by the size of the batch that was drawn, not by a constant.
    MeanForSum,
    /// Each odd-numbered round reuses the noise of the preceding round.
    NoiseReused,
    /// The noise of the first round is added in every round.
    NoiseFrozen,
    /// All nodes draw the same noise.
    NoiseShared,
    /// The same noise value is added to every coordinate.
    NoiseRepeated,
    /// A batch of fixed size is drawn.
    FixedSize,
    /// Every record is in every batch.
    AlwaysIn,
    /// The sample of the first round is used in every round.
    SampleReused,
    /// Values are always rounded down.
    RoundingDown,
    /// Values are rounded to the nearest integer instead of stochastically.
    RoundingToNearest,
    /// Compact encoding: every node applies a different rotation.
    RotationOwn,
    /// Compact encoding: the rotation is not normalised, so norms grow.
    RotationStretched,
    /// Compact encoding: values are rounded to steps before the noise is added.
    RoundingFirst,
    /// Files: a row with an unclosed quotation mark is dropped together with all later rows.
    RowsSwallowed,
    /// Files: a missing number is taken from the row above.
    MissingFilled,
    /// Queries: the rows per person are not limited.
    PersonsUnbounded,
    /// Evaluation rounds: training records are included too.
    PartsMixed,
}

impl Mutant {
    /// Whether the fault exists in compact encoding only.
    #[must_use]
    pub fn needs_compact(self) -> bool {
        matches!(self, Self::RotationOwn | Self::RotationStretched | Self::RoundingFirst)
    }
}

/// The node's pipeline with an injected fault.
#[derive(Debug)]
pub struct MutantPipeline {
    mutant: Mutant,
    pipeline: NodePipeline,
}

impl MutantPipeline {
    /// Creates a pipeline with the given fault.
    #[must_use]
    pub fn new(mutant: Mutant) -> Self {
        Self { mutant, pipeline: NodePipeline }
    }

    /// Returns the injected fault.
    pub(super) fn mutant(&self) -> Mutant {
        self.mutant
    }

    /// Computes the vector with the planned noise scaled by `factor`.
    fn with_sigma(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
        factor: f64,
    ) -> Result<Lanes, SimulationError> {
        let Some(planned) = call.noise else { return self.pipeline.vector(call, trainer) };
        // The sampler does not accept a standard deviation below 0.5.
        let scaled_sampler = DiscreteGaussian::new((planned.sigma() * factor).max(0.5))
            .map_err(SimulationError::settings)?;
        self.pipeline.vector(&MechanismCall { noise: Some(&scaled_sampler), ..*call }, trainer)
    }

    /// Computes the noise-free vector from one seed and adds noise from another. With `repeat`, the same noise value is
    /// added to every coordinate.
    fn with_noise_from(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
        vector_seed: Seed,
        noise_seed: Seed,
        repeat: bool,
    ) -> Result<Lanes, SimulationError> {
        self.with_changed_values(call, trainer, vector_seed, |values| {
            let Some(sampler) = call.noise else { return };
            let mut rng = noise_rng(noise_seed);
            if repeat {
                let noise_draw = sampler.sample(&mut rng);
                values.iter_mut().for_each(|v| *v += noise_draw);
            } else {
                sampler.add_noise(values, &mut rng);
            }
        })
    }

    /// Computes the noise-free vector from `seed`, lets `change` add noise to it, and encodes it as planned.
    fn with_changed_values(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
        seed: Seed,
        change: impl FnOnce(&mut [i64]),
    ) -> Result<Lanes, SimulationError> {
        let operation = call.operation.without_noise();
        let noiseless_call = MechanismCall { operation: &operation, noise: None, seed, ..*call };
        let mut values = operation.from_lanes(&self.pipeline.vector(&noiseless_call, trainer)?);
        change(&mut values);
        call.operation.round_to_steps(&mut values);
        Ok(call.operation.to_lanes(&values))
    }

    /// Computes the vector with a trainer that corrupts the gradients.
    fn with_trainer(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
        fault: Fault,
    ) -> Result<Lanes, SimulationError> {
        self.pipeline.vector(call, &mut FaultyTrainer { inner: trainer, fault })
    }
}

impl Mechanism for MutantPipeline {
    fn name(&self) -> String {
        format!("a pipeline broken on purpose ({:?})", self.mutant)
    }

    fn vector(
        &mut self,
        call: &MechanismCall<'_>,
        trainer: &mut dyn Trainer,
    ) -> Result<Lanes, SimulationError> {
        let seed = call.seed;
        let mut unsampled_plan = call.operation.clone();
        match &mut unsampled_plan.mechanism {
            tributary_dp::Mechanism::Private(release) => release.parameters.sampling_rate = 1.0,
            tributary_dp::Mechanism::Plain(encoding) => encoding.sampling_rate = 1.0,
        }
        let unsampled_call = MechanismCall { operation: &unsampled_plan, ..*call };
        let scale = call.operation.scale();
        match self.mutant {
            Mutant::ShareMissing if seed.node == 0 => {
                self.with_changed_values(call, trainer, seed, |_| {})
            }
            Mutant::ShareMissing => self.pipeline.vector(call, trainer),
            Mutant::SharesTooSmall => {
                let honest = call.operation.release().map_or(1, |r| r.honest_survivors);
                self.with_sigma(call, trainer, 1.0 / f64::from(honest).sqrt())
            }
            Mutant::HalfSigma => self.with_sigma(call, trainer, 0.5),
            Mutant::NoClip => self.with_trainer(call, trainer, Fault::NoClip),
            Mutant::MeanForSum => self.with_trainer(call, trainer, Fault::Mean),
            Mutant::NoiseReused => {
                let even_round_seed = Seed { round: seed.round & !1, ..seed };
                self.with_noise_from(call, trainer, seed, even_round_seed, false)
            }
            Mutant::NoiseFrozen => {
                self.with_noise_from(call, trainer, seed, Seed { round: 0, ..seed }, false)
            }
            Mutant::NoiseShared => {
                self.with_noise_from(call, trainer, seed, Seed { node: 0, ..seed }, false)
            }
            Mutant::NoiseRepeated => self.with_noise_from(call, trainer, seed, seed, true),
            Mutant::SampleReused => {
                self.with_noise_from(call, trainer, Seed { round: 0, ..seed }, seed, false)
            }
            Mutant::AlwaysIn => self.pipeline.vector(&unsampled_call, trainer),
            Mutant::FixedSize => {
                let size = call.operation.sampling_rate() * call.data.len() as f64;
                // The arbitrary offset gives this draw its own key.
                let key = Seed { neighbour: seed.neighbour + 99, ..seed }.key();
                let fault = Fault::Draw(size.round() as usize, key);
                self.with_trainer(&unsampled_call, trainer, fault)
            }
            Mutant::RoundingDown => {
                self.with_trainer(call, trainer, Fault::Round(scale, f64::floor))
            }
            Mutant::RoundingToNearest => {
                self.with_trainer(call, trainer, Fault::Round(scale, f64::round))
            }
            Mutant::RotationOwn => {
                let per_node_key = |mut key: [u8; 32]| {
                    key[0] ^= seed.node as u8 + 1;
                    key
                };
                let rotation_key = call.operation.rotation_key.map(per_node_key);
                let operation = OperationPlan { rotation_key, ..call.operation.clone() };
                self.pipeline.vector(&MechanismCall { operation: &operation, ..*call }, trainer)
            }
            Mutant::RotationStretched => {
                let block = Rotation::block_size(trainer.dimension());
                self.with_trainer(call, trainer, Fault::Stretch((block as f64).sqrt()))
            }
            Mutant::RoundingFirst => self.with_changed_values(call, trainer, seed, |values| {
                call.operation.round_to_steps(values);
                values.iter_mut().for_each(|value| *value *= call.operation.step().unwrap_or(1));
                if let Some(sampler) = call.noise {
                    sampler.add_noise(values, &mut noise_rng(seed));
                }
            }),
            // These faults do not affect record-level training on records that are already parsed.
            Mutant::RowsSwallowed
            | Mutant::MissingFilled
            | Mutant::PersonsUnbounded
            | Mutant::PartsMixed => self.pipeline.vector(call, trainer),
        }
    }
}

/// Returns a generator for noise. The arbitrary offset gives it another key than the one that has sampled the batch.
fn noise_rng(seed: Seed) -> SecretRng {
    SecretRng::danger_deterministic(Seed { neighbour: seed.neighbour + 77, ..seed }.key())
}

/// A fault injected into a trainer.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Uses a clip norm so large that nothing is clipped.
    NoClip,
    /// Divides by the actual batch size and multiplies by the nominal size, `BACKGROUND_RECORDS`.
    Mean,
    /// Samples a batch whose size is the first field, using the second field as the seed.
    Draw(usize, [u8; 32]),
    /// Multiplies the sum by the given scale, rounds it with the given function, and divides it by the scale again.
    Round(f64, fn(f64) -> f64),
    /// Multiplies the gradient sum by this factor.
    Stretch(f64),
}

/// A trainer with an injected fault. It receives batches unsplit, whatever their size.
struct FaultyTrainer<'a> {
    inner: &'a mut dyn Trainer,
    fault: Fault,
}

impl Trainer for FaultyTrainer<'_> {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn dimension(&self) -> usize {
        self.inner.dimension()
    }

    fn outputs(&self) -> usize {
        self.inner.outputs()
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        if let Fault::Draw(size, seed) = self.fault {
            let (features, labels) = draw_fixed_batch(batch, size, seed);
            let drawn = Batch::new(Rows::new(&features, batch.rows().width())?, &labels)?;
            return self.inner.clipped_gradient_sum(parameters, &drawn, clip_norm);
        }
        let clip_norm = if matches!(self.fault, Fault::NoClip) { 1e30 } else { clip_norm };
        let mut clipped = self.inner.clipped_gradient_sum(parameters, batch, clip_norm)?;
        for sum in &mut clipped.sum {
            *sum = match self.fault {
                Fault::NoClip | Fault::Draw(..) => *sum,
                Fault::Mean => *sum * (BACKGROUND_RECORDS as f64 / batch.len().max(1) as f64),
                Fault::Round(scale, round) => round(*sum * scale) / scale,
                Fault::Stretch(factor) => *sum * factor,
            };
        }
        Ok(clipped)
    }

    fn gradient_sum(&mut self, p: &[f32], b: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        self.inner.gradient_sum(p, b)
    }

    fn predict(&mut self, p: &[f32], f: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.inner.predict(p, f)
    }
}

/// Draws `size` records without replacement.
fn draw_fixed_batch(batch: &Batch<'_>, size: usize, seed: [u8; 32]) -> (Vec<f32>, Vec<f32>) {
    let mut rng = SecretRng::danger_deterministic(seed);
    let width = batch.rows().width();
    let mut order: Vec<usize> = (0..batch.len()).collect();
    let (mut features, mut labels) = (Vec::new(), Vec::new());
    for _ in 0..size.min(batch.len()) {
        let row = order.swap_remove((rng.next_u64() % order.len() as u64) as usize);
        features.extend_from_slice(&batch.rows().values()[row * width..(row + 1) * width]);
        labels.push(batch.labels()[row]);
    }
    (features, labels)
}
