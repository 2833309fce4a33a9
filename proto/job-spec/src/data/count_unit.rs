//! The unit in which training measures a count whose exposures are balanced.

/// With balanced exposures, the squared unit of a record with the expected count `m` is `m (a + b m)` for these `(a, b)`.
/// The unit is two Poisson standard deviations for small counts, and 22 % of a large count.
const BALANCED_VARIANCE: (f64, f64) = (4.0, 0.05);

/// Returns the unit of a record with this expected count if exposures are balanced. All parties compute the same bits.
pub fn balanced_unit(expected: f64) -> f64 {
    (expected * (BALANCED_VARIANCE.0 + BALANCED_VARIANCE.1 * expected)).sqrt().max(1.0)
}
