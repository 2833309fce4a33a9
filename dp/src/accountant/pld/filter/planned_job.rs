//! An upper bound on the epsilon of a whole job, whose releases are all planned in advance.
//!
//! The plan fixes each release's noise and sampling rate, although the released function of the data may depend on
//! earlier results. Each release is dominated by (is at least as private as) a one-dimensional release, and the
//! composition of these one-dimensional releases dominates the job (Zhu, Dong, Wang, "Optimal accounting of
//! differential privacy via characteristic function", 2022, theorem 10). The bound does not cover later jobs. Composing
//! the job with later ones requires a [price](super::Price), which gives a slightly higher epsilon than this bound.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use super::super::LossMechanism;
use super::super::grid::LossGrid;
use super::super::mechanism::Direction;
use super::SampledNoise;
use super::convolution::{JOB_RESOLUTION, coarsen, compose_losses, release_loss, self_compose};
use super::normal::hockey_stick;
use crate::accountant::functions::exp;
use crate::error::DpError;

/// Share of delta set aside for the truncated tails of the privacy loss distributions.
const TRUNCATION_DELTA_SHARE: f64 = 1e-3;
/// The bisection for epsilon stops once `(high - low) / high` is at most this value, and returns `high`.
const PRECISION: f64 = 1e-8;
/// Allowance for the relative floating-point error of sums over a loss distribution, per release.
const ROUNDING: f64 = 1e-11;
/// Upper end of the search for epsilon.
const MAX_EPSILON: f64 = 1e4;

/// An epsilon that is computed once. Concurrent callers wait for the result.
type CachedEpsilon = Arc<OnceLock<Option<f64>>>;

/// Cached epsilons, keyed by the bits of all inputs. A job's epsilon is needed whenever its plan is derived.
static EPSILON_CACHE: Mutex<BTreeMap<Vec<u64>, CachedEpsilon>> = Mutex::new(BTreeMap::new());

/// Maximum number of cached epsilons.
const MAX_CACHED_EPSILONS: usize = 4096;

/// The privacy loss of all releases of a job.
#[derive(Debug, Clone)]
pub struct JobLoss {
    /// All releases without subsampling, combined into one Gaussian release with noise multiplier `1 / mu`.
    mu: f64,
    /// The subsampled releases, with their counts.
    sampled: Vec<(SampledNoise, u32)>,
    /// The probability mass that may be truncated from the loss distribution of one subsampled release.
    tail_mass: f64,
    /// Factor that bounds the effect of floating-point rounding on a probability.
    rounding: f64,
}

impl JobLoss {
    /// Creates the loss of the given `(noise, count)` releases. `delta` should be close to the delta at which epsilon
    /// will be computed.
    ///
    /// # Errors
    /// If a parameter is outside its domain.
    pub fn new(releases: &[(SampledNoise, u32)], delta: f64) -> Result<Self, DpError> {
        let (mut mu_squared, mut sampled, mut sampled_count) = (0.0, Vec::new(), 0.0);
        for (noise, count) in releases.iter().filter(|(_, count)| *count > 0) {
            let SampledNoise { sampling_rate, noise_multiplier: z } = *noise;
            LossMechanism::SampledGaussian { sampling_rate, noise_multiplier: z }.validate()?;
            if sampling_rate == 1.0 {
                // The last factor keeps the term an upper bound despite floating-point rounding.
                mu_squared += f64::from(*count) / (z * z) * (1.0 + 8.0 * f64::EPSILON);
            } else {
                sampled.push((*noise, *count));
                sampled_count += f64::from(*count);
            }
        }
        let tail_mass = TRUNCATION_DELTA_SHARE * delta / f64::max(sampled_count, 1.0);
        Ok(Self {
            mu: mu_squared.sqrt(),
            sampled,
            tail_mass,
            rounding: exp(ROUNDING * (sampled_count + 1.0)),
        })
    }

    /// Returns the smallest epsilon at `delta`, rounded upwards, or `None` if the search passes `MAX_EPSILON` without
    /// finding one.
    pub fn epsilon(&self, delta: f64) -> Option<f64> {
        *self.cache_entry(delta).get_or_init(|| self.search(delta))
    }

