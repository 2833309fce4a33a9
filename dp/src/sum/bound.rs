//! The bound on one privacy unit's contribution, and the factor that enforces it.

/// Relative amount by which a norm is rounded up before `bound / norm` is computed. It exceeds the rounding of a squared
/// norm summed in f64 over up to four million terms (4e6 * 2^-53 < 5e-10), plus the roundings of square root, quotient
/// and product.
pub const NORM_SLACK: f64 = 1e-9;

/// The largest L2 norm of one privacy unit's contribution.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bound {
    pub(super) norm: f64,
    /// The factor that makes a computed norm an upper bound.
    margin: f64,
}

impl Bound {
    /// The bound of an analysis. Its margin exceeds the relative rounding error of a sum of 2^24 squares.
    pub const ANALYSIS: Self = Self { norm: 1.0, margin: 1.0 + 1e-8 };

    /// Contributions are added as they are. Noise refuses such a sum.
    pub const NONE: Self = Self::new(f64::INFINITY);

    /// Clips to `norm`. A norm that is not positive admits only zeros.
    #[inline]
    pub const fn new(norm: f64) -> Self {
        Self { norm: norm.max(0.0), margin: 1.0 + NORM_SLACK }
    }

    /// Clips just above `norm`, so that a contribution of exactly that norm, such as a count, stays exact.
    pub const fn inclusive(norm: f64) -> Self {
        Self::new(norm * (1.0 + 4.0 * NORM_SLACK))
    }

    /// Returns `min(1, bound / norm)` for a contribution with this computed norm. Returns `None` if the norm is not
    /// finite: the unit must then contribute exact zeros.
    #[inline]
    pub fn factor(self, norm: f64) -> Option<f64> {
        let upper = norm * self.margin;
        upper.is_finite().then(|| if upper <= self.norm { 1.0 } else { self.norm / upper })
    }
}
