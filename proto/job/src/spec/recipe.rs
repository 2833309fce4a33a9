//! The recipe for tuning a pretrained language model: every default of a job that has the setting `passes`, derived from its
//! records, its epsilon and its base. `docs/reference/training/recipe.md` gives the reasons and the measurements.
//!
//! Only the party that completes a job runs this code. Manifests hold the resulting values, so the recipe may change
//! without a manifest version.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::derived_defaults::{CLIP_NORM, DefaultSettings, concentrated_mu, round_to_two_digits};
use super::{JobSpec, ModelSpec, OptimiserKind, SpecError, require};
use crate::family::LoraSpec;

/// The largest default rank, at which the constants below were measured.
const RANK: u32 = 32;

/// A large base gets a lower rank, so that a round's vector has at most about this many entries.
const MAX_ADAPTER_PARAMETERS: u64 = 1 << 22;

/// The entries that a block's adapters have per unit of rank and of width, roughly.
const ENTRIES_PER_WIDTH: u64 = 18;

/// The base on which the constants below were measured, pythia-14m.
const REFERENCE: BaseSize = BaseSize { width: 128, layers: 6 };

/// The median root mean square of the reference base's linear layers, and the `alpha / rank` that suits it at [`RANK`].
const REFERENCE_WEIGHT_SIZE: f64 = 0.026;
const REFERENCE_SCALE: f64 = 0.5;

/// Adam's first learning rate on the reference base: with noise at [`REFERENCE_SIGNAL`], and without noise.
const PRIVATE_RATE: f64 = 4e-3;
const NOISELESS_RATE: f64 = 2.5e-3;

/// The learning rate of plain SGD, for a job that asks for that optimiser.
const SGD_RATE: f64 = 0.5;

/// Records times the Gaussian privacy parameter mu, for 10,000 records at epsilon 8 and delta 1e-6.
const REFERENCE_SIGNAL: f64 = 13_500.0;

/// The last learning rate as a share of the first. The noise of the last steps stays in the model.
const FINAL_RATE_FRACTION: f32 = 0.02;

/// This clip norm is below almost all gradient norms, so gradients are normalised, and Adam scales their sum (Bu et al. 2022,
/// "Automatic clipping").
const PRIVATE_CLIP_NORM: f64 = 0.01;

/// The rounds of a private job at [`REFERENCE_SIGNAL`] or above, and the fewest rounds of any job.
const PRIVATE_ROUNDS: f64 = 128.0;
const MIN_ROUNDS: f64 = 20.0;

/// The texts in a round, and the most rounds, without noise.
const NOISELESS_BATCH: f64 = 16.0;
const MAX_NOISELESS_ROUNDS: f64 = 200.0;

/// The most passes that a job file may ask for.
const MAX_PASSES: f64 = 1000.0;

/// How often a job reads each training record, on average.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a number of passes, or \"auto\"")]
pub enum Passes {
    /// This many times.
    Count(f64),
    /// As often as suits the records and the epsilon.
    Derived(Auto),
}

/// The word `auto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Auto {
    /// The recipe decides.
    Auto,
}

/// The dimensions of a base on which the size of a step depends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BaseSize {
    /// The width of a block's output.
    pub width: u32,
    /// The number of blocks.
    pub layers: u32,
}

impl BaseSize {
    /// Returns the size of a language model's base, and the reference size for other models.
    fn from_model(model: &ModelSpec) -> Self {
        match model {
            ModelSpec::Pretrained(model) => {
                Self { width: model.resolved.network.width, layers: model.resolved.network.layers }
            }
            ModelSpec::Transformers(model) => {
                let base = &model.resolved.architecture;
                Self { width: base.width, layers: base.layers }
            }
            _ => REFERENCE,
        }
    }

    /// Adam moves every entry by about the learning rate, and the entries of LoRA's A start at about `1 / sqrt(width)`.
    /// This factor keeps the two in the proportion that they have on the reference base.
    fn rate_factor(self) -> f64 {
        (f64::from(REFERENCE.width) / f64::from(self.width.max(REFERENCE.width))).sqrt()
    }
}

/// Returns the adapters' rank.
#[must_use]
pub fn rank(base: BaseSize) -> u32 {
    let blocks = u64::from(base.width) * u64::from(base.layers);
    let affordable = MAX_ADAPTER_PARAMETERS / ENTRIES_PER_WIDTH / blocks.max(1);
    1 << affordable.clamp(1, RANK.into()).ilog2()
}

/// Returns LoRA's alpha for a base whose linear layers have a median root mean square of `weight_size`.
///
/// A step changes a weight by about `alpha / sqrt(rank)` times the learning rate times an entry of A. The result makes that
/// change the same share of the weights on every base and at every rank, and spreads it over the base's blocks.
#[must_use]
pub fn alpha(rank: u32, base: BaseSize, weight_size: f64) -> f64 {
    let depth = (f64::from(REFERENCE.layers) / f64::from(base.layers.max(1))).sqrt().min(1.0);
    let relative_size = weight_size / REFERENCE_WEIGHT_SIZE / base.rate_factor().powi(2);
    let ranks = f64::from(RANK) * f64::from(rank);
    round_to_two_digits(REFERENCE_SCALE * ranks.sqrt() * relative_size * depth)
        .min(LoraSpec::MAX_ALPHA)
}

