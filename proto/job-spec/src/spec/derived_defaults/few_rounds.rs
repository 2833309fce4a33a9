//! Defaults for a private custom network or `cnn` whose job states fewer rounds than the usual steps need.
//!
//! Such a job makes the same passes in larger batches, with longer steps and less momentum. Every change grows gradually as the
//! rounds fall below [`AMPLE_ROUNDS`]. Models of tables need none of this, because their learning rate already follows the
//! rounds. `docs/reference/results/networks.md` has the trials.

use super::{DefaultSettings, JobSpec, WrittenJob, round_to_two_digits};
use crate::family::graph::ACCURACY;
use crate::spec::{FeatureSpec, LabelValues, OptimiserKind};

/// The fewest rounds for which the usual steps were chosen.
const AMPLE_ROUNDS: f64 = 100.0;

/// The most by which Adam's learning rate grows. Longer steps overshoot in convolutional networks and in regressions.
const MAX_ADAM_FACTOR: f64 = 2.0;

/// Adapts the defaults for [`AMPLE_ROUNDS`] to the stated rounds.
pub(super) fn adjust(
    defaults: DefaultSettings,
    job: &JobSpec,
    written: &WrittenJob,
) -> DefaultSettings {
    let share = written.stated.rounds.map_or(1.0, share_of_ample_rounds);
    // A named algorithm, which has `exact_mean`, keeps its own settings.
    if share >= 1.0 || !written.has_usual_steps() || job.training.exact_mean {
        return defaults;
    }
    // The mean age of the gradients in the momentum, `momentum / (1 - momentum)`, shrinks in proportion to the rounds.
    let usual_momentum = f64::from(defaults.momentum);
    let factor = (1.0 - usual_momentum + usual_momentum * share).recip();
    let momentum = round_to_two_digits(usual_momentum * share * factor) as f32;
    // With plain SGD, this factor keeps the effective rate, `learning_rate / (1 - momentum)`.
    let is_adam = defaults.optimiser == OptimiserKind::Adam || job.training.has_second_moment();
    let factor = if is_adam { factor.min(MAX_ADAM_FACTOR) } else { factor };
    let rate = round_to_two_digits(f64::from(defaults.learning_rate) * factor);
    let mut steps = defaults.with_rate(rate as f32);
    if has_several_classes(job) {
        // A classifier still improves in its last rounds, whereas a regression needs short last steps to settle.
        let raise = |last: f32| round_to_two_digits(rate - (rate - f64::from(last)) * share) as f32;
        steps.final_learning_rate = steps.final_learning_rate.map(raise);
    }
    let sampling_rate = round_to_two_digits((defaults.sampling_rate / share).min(1.0));
    DefaultSettings { momentum, sampling_rate, ..steps }
}

/// Returns the factor that lowers the largest clip norm, as a multiple of the median gradient norm.
///
/// Among three or more classes, clipping gives the records equal weight, which speeds up training. Any other loss keeps its
/// clip norm, because a yes-or-no target is often rare, and clipping would lower its predicted probability.
pub(super) fn clip_factor(job: &JobSpec) -> f64 {
    let share = share_of_ample_rounds(job.training.rounds);
    if has_several_classes(job) { share * share } else { 1.0 }
}

/// A job without rounds only evaluates, and keeps the usual defaults.
fn share_of_ample_rounds(rounds: u32) -> f64 {
    if rounds == 0 { 1.0 } else { (f64::from(rounds) / AMPLE_ROUNDS).min(1.0) }
}

