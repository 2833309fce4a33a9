//! Default rounds, learning rate, clip norm and sampling rate for networks, from epsilon, the declared records and the
//! number of classes.
//!
//! The key quantity is the total step length, rounds times learning rate. Clipped gradients have norm at most 1, and a
//! round's mean has noise of about `sqrt(rounds) / (mu records)` per weight, where mu is the job's Gaussian privacy
//! parameter. Over all rounds each weight accumulates noise of `total_step / (mu records)`, and tabular models tolerate
//! up to [`MAX_WEIGHT_NOISE`]. Without privacy, the same limit on the total step length prevents overfitting on small
//! tables.

use tributary_dp::Unit;

use super::measurements::concentrated_mu;
use super::{
    CLIP_NORM, DefaultSettings, JobSpec, SAMPLING_RATE, WrittenJob, few_rounds, heads,
    round_to_two_digits,
};
use crate::family::graph::GraphTensor;
use crate::family::{Graph, ModelSpec};
use crate::spec::{AdaptiveClip, LabelValues, OptimiserKind, PrivacyMode, PrivacySpec};

/// Noise that each weight may accumulate, as a standard deviation. Measured on tables of 5,000 to 50,000 records.
const MAX_WEIGHT_NOISE: f64 = 0.15;

/// Mean learning rate that is assumed when the number of rounds is chosen.
const PLANNED_RATE: f64 = 4.0;

/// Maximum initial learning rate without momentum. The first value is for clipped gradients, and the second for
/// unclipped ones.
const MAX_RATE: (f64, f64) = (16.0, 4.0);

/// Maximum effective learning rate, `learning_rate / (1 - momentum)`, for unclipped gradients with momentum. The first
/// value is for binary or numeric labels. The second is for multiclass labels, where a record's gradient is spread over
/// the weights of all classes.
const MAX_RATE_WITH_MOMENTUM: (f64, f64) = (10.0, 15.0);

/// Momentum for training without noise, where it speeds convergence and damps oscillation (accuracy rose by 0.03 on a
/// 12-class table of rodent species). With noise, momentum accumulates the noise, which outweighs that gain on small
/// tables.
const MOMENTUM: f32 = 0.9;

/// Minimum and maximum of the default number of rounds. The maximum limits the job's duration, assuming about 0.2 s or
/// more per round in a real federation.
const DEFAULT_ROUNDS_RANGE: (f64, f64) = (100.0, 400.0);

/// The final learning rate as a fraction of the first. The fraction is small because the noise of the last steps
/// remains in the model.
const FINAL_RATE_FRACTION: f64 = 0.1;

/// Records per round, over all agencies, at or above which sampling error is small compared with the privacy noise.
const TARGET_BATCH_SIZE: f64 = 2000.0;

/// Default hyperparameters for adapters. The base model needs little further training, and one text costs as much
/// compute as thousands of table rows.
struct AdapterDefaults {
    /// Texts per round. Private jobs need large batches, so that the summed gradient exceeds the noise.
    batch: f64,
    /// Expected number of passes over the data in the whole job.
    passes: f64,
    /// Minimum number of rounds.
    rounds: f64,
    /// Adam's initial learning rate.
    rate: f32,
    /// Adam's momentum.
    momentum: f32,
    /// Clip norm in private modes.
    clip: f64,
}

/// Defaults for text generation, without and with noise. The clip norm is below almost all gradient norms, so gradients
/// are effectively normalised, and Adam scales the sum (Bu et al. 2022, "Automatic clipping"). With so few rounds the
/// number of steps limits the result more than the noise does, so the defaults with noise have moderate batches and low
/// momentum.
const GENERATION: [AdapterDefaults; 2] = [
    AdapterDefaults {
        batch: 16.0,
        passes: 1.0,
        rounds: 20.0,
        rate: 3e-3,
        momentum: 0.9,
        clip: CLIP_NORM,
    },
    AdapterDefaults {
        batch: 256.0,
        passes: 1.0,
        rounds: 24.0,
        rate: 1e-2,
        momentum: 0.5,
        clip: 0.05,
    },
];

