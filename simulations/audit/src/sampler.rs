//! Goodness-of-fit tests of the discrete Gaussian sampler.
//!
//! The tests use only the draws. The reference distribution is computed here from its definition, independently of the
//! sampler's tables.

use tributary_dp::{DiscreteGaussian, SecretRng};
use tributary_federation::error::SimulationError;

use super::mechanism::Seed;
use super::moments::CorrelationSums;
use super::report::Check;
use super::statistics::{chi_square_upper_p, normal_p};

/// The tested values of sigma. They cover the sampler's modes: one lookup table, the largest such table, and two-level
/// sampling.
pub const SIGMAS: [f64; 6] = [3.0, 10.0, 100.0, 1e3, 1e4, 1e5];

/// Minimum expected draws per bin of the chi-square test.
const MIN_EXPECTED_PER_BIN: f64 = 50.0;

/// Approximate number of bins per standard deviation.
const BINS_PER_SIGMA: f64 = 8.0;

/// Modulus for the test that the draws' remainders are uniformly distributed. For sigma >= 100, the remainders of the
/// draws are uniform to within 1e-20.
const MODULUS: i64 = 64;

/// Runs all goodness-of-fit checks on `draws` samples with the given sigma.
///
/// # Errors
/// If there is no sampler for this sigma.
pub fn check(sigma: f64, draws: u64, seed: Seed) -> Result<Vec<Check>, SimulationError> {
    let sampler = DiscreteGaussian::new(sigma).map_err(SimulationError::settings)?;
    let mut rng = SecretRng::danger_deterministic(seed.key());
    Ok(fit(sigma, draws, &mut || sampler.sample(&mut rng)))
}

/// Runs the goodness-of-fit checks on any source of draws.
pub(super) fn fit(sigma: f64, draws: u64, draw: &mut dyn FnMut() -> i64) -> Vec<Check> {
    let distribution = ExactDistribution::new(sigma);
    let width = ((sigma / BINS_PER_SIGMA).round() as i64).max(1);
    let bins = Bins::new(&distribution, width, draws as f64);
    let mut counts = vec![0_u64; bins.expected.len()];
    let mut remainders = vec![0_u64; MODULUS as usize];
    let (mut sum, mut squares, mut tail_count) = (0.0, 0.0, 0_u64);
    let mut successive_draws = CorrelationSums::default();
    let mut previous: Option<f64> = None;
    let limit = (3.0 * sigma).ceil() as i64;
    for _ in 0..draws {
        let value = draw();
        if let Some(count) = counts.get_mut(bins.index(value)) {
            *count += 1;
        }
        remainders[value.rem_euclid(MODULUS) as usize] += 1;
        tail_count += u64::from(value.abs() >= limit);
        let x = value as f64 / sigma;
        sum += x;
        squares += x * x;
        if let Some(previous) = previous {
            successive_draws.add(previous, x);
        }
        previous = Some(x);
    }
    let n = draws as f64;
    let chi_square_p_value = |counts: &[u64], expected: &[f64]| -> f64 {
        let terms = counts.iter().zip(expected).map(|(c, e)| (*c as f64 - e).powi(2) / e);
        chi_square_upper_p(terms.sum(), (counts.len() as f64 - 1.0).max(1.0))
    };
    let name = |what: &str| format!("sampler.sigma-{sigma}.{what}");
    let tail = distribution.tail_probability(limit);
    let mut checks = vec![
        Check::p_value(
            name("chi-square"),
            chi_square_p_value(&counts, &bins.expected),
            format!("p-value of the histogram, {} bins, {draws} draws", counts.len()),
        ),
        Check::p_value(name("mean"), normal_p(sum / n.sqrt()), "p-value of the mean"),
        // At the tested sigmas, a discrete Gaussian has the normal distribution's fourth moment, so `squares` has
        // variance `2 n`.
        Check::p_value(
            name("variance"),
            normal_p((squares - n) / (2.0 * n).sqrt()),
            "p-value of the variance",
        ),
        Check::p_value(
            name("tail"),
            normal_p((tail_count as f64 - n * tail) / (n * tail * (1.0 - tail)).sqrt()),
            "p-value of the number of draws beyond three sigma",
        ),
        Check::p_value(
            name("independence"),
            successive_draws.p_value(),
            "p-value: successive draws are uncorrelated",
        ),
    ];
    if sigma >= 100.0 {
        let uniform = vec![n / MODULUS as f64; MODULUS as usize];
        let p = chi_square_p_value(&remainders, &uniform);
        checks.push(Check::p_value(name("remainders"), p, "p-value of the remainders modulo 64"));
    }
    checks
}

/// The discrete Gaussian distribution, computed from its definition.
struct ExactDistribution {
    /// Probabilities of 0, 1, 2, ... The distribution is symmetric.
    probabilities: Vec<f64>,
}

impl ExactDistribution {
    fn new(sigma: f64) -> Self {
        let last = (10.0 * sigma).ceil() as i64;
        let weight = |x: i64| (-0.5 * (x as f64 / sigma).powi(2)).exp();
        let mut probabilities: Vec<f64> = (0..=last).map(weight).collect();
        // Sum the smallest terms first to limit rounding error.
        let total = 2.0 * probabilities.iter().skip(1).rev().sum::<f64>() + 1.0;
        probabilities.iter_mut().for_each(|p| *p /= total);
        Self { probabilities }
    }

    fn probability(&self, x: i64) -> f64 {
        self.probabilities.get(x.unsigned_abs() as usize).copied().unwrap_or(0.0)
    }

