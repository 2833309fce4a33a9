//! Predicts from a plan whether the gradients of a job can outweigh its noise. It needs no records.

use super::Plan;
use crate::spec::JobSpec;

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
        Some(noise * (self.layout.total() as f64).sqrt() / (self.batch * spec.privacy.clip_norm))
    }

    /// Returns a warning if the noise is too large for the job to learn.
    #[must_use]
    pub fn learning_warning(&self, spec: &JobSpec) -> Option<String> {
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
    use crate::plan::tests::JOB;
    use crate::spec::PrivacyMode;
    use crate::{JobSpec, Plan};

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
