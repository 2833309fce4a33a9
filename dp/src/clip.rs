//! Clips a vector of any length and magnitude in place, and bounds how much floating-point rounding in a sum can
//! increase one privacy unit's influence.
//!
//! This module works on plain vectors. Underestimating a norm would break the guarantee, so norms and error bounds are
//! rounded up, and clip factors down.

use pulp::Arch;

use crate::error::DpError;

/// Largest number of terms for which [`summation_error`] is meaningful.
pub(crate) const MAX_TERMS: u64 = 1 << 26;

/// Unit roundoff of f64.
const UNIT_ROUNDOFF: f64 = f64::EPSILON / 2.0;

/// Range in which a sum of squares needs no rescaling: no square overflowed, and the error from subnormal squares is
/// far below the rounding margin that `norm_upper` adds.
const UNSCALED_RANGE: std::ops::Range<f64> = 1e-200..1e200;

/// An upper bound of the L2 norm. NaN if a coordinate is NaN, infinite if one is infinite.
pub fn norm_upper(values: &[f64]) -> f64 {
    // The slack covers the rounding errors of one squaring and `values.len()` additions per term, in any order, then a
    // square root and a product.
    let slack = (values.len() as f64 + 16.0) * 2.0 * f64::EPSILON;
    let unscaled_sum = vectorised(
        #[inline(always)]
        || squared_sum(values),
    );
    if UNSCALED_RANGE.contains(&unscaled_sum) {
        return (unscaled_sum.sqrt() * (1.0 + slack)).next_up();
    }
    let largest =
        values.iter().fold(0.0_f64, |m, v| if v.is_nan() { f64::NAN } else { m.max(v.abs()) });
    if largest == 0.0 || !largest.is_finite() || values.iter().any(|v| v.is_nan()) {
        return if values.iter().any(|v| v.is_nan()) { f64::NAN } else { largest };
    }
    // Dividing by the largest coordinate keeps squares from overflowing and from vanishing.
    let sum: f64 = values.iter().map(|v| (v / largest) * (v / largest)).sum();
    // The slack also covers the additional division per term.
    (sum.sqrt() * largest * (1.0 + slack)).next_up()
}

/// Runs `work` with the processor's widest instruction set. Without the `FnOnce` bound, a closure would be called through
/// a shim that is compiled only for the baseline.
fn vectorised<T>(work: impl FnOnce() -> T) -> T {
    Arch::new().dispatch(work)
}

/// Computes the sum of squares with sixteen accumulators, which map to vector registers.
#[inline(always)]
fn squared_sum(values: &[f64]) -> f64 {
    let mut sums = [0.0_f64; 16];
    let chunks = values.chunks_exact(sums.len());
    let remainder_sum: f64 = chunks.remainder().iter().map(|v| v * v).sum();
    for chunk in chunks {
        for (sum, v) in sums.iter_mut().zip(chunk) {
            *sum += v * v;
        }
    }
    sums.iter().sum::<f64>() + remainder_sum
}

/// Factor that brings a vector with norm at most `norm_upper` to norm at most `clip`:
/// `min(1, clip / norm)`, rounded downwards. Exactly 0 for a non-finite norm (the contribution must
/// then be replaced by zeros, as 0 * NaN is NaN) and for a clip norm that is not positive.
fn clip_factor(norm_upper: f64, clip: f64) -> f64 {
    if !norm_upper.is_finite() || !clip.is_finite() || clip <= 0.0 {
        return 0.0;
    }
    if norm_upper <= clip {
        return 1.0;
    }
    (clip / norm_upper) * (1.0 - 4.0 * f64::EPSILON)
}

/// Clips a contribution in place to L2 norm `clip`. Returns the
/// contribution's [`norm_upper`] from before clipping. If that is not finite, the contribution becomes exactly zero.
pub fn clip_in_place(contribution: &mut [f64], clip: f64) -> f64 {
    let norm = norm_upper(contribution);
    match clip_factor(norm, clip) {
        0.0 => contribution.fill(0.0),
        1.0 => {}
        factor => contribution.iter_mut().for_each(|v| *v *= factor),
    }
    norm
}

