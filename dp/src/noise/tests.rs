//! Goodness-of-fit tests of the discrete Gaussian sampler, with negative controls, and tests of the two-level
//! construction `x1 + k x2`, which combines two narrower samples with an integer stride `k`. Seeds are fixed, so these
//! tests cannot be flaky.

use super::*;
use crate::rng::SecretRng;

/// Chi-square statistic of `n` samples against the discrete Gaussian with parameter `sigma`, in about fifty bins and
/// the two tails, as the z-score `(statistic - d) / sqrt(2 d)` for `d` degrees of freedom.
fn chi_square_z_score(sampler: &DiscreteGaussian, sigma: f64, n: usize, seed: u8) -> f64 {
    let mut rng = SecretRng::danger_deterministic([seed; 32]);
    let width = ((sigma / 8.0).floor() as i64).max(1);
    // The bin edges are odd multiples of half the bin width, so that zero is in the middle of a bin.
    let bins_per_side = ((3.2 * sigma) as i64 / width).max(3);
    let bins = (2 * bins_per_side + 1) as usize;
    let bin = |x: i64| {
        let b = (x + width / 2).div_euclid(width) + bins_per_side;
        if b < 0 { 0 } else { ((b + 1) as usize).min(bins + 1) }
    };
    let reach = (10.0 * sigma) as i64 + 10;
    let mut expected = vec![0.0; bins + 2];
    let mut total = 0.0;
    for x in -reach..=reach {
        let w = (-(x as f64 / sigma).powi(2) / 2.0).exp();
        expected[bin(x)] += w;
        total += w;
    }
    let mut observed = vec![0.0; bins + 2];
    for _ in 0..n {
        observed[bin(sampler.sample(&mut rng))] += 1.0;
    }
    let chi2: f64 = observed
        .iter()
        .zip(&expected)
        .map(|(s, e)| {
            let e = e / total * n as f64;
            assert!(e > 5.0, "a bin expects {e}");
            (s - e) * (s - e) / e
        })
        .sum();
    let degrees = (bins + 1) as f64;
    (chi2 - degrees) / (2.0 * degrees).sqrt()
}

#[test]
fn goodness_of_fit_at_every_scale() {
    for (i, sigma) in [1.0, 3.0, 3.3, 10.0, 30.0, 100.0, 300.0, 1024.0, 1025.0, 5000.0, 1e4, 1e5]
        .into_iter()
        .enumerate()
    {
        let sampler = DiscreteGaussian::new(sigma).unwrap();
        assert_eq!(sampler.sigma(), sigma);
        let fit = chi_square_z_score(&sampler, sigma, 1_000_000, i as u8);
        assert!(fit.abs() < 5.0, "sigma {sigma}: {fit} standard deviations");
    }
}

#[test]
fn goodness_of_fit_detects_a_one_percent_error_in_sigma() {
    for sigma in [10.0, 5000.0] {
        let wrong = DiscreteGaussian::new(sigma * 1.01).unwrap();
        assert!(
            chi_square_z_score(&wrong, sigma, 1_000_000, 40) > 5.0,
            "the test missed the error at sigma {sigma}"
        );
    }
}

#[test]
fn first_four_moments_match_the_normal_distribution() {
    for sigma in [1.0_f64, 10.0, 300.0, 5000.0, 1e5] {
        let sampler = DiscreteGaussian::new(sigma).unwrap();
        let mut rng = SecretRng::danger_deterministic([7; 32]);
        let n = 400_000;
        let mut values = vec![0; n];
        sampler.add_noise(&mut values, &mut rng);
        let mean_of =
            |p: i32| values.iter().map(|x| (*x as f64 / sigma).powi(p)).sum::<f64>() / n as f64;
        let root = (n as f64).sqrt();
        // For sigma >= 1 the moments are those of the normal distribution within 1e-5. Each tolerance is five standard
        // errors: the first four powers of a standard normal variable have the variances 1, 2, 15 and 96.
        assert!(mean_of(1).abs() < 5.0 / root, "sigma {sigma}");
        assert!((mean_of(2) - 1.0).abs() < 5.0 * 2.0_f64.sqrt() / root, "sigma {sigma}");
        assert!(mean_of(3).abs() < 5.0 * 15.0_f64.sqrt() / root, "sigma {sigma}");
        assert!((mean_of(4) - 3.0).abs() < 5.0 * 96.0_f64.sqrt() / root, "sigma {sigma}");
    }
}

