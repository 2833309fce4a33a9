//! Computes the weights (unnormalised probabilities) of the discrete Gaussian in fixed point with 256 fractional bits,
//! and from them the cumulative probabilities to 128 bits.

use dashu_base::Sign;
use dashu_float::{FBig, round::mode::HalfEven};
use dashu_int::UBig;

use super::layout::table_radius;

/// Numbers of [`PRECISION`] bits.
type Float = FBig<HalfEven, 2>;

/// Fractional bits of the weights. A weight of the Gaussian is the product of at most 2^19 factors,
/// each truncated, so it is off by less than 2^-216: negligible compared with the 2^-128 resolution
/// of a CDF table entry.
const FRACTION_BITS: usize = 256;

/// Precision of floating-point numbers, in bits.
const PRECISION: usize = 320;

/// `P(X <= -k)` in units of 2^-128, rounded down, for k = K, K-1, ..., 1 (ascending probability); K is the largest k
/// for which the rounded value is not 0. By symmetry this determines the distribution. `weights` are
/// `P(X = k) / P(X = 0)` in units of 2^-256 for k = 1, 2, ...
pub(super) fn lower_tail(weights: &[UBig]) -> Vec<u128> {
    let sum: UBig = weights.iter().sum();
    let total = (UBig::ONE << FRACTION_BITS) + (sum << 1);
    let mut cumulative = UBig::ZERO;
    let mut tail = Vec::with_capacity(weights.len());
    for weight in weights.iter().rev() {
        cumulative += weight;
        // The lower tail's probability is below one half, so its value in units of 2^-128 fits a `u128`.
        let threshold = u128::try_from((&cumulative << 128) / &total).unwrap_or(u128::MAX / 2);
        if threshold > 0 {
            tail.push(threshold);
        }
    }
    tail
}

/// `exp(-k^2 / (2 sigma^2))` for k = 1, 2, ..., by the recurrence w_{k+1} = w_k r_k,
/// r_k = exp(-(2k+1) / (2 sigma^2)).
pub(super) fn gaussian_weights(sigma: f64) -> Vec<UBig> {
    let ratio_decay = exp_minus_inverse(sigma, 1);
    let mut weight_ratio = exp_minus_inverse(sigma, 2);
    let mut weight = UBig::ONE << FRACTION_BITS;
    let mut weights = Vec::new();
    for _ in 0..table_radius(sigma) {
        weight = (weight * &weight_ratio) >> FRACTION_BITS;
        weight_ratio = (weight_ratio * &ratio_decay) >> FRACTION_BITS;
        weights.push(weight.clone());
    }
    weights
}

/// Converts a finite number, without rounding, to a float of `PRECISION` bits. Callers have checked that it is finite.
fn float(v: f64) -> Float {
    with_precision(Float::try_from(v).unwrap_or(Float::ONE))
}

/// Sets a number's working precision for subsequent operations.
fn with_precision(v: Float) -> Float {
    v.with_precision(PRECISION).value()
}

/// A non-negative number in units of 2^-256, rounded down.
fn to_fixed_point(v: Float) -> UBig {
    let scaled = v * with_precision(Float::from(UBig::ONE << FRACTION_BITS));
    match scaled.floor().to_int().value().into_parts() {
        (Sign::Positive, magnitude) => magnitude,
        (Sign::Negative, _) => UBig::ZERO,
    }
}

/// `exp(-1 / (factor sigma^2))` in units of 2^-256, rounded down; `sigma` is converted from f64 without rounding.
fn exp_minus_inverse(sigma: f64, factor: u32) -> UBig {
    let sigma = float(sigma);
    let scaled_variance = &sigma * &sigma * with_precision(Float::from(factor));
    to_fixed_point((-(with_precision(Float::ONE) / scaled_variance)).exp())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(sigma: f64) -> Vec<u128> {
        lower_tail(&gaussian_weights(sigma))
    }

    fn tail(sigma: f64, k: usize) -> f64 {
        let table = table(sigma);
        table[table.len() - k] as f64 / 2.0_f64.powi(128)
    }

    #[test]
    fn known_probabilities() {
        // The expected values come from 60-digit arithmetic. The smallest need the 128-bit table entries.
        for (sigma, k, expected) in KNOWN {
            let value = tail(sigma, k);
            assert!((value / expected - 1.0).abs() < 1e-13, "sigma {sigma}, k {k}: {value}");
        }
    }

    /// Rows of `(sigma, k, P(X <= -k))`.
    const KNOWN: [(f64, usize, f64); 6] = [
        (0.5, 1, 0.10671464647902605),
        (1.0, 1, 0.30052886086656915),
        (1.0, 10, 7.694_810_469_606_493e-23),
        (3.7, 5, 0.11124412830548398),
        (10.0, 100, 1.209822695804983e-23),
        (300.0, 2700, 1.145_807_025_449_03e-19),
    ];

    #[test]
    fn thresholds_increase_and_stay_below_one_half() {
        for sigma in [0.5, 1.0, 7.3, 150.0] {
            let table = table(sigma);
            // In the outermost tail adjacent thresholds (cumulative probabilities) may be equal. The noise value whose
            // probability is their difference is then never drawn.
            assert!(table.windows(2).all(|w| w[0] < w[1] || (w[0] == w[1] && w[0] < 1000)));
            assert!(table.last().is_some_and(|t| *t < 1 << 127));
            // exp(-13^2 / 2) is above 2^-128, so a full table reaches further than 12.9 sigma.
            assert!(table.len() as f64 > 12.9 * sigma - 1.0, "sigma {sigma}: {}", table.len());
        }
    }
}