/// Defaults for classification, without and with noise.
const CLASSIFICATION: [AdapterDefaults; 2] = [
    AdapterDefaults {
        batch: 64.0,
        passes: 3.0,
        rounds: 100.0,
        rate: 5e-3,
        momentum: 0.9,
        clip: CLIP_NORM,
    },
    AdapterDefaults {
        batch: 512.0,
        passes: 10.0,
        rounds: 60.0,
        rate: 5e-3,
        momentum: 0.9,
        clip: 1.0,
    },
];

/// Defaults for text pairs, without and with noise. A retrieval base model is already trained to match texts, so longer
/// training would overfit.
const PAIRS: [AdapterDefaults; 2] = [
    AdapterDefaults {
        batch: 64.0,
        passes: 1.0,
        rounds: 40.0,
        rate: 2e-3,
        momentum: 0.9,
        clip: CLIP_NORM,
    },
    AdapterDefaults {
        batch: 512.0,
        passes: 3.0,
        rounds: 20.0,
        rate: 2e-3,
        momentum: 0.9,
        clip: 0.05,
    },
];

/// Maximum default rounds for adapters.
const MAX_ADAPTER_ROUNDS: f64 = 200.0;

/// Initial learning rate of adapters with plain SGD.
const ADAPTER_SGD_RATE: f32 = 0.5;

/// Learning rate for adaptive optimisers, which scale each gradient themselves.
const ADAPTIVE_RATE: f32 = 0.02;

/// Adam's largest rate for a custom network, and its rate as a fraction of the size of the initial weights. Adam's steps do
/// not depend on the scale of the loss, but their noise must stay small beside the weights of wide layers. A narrow
/// network needs the larger rates, because its bias alone must reach the logit of a rare class.
const GRAPH_RATE: (f64, f64) = (0.1, 0.2);

/// The same for a private regression with hidden layers. Its loss is unbounded, so the rates that suit plain SGD on a
/// linear model can switch off every hidden unit in the first rounds.
const REGRESSION_RATE: (f64, f64) = (0.1, 0.4);

/// Adam's momentum for that regression, which may have only a few rounds.
const REGRESSION_MOMENTUM: f32 = 0.7;

/// Clip norm for a network with `model.target`. It is below most gradient norms, so the noise is in proportion to the
/// gradients (Bu et al. 2022, "Automatic clipping").
const TARGET_CLIP_NORM: f64 = 0.1;

/// The norm of the noise on a round's mean gradient, in clip norms, at which an own loss is clipped at its median.
const BALANCED_NOISE: f64 = 0.2;

/// The range of the searched clip norm, in multiples of the median gradient norm.
const CLIP_MULTIPLES: (f64, f64) = (0.5, 4.0);

/// A custom network gets 50 rounds for each 1,000 of its records times mu, within this range. With a weak signal, further steps
/// only add noise. `docs/reference/results/networks.md` has the trials.
const GRAPH_ROUNDS_RANGE: (f64, f64) = (100.0, 300.0);

/// The fewest passes of a custom network, and its most passes without noise.
const GRAPH_PASSES: (f64, f64) = (10.0, 100.0);

/// The records in a round of a custom network without noise, as far as [`GRAPH_PASSES`] allows.
const NOISELESS_BATCH_SIZE: f64 = 4000.0;

