//! A numerical estimate of a job's epsilon, reported alongside the proven upper bound and never charged to a privacy
//! budget.

use super::{Adversary, JobPrivacy, Part, ReleaseSeries};
use crate::accountant::{LossMechanism, pld_epsilon};
use crate::error::DpError;

impl JobPrivacy {
    /// Epsilon of the whole job against `adversary`, computed from privacy-loss distributions: an ESTIMATE, a few per
    /// cent below [`JobPrivacy::guarantee`], and no substitute for it.
    ///
    /// The estimate is evaluated at the guarantee's `delta_terms.remaining`: the job's delta minus the terms for
    /// rounding, sampler error, masking failure and cryptography. The sum of the honest agencies' discrete noise shares
    /// is treated as one continuous Gaussian. To cover the difference, epsilon is raised by `2 tau d` per release, the
    /// most that the ratio of the two distributions can add to the privacy loss. Here `d` is the dimension, and `tau`
    /// comes from `Release::tau_with`.
    ///
    /// # Errors
    /// As [`JobPrivacy::guarantee`], or if the noise is too small for an estimate.
    pub fn pld_estimate(&self, adversary: Adversary) -> Result<f64, DpError> {
        let bound = self.guarantee(adversary)?;
        let delta = bound.delta_terms.remaining;
        let estimate_part = |partition| self.estimate_for(partition, adversary, delta);
        let estimates = self.unit_parts().map(estimate_part).collect::<Result<Vec<f64>, _>>()?;
        // Cap the estimate at the guaranteed bound. If that bound also comes from privacy-loss distributions, the two
        // are almost equal, so the estimate could otherwise slightly exceed the bound.
        Ok(estimates.into_iter().fold(0.0, f64::max).min(bound.epsilon.epsilon))
    }

    /// Returns the estimate for a privacy unit in the data partition `partition` (training or held-out).
    fn estimate_for(
        &self,
        partition: Part,
        adversary: Adversary,
        delta: f64,
    ) -> Result<f64, DpError> {
        let (mut mechanisms_with_counts, mut discrete_correction) = (Vec::new(), 0.0);
        let relevant = self.releases().filter(|planned| planned.part.includes(partition));
        for ReleaseSeries { release, count, .. } in relevant {
            let shares = adversary.honest_shares(release);
            let noise_multiplier = release.noise_multiplier_with(shares)?;
            let sampling_rate = release.parameters.sampling_rate;
            mechanisms_with_counts
                .push((LossMechanism::SampledGaussian { sampling_rate, noise_multiplier }, *count));
            let tau = release.tau_with(shares);
            discrete_correction +=
                2.0 * tau * release.parameters.dimension as f64 * f64::from(*count);
        }
        Ok(pld_epsilon(&mechanisms_with_counts, delta)? + discrete_correction)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::example;
    use super::*;

    #[test]
    fn estimate_is_below_the_bound_and_larger_for_stronger_adversaries() {
        // The cohort has 20 agencies, with at least 17 survivors and at most 2 colluders.
        let job = example(20, 17, 2);
        let mut last = 0.0;
        for adversary in Adversary::ALL {
            let bound = job.guarantee(adversary).unwrap().epsilon.epsilon;
            let estimate = job.pld_estimate(adversary).unwrap();
            assert!(
                estimate < bound && estimate > 0.8 * bound,
                "{adversary:?}: {estimate} {bound}"
            );
            assert!(estimate > last);
            last = estimate;
        }
        let others =
            vec![ReleaseSeries { kind: "statistics".into(), count: 9, ..job.main.clone() }];
        let with_statistics = JobPrivacy { others, ..job.clone() };
        let colluder_estimate = |job: &JobPrivacy| job.pld_estimate(Adversary::Colluders).unwrap();
        assert!(colluder_estimate(&with_statistics) > colluder_estimate(&job));
        let job_with_tiny_delta = JobPrivacy { delta: 1e-12, ..job };
        assert!(
            job_with_tiny_delta.pld_estimate(Adversary::Colluders).is_err(),
            "the estimate must fail when the bound does"
        );
    }
}
