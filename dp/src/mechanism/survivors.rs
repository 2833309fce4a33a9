//! Noise shares for attempts that are calibrated for fewer survivors than the release's `min_survivors`.
//!
//! With t survivors and c colluders the guarantee counts on `h_t = t - c` honest noise shares. A release is derived for
//! the largest t, called T, for which each node's noise share has the smallest sigma. An attempt for a smaller t scales
//! the share's sigma by `sqrt(h_T / h_t)`, so its `h_t` honest shares have at least the total variance of the release's
//! `h_T`, and the accounted epsilon against the colluders holds. All t shares are unknown to the public and to an
//! aggregator without colluders, and one share is unknown to a coalition of all parties but one node. The unknown noise
//! then has a variance proportional to `t / (t - c)` or `1 / (t - c)`. Neither shrinks as t falls, so T is the worst
//! case against those adversaries, too.

use super::parameters::{NoiseScope, ReleaseParameters};
use super::release::{Release, SLACK};
use crate::error::DpError;
use crate::noise::total_variation_bound;

impl ReleaseParameters {
    /// Returns these parameters calibrated for the whole cohort, with the previous `min_survivors` as
    /// `fallback_survivors`. Returns them unchanged if that would not lower the noise.
    #[must_use]
    pub fn for_whole_cohort(self) -> Self {
        if self.noise != NoiseScope::Distributed || self.min_survivors >= self.cohort {
            return self;
        }
        Self { min_survivors: self.cohort, fallback_survivors: Some(self.min_survivors), ..self }
    }

    /// Returns the minimum number of survivors for which an attempt may be calibrated.
    #[must_use]
    pub fn lowest_survivor_count(&self) -> u16 {
        self.fallback_survivors.unwrap_or(self.min_survivors)
    }

    pub(super) fn check_fallback(&self) -> Result<(), DpError> {
        let Some(fallback) = self.fallback_survivors else { return Ok(()) };
        let allowed = self.assumed_colluders().saturating_add(1)..self.min_survivors;
        if self.noise == NoiseScope::Distributed && allowed.contains(&fallback) {
            return Ok(());
        }
        let requirement = "above colluders and below min_survivors, with distributed noise";
        Err(DpError::parameter("fallback_survivors", fallback, requirement))
    }

    /// The largest sigma of a node's noise share in any attempt, given the release's `sigma_local`. Lanes must be wide
    /// enough for that noise.
    pub(super) fn largest_share(&self, sigma_local: f64) -> f64 {
        self.share_for(sigma_local, self.lowest_survivor_count())
    }

    /// Returns one node's noise sigma for an attempt that is calibrated for `survivors` survivors.
    fn share_for(&self, sigma_local: f64, survivors: u16) -> f64 {
        if survivors >= self.min_survivors {
            return sigma_local;
        }
        let honest = |t: u16| f64::from(t.saturating_sub(self.assumed_colluders()));
        sigma_local * (honest(self.min_survivors) / honest(survivors)).sqrt() * (1.0 + SLACK)
    }
}

impl Release {
    /// Returns the release for an attempt whose sum is unmasked only with at least `survivors` vectors. That number is
    /// clamped to the range from [`ReleaseParameters::lowest_survivor_count`] to `min_survivors`, and becomes the
    /// result's `min_survivors`. The scale, the step and the lanes' bit width are unchanged.
    #[must_use]
    pub fn for_survivors(&self, survivors: u16) -> Self {
        let parameters = &self.parameters;
        let min_survivors = survivors.max(parameters.lowest_survivor_count());
        if min_survivors >= parameters.min_survivors {
            return self.clone();
        }
        let sigma_local = parameters.share_for(self.sigma_local, min_survivors);
        let honest_survivors = min_survivors.saturating_sub(parameters.assumed_colluders());
        let parameters = ReleaseParameters { min_survivors, ..parameters.clone() };
        let release = Self { parameters, sigma_local, honest_survivors, ..self.clone() };
        Self { tau: release.tau_with(honest_survivors), ..release }
    }

