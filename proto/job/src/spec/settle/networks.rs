//! Rounds, step, clip norm and sampling rate of networks, from epsilon, the declared records and the number of classes.
//!
//! One number decides: how far the model may walk in all, rounds times learning rate. Clipped gradients are at most 1 long,
//! and the noise of a round's mean has a standard deviation of about `sqrt(rounds) / (mu records)` in each weight, where mu is
//! the job's privacy as that of one Gaussian mechanism. Over all rounds each weight gathers noise of
//! `walk / (mu records)`: [`NOISE`] of it is as much as models of tables bear. Without privacy the same walk keeps a small
//! table from being learned by heart.

use super::measurements::concentrated_mu;
use super::{CLIP_NORM, JobSpec, SAMPLING_RATE, UsualSettings};
use crate::family::ModelSpec;
use crate::spec::{LabelValues, OptimiserKind, PrivacyMode, PrivacySpec};

/// Noise that each weight may gather, as a standard deviation. Measured on tables of 5,000 to 50,000 records.
const NOISE: f64 = 0.15;

/// Mean learning rate for which rounds are planned.
const RATE: f64 = 4.0;

/// Largest first learning rate with which networks still learn, as that of steps without momentum: with gradients of length 1,
/// and with whole ones.
const MOST: (f64, f64) = (16.0, 4.0);

/// The same of whole gradients with momentum: for two classes or numbers, and for several classes, which share a gradient.
const MOST_WITH_MOMENTUM: (f64, f64) = (10.0, 15.0);

/// Without noise networks go further with momentum, which also keeps large steps from swinging: with 12 species of rodents it
/// is worth 0.03 of accuracy. Noise gathers in it, and loses small tables more than that.
const MOMENTUM: f32 = 0.9;

/// Fewest rounds, and most: each takes agencies a fifth of a second or more.
const ROUNDS: (f64, f64) = (100.0, 400.0);

/// The last learning rate as a part of the first. The noise of the last steps is what stays in the model.
const LAST: f64 = 0.1;

/// Records of a batch from which on drawing them adds little to the noise.
const BATCH: f64 = 2000.0;

/// How adapters on a pretrained model are trained. It has learned nearly everything, and each text costs as much as thousands
/// of rows of a table.
struct Adapters {
    /// Texts of a round. Noise wants many.
    batch: f64,
    /// How often each is read in all.
    passes: f64,
    /// Fewest rounds.
    rounds: f64,
    /// Adam's first learning rate.
    rate: f32,
    /// Adam's momentum.
    momentum: f32,
    /// Clip norm where there is noise.
    clip: f64,
}

/// To write texts: without noise, and with it. The clip norm is below next to all gradients: each counts alike then, whatever
/// its length, and Adam scales the sum (Bu et al. 2022, "Automatic clipping"). With so few rounds the number of steps limits
/// the result more than the noise does, so batches are moderate and momentum is short (`accuracy.md` compares the settings).
const WRITING: [Adapters; 2] = [
    Adapters { batch: 16.0, passes: 1.0, rounds: 20.0, rate: 3e-3, momentum: 0.9, clip: CLIP_NORM },
    Adapters { batch: 256.0, passes: 1.0, rounds: 24.0, rate: 1e-2, momentum: 0.5, clip: 0.05 },
];

/// To tell labels.
const LABELS: [Adapters; 2] = [
    Adapters {
        batch: 64.0,
        passes: 3.0,
        rounds: 100.0,
        rate: 5e-3,
        momentum: 0.9,
        clip: CLIP_NORM,
    },
    Adapters { batch: 512.0, passes: 10.0, rounds: 60.0, rate: 5e-3, momentum: 0.9, clip: 1.0 },
];

/// To tell whether two texts belong together, which a base for search does already: more would be learned by heart.
const PAIRS: [Adapters; 2] = [
    Adapters { batch: 64.0, passes: 1.0, rounds: 40.0, rate: 2e-3, momentum: 0.9, clip: CLIP_NORM },
    Adapters { batch: 512.0, passes: 3.0, rounds: 20.0, rate: 2e-3, momentum: 0.9, clip: 0.05 },
];