/// Returns the defaults for a job whose agencies declare `records` records in total.
pub(super) fn default_settings(
    job: &JobSpec,
    written: &WrittenJob,
    records: u64,
) -> DefaultSettings {
    let (privacy, training) = (&job.privacy, &job.training);
    let records = (records as f64).max(1.0);
    if let Some(adapters) = adapters(job).filter(|_| training.local.is_none()) {
        return adapter_defaults(job, written, records, adapters);
    }
    let may_choose_adam =
        written.has_usual_steps() && (written.derives_optimiser() || training.has_second_moment());
    let mut defaults = match &job.model {
        ModelSpec::Mlp(model)
            if may_choose_adam
                && privacy.mode.is_private()
                && job.data.label.is_number()
                && !model.hidden.is_empty() =>
        {
            let width = model.hidden.iter().copied().max().unwrap_or(1);
            let rate = adam_rate(REGRESSION_RATE, f64::from(width));
            DefaultSettings {
                learning_rate: rate as f32,
                final_learning_rate: Some(round_to_two_digits(rate * FINAL_RATE_FRACTION) as f32),
                momentum: REGRESSION_MOMENTUM,
                optimiser: OptimiserKind::Adam,
                ..table_defaults(job, written, records)
            }
        }
        ModelSpec::Graph(model) if may_choose_adam && whole_network(job).is_some() => {
            graph_defaults(model)
        }
        ModelSpec::Mlp(_) => table_defaults(job, written, records),
        // Training only the classification head amounts to a regression on frozen features.
        ModelSpec::Encoder(model) if model.trains_head_alone() => {
            table_defaults(job, written, records)
        }
        ModelSpec::Graph(model) if model.trains_head_alone() => {
            table_defaults(job, written, records)
        }
        ModelSpec::Transformers(model) if model.trains_head_alone() => {
            table_defaults(job, written, records)
        }
        other => family_defaults(other.family().name()),
    };
    if let Some(norm) = heads::input_norm(job) {
        let signal = records * mu(job);
        defaults = heads::adjust(defaults, job, written, signal, norm);
    }
    if !privacy.mode.is_private() {
        (defaults.clip_norm, defaults.sampling_rate) = (CLIP_NORM, SAMPLING_RATE);
    }
    if whole_network(job).is_some() {
        (defaults.rounds, defaults.sampling_rate) = graph_schedule(job, written, records);
    }
    if training.local.is_some() {
        // A server learning rate of 1 gives plain federated averaging.
        let step = DefaultSettings { rounds: 30, learning_rate: 1.0, ..DefaultSettings::PLAIN };
        return DefaultSettings { clip_norm: defaults.clip_norm, ..step };
    }
    if !written.derives_optimiser()
        && training.has_second_moment()
        && defaults.optimiser == OptimiserKind::Sgd
    {
        defaults = DefaultSettings { momentum: MOMENTUM, ..defaults.with_rate(ADAPTIVE_RATE) };
    }
    // A custom network has plain SGD as its default only with the steps of a table's model, which follow the rounds.
    let has_fixed_steps = job.model.family().name() == "cnn"
        || (whole_network(job).is_some() && defaults.optimiser == OptimiserKind::Adam);
    if has_fixed_steps && privacy.mode.is_private() {
        defaults = few_rounds::adjust(defaults, job, written);
    }
    defaults
}

/// Whether the job trains adapters in a pretrained base.
pub(super) fn trains_adapters(job: &JobSpec) -> bool {
    adapters(job).is_some()
}

fn adapters(job: &JobSpec) -> Option<&'static [AdapterDefaults; 2]> {
    match &job.model {
        ModelSpec::Encoder(model) if model.pairs => Some(&PAIRS),
        ModelSpec::Encoder(model) if model.trains_adapters() => Some(&CLASSIFICATION),
        ModelSpec::Transformers(model) if model.trains_head_alone() => None,
        ModelSpec::Transformers(model) if model.task().has_head() => Some(&CLASSIFICATION),
        ModelSpec::Pretrained(_) | ModelSpec::Transformers(_) => Some(&GENERATION),
        _ => None,
    }
}

/// Returns the job's custom network, unless it is a head with a label, which is trained like a model of a table.
pub(super) fn whole_network(job: &JobSpec) -> Option<&Graph> {
    let network = job.model.family().custom_network();
    network.filter(|network| !(network.trains_head_alone() && job.data.has_label()))
}

