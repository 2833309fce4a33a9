//! The statistical tests and confidence bounds behind the privacy audit's verdicts.
//!
//! Distribution functions come from `statrs`.

use statrs::distribution::{Beta, ChiSquared, ContinuousCDF, Normal};

/// Returns the two-sided p-value of a standard normal statistic, or 0 for NaN.
#[must_use]
pub fn normal_p(z: f64) -> f64 {
    if z.is_nan() { 0.0 } else { 2.0 * normal_upper_tail(z.abs()) }
}

/// Returns the two-sided p-value of a chi-square statistic, or 0 for NaN.
#[must_use]
pub fn chi_square_p(statistic: f64, degrees_of_freedom: f64) -> f64 {
    match ChiSquared::new(degrees_of_freedom) {
        Ok(distribution) if statistic >= 0.0 => {
            (2.0 * distribution.sf(statistic).min(distribution.cdf(statistic))).min(1.0)
        }
        _ => 0.0,
    }
}

/// One-sided p-value of a chi-square statistic: the probability of a statistic at least this large.
#[must_use]
pub fn chi_square_upper_p(statistic: f64, degrees_of_freedom: f64) -> f64 {
    match ChiSquared::new(degrees_of_freedom) {
        Ok(distribution) if statistic >= 0.0 => distribution.sf(statistic),
        _ => 0.0,
    }
}

/// Returns the two-sided critical value of the standard normal distribution at level `significance`.
#[must_use]
pub fn normal_critical_value(significance: f64) -> f64 {
    -normal_quantile(significance / 2.0)
}

/// `P(N(0,1) <= x)`.
#[must_use]
pub fn normal_cdf(x: f64) -> f64 {
    standard_normal().map_or(f64::NAN, |distribution| distribution.cdf(x))
}

/// Returns `x` with `P(N(0,1) <= x) = p`, after clamping `p` to `[0, 1]`.
#[must_use]
pub fn normal_quantile(p: f64) -> f64 {
    let p = if p > 0.0 { p.min(1.0) } else { 0.0 };
    standard_normal().map_or(f64::NAN, |distribution| distribution.inverse_cdf(p))
}

/// Returns the lower confidence bound on the probability of an event that occurred in `hits` of `trials` trials
/// (Clopper and Pearson, "The use of confidence or fiducial limits", 1934). The bound is too high with probability at
/// most `alpha`.
#[must_use]
pub fn probability_at_least(hits: u64, trials: u64, alpha: f64) -> f64 {
    if hits == 0 || hits > trials {
        return 0.0;
    }
    Beta::new(hits as f64, (trials - hits + 1) as f64)
        .map_or(0.0, |distribution| distribution.inverse_cdf(alpha))
}

/// Returns the Clopper-Pearson upper confidence bound, the counterpart of [`probability_at_least`].
#[must_use]
pub fn probability_at_most(hits: u64, trials: u64, alpha: f64) -> f64 {
    if hits >= trials {
        return 1.0;
    }
    1.0 - probability_at_least(trials - hits, trials, alpha)
}

/// Returns the exact epsilon at `delta` of one release of a Poisson-subsampled Gaussian mechanism. `q` is the sampling
/// rate, and `mu` is the sensitivity divided by the noise's standard deviation. For q = 1 this is theorem 8 of Balle
/// and Wang, "Improving the Gaussian mechanism for differential privacy" (2018). For q < 1 it uses the hockey-stick
/// divergences of `N(0,1)` and `(1-q) N(0,1) + q N(mu,1)` in both directions.
#[must_use]
pub fn gaussian_epsilon(mu: f64, q: f64, delta: f64) -> f64 {
    if !(mu > 0.0 && q > 0.0) {
        return 0.0;
    }
    let (mut low, mut high) = (0.0, 1.0);
    // Bracket epsilon by doubling, then bisect. The doubling stops above 700, near where `exp(epsilon)` overflows.
    while gaussian_delta(mu, q, high) > delta && high < 700.0 {
        high *= 2.0;
    }
    for _ in 0..80 {
        let middle = f64::midpoint(low, high);
        if gaussian_delta(mu, q, middle) > delta { low = middle } else { high = middle }
    }
    high
}

