//! Bounds the difference between a sum of discrete Gaussians and a single discrete Gaussian.

use std::f64::consts::PI;

/// Bound tau on the log-ratio of probabilities, in one coordinate, between the sum of `shares` independent discrete
/// Gaussians with parameter `sigma_local` (at least 1/2) and a discrete Gaussian of the summed variance:
/// `10 * sum_{k=1}^{h-1} exp(-2 pi^2 sigma^2 k/(k+1))` (Kairouz, Liu, Steinke 2021, theorem 11). Here h is `shares`.
/// The bound is exactly 0 for one share.
///
/// The result is rounded up to a power of two, and never below the smallest normal `f64`. It is therefore the same with
/// every processor and math library, and stays a bound where the exponentials underflow.
pub fn discrete_sum_tau(sigma_local: f64, shares: u16) -> f64 {
    if shares <= 1 {
        return 0.0;
    }
    let exponent = 2.0 * PI * PI * sigma_local * sigma_local;
    // The factors `1 - 8 EPSILON` and `1 + 1e-12` both increase the result, to cover floating-point error.
    let sum: f64 = (1..shares)
        .map(f64::from)
        .map(|k| (-exponent * k / (k + 1.0) * (1.0 - 8.0 * f64::EPSILON)).exp())
        .sum();
    next_power_of_two(10.0 * sum * (1.0 + 1e-12))
}

/// Smallest power of two at or above a non-negative number, at least the smallest normal number.
fn next_power_of_two(value: f64) -> f64 {
    if value <= f64::MIN_POSITIVE {
        return f64::MIN_POSITIVE;
    }
    let truncated = f64::from_bits(value.to_bits() & !((1 << 52) - 1));
    if truncated == value { value } else { truncated * 2.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bound_exceeds_the_reference_tau_by_at_most_a_factor_of_two() {
        for (sigma, shares, tau) in [(1.0, 1000, 5.731_282e-4), (0.5, 1000, 75.251_62)] {
            let bound = discrete_sum_tau(sigma, shares);
            assert!(bound >= tau && bound <= 2.0 * tau, "{bound} against {tau}");
        }
    }

    #[test]
    fn tau_is_zero_for_one_share_and_negligible_for_a_large_sigma() {
        assert_eq!(discrete_sum_tau(3.0, 1), 0.0);
        let wide = discrete_sum_tau(3000.0, 100);
        assert!(wide > 0.0 && wide < 1e-300);
        assert!(discrete_sum_tau(3.0, 100) < 1e-36);
    }

    #[test]
    fn powers_of_two() {
        for (value, expected) in [(1.0, 1.0), (1.1, 2.0), (0.7, 1.0), (0.0, f64::MIN_POSITIVE)] {
            assert_eq!(next_power_of_two(value), expected);
        }
    }
}
