//! The facts about a job's plan and state from which attribution is computed.

use tributary_dp::Unit;

use super::gate::Gate;
use crate::version::Version;

/// What attribution reads from a plan and a state. The last two sums are `None` until their rounds have run.
pub(crate) struct AttributionInputs<'a> {
    pub(crate) gate: &'a Gate,
    /// The fairness round's sum, in fixed point.
    pub(crate) fairness_sum: &'a [i64],
    /// The direction round's sum, and the standard deviation of the noise in each of its values.
    pub(crate) direction_sum: Option<(Vec<f64>, f64)>,
    /// The attribution round's sum, and the standard deviation of the noise in each of its values.
    pub(crate) attribution_sum: Option<(Vec<f64>, f64)>,
    /// The clip norm at the end of training.
    pub(crate) clip_norm: f64,
    /// The unit whose gradient was clipped in training.
    pub(crate) unit: Unit,
    pub(crate) version: Version,
}
