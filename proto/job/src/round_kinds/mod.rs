//! The operations (kinds of round) of a job, one per module: how each is planned and how its sum updates the state.
//! This module is independent of records and of the round protocol.

mod analysis;
mod attribution;
mod cut_answers;
mod derive;
mod direction;
mod evaluation;
mod fairness;
mod headroom;
mod label_counts;
mod misread_rows;
mod outline;
mod query;
pub(crate) mod recount;
mod row_account;
mod statistics;
mod target_cells;
pub(crate) mod training;

pub(crate) use self::derive::Versions;
pub(crate) use evaluation::rules;
pub use evaluation::{EvaluationPoint, ModelSelection};
pub(crate) use fairness::gate;
pub(crate) use outline::{PlanInputs, Releases};
pub use row_account::{DeclaredCounts, RowChecks};

use std::cell::Cell;

use tributary_secagg::Lanes;

use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::attempt::Summands;
use crate::plan::{OperationPlan, Plan};
use crate::spec::JobSpec;
use crate::spec::schedule::FAIRNESS_OPERATIONS;
use outline::PlanResult;

/// The behaviour of an operation.
trait OperationKind {
    /// Plans the vector length, sensitivity, noise and number of releases (noisy sums); `None` if the job lacks this
    /// operation.
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult>;

    /// Applies a round's sum to `next`, which starts as a copy of the previous state.
    fn apply(&self, round: &Round<'_>, next: &mut ModelState);

    /// How much of the state [`OperationKind::apply`] needs.
    fn state_access(&self, plan: &Plan) -> StateAccess;
}

/// How a round accesses the state's model-sized vectors, such as the parameters and the optimiser's state.
pub(crate) enum StateAccess {
    /// Access to only the outline, which is the state without these vectors. As an exception, an evaluation may copy
    /// the current parameters as those of the best model so far.
    Outline,
    /// Element-wise access, in which the update of each coordinate reads no other coordinate of these vectors: see
    /// [`training::step`].
    Coordinates,
    /// Arbitrary access to the whole state.
    Whole,
}

/// A round whose sum has been unmasked.
#[derive(Clone, Copy)]
pub(crate) struct Round<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) spec: &'a JobSpec,
    pub(crate) operation: &'a OperationPlan,
    /// The state before the round.
    pub(crate) state: &'a ModelState,
    /// The sum as fixed-point integers, of the planned length.
    pub(crate) sum: &'a [i64],
    /// The number of agencies whose vectors are in the sum.
    pub(crate) survivors: usize,
    /// Their share of the weight of all agencies.
    pub(crate) weight_share: f64,
    /// If present, a training round leaves its mean gradient here instead of applying the job's optimiser.
    pub(crate) deferred_step: Option<&'a Cell<Option<Vec<f32>>>>,
}

/// Dispatches to the operation's implementation. No other place in this crate does so.
fn rules_of(operation: Operation) -> &'static dyn OperationKind {
    match operation {
        Operation::Training => &training::Training,
        Operation::Statistics => &statistics::Statistics,
        Operation::Evaluation => &evaluation::Evaluation,
        Operation::Query => &query::Query,
        Operation::Fairness => &fairness::Fairness,
        Operation::Direction => &direction::Direction,
        Operation::Attribution => &attribution::Attribution,
    }
}

/// How much of the state a round of this kind needs.
pub(crate) fn state_access(operation: Operation, plan: &Plan) -> StateAccess {
    rules_of(operation).state_access(plan)
}

/// The state after a round of this kind.
pub(crate) fn apply(operation: Operation, round: &Round<'_>) -> ModelState {
    let mut next = round.state.clone();
    rules_of(operation).apply(round, &mut next);
    next
}

impl Plan {
    /// Returns the plan of the round that starts from this model state; `None` if no round is left, or early stopping
    /// or the fairness verdict ended the job.
    #[must_use]
    pub fn next(&self, state: &ModelState) -> Option<&OperationPlan> {
        let is_over = self.stops_early(state) || self.is_ended_by_fairness_verdict(state);
        if is_over { None } else { self.operation(state.completed) }
    }
}

impl OperationPlan {
    /// Returns warnings about a sum: columns whose variance was not measurable, and metrics affected by clamped counts.
    /// Training sums produce no warnings.
    #[must_use]
    pub fn remarks(
        &self,
        spec: &JobSpec,
        sum: &Lanes,
        summands: impl Into<Summands>,
    ) -> Vec<String> {
        let Summands { kind, survivors, .. } = summands.into();
        let mut remarks = self.for_attempt(kind, survivors).variance_warnings(spec, sum, survivors);
        remarks.extend(self.clamping_warning(sum));
        remarks
    }

    /// Whether [`OperationPlan::remarks`] can return warnings. Training has none, so its model-sized sum need not be
    /// loaded.
    #[must_use]
    pub fn may_have_remarks(&self) -> bool {
        self.operation == Operation::Statistics || !self.has_headroom()
    }
}

/// Returns the published sums that a state keeps, each with its kind of round.
pub(crate) fn stored_sums<'a>(
    plan: &Plan,
    state: &'a mut ModelState,
) -> Vec<(Operation, &'a mut Vec<i64>)> {
    let counts = state.row_counts.iter_mut().map(|sum| (Operation::Statistics, sum));
    let evaluations = state.evaluations.iter_mut().flat_map(|kept| &mut kept.sums);
    let comparisons = state.kept_sums.iter_mut().flatten().filter(|_| plan.gate.is_some());
    counts
        .chain(evaluations.map(|sum| (Operation::Evaluation, sum)))
        .chain(FAIRNESS_OPERATIONS.into_iter().zip(comparisons))
        .collect()
}

#[cfg(test)]
mod tests;