/// Returns a custom network's rounds and sampling rate. A stronger signal first gives more and smaller rounds, and then up
/// to twice the passes.
fn graph_schedule(job: &JobSpec, written: &WrittenJob, records: f64) -> (u32, f64) {
    let (fewest, most) = GRAPH_ROUNDS_RANGE;
    let earned = 50.0 * (records * mu(job) / 1000.0).floor();
    let usual = earned.clamp(fewest, most);
    // Further stated rounds add passes. `few_rounds` enlarges the batches of a private job with fewer.
    let rounds = written.stated.rounds.map_or(usual, f64::from).clamp(fewest, usual);
    let rate = if job.privacy.mode.is_private() {
        GRAPH_PASSES.0 * (earned / most).clamp(1.0, 2.0) / rounds
    } else {
        (NOISELESS_BATCH_SIZE / records).clamp(GRAPH_PASSES.0 / rounds, GRAPH_PASSES.1 / rounds)
    };
    (usual as u32, round_to_two_digits(rate))
}

/// Adapts the final learning rate to a stated first one or a private head's rates to a stated clip norm.
pub(super) fn follow_stated_settings(
    job: &JobSpec,
    written: &WrittenJob,
    defaults: DefaultSettings,
) -> DefaultSettings {
    let steps_by_clip_norm = heads::input_norm(job).is_some()
        && job.privacy.mode.is_private()
        && !job.training.has_second_moment();
    match written.stated.clip_norm {
        _ if written.stated.learning_rate.is_some() => {
            defaults.with_rate(job.training.learning_rate)
        }
        Some(stated) if steps_by_clip_norm => {
            defaults.with_rate(defaults.learning_rate * (defaults.clip_norm / stated) as f32)
        }
        _ => defaults,
    }
}

/// Raises the default clip norm of a private classifier of tables or embeddings, and lowers its learning rate by the same factor.
///
/// Gradients of a rare class have norms well above 1, so clipping at 1 makes the model underestimate that class's
/// probability severalfold. Calibration rounds correct the remaining bias, so a job that has such rounds gets a smaller
/// increase of the clip norm, and less noise. The defaults of a head on embeddings already assume such rounds.
pub(super) fn widen_clip_norm(job: &JobSpec, mut defaults: DefaultSettings) -> DefaultSettings {
    let is_clipped = job.privacy.mode.is_private() && job.privacy.adaptive_clip.is_none();
    let is_head = heads::input_norm(job).is_some();
    let is_classifier =
        (is_head || matches!(job.model, ModelSpec::Mlp(_))) && !job.data.label.is_number();
    let is_calibrated = job.training.calibration_rounds > 0;
    if !(job.training.local.is_none() && is_clipped && is_classifier)
        || (is_head && (is_calibrated || heads::has_only_sparse_inputs(job)))
    {
        return defaults;
    }
    let factor = if is_calibrated { 2.0 } else { 4.0 };
    defaults.clip_norm *= f64::from(factor);
    // An adaptive optimiser normalises the gradient, so its learning rate need not offset the larger clip norm.
    if !job.training.has_second_moment() {
        defaults.final_learning_rate = defaults.final_learning_rate.map(|rate| rate / factor);
        defaults.learning_rate /= factor;
    }
    defaults
}

