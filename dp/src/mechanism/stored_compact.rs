//! The compact encoding of manifest versions up to 18, which is derived only to verify stored jobs. It rotated a sum and
//! rounded it coarsely *before* adding noise, with `resolution` steps in `clip_norm / sqrt(d)`.
//!
//! Its sensitivity bounds the rounding error of all coordinates together. That bound fails with probability [`BETA`], which
//! is deducted from delta.

use super::compact::Compact;
use crate::error::{DpError, check_range};

/// Probability, per release, that rounding makes the L2 distance between the sums of neighbouring datasets exceed the
/// sensitivity.
pub(super) const BETA: f64 = 1e-15;

/// An upper bound on `ln(1 / BETA)`.
const LN_INVERSE_BETA: f64 = 34.538_78;

/// Bound on the shift in a rounding's mean caused by the random bits that coordinates share. In
/// [`quantise`](crate::quantise), coordinates are independent given the shared bits, with means off by less than 2^-16.
const SHARED_BIAS: f64 = 1.0 / 65_536.0 + 1.0 / (1_u64 << 40) as f64;

impl Compact {
    /// Validates the resolution.
    ///
    /// # Errors
    /// If the resolution is outside 0.25 to 100.
    pub(super) fn validate(self) -> Result<(), DpError> {
        check_range("compact.resolution", self.resolution, 0.25, 100.0, "between 0.25 and 100")
    }
}

/// Returns a bound D, exceeded with probability at most [`BETA`], on the L2 distance between two vectors of `d`
/// coordinates that are rounded with the same randomness and were at most `input_distance` apart:
/// `D^2 = M^2 + d/4 + sqrt(2 ln(1/beta)) (M + sqrt(d)/2)` with `M = input_distance + sqrt(d) 2^-16` (see
/// `SHARED_BIAS`). Kairouz, Liu, Steinke 2021 repeat their rounding until this bound holds; here a vector is rounded
/// only once.
///
/// If two vectors are rounded with the same randomness, then in each coordinate the difference of the results is
/// distributed as a stochastic rounding of the vectors' difference, whatever the data are.
pub(super) fn rounded_distance(input_distance: f64, d: f64) -> f64 {
    let root_d = d.sqrt();
    let biased_distance = input_distance + root_d * SHARED_BIAS;
    let tail = (2.0 * LN_INVERSE_BETA).sqrt() * (biased_distance + root_d / 2.0);
    (biased_distance * biased_distance + d / 4.0 + tail).sqrt() * (1.0 + 16.0 * f64::EPSILON)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quantise::quantise;
    use crate::rng::SecretRng;

    #[test]
    fn ln_inverse_beta_is_an_upper_bound() {
        assert!(LN_INVERSE_BETA > -(BETA.ln()) && LN_INVERSE_BETA < -(BETA.ln()) + 1e-5);
    }

    /// The distance between two roundings with the same randomness stays below the bound, the bound is nearly tight,
    /// and the mean squared distance is `size^2 + d f (1 - f)`, where `size` is the L2 distance before rounding and f
    /// is the fractional part of each coordinate's shift.
    #[test]
    fn rounded_distance_bounds_actual_roundings() {
        for (d, size) in [(256_usize, 20.0_f64), (4096, 64.0), (4096, 400.0)] {
            let shift = size / (d as f64).sqrt();
            let base: Vec<f64> = (0..d).map(|i| (i as f64 * 0.618).fract() * 3.0).collect();
            let moved: Vec<f64> = base.iter().map(|b| b + shift).collect();
            let bound = rounded_distance(size, d as f64);
            let (mut squares, mut largest) = (0.0, 0.0_f64);
            for seed in 0..200_u8 {
                let rounded = |v: &[f64]| {
                    let mut rng = SecretRng::danger_deterministic([seed; 32]);
                    quantise(v, 1.0, 1 << 40, &mut rng)
                };
                let (a, b) = (rounded(&base), rounded(&moved));
                let square: i64 = a.iter().zip(&b).map(|(a, b)| (a - b) * (a - b)).sum();
                squares += square as f64;
                largest = largest.max((square as f64).sqrt());
            }
            assert!(largest < bound, "{d} {size}: {largest} {bound}");
            let fraction = shift.fract();
            let mean = size * size + d as f64 * fraction * (1.0 - fraction);
            assert!((squares / 200.0 / mean - 1.0).abs() < 0.02, "{d} {size}");
            assert!(bound < 1.35 * (size * size + d as f64 / 4.0).sqrt(), "{d} {size}: {bound}");
        }
    }
}
