//! Predicts from a plan whether the gradients of a job can outweigh its noise. It needs no records.

use super::Plan;
use crate::spec::{JobSpec, concentrated_mu};

/// A language model that was tuned with noise is about as good as one that was tuned without noise on this share of
/// `records / noise`, where `noise` is what remains in the whole job's mean gradient (`docs/reference/training/recipe.md`).
const EQUIVALENT_SHARE: f64 = 0.08;

/// [`EQUIVALENT_SHARE`] was measured on jobs that are worth up to half as many records. A larger job gets no warning from it.
const MAX_MEASURED_WORTH: f64 = 1500.0;

/// The worth of a job grows a little more slowly than its records, so a remedy aims this much higher than the shortfall.
const REMEDY_MARGIN: f64 = 1.05;

/// A larger epsilon protects so little that it is never suggested.
const MAX_SUGGESTED_EPSILON: f64 = 20.0;

impl Plan {
    /// Returns the L2 norm of a training round's noise divided by that of the largest possible sum of gradients; `None`
    /// unless the job sums gradients with noise.
    #[must_use]
    pub fn noise_to_signal(&self, spec: &JobSpec) -> Option<f64> {
        let sums_gradients = self.main.operation.is_training()
            && !self.grows_trees()
            && spec.training.local.is_none();
        self.main.release().filter(|_| sums_gradients)?;
        let noise = self.main.noise_in_units(usize::from(self.thresholds.n));
        // A prediction reads only the weights of a text's own words, so the noise in the other buckets does not reach it.
        let read_share = if spec.data.has_words() {
            let encoded = spec.model.text_feature_width();
            (spec.data.max_nonzero_inputs() + encoded) as f64
                / (spec.data.feature_width() + encoded) as f64
        } else {
            1.0
        };
        Some(
            noise * (read_share * self.layout.total() as f64).sqrt()
                / (self.batch * spec.privacy.clip_norm),
        )
    }

    /// Estimates how many records would tune a language model as well without noise; `None` unless the job tunes one with noise.
    #[must_use]
    pub fn worth_without_noise(&self, spec: &JobSpec) -> Option<f64> {
        self.noise_to_signal(spec).filter(|_| spec.model.tunes_language_model())?;
        let noise = self.main.noise_in_units(self.thresholds.n.into()) / spec.privacy.clip_norm;
        let worth =
            EQUIVALENT_SHARE * self.batch * f64::from(self.schedule.training).sqrt() / noise;
        Some(worth.max(1.0).min(self.batch / self.main.sampling_rate()))
    }

    /// Returns a warning if the noise is too large for the job to learn, or to beat an agency that trains alone.
    #[must_use]
    pub fn learning_warning(&self, spec: &JobSpec) -> Option<String> {
        // Most of the noise in a language model's adapters barely changes its predictions, so its norm says little.
        if spec.model.tunes_language_model() {
            self.damping_warning(spec).or_else(|| self.comparison_with_one_agency(spec))
        } else {
            self.noise_warning(spec)
        }
    }

    /// Returns a warning if a server rule's `tau` is far above the entries of a language model's mean gradient.
    fn damping_warning(&self, spec: &JobSpec) -> Option<String> {
        self.noise_to_signal(spec)?;
        let entry = self.main.noise_in_units(self.thresholds.n.into()) / self.batch;
        let tau = spec.training.server?.tau;
        (f64::from(tau) > 3.0 * entry).then(|| {
            format!(
                "this job will learn little: training.server.tau is {tau}, but the entries of a round's gradient are about \
                 {entry:.0e}, so every step shrinks. Set tau to {:.0e}",
                entry / 10.0
            )
        })
    }

