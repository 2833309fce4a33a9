//! Derived defaults. A job file may omit the rounds, optimiser, clip norm, sampling rate and measurement noise (the
//! noise multipliers of rounds that do not train, such as evaluation). Omitted settings, called *open*, are chosen from
//! epsilon, the declared records and the model.
//!
//! [`WrittenJob::resolve`] applies all rules. Each rule reads the written job, and the job that is being completed.

#[cfg(test)]
mod edition_tests;
pub(super) mod eighteen;
mod exact_mean;
pub(super) mod fifteen;
mod fourteen;
pub(super) mod heads;
mod measurements;
mod networks;
pub(super) mod passes;
mod pretrained;
mod seventeen;
pub(super) mod sixteen;
mod tree_sizes;
mod trees;

use super::training::calibration;
pub(super) use super::written::{CLIP_NORM, SAMPLING_RATE};
use super::{JobSpec, ModelSpec, OptimiserKind, PLACEHOLDER_RECORDS, WrittenJob, recipe};
use crate::family::trees::Method;
pub(crate) use measurements::concentrated_mu;
pub use measurements::epsilon_per_evaluation;

/// The default hyperparameters of a job.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct DefaultSettings {
    pub rounds: u32,
    pub learning_rate: f32,
    pub final_learning_rate: Option<f32>,
    pub momentum: f32,
    pub optimiser: OptimiserKind,
    pub clip_norm: f64,
    pub sampling_rate: f64,
}

impl DefaultSettings {
    /// Replaces the first learning rate, and keeps the final one in proportion.
    fn with_rate(self, learning_rate: f32) -> Self {
        let factor = learning_rate / self.learning_rate;
        let scale = |rate: f32| round_to_two_digits(f64::from(rate * factor)) as f32;
        // An invalid rate is reported by itself, when the job is validated.
        let is_scaled = factor != 1.0 && factor > 0.0 && factor.is_finite();
        let final_learning_rate =
            self.final_learning_rate.map(|rate| if is_scaled { scale(rate) } else { rate });
        Self { learning_rate, final_learning_rate, ..self }
    }

    /// One full step of plain SGD, from which the defaults of the families differ.
    pub const PLAIN: Self = Self {
        rounds: 1,
        learning_rate: 1.0,
        final_learning_rate: None,
        momentum: 0.0,
        optimiser: OptimiserKind::Sgd,
        clip_norm: 1.0,
        sampling_rate: 1.0,
    };
}

impl WrittenJob {
    /// Returns the job with every omitted setting chosen, for agencies that declare these numbers of records.
    #[must_use]
    pub fn resolve(&self, declared: &[u64]) -> JobSpec {
        // Some optional settings depend on the rounds, and the steps in turn depend on them. Edition 1 takes those rounds
        // from the outline.
        let assumed = self.assumed_records();
        let mut job = self.to_incomplete();
        fill_required(&mut job, self, if self.is_independent() { declared } else { &assumed });
        exact_mean::choose_weighting(&mut job);
        let gets_optional_settings = self.gets_defaults_of_version_14();
        if gets_optional_settings {
            fourteen::fill(&mut job, self);
            fifteen::fill(&mut job, self, declared);
            sixteen::fill(&mut job, self);
            seventeen::fill(&mut job, self);
            job.privacy.least_noise |= eighteen::defaults_to_least_noise(self);
        }
        recipe::weight_agencies(&mut job, self, declared);
        fill_required(&mut job, self, declared);
        if gets_optional_settings {
            fourteen::fill_dependent(&mut job, self);
            sixteen::fill_dependent(&mut job, self);
        }
        if !self.version_limit().predates_release_0_8() {
            pretrained::fill(&mut job, self, total_records(declared));
        }
        job.training.shrinkage =
            job.training.shrinkage.or(heads::default_shrinkage(&job, declared));
        exact_mean::keep_steps_plain(&mut job, self);
        JobSpec { passes: None, defaults: None, ..job }
    }

    /// Returns the job for checks that come before its records are known. It has only the defaults that no job can do without,
    /// for [`PLACEHOLDER_RECORDS`] at each agency, and so needs no newer software than its stated settings do. A complete
    /// job is its own outline.
    #[must_use]
    pub fn outline(&self) -> JobSpec {
        let mut job = self.to_incomplete();
        fill_required(&mut job, self, &self.assumed_records());
        job
    }

    fn assumed_records(&self) -> Vec<u64> {
        vec![PLACEHOLDER_RECORDS; self.agencies.len()]
    }
}

/// Chooses the omitted settings that every job needs: the size of trees, the steps and the noise of measurements.
fn fill_required(job: &mut JobSpec, written: &WrittenJob, declared: &[u64]) {
    let records = total_records(declared);
    trees::fill_model(job, written, records);
    let defaults = match (&job.model, written.recipe()) {
        (ModelSpec::None, _) => return,
        (ModelSpec::Trees(model), _) => trees::default_settings(job, model, records),
        (_, Some(passes)) => recipe::default_settings(job, written, passes, declared),
        _ => passes::network_settings(job, written, declared),
    };
    fill_steps(job, written, &defaults);
    if written.derives_calibration() {
        let is_random = job.model.family().forest().is_some_and(|t| t.method == Method::Random);
        let is_wanted = !written.version_limit().predates_release_0_4() && !is_random;
        job.training.calibration_rounds =
            if is_wanted { calibration::default_rounds(job) } else { 0 };
    }
    if written.recipe().is_none() {
        let widened = networks::widen_clip_norm(job, written, defaults);
        let chosen = pretrained::choose_rate(job, written, records, widened);
        let followed = networks::follow_stated_settings(job, written, chosen);
        fill_steps(job, written, &followed);
    }
    exact_mean::keep_steps_plain(job, written);
    measurements::fill(job, written);
}

pub(super) fn fill_steps(job: &mut JobSpec, written: &WrittenJob, defaults: &DefaultSettings) {
    let (training, privacy, stated) = (&mut job.training, &mut job.privacy, &written.stated);
    training.rounds = stated.rounds.unwrap_or(defaults.rounds);
    training.learning_rate = stated.learning_rate.unwrap_or(defaults.learning_rate);
    privacy.clip_norm = stated.clip_norm.unwrap_or(defaults.clip_norm);
    privacy.sampling_rate = stated.sampling_rate.unwrap_or(defaults.sampling_rate);
    if written.derives_final_rate() {
        training.final_learning_rate = defaults.final_learning_rate;
    }
    if written.derives_momentum() {
        training.momentum = defaults.momentum;
    }
    if written.derives_optimiser() {
        training.optimiser = defaults.optimiser;
    }
}

pub(super) fn total_records(declared: &[u64]) -> u64 {
    declared.iter().fold(0, |sum, records| sum.saturating_add(*records))
}

/// Rounds to two significant digits, for readability.
pub(super) fn round_to_two_digits(value: f64) -> f64 {
    let text = format!("{value:.1e}");
    text.parse().unwrap_or(value)
}

#[cfg(test)]
mod tests;