#[test]
fn two_level_sampler_has_uniform_residues_modulo_its_stride() {
    // If the stride k in `x1 + k x2` distorted the distribution, some residues modulo k would be more frequent.
    let sampler = DiscreteGaussian::new(5000.0).unwrap();
    let stride = sampler.layout.stride;
    assert_eq!(stride, 48);
    let mut rng = SecretRng::danger_deterministic([8; 32]);
    let mut counts = vec![0.0; stride as usize];
    let n = 480_000;
    for _ in 0..n {
        counts[sampler.sample(&mut rng).rem_euclid(stride) as usize] += 1.0;
    }
    let expected = f64::from(n) / stride as f64;
    let chi2: f64 = counts.iter().map(|c: &f64| (c - expected).powi(2) / expected).sum();
    // With 47 degrees of freedom, the statistic has mean 47 and variance 94.
    assert!((chi2 - 47.0).abs() < 5.0 * 94.0_f64.sqrt(), "{chi2}");
}

/// Returns the range (maximum minus minimum) of the log ratio between the distribution of `x1 + k x2` and the discrete
/// Gaussian, computed by convolution. `s` is the sigma of `x1` and `x2`.
fn log_ratio(s: f64, k: i64) -> f64 {
    let reach = (9.0 * s) as i64;
    let weight = |x: i64, s2: f64| (-((x * x) as f64) / (2.0 * s2)).exp();
    let sigma2 = s * s * (1 + k * k) as f64;
    let ratios: Vec<f64> = (0..4 * k)
        .map(|x| {
            let near = x / k;
            let sum: f64 = (near - reach..=near + reach)
                .map(|y| weight(x - k * y, s * s) * weight(y, s * s))
                .sum();
            (sum / weight(x, sigma2)).ln()
        })
        .collect();
    let high = ratios.iter().copied().fold(f64::MIN, f64::max);
    let low = ratios.iter().copied().fold(f64::MAX, f64::min);
    high - low
}

#[test]
fn two_level_sum_is_gaussian_only_under_the_smoothing_condition() {
    // With `s` as the sigma of `x1` and `x2`, let `v = s^2 / (1 + k^2)`. The smoothing condition requires `v` to be
    // large. At `v = 2.13^2`, the deviation from the discrete Gaussian is below the resolution of f64.
    for k in [2, 5, 20] {
        let root = ((1 + k * k) as f64).sqrt();
        assert!(log_ratio(2.13 * root, k) < 1e-12, "k {k}");
        // At `v = 0.25`, which violates the smoothing condition, the deviation comes close to its theoretical bound
        // `4 exp(-2 pi^2 v)`.
        let bound = 2.0 * 2.0 * (-2.0 * std::f64::consts::PI.powi(2) * 0.25).exp();
        let observed = log_ratio(0.5 * root, k);
        assert!(
            observed > 0.85 * bound && observed < 1.01 * bound,
            "k {k}: {observed}, bound {bound}"
        );
    }
}

#[test]
fn add_noise_matches_repeated_single_samples() {
    for sigma in [5.0, 1000.0, 4e4] {
        let sampler = DiscreteGaussian::new(sigma).unwrap();
        // `add_noise` and repeated calls of `sample` agree only until a random word ties with a table threshold,
        // because they draw the tie-breaking words in a different order. The test relies on this seed producing no tie.
        let mut rng = SecretRng::danger_deterministic([9; 32]);
        let mut values = vec![0; 1500];
        sampler.add_noise(&mut values, &mut rng);
        let mut rng = SecretRng::danger_deterministic([9; 32]);
        let single: Vec<i64> = (0..1500).map(|_| sampler.sample(&mut rng)).collect();
        assert_eq!(values, single);
    }
}
