//! Tests that Tributary's and opendp's samples have the same distribution. opendp cannot be seeded, so the limit of 9
//! on the z-score is high: correct samplers exceed it less than once in 10^4 runs.

use tributary_dp::{DiscreteGaussian, SecretRng};
use tributary_dp_oracle::{measurement, samples};

/// Number of samples drawn from opendp.
const N: usize = 30_000;

/// Returns `4 * N` samples from Tributary's sampler. In the tests, `theirs` holds opendp's samples.
fn ours(sigma: f64, seed: u8) -> Vec<i64> {
    let mut values = vec![0; 4 * N];
    let mut rng = SecretRng::danger_deterministic([seed; 32]);
    DiscreteGaussian::new(sigma).unwrap().add_noise(&mut values, &mut rng);
    values
}

/// Returns the z-score of a two-sample chi-square test: `(statistic - k) / sqrt(2 k)` for `k` degrees of freedom. Each
/// bin is a quarter of sigma wide.
fn distance(first: &[i64], second: &[i64], sigma: f64) -> f64 {
    let width = ((sigma / 4.0) as i64).max(1);
    // The largest bin index on either side of zero. The outermost bins include the tails.
    let max_bin = ((2.5 * sigma) as i64 / width).max(1);
    let bin = |v: i64| ((v + width / 2).div_euclid(width).clamp(-max_bin, max_bin) + max_bin) as usize;
    let count = |values: &[i64]| {
        let mut counts = vec![0.0; (2 * max_bin + 1) as usize];
        values.iter().for_each(|v| counts[bin(*v)] += 1.0);
        counts
    };
    let (n, m) = (first.len() as f64, second.len() as f64);
    let (first, second) = (count(first), count(second));
    let pairs = first.iter().zip(&second);
    let chi2: f64 = pairs
        .map(|(a, b)| {
            assert!(a + b > 10.0, "too few samples in a bin for a chi-square test: {a} and {b}");
            ((m / n).sqrt() * a - (n / m).sqrt() * b).powi(2) / (a + b)
        })
        .sum();
    let degrees = first.len() as f64 - 1.0;
    (chi2 - degrees) / (2.0 * degrees).sqrt()
}

#[test]
fn samples_of_tributary_and_opendp_have_the_same_distribution() {
    for (seed, sigma) in [(1, 0.7), (2, 3.0), (3, 50.0), (4, 1000.0), (5, 5000.0), (6, 1e5)] {
        let theirs = samples(sigma, N).unwrap();
        let z_score = distance(&ours(sigma, seed), &theirs, sigma);
        assert!(z_score < 9.0, "sigma {sigma}: {z_score} standard deviations apart");
    }
}

#[test]
fn ten_percent_error_in_sigma_is_detected() {
    // Negative control: the statistic must detect a 10 % difference in sigma.
    for sigma in [3.0, 1000.0, 1e5] {
        let theirs = samples(1.1 * sigma, N).unwrap();
        let z_score = distance(&ours(sigma, 7), &theirs, sigma);
        assert!(z_score > 9.0, "sigma {sigma}: the test missed a 10 % error in sigma, z-score {z_score}");
    }
}

#[test]
fn release_of_counts_matches_opendp_in_noise_and_cost() {
    // Counts like those of a statistics round, passed through opendp's complete measurement.
    let counts: Vec<i64> = (0..N as i64).map(|i| i % 7).collect();
    let release = measurement(20.0).unwrap();
    let theirs = release.invoke(&counts).unwrap();
    let noise: Vec<i64> = theirs.iter().zip(&counts).map(|(r, c)| r - c).collect();
    assert!(distance(&ours(20.0, 8), &noise, 20.0) < 9.0);
    // Both libraries report the same privacy cost: rho = d^2 / (2 sigma^2), with sensitivity d = 3.
    let rho = release.map(&3.0).unwrap();
    let ours = tributary_dp::subsampled_gaussian(1.0, 20.0 / 3.0).unwrap();
    // The Renyi divergence of the Gaussian mechanism at order 2 is `2 * rho`.
    assert!((ours.at(2).unwrap() / (2.0 * rho) - 1.0).abs() < 1e-12);
}
