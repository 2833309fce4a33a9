//! Holds a job. A held job keeps its approvals and keys, and gives way to all other work.
//!
//! A user holds and resumes a job explicitly. A training job is also held when a time limit passes, because its privacy
//! budget can be spent only once; it then continues as soon as its agencies allow. This module must stay independent of
//! what the job waits for.

use tributary_job::Job;
use tributary_secagg::NodeIndex;

use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now};
use crate::progress;

/// Why a job is held, if it is.
#[derive(Debug)]
pub(super) struct Hold {
    /// Whether a time limit holds the job instead of ending it.
    pub(super) is_patient: bool,
    /// When a time limit passed, in Unix seconds.
    pub(super) since: Option<i64>,
    /// Whether a user has asked for the hold. The driver stores this request.
    pub(super) is_requested: bool,
}

impl Hold {
    /// A query or an analysis is never held by a time limit, because its researcher is waiting for the answer.
    pub(super) fn for_job(job: &Job) -> Self {
        Self { is_patient: !job.spec().is_query(), since: None, is_requested: false }
    }
}

impl Coordinator {
    /// Makes a training job end where it would be held. A driver needs this if nobody can act on a hold, as in a
    /// simulation.
    pub fn end_instead_of_holding(&mut self) {
        self.hold.is_patient = false;
    }

    /// Applies a user's request to hold or resume the job. A key agreement or an attempt that is in progress finishes.
    /// The time limits start anew when the job is resumed.
    pub fn request_hold(&mut self, now: Now, is_requested: bool) -> Vec<Effect> {
        let mut effects = Vec::new();
        if std::mem::replace(&mut self.hold.is_requested, is_requested) == is_requested {
            return effects;
        }
        match self.stage {
            _ if is_requested || self.halted.is_some() => {}
            Stage::Offering { .. } => {
                self.stage = Stage::Offering { deadline: now.millis + self.timeouts.gather };
                if self.all_accepted() {
                    self.start_epoch(now, &mut effects);
                }
            }
            Stage::Waiting { .. } => {
                self.stage = Stage::Waiting { deadline: u64::MAX, not_before: now.millis };
                self.begin_attempt(now, &mut effects);
            }
            Stage::Keying { .. } | Stage::Running(_) | Stage::Ended { .. } => {}
        }
        effects
    }

    /// See [`Progress::is_held`](crate::Progress::is_held).
    pub fn is_held(&self) -> bool {
        self.has_hold() && progress::is_held(self.pause().as_ref(), self.hold.since)
    }

    /// Offers the job again to the nodes that have accepted or deferred it, so that they learn its new rank.
    pub fn repeat_offers(&self) -> Vec<Effect> {
        let members = (0..).map(NodeIndex).zip(&self.members);
        let present = members.filter(|(_, m)| m.connected && m.excluded.is_none());
        present.map(|(node, _)| Effect::Offer(node)).collect()
    }

    /// Whether a hold is in place, even if it does not stop the job at this moment.
    pub(super) fn has_hold(&self) -> bool {
        self.hold.is_requested || self.hold.since.is_some()
    }

    /// Holds the job for this reason, unless it is held already.
    pub(super) fn begin_hold(&mut self, now: Now, why: &str, effects: &mut Vec<Effect>) {
        if self.hold.since.is_none() {
            self.hold.since = Some(now.unix);
            effects.push(Effect::Note(format!("the job is held, and continues by itself: {why}")));
            effects.push(self.persist(DurableUpdate::default()));
        }
    }
}