/// Returns the exact delta at `epsilon`, the larger of those for adding and for removing a record.
fn gaussian_delta(mu: f64, q: f64, epsilon: f64) -> f64 {
    let exp_epsilon = epsilon.exp();
    // The likelihood ratio 1 - q + q exp(mu x - mu^2 / 2) equals `ratio` at x.
    let threshold_for = |ratio: f64| ((ratio - 1.0 + q) / q).ln() / mu + mu / 2.0;
    let x = threshold_for(exp_epsilon);
    let delta_for_addition =
        (1.0 - q - exp_epsilon) * normal_upper_tail(x) + q * normal_upper_tail(x - mu);
    // The likelihood ratio always exceeds `1 - q`, so in this case the delta for removing a record is zero.
    if 1.0 / exp_epsilon <= 1.0 - q {
        return delta_for_addition;
    }
    let x = threshold_for(1.0 / exp_epsilon);
    let (cdf_without_record, cdf_with_record) =
        (normal_cdf(x), (1.0 - q) * normal_cdf(x) + q * normal_cdf(x - mu));
    delta_for_addition.max(cdf_without_record - exp_epsilon * cdf_with_record)
}

fn normal_upper_tail(x: f64) -> f64 {
    normal_cdf(-x)
}

fn standard_normal() -> Option<Normal> {
    Normal::new(0.0, 1.0).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clopper_pearson_known_values() {
        // In standard tables, the two-sided 95 % interval is 0.0866 to 0.4910 for 5 hits in 20 trials, and 0 to 0.1684
        // for no hits in 20 trials.
        assert!((probability_at_least(5, 20, 0.025) - 0.08657).abs() < 1e-4);
        assert!((probability_at_most(5, 20, 0.025) - 0.49105).abs() < 1e-4);
        assert!((probability_at_most(0, 20, 0.025) - 0.16843).abs() < 1e-4);
        assert_eq!((probability_at_least(0, 9, 0.05), probability_at_most(9, 9, 0.05)), (0.0, 1.0));
        // With no hits the upper bound is 1 - 0.05^(1/n), which must stay accurate for large n.
        let zero_hits_bound = probability_at_most(0, 100_000, 0.05);
        assert!((zero_hits_bound / 2.99569e-5 - 1.0).abs() < 1e-3, "{zero_hits_bound}");
    }

    #[test]
    fn p_values_match_statistical_tables() {
        assert!((normal_p(1.959964) - 0.05).abs() < 1e-6);
        assert!((chi_square_upper_p(18.307, 10.0) - 0.05).abs() < 1e-5);
        assert!((normal_critical_value(0.05) - 1.959964).abs() < 1e-6);
        assert!((normal_p(6.0) / 1.9732e-9 - 1.0).abs() < 1e-3);
        assert_eq!((normal_p(f64::NAN), chi_square_p(f64::NAN, 3.0)), (0.0, 0.0));
        assert!(
            chi_square_p(10.0, 100.0) < 1e-20,
            "the two-sided test also rejects an implausibly good fit"
        );
    }

    #[test]
    fn exact_gaussian_epsilon() {
        // The reference epsilon from the dp-accounting library, for one release with noise multiplier 1 and delta
        // 1e-5, is 4.377.
        assert!((gaussian_epsilon(1.0, 1.0, 1e-5) - 4.3767).abs() < 2e-3);
        let half_rate_epsilon = gaussian_epsilon(1.0, 0.5, 1e-5);
        assert!(
            half_rate_epsilon < gaussian_epsilon(1.0, 1.0, 1e-5) && half_rate_epsilon > 3.0,
            "{half_rate_epsilon}"
        );
        assert!(gaussian_epsilon(1.0, 0.01, 1e-5) < 2.0);
        assert_eq!(gaussian_epsilon(0.0, 1.0, 1e-5), 0.0);
        // The exact epsilon never exceeds the accountant's upper bound.
        // Each case is a sampling rate and a noise multiplier.
        for (q, z) in [(1.0, 1.0), (0.5, 2.0), (0.1, 0.7), (0.01, 1.0)] {
            let curve = tributary_dp::subsampled_gaussian(q, z).unwrap();
            for delta in [1e-2, 1e-5] {
                let bound = tributary_dp::epsilon(&curve, delta).unwrap().epsilon;
                let exact = gaussian_epsilon(1.0 / z, q, delta);
                assert!(exact <= bound, "{q} {z} {delta}: {exact} above {bound}");
                // At the smaller delta, also check that the exact epsilon is not implausibly far below the bound.
                assert!(exact > 0.15 * bound || delta > 1e-3, "{q} {z} {delta}: {exact} {bound}");
            }
        }
    }
}
