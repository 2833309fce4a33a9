//! Default learning rate and clip norm of one linear layer on scaled embeddings: a head on a frozen encoder, or a
//! regression on a column of vectors or of words.
//!
//! The constants are stated for inputs of norm 1, so they hold for every encoder and every `embedding_norm`. They were
//! chosen on bird strike remarks with MiniLM, on MNIST with DINOv2 and on synthetic classes, which
//! `benchmarks/training/classifiers.py` therefore does not use.

use super::{DefaultSettings, JobSpec, WrittenJob, networks, round_to_two_digits, total_records};
use crate::data::{DEFAULT_EMBEDDING_NORM, TokenizerSpec};
use crate::family::ModelSpec;
use crate::spec::FeatureSpec;

/// Embeddings share a large common component, so the directions that separate them need long steps. Momentum keeps such
/// steps stable.
const MOMENTUM: f32 = 0.9;

/// The final learning rate as a fraction of the first.
const FINAL_RATE_FRACTION: f64 = 0.1;

/// A head with text features is several times as large, and a round costs in proportion to its classes. So many classes get
/// fewer rounds: this number divided by the classes, but at least [`MIN_TEXT_ROUNDS`].
const TEXT_ROUNDS_TIMES_CLASSES: f64 = 3600.0;

const MIN_TEXT_ROUNDS: f64 = 80.0;

/// The longest first step of such a head, for each of its rounds. Words are almost orthogonal, and so tolerate longer steps.
const TEXT_STEP_PER_ROUND: f64 = 4.0;

/// The constants for one kind of label. A *step* is the effective learning rate times the clip norm.
struct HeadDefaults {
    /// The clip norm, which is the largest residual that is not clipped.
    clip: f64,
    /// The noise that a score may accumulate over all rounds, as a standard deviation.
    noise: f64,
    /// The longest first step with noise.
    max_step: f64,
    /// The first effective learning rate without noise. It is stable even if all embeddings are almost equal.
    rate: f64,
}

const CLASSES: HeadDefaults = HeadDefaults { clip: 0.25, noise: 2.0, max_step: 300.0, rate: 100.0 };

/// A squared error has four times the curvature of a cross-entropy, and its noise does not hide behind a margin.
const NUMBERS: HeadDefaults = HeadDefaults { clip: 1.0, noise: 0.6, max_step: 25.0, rate: 25.0 };

/// Hashed words are almost orthogonal, so they tolerate far longer steps than embeddings. These constants were chosen on
/// validation records of job titles, and of reports of adverse events.
const WORD_CLASSES: HeadDefaults =
    HeadDefaults { clip: 0.25, noise: 2.5, max_step: 4000.0, rate: 400.0 };

/// A yes-or-no task ranks all records, so noise matters also far from its threshold.
const WORD_ANSWERS: HeadDefaults = HeadDefaults { clip: 0.5, noise: 1.0, ..WORD_CLASSES };

/// Few rounds need a shorter memory.
const WORD_MOMENTUM: f32 = 0.8;

/// The fewest and the most default rounds on words. Each round sums a large table of weights.
const WORD_ROUNDS: (f64, f64) = (32.0, 64.0);

/// The default of `training.shrinkage`, in standard deviations of the noise that a weight accumulates.
const SHRINKAGE_DEVIATIONS: f64 = 1.5;

/// Returns the default of `training.shrinkage` for a job whose other settings are final.
pub(super) fn default_shrinkage(job: &JobSpec, declared: &[u64]) -> Option<f32> {
    let (training, privacy) = (&job.training, &job.privacy);
    // Local training, as in mode `silo`, has no input norm.
    input_norm(job).filter(|_| has_only_sparse_inputs(job) && privacy.mode.is_private())?;
    // The mean gradient of each of R rounds has a noise of `sqrt(R) / signal` clip norms.
    let signal = total_records(declared).max(1) as f64 * networks::mu(job);
    let noise = privacy.clip_norm * f64::from(training.rounds).sqrt() / signal;
    // The rate falls linearly, so this is the mean of its square.
    let first = f64::from(training.learning_rate);
    let last = training.final_learning_rate.map_or(first, f64::from);
    let squares =
        f64::from(training.fitting_rounds()) * (first * first + first * last + last * last) / 3.0;
    let accumulated = noise * squares.sqrt() / f64::from(1.0 - training.momentum);
    let threshold = round_to_two_digits(SHRINKAGE_DEVIATIONS * accumulated) as f32;
    Some(threshold).filter(|threshold| threshold.is_normal() && !training.has_second_moment())
}

/// Returns the constants for a job's label and inputs.
fn constants(job: &JobSpec) -> HeadDefaults {
    let has_classes = || job.data.label.tasks().iter().any(|task| !task.is_yes_or_no());
    match (job.data.label.is_number(), has_only_sparse_inputs(job)) {
        (true, _) => NUMBERS,
        (false, false) => CLASSES,
        (false, true) if has_classes() => WORD_CLASSES,
        (false, true) => WORD_ANSWERS,
    }
}

/// Whether a classifier reads words, and no embedding.
pub(super) fn has_only_sparse_inputs(job: &JobSpec) -> bool {
    job.data.has_words()
        && !job.data.has_vectors()
        && job.data.text.is_none()
        && !job.data.label.is_number()
}