    /// P(|X| >= limit).
    fn tail_probability(&self, limit: i64) -> f64 {
        2.0 * self.probabilities.iter().skip(limit as usize).rev().sum::<f64>()
    }
}

/// Histogram bins of equal width. The first and last bins also hold the tails.
struct Bins {
    /// The smallest value of the first bin, not counting its tail.
    first: i64,
    width: i64,
    /// The expected number of draws in each bin.
    expected: Vec<f64>,
}

impl Bins {
    /// Creates bins that extend outwards while each is expected to receive at least `MIN_EXPECTED_PER_BIN` of the
    /// `draws` draws.
    fn new(distribution: &ExactDistribution, width: i64, draws: f64) -> Self {
        let mass = |first: i64| {
            (first..first + width).map(|x| distribution.probability(x)).sum::<f64>() * draws
        };
        // The bin in the middle is centred on 0 as closely as its width allows.
        let middle = -(width / 2);
        let mut bins_per_side = 1;
        while mass(middle + (bins_per_side + 1) * width) >= MIN_EXPECTED_PER_BIN {
            bins_per_side += 1;
        }
        let first = middle - bins_per_side * width;
        let mut expected: Vec<f64> =
            (0..=2 * bins_per_side).map(|i| mass(first + i * width)).collect();
        let (left, right) = (first, middle + (bins_per_side + 1) * width);
        let expected_in_tail = |from: i64| {
            draws * distribution.probabilities.iter().skip(from as usize).rev().sum::<f64>()
        };
        expected[0] += expected_in_tail(1 - left);
        if let Some(last) = expected.last_mut() {
            *last += expected_in_tail(right);
        }
        Self { first, width, expected }
    }

    fn index(&self, value: i64) -> usize {
        let place = (value - self.first).div_euclid(self.width).max(0) as usize;
        place.min(self.expected.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::super::SIGNIFICANCE_PER_CHECK;
    use super::super::report::Verdict;
    use super::*;

    fn seed(audit: u64) -> Seed {
        Seed { audit, stream: 0, neighbour: 0, round: 0, node: 0 }
    }

    fn failed(checks: &[Check]) -> Vec<&str> {
        let failed = checks.iter().filter(|c| c.verdict == Verdict::Fail);
        failed.filter_map(|c| c.name.rsplit('.').next()).collect()
    }

    #[test]
    fn bins_cover_the_whole_distribution() {
        for sigma in [3.0, 100.0, 1e4] {
            let distribution = ExactDistribution::new(sigma);
            let bins = Bins::new(&distribution, ((sigma / 8.0) as i64).max(1), 1e5);
            assert!((bins.expected.iter().sum::<f64>() - 1e5).abs() < 1e-4, "{sigma}");
            assert!(bins.expected.iter().all(|e| *e > 50.0) && bins.expected.len() > 10);
            assert_eq!(bins.index(i64::MIN / 2), 0);
            assert_eq!(bins.index(i64::MAX / 2), bins.expected.len() - 1);
            assert_eq!(bins.index(0), bins.expected.len() / 2);
        }
        assert!((ExactDistribution::new(10.0).tail_probability(30) - 0.0031).abs() < 2e-4);
    }

    #[test]
    fn the_sampler_fits_and_its_p_values_are_not_suspiciously_high_or_low() {
        let mut lowest: f64 = 1.0;
        for sigma in SIGMAS {
            let checks = check(sigma, 100_000, seed(7)).unwrap();
            assert_eq!(failed(&checks), [""; 0], "sigma {sigma}");
            lowest = checks.iter().map(|c| c.measured).fold(lowest, f64::min);
        }
        assert!(lowest > SIGNIFICANCE_PER_CHECK && lowest < 0.5, "{lowest}");
    }

    #[test]
    fn wrong_distributions_fail_the_fit_tests() {
        let sampler = |sigma| DiscreteGaussian::new(sigma).unwrap();
        let mut rng = SecretRng::danger_deterministic([5; 32]);
        // Sigma is 2 % too small.
        let narrow = sampler(98.0);
        let checks = fit(100.0, 200_000, &mut || narrow.sample(&mut rng));
        assert!(failed(&checks).contains(&"variance"));
        // The mean is shifted by 0.05 sigma.
        let correct_sampler = sampler(100.0);
        let checks = fit(100.0, 200_000, &mut || correct_sampler.sample(&mut rng) + 5);
        assert!(failed(&checks).contains(&"mean"));
        // The draws are clamped to just below three sigma.
        let checks = fit(100.0, 200_000, &mut || correct_sampler.sample(&mut rng).clamp(-299, 299));
        assert!(failed(&checks).contains(&"tail"));
        // Only even values are drawn, which the moment and histogram tests cannot detect.
        let checks = fit(1000.0, 200_000, &mut || 2 * (sample_with_half_sigma(&mut rng)));
        assert_eq!(failed(&checks), ["remainders"]);
        // Every draw is returned twice.
        let mut last = None;
        let checks = fit(100.0, 100_000, &mut || match last.take() {
            Some(value) => value,
            None => *last.insert(correct_sampler.sample(&mut rng)),
        });
        assert!(failed(&checks).contains(&"independence"));
    }

    fn sample_with_half_sigma(rng: &mut SecretRng) -> i64 {
        use std::sync::OnceLock;
        static HALF: OnceLock<DiscreteGaussian> = OnceLock::new();
        HALF.get_or_init(|| DiscreteGaussian::new(500.0).unwrap()).sample(rng)
    }
}
