//! Fixed constants of the fairness computations. All parties must agree on them, so a change needs a new manifest
//! version (`version/`). The direction round measures the gradient of a fairness gap and the curvature of the loss. The
//! attribution round then sums each record's score, its estimated influence on that gap.

/// A count is usable if it is at least this many noise standard deviations above zero. As the denominator of a ratio,
/// such a count contributes a relative standard error of at most 20 %, and first-order intervals are valid.
pub(super) const MIN_SIGNAL_TO_NOISE: f64 = 5.0;

/// Weight of a record's Hessian term (the outer product of its last-layer inputs) in the direction round, and of its
/// score in the attribution round. It is the most that a record adds to one coordinate.
pub(crate) const PRIMARY_WEIGHT: f64 = 0.8;

/// Weight of the remaining part: the record's term of the fairness gap's gradient in the direction round, and its
/// increment of a record count in the attribution round. The squares of both weights sum to 1, so the L2 norm of a
/// record's contribution is at most 1 in both rounds.
pub(super) const SECONDARY_WEIGHT: f64 = 0.6;

/// The ridge, which is added to the diagonal of the noisy Hessian, exceeds the noise matrix's expected largest
/// eigenvalue (`sqrt(2 width)` noise standard deviations) by this many standard deviations.
pub(super) const RIDGE_MARGIN: f64 = 3.0;

/// Minimum ridge as a fraction of the Hessian's trace. Without a ridge, an unused category makes the Hessian singular.
pub(super) const MIN_RIDGE: f64 = 1e-6;

/// Maximum number of times that the ridge is doubled to make the matrix positive definite.
pub(super) const MAX_RIDGE_DOUBLINGS: u32 = 40;

/// Bound on the magnitude of a record's score, as a multiple of the root mean square score. Few scores exceed the
/// bound.
pub(super) const MAX_SCORE: f64 = 1.5;

/// From manifest version 8, `min(MAX_SCORE, CLIPPED_SCORE_FACTOR * r)` replaces [`MAX_SCORE`]. Here
/// `r = clip_norm / sqrt(1 + features)` is the residual `|prediction - label|` at which a record's gradient reaches the
/// clip norm, if the record's inputs have the typical norm `sqrt(1 + features)`. The tighter score bound reduces the
/// noise in the scores.
pub(super) const CLIPPED_SCORE_FACTOR: f64 = 2.0;

/// Standard deviation of the first-order approximation error, as a fraction of the predicted change of the gap.
pub(super) const FIRST_ORDER_ERROR: f64 = 0.1;