/// Returns the typical L2 norm of the layer's input, including the 1 of its bias, or `None` for any other model.
pub(in crate::spec) fn input_norm(job: &JobSpec) -> Option<f64> {
    let square = |feature: &FeatureSpec| match feature {
        FeatureSpec::Vector { norm, .. } | FeatureSpec::Words { norm, .. } => norm * norm,
        FeatureSpec::Category { .. } => 1.0,
        other => other.width() as f64,
    };
    let squares = match &job.model {
        ModelSpec::Mlp(model)
            if model.hidden.is_empty() && (job.data.has_vectors() || job.data.has_words()) =>
        {
            job.data.features.iter().map(square).sum()
        }
        // The features of a head on pictures are the encoder's input, and not its own.
        other => {
            let beside_text = job.data.features.iter().filter(|_| job.data.text.is_some());
            other.embedding_norm()?.powi(2) + beside_text.map(square).sum::<f64>()
        }
    };
    // Defaults are chosen before the job is validated.
    Some((squares + 1.0).sqrt()).filter(|norm| norm.is_finite() && job.training.local.is_none())
}

/// Makes the same passes over the records in fewer rounds, as far as the longest step allows.
fn merge_rounds(defaults: DefaultSettings, classes: usize, signal: f64) -> DefaultSettings {
    let needed = CLASSES.noise * signal / (CLASSES.max_step * (1.0 + FINAL_RATE_FRACTION) / 2.0);
    let affordable = (TEXT_ROUNDS_TIMES_CLASSES / classes as f64).max(MIN_TEXT_ROUNDS);
    let rounds = defaults.rounds.min(needed.max(affordable) as u32);
    let sampling_rate = defaults.sampling_rate * f64::from(defaults.rounds) / f64::from(rounds);
    DefaultSettings {
        rounds,
        sampling_rate: round_to_two_digits(sampling_rate.min(1.0)),
        ..defaults
    }
}

/// Sets the omitted settings that decide what a new head reads. A trained head keeps its inputs.
pub(super) fn fill_inputs(job: &mut JobSpec, written: &WrittenJob) {
    if !written.has_usual_steps() || written.predecessor.has_head || written.from_job.is_some() {
        return;
    }
    if let Some(norm) = job.model.embedding_norm_mut() {
        norm.get_or_insert(DEFAULT_EMBEDDING_NORM);
    }
    let tokenizer = job.data.text.as_ref().map(|text| &text.tokenizer);
    let has_words = matches!(tokenizer, Some(TokenizerSpec::File { .. }));
    let is_new_head = job.model.state_shape().is_some() && !job.only_evaluates();
    if let Some(features) = job.model.text_features_mut().filter(|_| has_words && is_new_head) {
        features.get_or_insert_default();
    }
}

/// Replaces the steps in the defaults of a tabular model. `signal` is the number
/// of records times the job's Gaussian privacy parameter, and `norm` is the result of [`input_norm`].
pub(super) fn adjust(
    defaults: DefaultSettings,
    job: &JobSpec,
    written: &WrittenJob,
    signal: f64,
    norm: f64,
) -> DefaultSettings {
    let has_words = job.model.text_features().is_some();
    let HeadDefaults { clip, noise, max_step, rate } = constants(job);
    let is_sparse = has_only_sparse_inputs(job);
    let defaults = if is_sparse && job.privacy.mode.is_private() {
        let needed = noise * signal / (max_step * (1.0 + FINAL_RATE_FRACTION) / 2.0);
        let rounds = needed.clamp(WORD_ROUNDS.0, WORD_ROUNDS.1) as u32;
        DefaultSettings { rounds, sampling_rate: 1.0, ..defaults }
    } else if has_words && job.privacy.mode.is_private() {
        merge_rounds(defaults, job.data.output_width(), signal)
    } else {
        defaults
    };
    // The rate follows a stated clip norm later, when the default one is final.
    let clip_norm = round_to_two_digits(clip * norm);
    let usual_momentum = if is_sparse { WORD_MOMENTUM } else { MOMENTUM };
    let momentum = if written.derives_momentum() { usual_momentum } else { job.training.momentum };
    let effective_rate = if job.privacy.mode.is_private() {
        let rounds = f64::from(written.stated.rounds.unwrap_or(defaults.rounds).max(1));
        let mean_fraction =
            if written.has_usual_steps() { (1.0 + FINAL_RATE_FRACTION) / 2.0 } else { 1.0 };
        // Few rounds cannot recover from a long first step.
        let recoverable = match (is_sparse, has_words) {
            (true, _) => max_step * rounds / WORD_ROUNDS.0,
            (false, true) => TEXT_STEP_PER_ROUND * rounds,
            (false, false) => rounds,
        };
        let step = (noise * signal / rounds / mean_fraction).min(max_step).min(recoverable);
        step / (clip_norm * norm)
    } else {
        rate / (norm * norm)
    };
    // With less momentum, a higher learning rate would be unstable.
    let first_rate = effective_rate * f64::from(1.0 - momentum.max(usual_momentum));
    DefaultSettings {
        learning_rate: round_to_two_digits(first_rate) as f32,
        final_learning_rate: Some(round_to_two_digits(first_rate * FINAL_RATE_FRACTION) as f32),
        momentum,
        clip_norm,
        ..defaults
    }
}
