//! The recipe for tuning a pretrained language model: every default of a job that has the setting `passes`, derived from its
//! records, its epsilon and its base. `docs/reference/training/recipe.md` gives the reasons and the measurements.
//!
//! Only the party that completes a job runs this code. Manifests hold the resulting values, so the recipe may change
//! without a manifest version.

mod documents;

use self::documents::Corpus;
pub(super) use self::documents::weight_agencies;
use super::derived_defaults::passes::{self, share_of_round};
use super::derived_defaults::{
    CLIP_NORM, DefaultSettings, concentrated_mu, round_to_two_digits, total_records,
};
pub use super::written::{Auto, Passes};
use super::{JobSpec, ModelSpec, OptimiserKind, WrittenJob};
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
const NOISELESS_RATE: f64 = 2e-3;

/// The learning rate of plain SGD without noise, for a job that asks for that optimiser.
const NOISELESS_SGD_RATE: f64 = 0.5;

/// A typical noise multiplier of a private job.
const TYPICAL_NOISE: f64 = 1.5;

/// Records times the Gaussian privacy parameter mu, for 10,000 records at epsilon 8 and delta 1e-6.
const REFERENCE_SIGNAL: f64 = 13_500.0;

/// On short texts, the squared learning rate times the rounds follows this power of the signal. It was chosen on 500 and
/// 2,000 of OSHA's injury narratives.
const SIGNAL_EXPONENT: f64 = 0.75;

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

/// Whether the recipe applies to a job whose privacy unit is one text that is no long document. The declared records then
/// count the units.
pub(super) fn tunes_on_short_texts(written: &WrittenJob) -> bool {
    written.recipe().is_some()
        && written.data.person_column.is_none()
        && documents::document_length(written).is_none()
}

/// Returns the defaults of a job whose agencies declare these records. Each follows the job's explicit settings.
pub(super) fn default_settings(
    job: &JobSpec,
    written: &WrittenJob,
    passes: Passes,
    declared: &[u64],
) -> DefaultSettings {
    let records = (total_records(declared) as f64).max(1.0);
    let corpus = Corpus::new(job, written, declared);
    let is_private = job.privacy.mode.is_private();
    let weight = corpus.map_or(1.0, |corpus| corpus.balanced_weight);
    let signal = (weight * records * mu(job) / REFERENCE_SIGNAL).min(1.0);
    let (rounds, sampling_rate) = schedule(job, written, passes, declared, signal);
    let is_adam = written.derives_optimiser() || job.training.has_second_moment();
    let momentum = if is_private { 0.5 } else { 0.9 };
    let clip_norm = if is_private { PRIVATE_CLIP_NORM } else { CLIP_NORM };
    let rate = if is_private {
        // The noise in the adapters grows with the rate times the square root of the rounds, and a weak signal repays less.
        let repaid =
            if tunes_on_short_texts(written) { signal.powf(SIGNAL_EXPONENT) } else { signal };
        let share = (repaid * PRIVATE_ROUNDS / rounds.max(MIN_ROUNDS)).sqrt().min(1.5);
        let share = share * corpus.map_or(1.0, Corpus::rate_share);
        let adam = PRIVATE_RATE * share * BaseSize::from_model(&job.model).rate_factor();
        // Adam divides each entry by about the noise of a round's mean gradient, and its momentum does not lengthen a step.
        let noise = TYPICAL_NOISE * written.stated.clip_norm.unwrap_or(clip_norm);
        let weighted = records * corpus.map_or(1.0, |corpus| corpus.actual_weight);
        let sgd = adam * (1.0 - f64::from(momentum)) * sampling_rate * weighted / noise;
        if is_adam { adam } else { sgd }
    } else if is_adam {
        f64::from(local_learning_rate(&job.model))
    } else {
        NOISELESS_SGD_RATE * (1.0 - f64::from(momentum))
    };
    // The first full steps overshoot, and a job of a few rounds ends before it has recovered.
    let rate = round_to_two_digits(rate * (rounds / MIN_ROUNDS).min(1.0)) as f32;
    let first_rate =
        if written.stated.learning_rate.is_none() { rate } else { job.training.learning_rate };
    let final_rate = round_to_two_digits(f64::from(first_rate * FINAL_RATE_FRACTION)) as f32;
    DefaultSettings {
        rounds: rounds as u32,
        learning_rate: rate,
        final_learning_rate: Some(final_rate),
        momentum,
        optimiser: OptimiserKind::Adam,
        clip_norm,
        sampling_rate,
    }
}