/// Returns the defaults for tabular models, from the total step length that the noise allows.
fn table_defaults(job: &JobSpec, written: &WrittenJob, records: f64) -> DefaultSettings {
    let training = &job.training;
    let total_step = MAX_WEIGHT_NOISE * records * mu(job) * classes(job).sqrt();
    let usual_rounds =
        (total_step / PLANNED_RATE).clamp(DEFAULT_ROUNDS_RANGE.0, DEFAULT_ROUNDS_RANGE.1).round();
    let rounds = written.stated.rounds.map_or(usual_rounds, |rounds| f64::from(rounds.max(1)));
    // This is the effective rate. It is scaled by `1 - momentum` below, because momentum lengthens every step.
    let mean_rate = total_step / rounds;
    let (rate_decays, is_private) = (written.has_usual_steps(), job.privacy.mode.is_private());
    let initial_rate =
        if rate_decays { 2.0 * mean_rate / (1.0 + FINAL_RATE_FRACTION) } else { mean_rate };
    let momentum = match (written.derives_momentum(), is_private) {
        (true, false) => MOMENTUM,
        (true, true) => 0.0,
        (false, _) => training.momentum,
    };
    let max_rate = if is_private {
        MAX_RATE.0
    } else {
        let (binary_rate, multiclass_rate) = MAX_RATE_WITH_MOMENTUM;
        let max_rate = if classes(job) > 2.0 { multiclass_rate } else { binary_rate };
        // Momentum widens the stable range of step sizes by `(1 + momentum) / (1 - momentum)` (Polyak 1964).
        max_rate.min(MAX_RATE.1 * f64::from((1.0 + momentum) / (1.0 - momentum)))
    };
    let initial_rate = initial_rate.min(max_rate) * f64::from(1.0 - momentum);
    DefaultSettings {
        rounds: usual_rounds as u32,
        learning_rate: round_to_two_digits(initial_rate) as f32,
        final_learning_rate: rate_decays
            .then(|| round_to_two_digits(initial_rate * FINAL_RATE_FRACTION) as f32),
        momentum,
        sampling_rate: round_to_two_digits((TARGET_BATCH_SIZE / records).clamp(0.1, 1.0)),
        ..DefaultSettings::PLAIN
    }
}

/// Returns Adam's rate for tensors of a custom network that start from random values.
pub(super) fn graph_rate<'a>(tensors: impl IntoIterator<Item = &'a GraphTensor>) -> f64 {
    // The fan-in of a typical weight is the geometric mean over the elements of all matrices and kernels.
    let (mut weights, mut logarithms) = (0.0, 0.0);
    for tensor in tensors {
        if let Some((rows, fan_in)) = tensor.shape.first().zip(tensor.fan_in()) {
            weights += f64::from(*rows) * fan_in;
            logarithms += f64::from(*rows) * fan_in * fan_in.ln();
        }
    }
    adam_rate(GRAPH_RATE, (logarithms / f64::max(weights, 1.0)).exp())
}

/// Returns the defaults for a custom network.
fn graph_defaults(model: &Graph) -> DefaultSettings {
    let rate = graph_rate(&model.tensors);
    let defaults = family_defaults("graph");
    DefaultSettings {
        learning_rate: rate as f32,
        final_learning_rate: Some(round_to_two_digits(rate / 3.0) as f32),
        clip_norm: if model.target.is_some() { TARGET_CLIP_NORM } else { defaults.clip_norm },
        ..defaults
    }
}

/// Returns the default search for the clip norm of a network with its own loss, whose gradients can have any scale.
///
/// A rare class needs a clip norm of several times the median, which only a network with little noise can afford.
pub(super) fn clip_search(
    job: &JobSpec,
    written: &WrittenJob,
    records: u64,
) -> Option<AdaptiveClip> {
    let clips_gradients = job.training.local.is_none() && job.unit() != Unit::Silo;
    let is_wanted = written.stated.clip_norm.is_none()
        && job.privacy.mode.is_private()
        && !job.only_evaluates();
    if !(job.model.has_own_loss() && clips_gradients && is_wanted) {
        return None;
    }
    let noise = gradient_noise(job, records);
    let (lowest, highest) = (CLIP_MULTIPLES.0, CLIP_MULTIPLES.1 * few_rounds::clip_factor(job));
    if highest < lowest {
        // The default clip norm of 1 also clips most gradients of a cross-entropy, and spends no rounds on a search.
        return None;
    }
    let multiple = round_to_two_digits((BALANCED_NOISE / noise).powi(2).clamp(lowest, highest));
    Some(AdaptiveClip { fixed_multiple: Some(multiple), ..AdaptiveClip::default() })
}

/// Returns the norm of the noise on a round's mean gradient, in clip norms, for a private custom network.
pub(super) fn gradient_noise(job: &JobSpec, records: u64) -> f64 {
    let parameters = job.model.parameters(0, 0).unwrap_or(u64::MAX) as f64;
    (f64::from(job.training.rounds) * parameters).sqrt() / (mu(job) * records.max(1) as f64)
}