/// Returns eta, which bounds (relative to the clip norm) how much rounding increases one unit's influence on an f64 sum
/// of at most `terms` clipped contributions, in any order of summation.
///
/// The computed sum differs from the exact one by at most `gamma_m * sum_i |g_ij|` in coordinate j, hence by
/// `gamma_m * m * C` in L2, with `gamma_m = m u / (1 - m u)` (Higham, "Accuracy and stability of numerical algorithms",
/// section 4.2). The sums over two neighbouring datasets may err in opposite directions: `eta = 2 m gamma_m`. Eight
/// more roundings cover computing and applying the clip factor. Here `m` is `terms`, `u` the unit roundoff, `C` the
/// clip norm and `g_i` a contribution.
///
/// # Errors
/// If `terms` is 0 or above 2^26.
pub fn summation_error(terms: u64) -> Result<f64, DpError> {
    if terms == 0 || terms > MAX_TERMS {
        return Err(DpError::parameter("max_units_per_node", terms, "between 1 and 2^26"));
    }
    let m = terms as f64;
    let gamma = m * UNIT_ROUNDOFF / (1.0 - m * UNIT_ROUNDOFF);
    Ok((2.0 * m * gamma + 8.0 * UNIT_ROUNDOFF) * (1.0 + 8.0 * f64::EPSILON))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Checks that the L2 norm is at most `clip`, in exact rational arithmetic.
    fn norm_is_at_most(values: &[f64], clip: f64) -> bool {
        use dashu_ratio::RBig;
        let exact = |v: f64| RBig::try_from(v).unwrap();
        let mut sum = RBig::ZERO;
        for v in values {
            sum += exact(*v) * exact(*v);
        }
        sum <= exact(clip) * exact(clip)
    }

    #[test]
    fn clip_factor_handles_edge_cases() {
        assert_eq!(clip_factor(0.0, 1.0), 1.0);
        assert_eq!(clip_factor(1.0, 1.0), 1.0);
        assert!(clip_factor(2.0, 1.0) < 0.5 && clip_factor(2.0, 1.0) > 0.4999999);
        for (norm, clip) in [(f64::NAN, 1.0), (f64::INFINITY, 1.0), (1.0, 0.0), (1.0, f64::NAN)] {
            assert_eq!(clip_factor(norm, clip), 0.0);
        }
    }

    #[test]
    fn non_finite_contributions_add_nothing() {
        for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            for index in 0..3 {
                let mut g = [1.0, 2.0, 3.0];
                g[index] = bad;
                clip_in_place(&mut g, 1.0);
                assert_eq!(g, [0.0; 3], "{bad} at {index}");
            }
        }
    }

    #[test]
    fn only_a_vector_beyond_the_clip_is_changed() {
        for (scale, is_within_clip) in
            [(1e-3, true), (1.0, false), (f64::NAN, false), (1e300, false)]
        {
            let values: Vec<f64> = (1..40).map(|i| f64::from(i) * scale).collect();
            let mut clipped = values.clone();
            assert_eq!(clip_in_place(&mut clipped, 1.0) <= 1.0, is_within_clip);
            assert_eq!(clipped == values, is_within_clip);
        }
    }

    #[test]
    fn extreme_magnitudes() {
        assert!(norm_upper(&[1e300, 1e300]) >= 1.4142e300);
        assert!(norm_upper(&[1e-300, 1e-300]) >= 1.4142e-300);
        assert_eq!(norm_upper(&[]), 0.0);
        assert_eq!(norm_upper(&[f64::MAX, f64::MAX]), f64::INFINITY);
    }

    #[test]
    fn summation_error_matches_the_formula() {
        // With `m = 2^20` terms and unit roundoff `u = 2^-53`, eta is about `2 m^2 u = 2^-12`.
        let eta = summation_error(1 << 20).unwrap();
        assert!(eta > 2.44e-4 && eta < 2.45e-4);
        assert!(summation_error(0).is_err() && summation_error(u64::MAX).is_err());
    }

    proptest! {
        #[test]
        fn norm_is_an_upper_bound(
            values in prop::collection::vec(-1e6..1e6_f64, 1..40),
            exponent in -200..200_i32,
        ) {
            let scaled: Vec<f64> = values.iter().map(|v| v * 2.0_f64.powi(exponent)).collect();
            let norm = norm_upper(&scaled);
            prop_assert!(norm_is_at_most(&scaled, norm));
            prop_assert!(norm == 0.0 || !norm_is_at_most(&scaled, norm * (1.0 - 1e-12)));
        }

        #[test]
        fn clipped_contribution_is_within_the_clip(
            values in prop::collection::vec(-1e3..1e3_f64, 1..40),
            clip in 1e-3..10.0_f64,
        ) {
            let mut sum = crate::sum::Accumulator::new(values.len(), crate::sum::Bound::new(clip));
            sum.add(|out| out.add_all(&values));
            prop_assert!(norm_is_at_most(sum.finish().values(), clip));
            let mut clipped = values;
            clip_in_place(&mut clipped, clip);
            prop_assert!(norm_is_at_most(&clipped, clip));
        }
    }
}