/// Most rounds of adapters.
const MAX_ADAPTER_ROUNDS: f64 = 200.0;

/// First learning rate of adapters where steps are not adaptive.
const PLAIN_RATE: f32 = 0.5;

/// Of adaptive steps, which scale every weight's gradient themselves.
const ADAPTIVE_RATE: f32 = 0.02;

/// For a job over so many records.
pub(super) fn usual(job: &JobSpec, records: u64) -> UsualSettings {
    let (privacy, training) = (&job.privacy, &job.training);
    let records = (records as f64).max(1.0);
    let adapters = match &job.model {
        ModelSpec::Encoder(model) if model.pairs => Some(&PAIRS),
        ModelSpec::Encoder(model) if model.trains_adapters() => Some(&LABELS),
        ModelSpec::Transformers(model) if model.trains_head_alone() => None,
        ModelSpec::Transformers(model) if model.task().has_head() => Some(&LABELS),
        ModelSpec::Pretrained(_) | ModelSpec::Transformers(_) => Some(&WRITING),
        _ => None,
    };
    if let Some(adapters) = adapters.filter(|_| training.local.is_none()) {
        return of_adapters(job, records, adapters);
    }
    let mut usual = match &job.model {
        ModelSpec::Mlp(_) => of_tables(job, records),
        // A regression on what the frozen model makes of a text.
        ModelSpec::Encoder(model) if model.trains_head_alone() => of_tables(job, records),
        ModelSpec::Graph(model) if model.trains_head_alone() => of_tables(job, records),
        ModelSpec::Transformers(model) if model.trains_head_alone() => of_tables(job, records),
        other => of_family(other.family().name()),
    };
    if !privacy.mode.is_private() {
        (usual.clip_norm, usual.sampling_rate) = (CLIP_NORM, SAMPLING_RATE);
    }
    if training.local.is_some() {
        // The server takes the mean of the agencies' models as it is.
        let step = UsualSettings { rounds: 30, learning_rate: 1.0, ..UsualSettings::STAND_IN };
        return UsualSettings { clip_norm: usual.clip_norm, ..step };
    }
    if training.has_second_moment() && usual.optimiser == OptimiserKind::Sgd {
        usual.learning_rate = ADAPTIVE_RATE;
    }
    usual
}

/// Gives a private classifier on a table a wider clip norm, and a learning rate that is as much smaller. A gradient of the
/// rare class is several times as long as 1, so clipping there makes that class several times too improbable. Calibration
/// rounds correct what is left, and allow a narrower norm, which takes less noise.
pub(super) fn widen_clip_norm(job: &mut JobSpec) {
    let is_open = job.open.clip_norm && job.open.learning_rate && job.training.local.is_none();
    let is_clipped = job.privacy.mode.is_private() && job.privacy.adaptive_clip.is_none();
    let is_classifier = matches!(job.model, ModelSpec::Mlp(_)) && !job.data.label.is_number();
    if !(is_open && is_clipped && is_classifier) {
        return;
    }
    let factor = if job.training.calibration_rounds > 0 { 2.0 } else { 4.0 };
    job.privacy.clip_norm *= f64::from(factor);
    // Adaptive steps scale the gradient themselves.
    if !job.training.has_second_moment() {
        let last = job.training.final_learning_rate.as_mut().filter(|_| job.open.step);
        last.into_iter().for_each(|rate| *rate /= factor);
        job.training.learning_rate /= factor;
    }
}