/// Returns Adam's rate for layers with `fan_in` inputs, whose initial weights are about `1 / sqrt(fan_in)`.
fn adam_rate((max, fraction): (f64, f64), fan_in: f64) -> f64 {
    round_to_two_digits(max.min(fraction / fan_in.sqrt()))
}

fn adapter_defaults(
    job: &JobSpec,
    written: &WrittenJob,
    records: f64,
    [noiseless, noisy]: &[AdapterDefaults; 2],
) -> DefaultSettings {
    let is_private = job.privacy.mode.is_private();
    let AdapterDefaults { batch, passes, rounds, rate, momentum, clip } =
        if is_private { noisy } else { noiseless };
    let is_adaptive = written.derives_optimiser() || job.training.has_second_moment();
    let (rate, momentum) = if is_adaptive { (*rate, *momentum) } else { (ADAPTER_SGD_RATE, 0.0) };
    let rounds = (passes * records / batch).clamp(*rounds, MAX_ADAPTER_ROUNDS).round();
    // A larger corpus gets larger batches, so that every text is still read once on average.
    let batch = batch.max(records / MAX_ADAPTER_ROUNDS);
    DefaultSettings {
        rounds: rounds as u32,
        learning_rate: rate,
        final_learning_rate: Some(rate / 3.0),
        momentum,
        optimiser: OptimiserKind::Adam,
        clip_norm: *clip,
        sampling_rate: round_to_two_digits((batch / records).min(1.0)),
    }
}

/// Defaults for models that use neither `table_defaults` nor `adapter_defaults`, taken from the bundled example jobs.
fn family_defaults(name: &str) -> DefaultSettings {
    let adam = |rounds, rate: f32| DefaultSettings {
        rounds,
        learning_rate: rate,
        final_learning_rate: Some(rate / 3.0),
        momentum: 0.9,
        optimiser: OptimiserKind::Adam,
        sampling_rate: 0.1,
        ..DefaultSettings::PLAIN
    };
    let sgd = |rate: f32, final_rate: f32| DefaultSettings {
        learning_rate: rate,
        final_learning_rate: Some(final_rate),
        optimiser: OptimiserKind::Sgd,
        ..adam(150, rate)
    };
    match name {
        "cnn" => sgd(0.5, 0.1),
        "cox" => DefaultSettings { clip_norm: 2.0, ..sgd(0.3, 0.05) },
        "encoder" => adam(40, 0.03),
        "decoder" => adam(100, 0.01),
        _ => adam(100, 0.03),
    }
}

/// Returns the job's Gaussian privacy parameter mu, capped at 1.
pub(super) fn mu(job: &JobSpec) -> f64 {
    let PrivacySpec { epsilon, delta, noise_multiplier, .. } = &job.privacy;
    let mu_from_epsilon = |epsilon: f64| concentrated_mu(epsilon, *delta);
    // Assume the minimum number of rounds at a sampling rate of 0.1.
    let mu_from_noise = |noise: f64| 0.1 * DEFAULT_ROUNDS_RANGE.0.sqrt() / noise;
    let mu = epsilon.map(mu_from_epsilon).or(noise_multiplier.map(mu_from_noise)).unwrap_or(1.0);
    let mu = if mu.is_finite() { mu.clamp(1e-3, 1.0) } else { 1.0 };
    match job.privacy.mode {
        // Each of the n agencies adds the full noise, so the sum has `sqrt(n)` times as much.
        PrivacyMode::RecordLocal => mu / (job.agencies.len().max(1) as f64).sqrt(),
        _ => mu,
    }
}

/// Returns the number of classes over whose weights a gradient is spread.
fn classes(job: &JobSpec) -> f64 {
    match &job.data.label.values {
        LabelValues::Classes(_) | LabelValues::Targets(_) => job.data.output_width().max(1) as f64,
        _ => 1.0,
    }
}