/// Whether the network predicts one of at least three classes. The target of an own loss is the last feature.
fn has_several_classes(job: &JobSpec) -> bool {
    let loss = job.model.family().custom_network().and_then(|network| network.loss.as_ref());
    match (loss, job.data.features.last()) {
        (Some(loss), Some(FeatureSpec::Array { shape, max, .. })) => {
            let has_accuracy = loss.metrics.iter().any(|metric| metric.name == ACCURACY);
            has_accuracy && shape.iter().all(|size| *size == 1) && *max >= 2.0
        }
        _ => {
            matches!(job.data.label.values, LabelValues::Classes(_)) && job.data.output_width() > 2
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN_LOSS: &str = include_str!("../../family/graph/samples/own-loss.toml");
    const CNN: &str = include_str!("../../../../../simulations/scenarios/demo/digits-cnn.toml");
    const PRIVATE: &str = "privacy = { mode = 'record', epsilon = 2.0, delta = 1e-6 }";

    /// Resolves a sample with these sections in place of its own, for about this many records in all.
    fn resolve(sample: &str, sections: &str, rounds: u32, records: u64) -> JobSpec {
        let mut file: toml::Table = sample.parse().unwrap();
        file.retain(|key, _| !["training", "secure_aggregation"].contains(&key));
        file.extend(sections.parse::<toml::Table>().unwrap());
        let mut written = WrittenJob::from_toml(&file.to_string()).unwrap();
        written.choose_rounds(rounds);
        let agencies = written.agencies.len();
        written.resolve(&vec![records / agencies as u64; agencies])
    }

    fn steps(job: &JobSpec) -> (f64, f32, f32) {
        (job.privacy.sampling_rate, job.training.learning_rate, job.training.momentum)
    }

    #[test]
    fn fewer_rounds_get_larger_batches_longer_steps_and_less_momentum() {
        for (rounds, expected) in [
            (100, (0.1, 0.1, 0.9)),
            (99, (0.1, 0.1, 0.9)),
            (50, (0.2, 0.18, 0.82)),
            (20, (0.5, 0.2, 0.64)),
            (10, (1.0, 0.2, 0.47)),
            (5, (1.0, 0.2, 0.31)),
        ] {
            assert_eq!(steps(&resolve(OWN_LOSS, PRIVATE, rounds, 3000)), expected, "{rounds}");
        }
        let cnn = resolve(CNN, PRIVATE, 20, 3000);
        assert_eq!((steps(&cnn), cnn.training.final_learning_rate), ((0.5, 1.8, 0.64), Some(1.5)));
    }

    #[test]
    fn stated_settings_and_jobs_without_noise_keep_their_steps() {
        let stated = "privacy = { mode = 'record', epsilon = 2.0, delta = 1e-6, sampling_rate = 0.25 }\n\
                      training = { learning_rate = 0.01, momentum = 0.8 }";
        assert_eq!(steps(&resolve(OWN_LOSS, stated, 20, 3000)), (0.25, 0.01, 0.8));
        let noiseless = |rounds| steps(&resolve(OWN_LOSS, "privacy.mode = 'none'", rounds, 3000));
        assert_eq!(noiseless(20), noiseless(100));
    }

    #[test]
    fn the_passes_over_a_large_table_stay_limited() {
        assert_eq!(resolve(OWN_LOSS, PRIVATE, 20, 1_000_000).privacy.sampling_rate, 0.24);
    }

    #[test]
    fn only_three_or_more_classes_get_a_lower_clip_norm_and_skip_its_search() {
        let multiples = |sample: &str| {
            [100, 50, 20].map(|rounds| {
                let search = resolve(sample, PRIVATE, rounds, 3000).privacy.adaptive_clip;
                search.and_then(|rule| rule.fixed_multiple)
            })
        };
        let with_ten_levels =
            |sample: &str| sample.replace("[], min = 0, max = 1", "[], min = 0, max = 9");
        let classifier = OWN_LOSS.replace("worst", ACCURACY);
        assert_eq!(multiples(&with_ten_levels(&classifier)), [Some(4.0), Some(1.0), None]);
        assert_eq!(multiples(&classifier), [Some(4.0); 3]);
        assert_eq!(multiples(&with_ten_levels(OWN_LOSS)), [Some(4.0); 3]);
    }
}
