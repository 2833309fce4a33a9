//! The clip factor of a privacy unit, which enforces the sensitivity bound.
//!
//! Every trainer takes its factors from this module, which is independent of models and tensors.

use tributary_data::sums::check_clip_norm;
use tributary_job::sum::Bound;
pub use tributary_job::sum::NORM_SLACK;

use crate::trainer::TrainerError;

/// Margin for rounding error in the squared norm of a sum of gradients, relative to the square of the sum of their
/// norms. See [`ClipNorm::factor_of_sum`].
pub const SUM_SLACK: f64 = 1e-9;

/// Lower bound on the assumed norm of a unit's summed gradient, as a fraction of the sum of its records' norms. Even if
/// the records' gradients cancel, their norms after clipping therefore add up to at most `1 / MIN_NORM_FRACTION` clip
/// norms. [`unit_float_error`](crate::unit_float_error()) relies on this bound.
pub const MIN_NORM_FRACTION: f64 = 1.0 / 64.0;

/// A validated clip norm, C.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ClipNorm(f64);

impl ClipNorm {
    /// Accepts a norm within `1e-30..=1e30`, far from where f64 products of f32 values round to
    /// zero or overflow.
    ///
    /// # Errors
    /// [`TrainerError::ClipNorm`].
    pub fn new(norm: f64) -> Result<Self, TrainerError> {
        check_clip_norm(norm).map_err(TrainerError::ClipNorm)?;
        Ok(Self(norm))
    }

    /// The factor `min(1, C / norm)` for a record whose gradient has this squared L2 norm, where C is the clip norm and
    /// `norm` is rounded up. Returns `None` if `squared_norm` is not finite; the record must then contribute exact
    /// zeros.
    pub fn factor(self, squared_norm: f64) -> Option<f64> {
        Bound::new(self.0).factor(squared_norm.sqrt())
    }

    /// Returns the clip factor of a unit of several records. `squared_sum` is the squared norm of their summed
    /// gradient, as computed in f64, and `squared_norms` holds each record's squared gradient norm. Returns `None` if
    /// any of these values is non-finite, in which case the whole unit must contribute exact zeros.
    ///
    /// # Derivation
    /// Let A be the sum of the records' norms, and `gamma_k` the relative error bound of k roundings. The squared norm
    /// of the sum is computed either directly, or over layers and pairs of records as `(g_i . g_j)(a_i . a_j + 1)`,
    /// with output gradients g and layer inputs a. Its error is at most `gamma_k A^2`: each pair's term is off by at
    /// most `gamma_k` times the product of the two records' norms in that layer (Higham, *Accuracy and Stability of
    /// Numerical Algorithms*, section 3.1, and Cauchy-Schwarz), and those products add up to at most `A^2`. When
    /// gradients cancel, this error can exceed the true value, so [`SUM_SLACK`] times `A^2` is added. That covers up to
    /// four million roundings and the rounding of A, and gives an upper bound on the norm.
    pub fn factor_of_sum(self, squared_sum: f64, squared_norms: &[f64]) -> Option<f64> {
        if let [one] = squared_norms {
            return self.factor(*one);
        }
        let sum_of_norms: f64 = squared_norms.iter().map(|s| s.sqrt()).sum();
        let sum_of_norms_squared = sum_of_norms * sum_of_norms;
        if !sum_of_norms_squared.is_finite() || !squared_sum.is_finite() {
            return None;
        }
        let upper_bound = squared_sum.max(0.0) + SUM_SLACK * sum_of_norms_squared;
        self.factor(upper_bound.max(MIN_NORM_FRACTION * MIN_NORM_FRACTION * sum_of_norms_squared))
    }
}

/// How each record's gradient is scaled before it is added.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Weighting {
    /// Clipped to a norm.
    Clip(ClipNorm),
    /// Added without clipping.
    Plain,
}

impl Weighting {
    /// The factor that scales a record's gradient with this squared norm, or `None` if that norm is not finite.
    pub fn factor(self, squared_norm: f64) -> Option<f64> {
        match self {
            Self::Clip(norm) => norm.factor(squared_norm),
            Self::Plain => squared_norm.is_finite().then_some(1.0),
        }
    }

    /// The factor that scales the summed gradient of a privacy unit with several records, as
    /// [`ClipNorm::factor_of_sum`].
    pub fn factor_of_sum(self, squared_sum: f64, squared_norms: &[f64]) -> Option<f64> {
        match self {
            Self::Clip(norm) => norm.factor_of_sum(squared_sum, squared_norms),
            Self::Plain => {
                squared_norms.iter().chain([&squared_sum]).all(|s| s.is_finite()).then_some(1.0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn unusable_norms_are_refused() {
        for bad in [0.0, -1.0, f64::NAN, f64::INFINITY, 1e-31, 1e31] {
            assert!(ClipNorm::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn clip_factors_match_hand_computed_values() {
        let clip = ClipNorm::new(2.0).unwrap();
        assert_eq!(clip.factor(0.0), Some(1.0));
        assert_eq!(clip.factor(1.0), Some(1.0));
        assert!((clip.factor(16.0).unwrap() - 0.5).abs() < 1e-8);
        assert_eq!(clip.factor(f64::NAN), None);
        assert_eq!(clip.factor(f64::INFINITY), None);
        assert_eq!(Weighting::Plain.factor(1e300), Some(1.0));
        assert_eq!(Weighting::Plain.factor(f64::NAN), None);
    }

    #[test]
    fn assumed_norm_of_cancelling_gradients_is_a_fraction_of_their_summed_norms() {
        let clip = ClipNorm::new(1.0).unwrap();
        // A one-record unit uses only that record's norm, without `SUM_SLACK`.
        assert_eq!(clip.factor_of_sum(f64::NAN, &[0.5]), Some(1.0));
        // Two opposite gradients of norm 1000 sum to 0, but the computed squared norm may be anywhere within the error
        // bound.
        for computed in [0.0, -1e-3, 1e-3] {
            let factor = clip.factor_of_sum(computed, &[1e6, 1e6]).unwrap();
            // The assumed norm is `MIN_NORM_FRACTION` (1/64) of the sum of the two norms (2000).
            assert!((factor - 64.0 / 2000.0).abs() < 1e-9, "{factor}");
        }
        // Two equal gradients: the bound is nearly exact.
        let factor = clip.factor_of_sum(4e6, &[1e6, 1e6]).unwrap();
        assert!((factor * 2000.0 - 1.0).abs() < 1e-8 && factor < 1.0 / 2000.0);
        assert_eq!(clip.factor_of_sum(0.0, &[0.0, 0.0]), Some(1.0));
        for (sum, norms) in
            [(f64::NAN, [1.0, 1.0]), (1.0, [f64::INFINITY, 1.0]), (1.0, [1.0, f64::NAN])]
        {
            assert_eq!(clip.factor_of_sum(sum, &norms), None);
            assert_eq!(Weighting::Plain.factor_of_sum(sum, &norms), None);
        }
        assert_eq!(Weighting::Plain.factor_of_sum(4.0, &[1.0, 1.0]), Some(1.0));
    }

    proptest! {
        #[test]
        fn a_clipped_norm_never_exceeds_the_clip(clip in 1e-6f64..1e6, values in
            proptest::collection::vec(-1e30f64..1e30, 1..50)) {
            let squared: f64 = values.iter().map(|v| v * v).sum();
            let factor = ClipNorm::new(clip).unwrap().factor(squared).unwrap();
            let after: f64 = values.iter().map(|v| (factor * v).powi(2)).sum::<f64>().sqrt();
            prop_assert!(after <= clip);
        }
    }
}
