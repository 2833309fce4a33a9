//! The cumulative epsilon of a job in progress. Each kind's cost is computed once and then summed on demand.

use super::{Accountant, JobPrivacy, Part};
use crate::accountant::{GaussianLimit, Price, RdpCurve, epsilon};
use crate::error::DpError;

/// Computes a job's epsilon after some of its releases, at the delta that remains for its noise.
#[derive(Debug, Clone)]
pub struct RunningEpsilon {
    delta: f64,
    kinds: Vec<Kind>,
    /// With the loss-distribution accountant: the whole job's epsilon, and the limit under which releases are priced.
    job_bound: Option<(f64, GaussianLimit)>,
}

/// Releases of one kind.
#[derive(Debug, Clone)]
struct Kind {
    name: String,
    planned: u32,
    part: Part,
    cost: Cost,
}

#[derive(Debug, Clone)]
enum Cost {
    Curve(Box<RdpCurve>),
    Price(Price),
}

impl JobPrivacy {
    /// Precomputes the costs needed for the cumulative epsilon at `delta`.
    ///
    /// # Errors
    /// From the accountant.
    pub fn running_epsilon(&self, delta: f64) -> Result<RunningEpsilon, DpError> {
        let whole = match self.accountant {
            Accountant::Renyi => None,
            Accountant::Losses => {
                let epsilon = self.noise_epsilon(delta)?;
                GaussianLimit::new(epsilon.epsilon, delta).map(|limit| (epsilon.epsilon, limit))
            }
        };
        let kinds = self.releases().map(|planned| {
            let (release, count) = (&planned.release, planned.count);
            let cost = match &whole {
                Some((_, limit)) => Cost::Price(limit.price(&release.continuous()?, count)?),
                None => Cost::Curve(Box::new(release.rdp()?)),
            };
            Ok(Kind { name: planned.kind.clone(), planned: count, part: planned.part, cost })
        });
        let kinds = kinds.collect::<Result<_, DpError>>()?;
        Ok(RunningEpsilon { delta, kinds, job_bound: whole })
    }
}

impl RunningEpsilon {
    /// Returns epsilon, rounded upwards, after `count(kind)` releases of each kind.
    ///
    /// # Errors
    /// From the accountant.
    pub fn epsilon(&self, count: impl Fn(&str) -> u32) -> Result<f64, DpError> {
        let (mut curves, mut paid, mut all) =
            ([RdpCurve::zero(), RdpCurve::zero()], [0.0; 2], true);
        for Kind { name, planned, part, cost } in &self.kinds {
            let count = count(name);
            all &= count >= *planned;
            for ((unit, curve), paid) in Part::DISJOINT.iter().zip(&mut curves).zip(&mut paid) {
                match cost {
                    _ if !part.includes(*unit) => {}
                    Cost::Curve(each) => *curve += &each.times(count),
                    Cost::Price(price) => *paid = f64::next_up(*paid + price.total_for(count)),
                }
            }
        }
        let [(curve, paid), (other, other_paid)] = [(&curves[0], paid[0]), (&curves[1], paid[1])];
        let (curve, paid) = (curve.pointwise_max(other), paid.max(other_paid));
        match &self.job_bound {
            None => Ok(epsilon(&curve, self.delta)?.epsilon),
            Some((whole, _)) if all => Ok(*whole),
            // Both the amount paid so far and the whole job's epsilon are valid bounds.
            Some((whole, limit)) => Ok(limit.epsilon(paid, self.delta).min(*whole)),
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
            let job = JobPrivacy { accountant, ..example(20, 17, 2) };
            let guarantee = job.guarantee(super::super::Adversary::Colluders).unwrap();
            let running = job.running_epsilon(guarantee.delta_terms.remaining).unwrap();
            let (mut last, all) = (0.0, job.main.count);
            for count in [0, 1, 10, 100, 200, all - 1, all] {
                let epsilon = running.epsilon(|_| count).unwrap();
                let alone = job.with_counts(|_| count.max(1)).epsilon().unwrap().epsilon;
                assert!(epsilon >= last, "{count}: {epsilon} {last}");
                assert!(count == 0 || epsilon > alone * 0.999, "{count}: {epsilon} {alone}");
                last = epsilon;
            }
            assert!((last / guarantee.epsilon.epsilon - 1.0).abs() < 1e-7, "{last}");
        }
    }
}
