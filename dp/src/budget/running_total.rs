//! The cumulative epsilon of a job in progress. The cost of each kind of release is computed once and then summed on
//! demand.

use super::{Accountant, JobPrivacy, Part};
use crate::accountant::{GaussianLimit, Price, RdpCurve, epsilon};
use crate::error::DpError;

/// Computes a job's epsilon after some of its releases, at the delta that remains after subtracting the rounding,
/// sampler, masking and cryptography terms (`DeltaTerms::remaining`).
#[derive(Debug, Clone)]
pub struct RunningEpsilon {
    delta: f64,
    kinds: Vec<SeriesCost>,
    /// With the loss-distribution accountant: the whole job's epsilon, and the Gaussian differential privacy limit that
    /// corresponds to that epsilon and `delta`. The limit converts releases to prices in `mu^2`, and a total price back
    /// to an epsilon.
    job_bound: Option<(f64, GaussianLimit)>,
}

/// The planned count, data partition and privacy cost of one kind of release.
#[derive(Debug, Clone)]
struct SeriesCost {
    name: String,
    planned: u32,
    part: Part,
    cost: Cost,
}

/// The cost under the job's accountant: the Renyi curve of one release, or the price in Gaussian differential privacy.
#[derive(Debug, Clone)]
enum Cost {
    Curve(Box<RdpCurve>),
    Price(Price),
}

impl JobPrivacy {
    /// Precomputes the costs needed for the cumulative epsilon at `delta`.
    ///
    /// # Errors
    /// If the accountant rejects a parameter.
    pub fn running_epsilon(&self, delta: f64) -> Result<RunningEpsilon, DpError> {
        let job_bound = match self.accountant {
            Accountant::Renyi => None,
            Accountant::Losses => {
                let epsilon = self.noise_epsilon(delta)?;
                GaussianLimit::new(epsilon.epsilon, delta).map(|limit| (epsilon.epsilon, limit))
            }
        };
        let kinds = self.releases().map(|planned| {
            let (release, count) = (&planned.release, planned.count);
            let cost = match &job_bound {
                Some((_, limit)) => Cost::Price(limit.price(&release.continuous()?, count)?),
                None => Cost::Curve(Box::new(release.rdp()?)),
            };
            Ok(SeriesCost { name: planned.kind.clone(), planned: count, part: planned.part, cost })
        });
        let kinds = kinds.collect::<Result<_, DpError>>()?;
        Ok(RunningEpsilon { delta, kinds, job_bound })
    }
}

impl RunningEpsilon {
    /// Returns an upper bound on the job's cumulative epsilon after `count(kind)` releases of each kind.
    ///
    /// # Errors
    /// If the accountant rejects a parameter.
    pub fn epsilon(&self, count: impl Fn(&str) -> u32) -> Result<f64, DpError> {
        let (mut curves, mut paid, mut is_complete) =
            ([RdpCurve::zero(), RdpCurve::zero()], [0.0; 2], true);
        for SeriesCost { name, planned, part, cost } in &self.kinds {
            let count = count(name);
            is_complete &= count >= *planned;
            for ((disjoint_part, curve), paid) in
                Part::DISJOINT.iter().zip(&mut curves).zip(&mut paid)
            {
                match cost {
                    _ if !part.includes(*disjoint_part) => {}
                    Cost::Curve(release_curve) => *curve += &release_curve.times(count),
                    Cost::Price(price) => *paid = f64::next_up(*paid + price.total_for(count)),
                }
            }
        }
        // A privacy unit is either trained on or held out, so take the larger of the two parts' costs.
        let [(curve, paid), (other_curve, other_paid)] =
            [(&curves[0], paid[0]), (&curves[1], paid[1])];
        let (curve, paid) = (curve.pointwise_max(other_curve), paid.max(other_paid));
        match &self.job_bound {
            None => Ok(epsilon(&curve, self.delta)?.epsilon),
            Some((job_epsilon, _)) if is_complete => Ok(*job_epsilon),
            // The epsilon of the releases so far, whose total price is `paid`, and the whole job's epsilon are both
            // upper bounds, so take the smaller.
            Some((job_epsilon, limit)) => Ok(limit.epsilon(paid, self.delta).min(*job_epsilon)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::example;
    use super::*;

    #[test]
    fn running_epsilon_rises_to_the_job_epsilon() {
        for accountant in [Accountant::Renyi, Accountant::Losses] {
            // The job has a cohort of 20, at least 17 survivors, and 2 colluders.
            let job = JobPrivacy { accountant, ..example(20, 17, 2) };
            let guarantee = job.guarantee(super::super::Adversary::Colluders).unwrap();
            let running = job.running_epsilon(guarantee.delta_terms.remaining).unwrap();
            let (mut last, planned_count) = (0.0, job.main.count);
            for count in [0, 1, 10, 100, 200, planned_count - 1, planned_count] {
                let epsilon = running.epsilon(|_| count).unwrap();
                let shortened_job_epsilon =
                    job.with_counts(|_| count.max(1)).epsilon().unwrap().epsilon;
                assert!(epsilon >= last, "{count}: {epsilon} {last}");
                assert!(
                    count == 0 || epsilon > shortened_job_epsilon * 0.999,
                    "{count}: {epsilon} {shortened_job_epsilon}"
                );
                last = epsilon;
            }
            assert!((last / guarantee.epsilon.epsilon - 1.0).abs() < 1e-7, "{last}");
        }
    }
}