/// Returns Adam's first learning rate for training this model's adapters without noise, in small batches.
#[must_use]
pub fn local_learning_rate(model: &ModelSpec) -> f32 {
    round_to_two_digits(NOISELESS_RATE * BaseSize::from_model(model).rate_factor()) as f32
}

/// Returns the defaults of a job whose agencies declare `records` records in total. Each follows the job's explicit settings.
pub(super) fn default_settings(job: &JobSpec, passes: Passes, records: u64) -> DefaultSettings {
    let records = (records as f64).max(1.0);
    let is_private = job.privacy.mode.is_private();
    let signal = (records * mu(job) / REFERENCE_SIGNAL).min(1.0);
    let (rounds, sampling_rate) = schedule(job, passes, records, signal);
    let is_adam = job.open.lacks_optimiser() || job.training.has_second_moment();
    let rate = if !is_adam {
        SGD_RATE
    } else if is_private {
        // The noise in the adapters grows with the rate times the square root of the rounds, and a weak signal repays less.
        let share = (signal * PRIVATE_ROUNDS / rounds.max(MIN_ROUNDS)).sqrt().min(1.5);
        PRIVATE_RATE * share * BaseSize::from_model(&job.model).rate_factor()
    } else {
        f64::from(local_learning_rate(&job.model))
    };
    let rate = round_to_two_digits(rate) as f32;
    let first_rate = if job.open.learning_rate() { rate } else { job.training.learning_rate };
    let final_rate = round_to_two_digits(f64::from(first_rate * FINAL_RATE_FRACTION)) as f32;
    DefaultSettings {
        rounds: rounds as u32,
        learning_rate: rate,
        final_learning_rate: Some(final_rate),
        momentum: if is_private { 0.5 } else { 0.9 },
        optimiser: OptimiserKind::Adam,
        clip_norm: if is_private { PRIVATE_CLIP_NORM } else { CLIP_NORM },
        sampling_rate,
    }
}

/// Returns the rounds and the sampling rate. A number of passes is their product, whereas `auto` yields to both.
fn schedule(job: &JobSpec, passes: Passes, records: f64, signal: f64) -> (f64, f64) {
    let is_private = job.privacy.mode.is_private();
    let count = match passes {
        Passes::Count(count) => count,
        Passes::Derived(_) if is_private => private_passes(records, mu(job)),
        Passes::Derived(_) => 2.0,
    };
    let usual_rounds = if is_private {
        PRIVATE_ROUNDS * signal.sqrt()
    } else {
        (count * records / NOISELESS_BATCH).min(MAX_NOISELESS_ROUNDS)
    };
    let usual_rounds = usual_rounds.max(MIN_ROUNDS).max(count).ceil();
    let explicit_rounds = job.open.explicit_rounds(job).map(f64::from);
    let sampling_rate = job.open.explicit_sampling_rate(job);
    match (passes, explicit_rounds, sampling_rate) {
        (Passes::Count(_), None, Some(rate)) => ((count / rate).round().max(1.0), rate),
        (Passes::Count(_), Some(rounds), None) => (rounds, share_of_round(count, rounds)),
        _ => (
            explicit_rounds.unwrap_or(usual_rounds),
            sampling_rate.unwrap_or_else(|| share_of_round(count, usual_rounds)),
        ),
    }
}

fn share_of_round(passes: f64, rounds: f64) -> f64 {
    let rate = (passes / rounds.max(1.0)).min(1.0);
    // Four significant digits keep the product with the rounds close to the passes.
    format!("{rate:.3e}").parse().unwrap_or(rate)
}

/// Sampling amplifies privacy fully only if a round has much noise, and few passes at a large mu have little. More passes
/// then lower the noise of the whole job. A large corpus has signal to spare, so it gets fewer.
fn private_passes(records: f64, mu: f64) -> f64 {
    let for_noise = (12.0 * mu).clamp(4.0, 16.0);
    (for_noise * (20_000.0 / records).sqrt().min(1.0)).max(2.0).round()
}

/// Returns the Gaussian privacy parameter of a job. One that states its noise instead of its epsilon counts as epsilon 8.
fn mu(job: &JobSpec) -> f64 {
    let mu = concentrated_mu(job.privacy.epsilon.unwrap_or(8.0), job.privacy.delta);
    if mu.is_finite() { mu.max(1e-3) } else { 1.0 }
}

/// Checks the setting `passes`.
pub(super) fn check(job: &JobSpec) -> Result<(), SpecError> {
    let Some(passes) = job.passes else { return Ok(()) };
    let refuse_unless = |is_valid, problem: &str| require(is_valid, "passes", problem);
    let applies = job.model.tunes_language_model() && job.training.local.is_none();
    refuse_unless(
        applies,
        "applies only to a pretrained language model without training.local: remove it, and set training.rounds",
    )?;
    let Passes::Count(count) = passes else { return Ok(()) };
    refuse_unless(
        count > 0.0 && count <= MAX_PASSES,
        "must be \"auto\", or above 0 and at most 1,000",
    )?;
    let planned = f64::from(job.training.rounds) * job.privacy.sampling_rate;
    // Whole rounds cannot give every number of passes.
    let is_planned = (planned - count).abs() <= job.privacy.sampling_rate.max(1e-3 * count);
    refuse_unless(
        is_planned || job.only_evaluates(),
        &format!(
            "is {count}, but {} rounds at a sampling rate of {} make {planned:.1} passes: set it to \"auto\", or change \
             training.rounds or privacy.sampling_rate",
            job.training.rounds, job.privacy.sampling_rate
        ),
    )
}