    /// Returns an upper bound on the total variation distance between the job's outputs on neighbouring datasets,
    /// which is delta at epsilon 0. The distance is symmetric, so one direction suffices.
    pub fn total_variation(&self) -> f64 {
        match self.loss_distribution(Direction::Remove) {
            Some(pld) => self.delta(&pld, 0.0),
            None => hockey_stick(self.mu, 0.0).high,
        }
    }

    /// Returns the cache entry for an epsilon, creating it if necessary.
    fn cache_entry(&self, delta: f64) -> CachedEpsilon {
        let Self { mu, ref sampled, tail_mass, rounding } = *self;
        let kinds = sampled.iter().flat_map(|&(noise, count)| {
            let SampledNoise { sampling_rate, noise_multiplier } = noise;
            [sampling_rate, noise_multiplier, f64::from(count)]
        });
        let terms = [delta, mu, tail_mass, rounding].into_iter().chain(kinds);
        let key: Vec<u64> = terms.map(f64::to_bits).collect();
        let Ok(mut cache) = EPSILON_CACHE.lock() else { return CachedEpsilon::default() };
        if cache.len() >= MAX_CACHED_EPSILONS && !cache.contains_key(&key) {
            cache.clear();
        }
        Arc::clone(cache.entry(key).or_default())
    }

    /// Finds the smallest epsilon at `delta` by bisection, without the cache.
    fn search(&self, delta: f64) -> Option<f64> {
        let directions = [Direction::Remove, Direction::Add];
        let plds: Vec<_> = directions
            .into_iter()
            .filter_map(|direction| self.loss_distribution(direction))
            .collect();
        let satisfies_delta = |epsilon: f64| {
            if plds.is_empty() {
                hockey_stick(self.mu, epsilon).high <= delta
            } else {
                plds.iter().all(|pld| self.delta(pld, epsilon) <= delta)
            }
        };
        if satisfies_delta(0.0) {
            return Some(0.0);
        }
        let (mut low, mut high) = (0.0, 1.0);
        while !satisfies_delta(high) {
            (low, high) = (high, 2.0 * high);
            if high > MAX_EPSILON {
                return None;
            }
        }
        while high - low > PRECISION * high {
            let middle = f64::midpoint(low, high);
            if satisfies_delta(middle) { high = middle } else { low = middle }
        }
        Some(high)
    }

    /// Returns the composed loss of all subsampled releases in one direction (add or remove), or `None` if there are
    /// none.
    fn loss_distribution(&self, direction: Direction) -> Option<LossGrid> {
        let compose_series = |(noise, count): &(SampledNoise, u32)| {
            self_compose(
                &release_loss(noise, direction, (self.tail_mass, 1.0), JOB_RESOLUTION),
                *count,
                JOB_RESOLUTION,
            )
        };
        self.sampled.iter().map(compose_series).reduce(|a, b| {
            let (a, b) = (coarsen_to(a.clone(), b.step), coarsen_to(b, a.step));
            compose_losses(&a, &b)
        })
    }

    /// Returns delta for one direction's loss distribution, at an epsilon of at least 0.
    fn delta(&self, pld: &LossGrid, epsilon: f64) -> f64 {
        let gaussian_delta = |epsilon: f64| hockey_stick(self.mu, epsilon).high;
        let losses = (pld.first..).map(|index| index as f64 * pld.step).zip(&pld.mass);
        losses.fold(pld.infinity, |sum, (loss, mass)| sum + mass * gaussian_delta(epsilon - loss))
            * self.rounding
    }
}

