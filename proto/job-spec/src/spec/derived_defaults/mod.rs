//! Derived defaults. A job file may omit the rounds, optimiser, clip norm, sampling rate and measurement noise (the
//! noise multipliers of rounds that do not train, such as evaluation). Omitted settings, called *open*, are chosen from
//! epsilon, the declared records and the model.
//!
//! [`WrittenJob::resolve`] applies all rules. Each rule reads the written job, and the job that is being completed.

mod clipping;
mod counts;
mod exact_mean;
mod few_rounds;
pub(super) mod heads;
mod held_out;
mod measurements;
mod measuring_rounds;
mod networks;
pub(super) mod passes;
mod pretrained;
pub(super) mod reading;
mod tree_sizes;
mod trees;

use super::training::calibration;
pub(super) use super::written::{CLIP_NORM, SAMPLING_RATE};
use super::{JobSpec, ModelSpec, OptimiserKind, PLACEHOLDER_RECORDS, WrittenJob, recipe};
use crate::family::trees::Method;
pub use measurements::concentrated_mu;
pub use measurements::epsilon_per_evaluation;
pub use measurements::gaussian_budget;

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
        // So is an invalid momentum, from which a negative rate follows.
        let final_learning_rate = self.final_learning_rate.filter(|rate| *rate > 0.0);
        let final_learning_rate =
            final_learning_rate.map(|rate| if is_scaled { scale(rate) } else { rate });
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
        let (mut job, records) = (self.to_incomplete(), total_records(declared));
        // Some optional settings depend on the rounds, and the steps in turn depend on them.
        fill_required(&mut job, self, declared);
        if !self.has_omissions() {
            return JobSpec { defaults: None, ..job };
        }
        exact_mean::choose_weighting(&mut job);
        counts::fill(&mut job, self);
        heads::fill_inputs(&mut job, self);
        job.data.max_windows_per_text = reading::windows_per_text(&job, self, declared);
        clipping::fill(&mut job, self, records);
        held_out::fill_split(&mut job, self);
        reading::fill(&mut job, self);
        held_out::fill_evaluation(&mut job, self);
        recipe::weight_agencies(&mut job, self, declared);
        fill_required(&mut job, self, declared);
        // These settings concern training, and would change a model that is only evaluated.
        if !job.only_evaluates() {
            measuring_rounds::fill(&mut job, self);
            trees::fill_dependent(&mut job, self);
        }
        job.fill_recount();
        pretrained::fill(&mut job, self, records);
        job.training.shrinkage =
            job.training.shrinkage.or(heads::default_shrinkage(&job, declared));
        exact_mean::keep_steps_plain(&mut job, self);
        JobSpec { passes: None, defaults: None, ..job }
    }

    /// Returns the job for checks that come before its records are known. It has only the defaults that no job can do without,
    /// for [`PLACEHOLDER_RECORDS`] at each agency. A complete job is its own outline.
    #[must_use]
    pub fn outline(&self) -> JobSpec {
        let mut job = self.to_incomplete();
        fill_required(&mut job, self, &vec![PLACEHOLDER_RECORDS; self.agencies.len()]);
        job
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
        job.training.calibration_rounds =
            if is_random { 0 } else { calibration::default_rounds(job) };
    }
    if written.recipe().is_none() {
        let widened = networks::widen_clip_norm(job, defaults);
        let chosen = pretrained::choose_rate(job, written, records, widened);
        let followed = networks::follow_stated_settings(job, written, chosen);
        fill_steps(job, written, &followed);
    }
    exact_mean::keep_steps_plain(job, written);
    let short_texts = recipe::tunes_on_short_texts(written).then_some(records);
    measurements::fill(job, written, short_texts);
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
