//! Renyi divergence of one release of the (Poisson-subsampled, discrete) Gaussian mechanism.
//!
//! The noise multiplier here is the standard deviation of the non-colluding nodes' summed noise divided by the
//! sensitivity.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::curve::RdpCurve;
use super::log_binomial::{LN_BINOMIAL_ERROR, ln_binomial};
use crate::error::{DpError, check_range};

/// Minimum noise multiplier. Below it, the results are meaningless.
pub const MIN_NOISE_MULTIPLIER: f64 = 0.01;
/// Largest noise multiplier accepted.
pub const MAX_NOISE_MULTIPLIER: f64 = 1e9;

/// Relative error allowed for every product and function in the logarithm of a term of the sum in
/// `subsampled_gaussian`.
const TERM_RELATIVE_ERROR: f64 = 8.0 * f64::EPSILON;
/// Absolute error allowed for a term's logarithm and for the sum of the terms, of which there are 1023 at the highest
/// Renyi order, 1024.
const TERM_ABSOLUTE_ERROR: f64 = LN_BINOMIAL_ERROR + 1e-12;

/// Cached curves, keyed by the bits of the sampling rate and noise multiplier. A plan needs dozens, and every agency in
/// a simulation derives the same plan.
static CURVE_CACHE: Mutex<BTreeMap<(u64, u64), RdpCurve>> = Mutex::new(BTreeMap::new());

/// Maximum number of cached curves, of 1.5 kB each.
const MAX_CACHED_CURVES: usize = 1024;

/// Curve of one release with Poisson sampling rate `q` in (0, 1] and the given noise multiplier `z`.
///
/// Mironov, Talwar, Zhang, "Renyi differential privacy of the sampled Gaussian mechanism" (2019), section 3.3, integer
/// orders a: `R(a) = 1/(a-1) * ln sum_i C(a,i) (1-q)^(a-i) q^i exp(i(i-1)/(2 z^2))`; for q = 1 it is `a / (2 z^2)`. The
/// same numbers hold for discrete Gaussian noise with integer shifts. The sum is taken as `1 + X`, where X is the same
/// sum with `exp(..) - 1` in place of `exp(..)`. No term of X is negative, so small divergences keep their relative
/// accuracy. Rounded upwards.
///
/// # Errors
/// If `q` is outside (0, 1] or the noise multiplier outside [0.01, 1e9].
pub fn subsampled_gaussian(q: f64, noise_multiplier: f64) -> Result<RdpCurve, DpError> {
    check_range("sampling_rate", q, f64::MIN_POSITIVE, 1.0, "in (0, 1]")?;
    let (low, high) = (MIN_NOISE_MULTIPLIER, MAX_NOISE_MULTIPLIER);
    check_range("noise_multiplier", noise_multiplier, low, high, "between 0.01 and 1e9")?;
    let variance = noise_multiplier * noise_multiplier;
    if q == 1.0 {
        let unsampled = |a: u32| f64::from(a) / (2.0 * variance) * (1.0 + 4.0 * f64::EPSILON);
        return Ok(RdpCurve::from_fn(unsampled));
    }
    let key = (q.to_bits(), noise_multiplier.to_bits());
    if let Some(curve) = CURVE_CACHE.lock().ok().and_then(|cache| cache.get(&key).cloned()) {
        return Ok(curve);
    }
    let curve = compute_subsampled_curve(q, variance);
    if let Ok(mut cache) = CURVE_CACHE.lock() {
        if cache.len() >= MAX_CACHED_CURVES {
            cache.clear();
        }
        cache.insert(key, curve.clone());
    }
    Ok(curve)
}

/// Computes the curve for a sampling rate below 1. `variance` is the squared noise multiplier.
fn compute_subsampled_curve(q: f64, variance: f64) -> RdpCurve {
    // ln(exp(y) - 1) for y = i(i-1)/(2 z^2) does not depend on the order.
    let growth: Vec<f64> = (0..=1024_u32)
        .map(|i| ln_expm1(f64::from(i) * (f64::from(i) - 1.0) / (2.0 * variance)))
        .collect();
    let (ln_q, ln_one_minus_q) = (q.ln(), (-q).ln_1p());
    let mut terms = Vec::with_capacity(1024);
    RdpCurve::from_fn(|a| {
        terms.clear();
        for (i, growth) in (0..=a).zip(&growth).skip(2) {
            let parts = [
                ln_binomial(a, i),
                f64::from(a - i) * ln_one_minus_q,
                f64::from(i) * ln_q,
                *growth,
            ];
            let magnitude: f64 = parts.iter().map(|p| p.abs()).sum();
            terms.push(
                parts.iter().sum::<f64>() + TERM_ABSOLUTE_ERROR + TERM_RELATIVE_ERROR * magnitude,
            );
        }
        let ln_x = log_sum_exp(&terms);
        ln_one_plus_exp(ln_x) * (1.0 + 8.0 * f64::EPSILON) / (f64::from(a) - 1.0)
    })
}

