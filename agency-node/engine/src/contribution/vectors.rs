//! The attempt for which a contribution is computed, and the forms of its result. These types compute nothing.

use tributary_dp::sum::BoundedSum;
use tributary_job::{Job, OperationPlan};
use tributary_secagg::Lanes;
use tributary_training::TrainerError;
use tributary_training::local::Source;

use super::padding::ComputedRows;

/// Local training by a simulation's strategy: from the shared parameters and the agency's training records to the trained
/// parameters, followed by the changes of its shared values. The result is untrusted, and is clipped like that of the built-in training.
pub type CustomTraining<'a> = &'a dyn Fn(&[f32], Source<'_>) -> Result<Vec<f32>, TrainerError>;

/// The attempt for which a vector is computed.
#[derive(Clone, Copy)]
pub(crate) struct AttemptContext<'a> {
    /// The plan for this kind of round.
    pub(crate) operation: &'a OperationPlan,
    /// Number of training rounds that precede this round.
    pub(crate) training_rounds_before: u32,
    /// The job and this agency's roster index. Fairness rounds, which compare groups, need both.
    pub(crate) job: Option<(&'a Job, usize)>,
    /// Number of leading table rows that the trainer has cached. If the trainer needs the same time for every row, all
    /// rows count as cached, and this number is at least the number of rows in the table.
    pub(crate) cached_rows: usize,
    /// Whether the round is [padded](super::padding) to hide the sample's size.
    pub(crate) is_padded: bool,
    /// Replaces the built-in local training. No daemon sets it.
    pub(crate) custom_training: Option<CustomTraining<'a>>,
}

impl<'a> From<(&'a OperationPlan, u32)> for AttemptContext<'a> {
    /// Creates a context whose `job` field is `None`, for rounds that do not compare groups.
    fn from((operation, training_rounds_before): (&'a OperationPlan, u32)) -> Self {
        Self {
            operation,
            training_rounds_before,
            job: None,
            cached_rows: usize::MAX,
            is_padded: false,
            custom_training: None,
        }
    }
}

/// The sum over a node's privacy units, before quantisation.
pub(crate) struct LocalSum {
    /// The sum of the clipped contributions.
    pub(super) sum: BoundedSum,
    /// Number of privacy units whose contribution is not finite and is replaced by zero.
    pub(super) non_finite: usize,
    /// Whether local training has diverged, so that the update is zero.
    pub(super) has_diverged: bool,
    /// Row counts of the gradient computation; see [`NoisyVector::rows`].
    pub(super) rows: ComputedRows,
    /// The personalised tensors after local training.
    pub(super) client_state: Option<Vec<f32>>,
}

impl From<BoundedSum> for LocalSum {
    fn from(sum: BoundedSum) -> Self {
        Self {
            sum,
            non_finite: 0,
            has_diverged: false,
            rows: ComputedRows::default(),
            client_state: None,
        }
    }
}

/// A vector ready to be masked.
pub(crate) struct MaskableVector {
    /// The vector's elements as two's complement integers of the plan's bit width.
    pub(crate) lanes: Lanes,
    /// Number of privacy units without a finite gradient; see [`NoisyVector::non_finite`].
    pub(crate) non_finite: usize,
    /// Row counts of the gradient computation; see [`NoisyVector::rows`].
    pub(crate) rows: ComputedRows,
    /// The agency's next client state, which stays at the node; see [`NoisyVector::client_state`].
    pub(crate) client_state: Option<Vec<f32>>,
}

impl From<Lanes> for MaskableVector {
    /// Wraps a vector that was computed without a trainer, such as that of a query.
    fn from(lanes: Lanes) -> Self {
        Self { lanes, non_finite: 0, rows: ComputedRows::default(), client_state: None }
    }
}

/// An agency's contribution to a round, including noise.
pub(crate) struct NoisyVector {
    /// Whether a model update has exceeded the clip norm. Only simulations read it.
    pub(crate) is_clipped: bool,
    /// The quantised values, as fixed-point integers at the release's scale.
    pub(crate) values: Vec<i64>,
    /// Number of records (or persons) without a finite gradient. It is never sent.
    pub(crate) non_finite: usize,
    /// The numbers of cached and uncached rows for which per-example gradients were computed. These counts are never
    /// sent.
    pub(crate) rows: ComputedRows,
    /// The client state that takes effect if this vector is in a certified sum: the SCAFFOLD control variate or the
    /// personalised tensors. It is never sent, and is absent if the round does not change it.
    pub(crate) client_state: Option<Vec<f32>>,
}