fn of_tables(job: &JobSpec, records: f64) -> UsualSettings {
    let training = &job.training;
    let walk = NOISE * records * mu(job) * classes(job).sqrt();
    let rounds = match job.open.rounds {
        true => (walk / RATE).clamp(ROUNDS.0, ROUNDS.1).round(),
        false => f64::from(training.rounds.max(1)),
    };
    // Momentum lengthens every step.
    let mean = walk / rounds;
    let (falls, is_private) = (job.open.step, job.privacy.mode.is_private());
    let first = if falls { 2.0 * mean / (1.0 + LAST) } else { mean };
    let momentum = if falls && !is_private { MOMENTUM } else { training.momentum };
    let most = match is_private {
        true => MOST.0,
        false => {
            let (two, several) = MOST_WITH_MOMENTUM;
            let most = if classes(job) > 2.0 { several } else { two };
            // How much further steps may go before they swing (Polyak 1964).
            most.min(MOST.1 * f64::from((1.0 + momentum) / (1.0 - momentum)))
        }
    };
    let first = first.min(most) * f64::from(1.0 - momentum);
    UsualSettings {
        rounds: rounds as u32,
        learning_rate: short(first) as f32,
        final_learning_rate: falls.then(|| short(first * LAST) as f32),
        momentum,
        sampling_rate: short((BATCH / records).clamp(0.1, 1.0)),
        ..UsualSettings::STAND_IN
    }
}

fn of_adapters(job: &JobSpec, records: f64, [plain, noisy]: &[Adapters; 2]) -> UsualSettings {
    let is_private = job.privacy.mode.is_private();
    let Adapters { batch, passes, rounds, rate, momentum, clip } =
        if is_private { noisy } else { plain };
    let is_adaptive = job.open.step || job.training.has_second_moment();
    let rate = if is_adaptive { *rate } else { PLAIN_RATE };
    let rounds = (passes * records / batch).clamp(*rounds, MAX_ADAPTER_ROUNDS).round();
    // A larger corpus gets larger batches, so that every text is still read once on average.
    let batch = if job.open.rounds { batch.max(records / MAX_ADAPTER_ROUNDS) } else { *batch };
    UsualSettings {
        rounds: rounds as u32,
        learning_rate: rate,
        final_learning_rate: Some(rate / 3.0),
        momentum: *momentum,
        optimiser: OptimiserKind::Adam,
        clip_norm: *clip,
        sampling_rate: short((batch / records).min(1.0)),
    }
}

/// As the jobs that come with Tributary train the other families.
fn of_family(name: &str) -> UsualSettings {
    let adam = |rounds, rate: f32| UsualSettings {
        rounds,
        learning_rate: rate,
        final_learning_rate: Some(rate / 3.0),
        momentum: 0.9,
        optimiser: OptimiserKind::Adam,
        sampling_rate: 0.1,
        ..UsualSettings::STAND_IN
    };
    let sgd = |rate: f32, last: f32| UsualSettings {
        learning_rate: rate,
        final_learning_rate: Some(last),
        optimiser: OptimiserKind::Sgd,
        ..adam(150, rate)
    };
    match name {
        "cnn" => sgd(0.5, 0.1),
        "cox" => UsualSettings { clip_norm: 2.0, ..sgd(0.3, 0.05) },
        "encoder" => adam(40, 0.03),
        "decoder" => adam(100, 0.01),
        _ => adam(100, 0.03),
    }
}

/// The job's privacy as that of one Gaussian mechanism, at most 1.
pub(super) fn mu(job: &JobSpec) -> f64 {
    let PrivacySpec { epsilon, delta, noise_multiplier, .. } = &job.privacy;
    let of_epsilon = |epsilon: f64| concentrated_mu(epsilon, *delta);
    // Of so many rounds with a tenth of the records each.
    let of_noise = |noise: f64| 0.1 * ROUNDS.0.sqrt() / noise;
    let mu = epsilon.map(of_epsilon).or(noise_multiplier.map(of_noise)).unwrap_or(1.0);
    let mu = if mu.is_finite() { mu.clamp(1e-3, 1.0) } else { 1.0 };
    match job.privacy.mode {
        // Every agency adds the noise of all.
        PrivacyMode::RecordLocal => mu / (job.agencies.len().max(1) as f64).sqrt(),
        _ => mu,
    }
}

/// What a gradient is shared by: each class has weights of its own.
fn classes(job: &JobSpec) -> f64 {
    match &job.data.label.values {
        LabelValues::Classes(classes) => classes.len().max(1) as f64,
        _ => 1.0,
    }
}

/// With two digits, for whoever reads it.
fn short(value: f64) -> f64 {
    let text = format!("{value:.1e}");
    text.parse().unwrap_or(value)
}
