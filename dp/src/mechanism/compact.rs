//! Compact encoding: coarse quantisation with nearly the same noise as the default, wide encoding.
//!
//! The sensitivity of wide encoding allows a whole quantisation step of rounding error in every coordinate, so it needs
//! a hundred steps per root-mean-square coordinate of a clipped contribution to make that error negligible. Compact
//! encoding rounds coarsely and bounds the rounding error of all coordinates together. This bound fails with
//! probability [`BETA`], which is deducted from delta. A [`Rotation`](crate::Rotation) first spreads every contribution
//! evenly over the coordinates, so that the clamp (the bound on each quantised coordinate) need not be large enough for
//! a sum that is concentrated in one coordinate. Privacy needs no property of the rotation except that it preserves the
//! L2 norm.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::{DpError, check_range};

/// Probability, per release, that rounding makes the L2 distance between the sums of neighbouring datasets exceed the
/// sensitivity.
pub(super) const BETA: f64 = 1e-15;

/// An upper bound on `ln(1 / BETA)`.
const LN_INVERSE_BETA: f64 = 34.538_78;

/// Bound on the shift in a rounding's mean caused by the random bits that coordinates share. In
/// [`quantise`](crate::quantise), coordinates are independent given the shared bits, with means off by less than 2^-16.
const SHARED_BIAS: f64 = 1.0 / 65_536.0 + 1.0 / (1_u64 << 40) as f64;

/// Bound on how much floating-point error in the rotation adds to the L2 change that one privacy unit causes, relative
/// to the clip norm. The rotation applies at most two Hadamard transforms. A transform has at most 20 levels of
/// additions and one scaling. Each of these has an error of at most u = 2^-53 relative to the vector's L2 norm, so 24 u
/// per transform is a safe bound. Each of the sums over two neighbouring datasets thus errs by at most `2 * 24 u` of
/// its norm, which is at most 2^26 clip norms. The total is 96 * 2^26 u = 7.2e-7.
pub(crate) const ROTATION_ERROR: f64 = 1e-6;

/// Compact encoding of a release.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Compact {
    /// The quantisation precision, from 0.25 to 100: the number of steps in `clip_norm / sqrt(d)`, which is the
    /// root-mean-square coordinate of a clipped contribution with d coordinates. Values are multiplied by
    /// `resolution * sqrt(d) / clip_norm` and rounded to integers. For large d, this rounding raises the required
    /// standard deviation of the noise by a factor of about `1 + 1 / (8 * resolution^2)`.
    pub resolution: f64,
}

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

/// Returns an upper bound, exceeded with probability below 1e-13, on the size of a Poisson sample with expectation
/// `mean`, and on any sum of independent weights between 0 and 1 whose expected total is `mean`. It is Bernstein's
/// inequality at `t = 8 sqrt(mean) + 24`, where `t^2 / (2 mean + 2t/3)` is at least 32. It is used only to size the
/// clamp.
pub fn sample_size_bound(mean: f64) -> f64 {
    (mean + 8.0 * mean.sqrt() + 24.0).ceil()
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

    #[test]
    fn sample_size_bound_satisfies_bernsteins_inequality() {
        assert_eq!(sample_size_bound(0.0), 24.0);
        assert_eq!(sample_size_bound(100.0), 204.0);
        for mean in (0..400).map(|i| 1.1_f64.powi(i - 100)) {
            let t = 8.0 * mean.sqrt() + 24.0;
            assert!(t * t / (2.0 * mean + 2.0 * t / 3.0) >= 32.0, "{mean}");
        }
    }
}
