//! Holds a job whose certified state shows a collapse of the usable records, unless a user has accepted that loss, or
//! that most answers are cut or many rows are misread.
//!
//! The decision reads only the noisy total over all agencies. It must not depend on what any one node reports.

use tributary_wire::reasons::HoldCause;

use super::Coordinator;
use crate::event::{Effect, Now};

impl Coordinator {
    /// Accepts the collapse that showed after this many rounds, so that only a further loss holds the job. Does nothing if
    /// there has been a later collapse. The next durable update stores the decision.
    pub fn accept_fewer_records(&mut self, round: u32) {
        if let Some(collapse) = self.state.outline().latest_collapse().filter(|c| c.round == round)
        {
            self.hold.accepted_records = Some(collapse.into());
        }
    }

    /// Holds the job if the round that was just certified shows that many rows are misread, that a target has lost its labels, or that
    /// most answers are cut. A job finds each of these only once, so resuming it accepts that.
    /// A simulation has judged its tables already, and goes on.
    pub(super) fn hold_if_rows_do_not_fit(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let (plan, spec, state) = (self.job.plan(), self.job.spec(), self.state.outline());
        let lost_labels = state
            .describe_lost_labels(spec, state.completed)
            .filter(|_| plan.next(state).is_some());
        let misread = plan
            .describe_misread_rows(spec, state)
            .or(lost_labels)
            .map(|why| (HoldCause::MisreadRows, why));
        let found = misread
            .or_else(|| Some((HoldCause::CutAnswers, plan.describe_cut_answers(spec, state)?)));
        if let Some((cause, why)) = found.filter(|_| self.hold.is_patient) {
            self.hold_until_resumed(now, cause, why, effects);
        }
    }

    /// Holds the job if the round that was just certified shows a collapse. A simulation goes on, and reports it.
    pub(super) fn hold_if_records_are_lost(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let state = self.state.outline();
        let Some(collapse) = state.latest_collapse().filter(|c| c.round == state.completed) else {
            return;
        };
        let is_new = self
            .hold
            .accepted_records
            .is_none_or(|count| self.job.plan().has_lost_more(state, count));
        if is_new && self.hold.is_patient && self.job.plan().next(state).is_some() {
            // After a repair, the counts that caused this hold must not cause another.
            if let Some(accepted) = &mut self.hold.accepted_records {
                accepted.round = collapse.round;
            }
            let why = collapse.describe(self.job.spec());
            self.hold_until_resumed(now, HoldCause::RecordCount, why, effects);
        }
    }
}