    /// Returns a warning if a tuned language model will probably be worse than that of an agency of average size.
    fn comparison_with_one_agency(&self, spec: &JobSpec) -> Option<String> {
        let equivalent =
            self.worth_without_noise(spec).filter(|worth| *worth <= MAX_MEASURED_WORTH)?;
        let agencies = f64::from(self.thresholds.n);
        let rounds = f64::from(self.schedule.training);
        let records = self.batch / self.main.sampling_rate() / (1.0 - self.main.holdout);
        let shortfall = records / agencies / equivalent;
        if !(shortfall.is_finite() && shortfall > 1.0) {
            return None;
        }
        let passes = rounds * self.main.sampling_rate();
        let remedy = if passes < 2.0 {
            Some(", or more passes (training.rounds × privacy.sampling_rate)".to_owned())
        } else {
            let epsilon = self.epsilon_with_less_noise(spec, REMEDY_MARGIN * shortfall);
            let epsilon = epsilon.filter(|epsilon| *epsilon <= MAX_SUGGESTED_EPSILON);
            epsilon.map(|epsilon| format!(", or an epsilon of about {:.0}", epsilon.ceil()))
        };
        let remedy = remedy.unwrap_or_default();
        let weighted = spec.training.max_agency_weight.map_or("", |_| "weighted ");
        // An aggregator's note has at most 256 characters.
        Some(format!(
            "with this noise, {records:.0} {weighted}records are worth about {equivalent:.0} without it, so an agency of average size, \
             with {:.0}, will probably do better alone on its own texts. Matching it takes {:.0} such agencies{remedy}",
            records / agencies,
            (agencies * REMEDY_MARGIN * shortfall).ceil(),
        ))
    }

    /// Estimates the epsilon at which the same rounds have `factor` times less noise. With sampling, mu is proportional to
    /// `sqrt(exp(1 / z^2) - 1)` for the noise multiplier z (Bu et al. 2020, "Deep learning with Gaussian differential privacy").
    fn epsilon_with_less_noise(&self, spec: &JobSpec, factor: f64) -> Option<f64> {
        let noise = self.main.release()?.parameters.noise_multiplier;
        let growth = ((factor / noise).powi(2).exp_m1() / noise.powi(-2).exp_m1()).sqrt();
        let mu = growth * concentrated_mu(spec.privacy.epsilon?, spec.privacy.delta);
        // This inverts `concentrated_mu`.
        Some(mu * (mu / 2.0 + (-2.0 * spec.privacy.delta.ln()).sqrt()))
    }

    fn noise_warning(&self, spec: &JobSpec) -> Option<String> {
        let rounds = self.schedule.training;
        // Averaging over n independent rounds divides the noise by `sqrt(n)`.
        let ratio = self.noise_to_signal(spec).filter(|ratio| *ratio > f64::from(rounds).sqrt())?;
        let remedy = if spec.model.base_files().is_some() {
            "fewer model.lora.targets"
        } else {
            "a smaller model"
        };
        Some(format!(
            "this job will learn little or nothing: the noise of a round is {ratio:.1} times the largest possible \
             gradient, which {rounds} rounds cannot average out. Use more records, a larger epsilon, or {remedy}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::{JOB, planned};
    use crate::spec::PrivacyMode;
    use crate::{JobSpec, Plan};

    #[test]
    fn training_alone_is_advised_only_up_to_the_measured_sizes() {
        let job = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml")
            .replace("rank = 8", "rank = 1")
            .replace(
                "mode = \"none\"",
                "mode = 'record'\nepsilon = 8.0\ndelta = 1e-8\nsampling_rate = 0.1",
            );
        let is_advised = |records| {
            let (spec, plan) = planned(&job, records);
            plan.comparison_with_one_agency(&spec).is_some()
        };
        assert_eq!([300, 3000, 30_000, 300_000].map(is_advised), [true, true, false, false]);
    }

    #[test]
    fn more_records_remove_the_warning() {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let warning = |spec: &JobSpec, records: u64| {
            let plan = Plan::expected(spec, &vec![records; spec.agencies.len()], false).unwrap();
            plan.learning_warning(spec)
        };
        assert!(warning(&spec, 1).unwrap().contains("will learn little or nothing"));
        assert_eq!(warning(&spec, 1000), None);
        (spec.privacy.mode, spec.privacy.epsilon) = (PrivacyMode::None, None);
        assert_eq!(warning(&spec, 1), None);
    }
}
