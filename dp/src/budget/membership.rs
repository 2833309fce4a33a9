//! The accuracy of the best membership test, which explains a guarantee to people who do not know epsilon.
//!
//! If a privacy unit is as likely to be in the data as not, the best test is right with probability `(1 + D) / 2`,
//! where D is the total variation distance between the outputs with and without the unit (Neyman-Pearson lemma). These
//! figures are only displayed; no budget or noise depends on them.

use super::{JobPrivacy, Part, ReleaseSeries};
use crate::accountant::{GaussianLimit, JobLoss, SampledNoise};
use crate::error::DpError;

impl JobPrivacy {
    /// Returns an upper bound on the accuracy of any membership test on the job's releases, from 0.5 to 1. It holds
    /// against the aggregator with the tolerated colluders, who know all other data.
    ///
    /// # Errors
    /// From the accountant, for parameters outside its domain.
    pub fn membership_accuracy(&self) -> Result<f64, DpError> {
        let noise = |series: &ReleaseSeries| Ok((series.release.continuous()?, series.count));
        let distance_in = |part: Part| {
            let releases = self.releases().filter(|series| series.part.includes(part));
            let releases = releases.map(noise).collect::<Result<Vec<_>, DpError>>()?;
            Ok::<_, DpError>(JobLoss::new(&releases, self.delta)?.total_variation())
        };
        let mut distance = 0.0_f64;
        for part in self.unit_parts() {
            distance = distance.max(distance_in(part)?);
        }
        // Delta covers the differences between the real and the ideal noise and masks.
        Ok(accuracy(distance + self.delta))
    }
}

/// Returns the accuracy of the best membership test on Gaussian noise that uses up `epsilon` at `delta`, or `None` if
/// no noise has that guarantee.
///
/// This describes a limit on jobs that are not known yet. A job that samples its records has a heavier tail of privacy
/// losses than plain Gaussian noise, and so a lower accuracy at the same epsilon.
pub fn gaussian_membership_accuracy(epsilon: f64, delta: f64) -> Option<f64> {
    let mu = GaussianLimit::new(epsilon, delta)?.mu_squared.sqrt();
    let noise = SampledNoise { sampling_rate: 1.0, noise_multiplier: 1.0 / mu };
    Some(accuracy(JobLoss::new(&[(noise, 1)], delta).ok()?.total_variation()))
}

fn accuracy(total_variation: f64) -> f64 {
    f64::midpoint(1.0, total_variation.min(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Accountant;
    use crate::budget::tests::example;
    use crate::mechanism::{Release, ReleaseParameters};

    fn job(sampling_rate: f64, noise_multiplier: f64, count: u32) -> JobPrivacy {
        let base = example(20, 17, 2).main.release.parameters;
        let parameters =
            ReleaseParameters { sampling_rate, noise_multiplier, dimension: 30, ..base };
        let job = JobPrivacy::new("training", Release::derive(&parameters).unwrap(), count, 1e-6);
        JobPrivacy { accountant: Accountant::Losses, ..job }
    }

    #[test]
    fn accuracy_matches_the_normal_distribution() {
        // Four releases with noise 2 are one with noise 1, whose best test is right with probability Phi(1/2). One
        // release on a sample of a tenth has a tenth of that distance.
        for (job, expected) in [(job(1.0, 2.0, 4), 0.691_462), (job(0.1, 1.0, 1), 0.519_146)] {
            let accuracy = job.membership_accuracy().unwrap();
            assert!((expected - 1e-4..expected + 2e-3).contains(&accuracy), "{accuracy}");
        }
        // The figure of the README.
        assert_eq!((100.0 * gaussian_membership_accuracy(1.9, 1e-6).unwrap()).round(), 58.0);
    }

    #[test]
    fn the_figure_for_an_epsilon_covers_jobs_with_and_without_sampling() {
        for job in [job(1.0, 20.0, 1), job(1.0, 2.0, 4), job(0.04, 2.0, 300), job(0.01, 0.8, 10)] {
            let of_limit = gaussian_membership_accuracy(job.epsilon().unwrap().epsilon, 1e-6);
            let (of_job, of_limit) = (job.membership_accuracy().unwrap(), of_limit.unwrap());
            assert!(of_job <= of_limit + 2e-3, "{of_job} exceeds {of_limit}");
        }
    }
}
