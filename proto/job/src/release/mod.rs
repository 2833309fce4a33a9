//! The kinds of releases: what a secure round sums and what follows from its sum, each in a file of its own.
//!
//! Knows no records and no rounds of the protocol.

mod analysis;
mod attribution;
mod direction;
mod evaluation;
mod fairness;
mod outline;
mod query;
mod room;
pub(crate) mod schedule;
mod statistics;
pub(crate) mod training;

pub(crate) use evaluation::rules;
pub use evaluation::{Choice, EvaluationPoint};
pub(crate) use fairness::gate;
pub(crate) use outline::{Outline, Releases};

use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::{OperationPlan, Plan};
use crate::spec::JobSpec;
use outline::Derived;

/// What a kind of release does.
trait Kind {
    /// Size, bound, noise and number of its releases; `None` if the job has none.
    fn plan(&self, job: &Outline<'_>) -> Option<Derived>;

    /// What a round's sum makes of the state; `next` is that before it.
    fn apply(&self, round: &Round<'_>, next: &mut ModelState);

    /// How much of the state [`Kind::apply`] needs.
    fn reach(&self, plan: &Plan) -> Reach;
}

/// What a round does to those vectors of a state that are as long as the model.
pub(crate) enum Reach {
    /// Nothing, but that an evaluation may keep the parameters as the best.
    Outline,
    /// Moves each coordinate by its own sum: [`training::step`].
    Coordinates,
    /// Anything.
    Whole,
}

/// A round whose sum is open.
#[derive(Clone, Copy)]
pub(crate) struct Round<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) spec: &'a JobSpec,
    pub(crate) operation: &'a OperationPlan,
    /// The state before it.
    pub(crate) state: &'a ModelState,
    /// Signed integers, as many as planned.
    pub(crate) sum: &'a [i64],
    /// Agencies whose vectors are in the sum.
    pub(crate) survivors: usize,
}

impl Operation {
    /// The one place of this crate that tells apart what the kinds do.
    fn kind(self) -> &'static dyn Kind {
        match self {
            Self::Training => &training::Training,
            Self::Statistics => &statistics::Statistics,
            Self::Evaluation => &evaluation::Evaluation,
            Self::Query => &query::Query,
            Self::Fairness => &fairness::Fairness,
            Self::Direction => &direction::Direction,
            Self::Attribution => &attribution::Attribution,
        }
    }

    /// How much of the state a round of this kind needs.
    pub(crate) fn reach(self, plan: &Plan) -> Reach {
        self.kind().reach(plan)
    }

    /// The state after a round of this kind.
    pub(crate) fn apply(self, round: &Round<'_>) -> ModelState {
        let mut next = round.state.clone();
        self.kind().apply(round, &mut next);
        next
    }
}

impl OperationPlan {
    /// Whether [`OperationPlan::remarks`] may have any. Of training it has none, and that sum is as long as the model.
    #[must_use]
    pub fn may_have_remarks(&self) -> bool {
        self.operation == Operation::Statistics || !self.has_room()
    }
}

#[cfg(test)]
mod tests;