/// Returns the rounds and the sampling rate. A number of passes is their product, whereas `auto` yields to both.
fn schedule(
    job: &JobSpec,
    written: &WrittenJob,
    passes: Passes,
    declared: &[u64],
    signal: f64,
) -> (f64, f64) {
    let corpus = Corpus::new(job, written, declared);
    let records = job.training.weighted_records(declared).max(1.0);
    let is_private = job.privacy.mode.is_private();
    let count = match passes {
        Passes::Count(count) => count,
        Passes::Derived(_) if is_private => {
            let passes = private_passes(records, mu(job));
            corpus.map_or(passes, |corpus| corpus.shorten_passes(passes))
        }
        // A small table gets more passes, so that its rounds have as many texts as a large one's.
        Passes::Derived(_) => (MIN_ROUNDS * NOISELESS_BATCH / records).clamp(2.0, MIN_ROUNDS),
    };
    let usual_rounds = if is_private {
        let most = if corpus.is_some() { documents::ROUNDS } else { PRIVATE_ROUNDS };
        most * signal.sqrt()
    } else {
        (count * records / NOISELESS_BATCH).min(MAX_NOISELESS_ROUNDS)
    };
    let usual_rounds = usual_rounds.max(MIN_ROUNDS).max(count).ceil();
    if let Passes::Count(count) = passes {
        return passes::schedule_for_count(written, count, usual_rounds);
    }
    let reads = if corpus.is_some() { passes::DOCUMENT_READS } else { passes::ADAPTER_READS };
    let limit = passes::limit(job, declared, reads);
    let sampling_rate = share_of_round(count.min(limit), usual_rounds);
    (
        written.stated.rounds.map_or(usual_rounds, f64::from),
        written.stated.sampling_rate.unwrap_or(sampling_rate),
    )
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::SpecError;

    const JOB: &str = include_str!("../../family/transformers/llama-8b.toml");
    const DECLARED: [u64; 3] = [3000, 3000, 4000];

    /// A private job with `passes`, and with these keys in `[training]` and `[privacy]`.
    fn parse(passes: &str, training: &str, privacy: &str) -> Result<WrittenJob, SpecError> {
        let short_texts = JOB.replace("context = 2048", "context = 256");
        let mut job: toml::Table = short_texts.replace("rank = 8", "rank = 1").parse().unwrap();
        let privacy = format!("mode = 'record'\nepsilon = 8.0\ndelta = 1e-6\n{privacy}");
        let given = format!("{passes}\n[training]\n{training}\n[privacy]\n{privacy}");
        job.extend(given.parse::<toml::Table>().unwrap());
        WrittenJob::from_toml(&job.to_string())
    }

    /// Resolves the job as an aggregator does, which receives it without its open settings.
    fn resolved(passes: &str, training: &str, privacy: &str) -> JobSpec {
        let local = parse(&format!("passes = {passes}"), training, privacy).unwrap();
        let submitted = WrittenJob::from_toml(&local.to_toml().unwrap()).unwrap();
        let job = submitted.resolve(&DECLARED);
        assert_eq!(job, local.resolve(&DECLARED));
        assert_eq!(job.passes, None);
        job
    }

    #[test]
    fn passes_are_the_product_of_rounds_and_sampling_rate() {
        for (passes, training, privacy, expected) in [
            ("'auto'", "", "", (128, 0.125)),
            ("'auto'", "rounds = 3", "", (3, 0.125)),
            ("'auto'", "", "sampling_rate = 0.5", (128, 0.5)),
            ("4", "", "", (128, 0.03125)),
            ("4", "rounds = 20", "", (20, 0.2)),
            ("2.5", "", "sampling_rate = 0.25", (10, 0.25)),
        ] {
            let job = resolved(passes, training, privacy);
            assert_eq!((job.training.rounds, job.privacy.sampling_rate), expected, "{passes}");
        }
        for (passes, training) in [("0", ""), ("nan", ""), ("'many'", ""), ("3", "rounds = 2")] {
            let error = parse(&format!("passes = {passes}"), training, "").unwrap_err();
            assert!(error.to_string().contains("passes"), "{error}");
        }
    }

    #[test]
    fn an_explicit_setting_overrides_only_itself() {
        let usual = resolved("'auto'", "", "").training;
        let with = |setting: &str| resolved("'auto'", setting, "").training;
        assert_eq!(with(&format!("learning_rate = {}", usual.learning_rate)), usual);
        assert_eq!(with("optimiser = 'adam'"), usual);
        let mut expected = usual.clone();
        expected.momentum = 0.0;
        assert_eq!(with("momentum = 0.0"), expected);
        let sgd = with("optimiser = 'sgd'");
        assert_eq!((sgd.optimiser, sgd.learning_rate), (OptimiserKind::Sgd, 29.0));
        assert_eq!(with("learning_rate = 0.5").final_learning_rate, Some(0.01));
    }

    #[test]
    fn a_job_of_few_rounds_takes_smaller_steps() {
        let rate =
            |rounds| resolved("'auto'", &format!("rounds = {rounds}"), "").training.learning_rate;
        assert!(rate(2) < rate(128) / 5.0 && rate(2) < rate(10) && rate(128) < rate(20));
    }

    #[test]
    fn few_short_texts_get_the_learning_rates_that_were_measured() {
        let job = parse("passes = 'auto'", "", "").unwrap();
        let rate = |records: u64| job.resolve(&[records / 2; 2]).training.learning_rate;
        // The job's base is 32 times as wide as the reference base, whose rates are 0.0027, 0.0033 and 0.004.
        assert_eq!([500, 2000, 10_000].map(rate), [0.00048, 0.00057, 0.00071]);
    }

    #[test]
    fn few_texts_and_documents_keep_a_larger_share_for_their_evaluation() {
        let noise = |records: u64, windows: Option<u32>| {
            let mut job = parse("passes = 'auto'\n[evaluation]\nholdout = 0.1", "", "").unwrap();
            job.data.max_windows_per_text = windows;
            job.resolve(&[records / 2; 2]).evaluation.unwrap().noise_multiplier
        };
        assert_eq!([100, 300, 500].map(|records| noise(records, None)), [1.32, 1.58, 2.08]);
        assert_eq!(noise(10_000, Some(8)), 1.32);
    }

    #[test]
    fn a_small_table_without_noise_gets_full_batches() {
        let mut job: toml::Table = JOB.parse().unwrap();
        job.extend(
            "passes = 'auto'\n[training]\n[privacy]\nmode = 'none'".parse::<toml::Table>().unwrap(),
        );
        let job = WrittenJob::from_toml(&job.to_string()).unwrap();
        for (records, expected) in [(10, (20, 1.0)), (64, (20, 0.25)), (800, (100, 0.02))] {
            let job = job.resolve(&[records]);
            assert_eq!((job.training.rounds, job.privacy.sampling_rate), expected, "{records}");
        }
    }

    #[test]
    fn a_job_without_passes_keeps_its_single_pass() {
        let job = parse("", "", "").unwrap().resolve(&DECLARED);
        assert_eq!((job.training.rounds, job.privacy.sampling_rate), (39, 0.026));
        assert_eq!((job.training.learning_rate, job.privacy.clip_norm), (0.01, 0.05));
    }

    #[test]
    fn a_draft_that_gains_local_training_gets_the_defaults_for_that() {
        let local = "local = { epochs = 1, batch_size = 4, learning_rate = 0.1 }";
        let mut job: toml::Table = JOB.parse().unwrap();
        job.extend(format!("passes = 'auto'\n[training]\n{local}").parse::<toml::Table>().unwrap());
        let job = WrittenJob::from_toml(&job.to_string()).unwrap().resolve(&DECLARED);
        assert_eq!((job.passes, job.training.rounds, job.training.learning_rate), (None, 30, 1.0));
    }

    #[test]
    fn the_step_follows_the_rank_and_the_base() {
        assert_eq!((rank(REFERENCE), alpha(32, REFERENCE, 0.026)), (32, 16.0));
        assert_eq!((alpha(8, REFERENCE, 0.026), alpha(32, REFERENCE, 0.13)), (8.0, 80.0));
        assert_eq!(rank(BaseSize { width: 576, layers: 30 }), 8);
        assert_eq!(rank(BaseSize { width: u32::MAX, layers: u32::MAX }), 1);
    }
}