    /// Bound on the total variation distance between one noise sample and an exact discrete Gaussian: the maximum over
    /// all survivor counts for which an attempt may be calibrated.
    ///
    /// # Errors
    /// If a noise share is outside the sampler's domain.
    pub fn sampler_variation(&self) -> Result<f64, DpError> {
        let parameters = &self.parameters;
        let mut survivor_counts = parameters.lowest_survivor_count()..=parameters.min_survivors;
        survivor_counts.try_fold(0.0, |largest, survivors| {
            let share = parameters.share_for(self.sigma_local, survivors);
            Ok(total_variation_bound(share)?.max(largest))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Adversary;
    use crate::budget::tests::example;

    fn parameters(cohort: u16, u_min: u16, colluders: u16, exact: bool) -> ReleaseParameters {
        let parameters = example(cohort, u_min, colluders).main.release.parameters;
        ReleaseParameters { exact, sampling_rate: 1.0, ..parameters }
    }

    #[test]
    fn every_attempt_has_at_least_the_planned_noise_multiplier() {
        for (cohort, u_min, colluders) in [(4, 3, 1), (10, 8, 2), (128, 103, 26), (400, 360, 80)] {
            for exact in [false, true] {
                let parameters = parameters(cohort, u_min, colluders, exact).for_whole_cohort();
                let release = Release::derive(&parameters).unwrap();
                for survivors in u_min..=cohort {
                    let attempt = release.for_survivors(survivors);
                    assert_eq!(attempt.parameters.min_survivors, survivors);
                    assert!(attempt.tau <= release.tau);
                    for adversary in Adversary::ALL {
                        let multiplier = |release: &Release| {
                            release.noise_multiplier_with(adversary.honest_shares(release)).unwrap()
                        };
                        let (planned, actual) = (multiplier(&release), multiplier(&attempt));
                        assert!(actual >= planned, "{survivors} of {cohort}, {adversary:?}");
                    }
                    let variation = total_variation_bound(attempt.sigma_local).unwrap();
                    assert!(variation <= release.sampler_variation().unwrap());
                }
            }
        }
    }

    #[test]
    fn the_fallback_has_the_noise_and_the_lanes_of_a_release_for_u_min() {
        for exact in [false, true] {
            let dropout_tolerant = Release::derive(&parameters(10, 8, 2, exact)).unwrap();
            let full_cohort =
                Release::derive(&dropout_tolerant.parameters.clone().for_whole_cohort()).unwrap();
            let ratio = |a: f64, b: f64| (a / b * 1e9).round() / 1e9;
            // With 2 colluders, 10 survivors give 8 honest shares and 8 survivors give 6, so the ratio is
            // `sqrt(6 / 8)`.
            assert_eq!(ratio(full_cohort.sigma_local, dropout_tolerant.sigma_local), 0.866_025_404);
            assert_eq!(
                ratio(full_cohort.for_survivors(8).sigma_local, dropout_tolerant.sigma_local),
                1.0
            );
            assert_eq!(ratio(full_cohort.noise_tail, dropout_tolerant.noise_tail), 1.0);
            assert_eq!(
                (full_cohort.scale, full_cohort.lane_bits),
                (dropout_tolerant.scale, dropout_tolerant.lane_bits)
            );
            // A survivor count outside 8 to 10 is clamped to that range, so it never reduces the noise or the minimum
            // number of vectors in a sum.
            assert_eq!(full_cohort.for_survivors(0), full_cohort.for_survivors(8));
            assert_eq!(full_cohort.for_survivors(99), full_cohort);
            assert_eq!(dropout_tolerant.for_survivors(10), dropout_tolerant);
        }
    }

    #[test]
    fn fallback_must_be_above_colluders_and_below_min_survivors() {
        for fallback in [0, 2, 10, 11] {
            let fallback_survivors = Some(fallback);
            let parameters =
                ReleaseParameters { fallback_survivors, ..parameters(10, 10, 2, false) };
            assert!(Release::derive(&parameters).is_err(), "{fallback}");
        }
        let local = ReleaseParameters { noise: NoiseScope::Local, ..parameters(10, 8, 2, false) };
        assert_eq!(local.clone().for_whole_cohort(), local);
    }
}