/// Coarsens a distribution until its spacing is at least `step`.
fn coarsen_to(mut pld: LossGrid, step: f64) -> LossGrid {
    while pld.step < step {
        pld = coarsen(&pld);
    }
    pld
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noise(sampling_rate: f64, noise_multiplier: f64) -> SampledNoise {
        SampledNoise { sampling_rate, noise_multiplier }
    }

    fn epsilon(releases: &[(SampledNoise, u32)], delta: f64) -> f64 {
        JobLoss::new(releases, delta).unwrap().epsilon(delta).unwrap()
    }

    /// (sampling rate, noise multiplier, releases, delta, reference epsilon, maximum of our epsilon / reference
    /// epsilon). The reference epsilons are from dp-accounting 0.6.
    const ORACLE: [(f64, f64, u32, f64, f64, f64); 12] = [
        (1.0, 1.0, 1, 1e-5, 4.3771781, 1.0001),
        (1.0, 50.0, 1000, 1e-6, 2.9216006, 1.0001),
        (0.01, 4.0, 10_000, 1e-5, 0.94699931, 1.01),
        (0.1, 4.0, 200, 1e-6, 1.624252, 1.01),
        (0.1, 2.05, 200, 1e-6, 3.682932, 1.01),
        (0.25, 8.0, 200, 1e-8, 2.420704, 1.01),
        (0.01, 1.0, 1000, 1e-6, 2.124523, 1.01),
        (0.1, 2.0, 10, 1e-6, 0.961421, 1.01),
        (0.01, 1.0, 10, 1e-6, 0.592349, 1.01),
        (0.001, 0.6, 3000, 1e-7, 3.205607, 1.015),
        (0.1, 0.5, 10, 1e-5, 12.261239, 1.01),
        (0.004266666666666667, 0.7, 10_530, 1e-5, 5.6351291, 1.01),
    ];

    #[test]
    fn epsilon_is_a_tight_upper_bound_on_dp_accounting() {
        for (rate, z, releases, delta, exact, max_ratio) in ORACLE {
            let ratio = epsilon(&[(noise(rate, z), releases)], delta) / exact;
            assert!((0.9999999..max_ratio).contains(&ratio), "q={rate} z={z}: {ratio}");
        }
    }

    #[test]
    fn composition_ignores_order_and_is_zero_without_releases() {
        let kinds = [(noise(0.1, 2.0), 45), (noise(1.0, 20.0), 3), (noise(0.4, 9.0), 6)];
        let total_epsilon = epsilon(&kinds, 1e-6);
        let uses: Vec<_> = kinds
            .iter()
            .map(|(noise, count)| {
                let SampledNoise { sampling_rate, noise_multiplier } = *noise;
                (LossMechanism::SampledGaussian { sampling_rate, noise_multiplier }, *count)
            })
            .collect();
        let estimate = super::super::super::pld_epsilon(&uses, 1e-6).unwrap();
        assert!(
            total_epsilon >= estimate * 0.997 && total_epsilon < estimate * 1.01,
            "{total_epsilon} {estimate}"
        );
        let [a, b, c] = kinds;
        assert!((epsilon(&[c, b, a], 1e-6) / total_epsilon - 1.0).abs() < 1e-6);
        assert!(epsilon(&[a, b], 1e-6) < total_epsilon);
        assert_eq!(epsilon(&[], 1e-6), 0.0);
        assert_eq!(epsilon(&[(noise(0.1, 1.0), 0)], 1e-6), 0.0);
    }

    #[test]
    fn epsilon_cache_is_keyed_by_releases_and_delta() {
        let base_releases = [(noise(0.1, 2.0), 10), (noise(1.0, 20.0), 3)];
        let [sampled, unsampled] = base_releases;
        for (releases, planned_delta, queried_delta) in [
            (base_releases, 1e-6, 1e-6),
            (base_releases, 1e-6, 1e-7),
            (base_releases, 1e-4, 1e-6),
            ([(noise(0.2, 2.0), 10), unsampled], 1e-6, 1e-6),
            ([(noise(0.1, 3.0), 10), unsampled], 1e-6, 1e-6),
            ([(noise(0.1, 2.0), 11), unsampled], 1e-6, 1e-6),
            ([sampled, (noise(1.0, 20.0), 4)], 1e-6, 1e-6),
        ] {
            let loss = JobLoss::new(&releases, planned_delta).unwrap();
            assert_eq!(
                [loss.epsilon(queried_delta), loss.epsilon(queried_delta)],
                [loss.search(queried_delta); 2]
            );
        }
    }

    #[test]
    fn huge_losses_give_no_epsilon_and_invalid_noise_is_rejected() {
        let huge = JobLoss::new(&[(noise(0.5, 0.05), 200)], 1e-6).unwrap();
        assert_eq!(huge.epsilon(1e-6), None);
        for bad in [noise(0.0, 1.0), noise(0.1, 0.0), noise(1.0, f64::NAN)] {
            assert!(JobLoss::new(&[(bad, 1)], 1e-6).is_err());
        }
    }
}