/// Bounds the extra privacy loss of a sum of independent discrete Gaussians compared with one discrete Gaussian of the
/// summed variance: `(2a+1)/(a-1) * tau * d` per release, where e^tau bounds the ratio of the two
/// distributions in one coordinate (Kairouz, Liu, Steinke, "The distributed discrete Gaussian mechanism",
/// 2021, section 4) and `d` is the dimension. Rounded upwards.
pub fn discrete_correction(tau: f64, dimension: usize) -> RdpCurve {
    if tau == 0.0 {
        return RdpCurve::zero();
    }
    let tau_times_dimension = tau * dimension as f64 * (1.0 + 8.0 * f64::EPSILON);
    RdpCurve::from_fn(|a| {
        let a = f64::from(a);
        (2.0 * a + 1.0) / (a - 1.0) * tau_times_dimension
    })
}

/// ln(e^y - 1) for y > 0; minus infinity at 0.
fn ln_expm1(y: f64) -> f64 {
    if y > 1.0 { y + (-(-y).exp()).ln_1p() } else { y.exp_m1().ln() }
}

/// ln(1 + e^l), accurate for very negative l.
fn ln_one_plus_exp(l: f64) -> f64 {
    l.max(0.0) + (-l.abs()).exp().ln_1p()
}

fn log_sum_exp(terms: &[f64]) -> f64 {
    let largest = terms.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    if largest == f64::NEG_INFINITY {
        return largest;
    }
    largest + terms.iter().map(|t| (t - largest).exp()).sum::<f64>().ln()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rdp_at_order(q: f64, z: f64, order: u32) -> f64 {
        subsampled_gaussian(q, z).unwrap().at(order).unwrap()
    }

    #[test]
    fn closed_forms() {
        // At order 2, the divergence is `ln(1 + q^2 (e^{1/z^2} - 1))`. The cases include very small divergences.
        for (q, z) in [(0.1_f64, 1.0_f64), (0.5, 3.0), (1e-6, 2.0), (1e-9, 50.0)] {
            let exact = (q * q * (1.0 / (z * z)).exp_m1()).ln_1p();
            let value = rdp_at_order(q, z, 2);
            assert!(value >= exact, "q={q} z={z}: {value} < {exact}");
            assert!(value <= exact * (1.0 + 1e-10), "q={q} z={z}: {value} > {exact}");
        }
        // Without sampling, the divergence is `order / (2 z^2)`.
        assert!((rdp_at_order(1.0, 2.0, 64) - 8.0).abs() < 1e-12);
    }

    #[test]
    fn high_precision_values_are_bounded_from_above() {
        // The reference values come from evaluating the same formula with 60 digits.
        for (q, z, order, exact) in HIGH_PRECISION {
            let value = rdp_at_order(q, z, order);
            assert!(value >= exact, "q={q} z={z} a={order}: {value} < {exact}");
            assert!(value <= exact * (1.0 + 1e-9), "q={q} z={z} a={order}: {value} > {exact}");
        }
    }

    /// Rows of (sampling rate, noise multiplier, order, Renyi divergence).
    const HIGH_PRECISION: [(f64, f64, u32, f64); 6] = [
        (0.01, 1.0, 8, 0.000_893_643_907_606_031_8),
        (0.1, 0.5, 2, 0.429_169_590_597_899_7),
        (0.25, 8.0, 128, 0.10857268078954002),
        (0.001, 0.6, 1024, 1415.3077144942871),
        (0.04, 2.0, 33, 0.8141283581813413),
        (0.0001, 40.0, 1024, 3.201204775738334e-9),
    ];

    #[test]
    fn invalid_rate_or_noise_multiplier_is_rejected() {
        for (q, z) in [(0.0, 1.0), (-0.1, 1.0), (1.1, 1.0), (f64::NAN, 1.0)] {
            assert!(subsampled_gaussian(q, z).is_err());
        }
        for z in [0.0, -1.0, 1e-3, f64::NAN, f64::INFINITY] {
            assert!(subsampled_gaussian(0.1, z).is_err());
        }
    }

    #[test]
    fn correction_formula() {
        let curve = discrete_correction(1e-6, 1000);
        assert!((curve.at(2).unwrap() - 5e-3).abs() < 1e-12);
        assert!((curve.at(1024).unwrap() - 2049.0 / 1023.0 * 1e-3).abs() < 1e-12);
        assert_eq!(discrete_correction(0.0, 1000), RdpCurve::zero());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn divergence_is_monotone_in_rate_noise_and_order(q in 0.001..0.9_f64, z in 0.3..20.0_f64) {
            let base = subsampled_gaussian(q, z).unwrap();
            let higher_rate = subsampled_gaussian(q * 1.1, z).unwrap();
            let more_noise = subsampled_gaussian(q, z * 1.1).unwrap();
            let full = subsampled_gaussian(1.0, z).unwrap();
            let mut last = 0.0;
            for (((b, d), n), f) in base.values().iter().zip(higher_rate.values())
                .zip(more_noise.values()).zip(full.values())
            {
                prop_assert!(d >= b && b >= n && f >= b);
                // Renyi divergence does not decrease in the order.
                prop_assert!(*b >= last * (1.0 - 1e-9));
                last = *b;
            }
        }
    }
}
