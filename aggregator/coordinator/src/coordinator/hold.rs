//! Holds a job. A held job keeps its approvals and keys, and gives way to all other work.
//!
//! A training job's privacy budget can be spent only once, so the job is held where other work would end. After a time
//! limit or a lapse of consent it continues as soon as its agencies allow. A user's hold, and one with a [`HoldCause`],
//! last until a user resumes the job. This module must stay independent of the protocol's phases.

use tributary_job::Job;
use tributary_job::model::recounts::AcceptedCount;
use tributary_secagg::NodeIndex;
use tributary_wire::reasons::HoldCause;
use tributary_wire::session::RefusalDetail;

use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect, Now};
use crate::progress;

/// Why a job is held, if it is.
#[derive(Debug)]
pub(super) struct Hold {
    /// Whether a time limit holds the job instead of ending it.
    pub(super) is_patient: bool,
    /// When the job was held, in Unix seconds, unless a user held it.
    pub(super) since: Option<i64>,
    /// Whether a user has asked for the hold. The driver stores this request.
    pub(super) is_requested: bool,
    /// The cause and description of a hold that the job has raised itself.
    pub(super) own: Option<(HoldCause, String)>,
    /// The noisy count of usable records with which a user has let the job go on.
    pub(super) accepted_records: Option<AcceptedCount>,
}

impl Hold {
    /// A query or an analysis is never held by a time limit, because its researcher is waiting for the answer.
    pub(super) fn for_job(job: &Job) -> Self {
        Self {
            is_patient: !job.spec().is_query(),
            since: None,
            is_requested: false,
            own: None,
            accepted_records: None,
        }
    }

    /// Whether nothing begins until a user resumes the job.
    pub(super) fn awaits_user(&self) -> bool {
        self.is_requested || self.own.is_some()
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
        if std::mem::replace(&mut self.hold.is_requested, is_requested) != is_requested {
            self.resume_unless_held(now, &mut effects);
        }
        effects
    }

    /// Returns why the job has put itself on hold, if it has. The driver stores that hold like a user's.
    pub fn hold_cause(&self) -> Option<HoldCause> {
        self.hold.own.as_ref().map(|(cause, _)| *cause)
    }

    /// Ends the hold that the job has raised itself, because a user has resumed the job.
    pub fn lift_own_hold(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.hold.own.take().is_some() {
            self.hold.since = None;
            effects.push(self.persist(DurableUpdate::default()));
            self.resume_unless_held(now, &mut effects);
        }
        effects
    }

    /// Whether the job cannot go on, and an agency's consent to it has lapsed.
    pub fn lacks_consent(&self) -> bool {
        let mut details = self.members.iter().filter_map(|m| m.deferral.as_ref()?.detail);
        details.any(RefusalDetail::is_lapsed_consent) && self.lacks_agencies()
    }

    /// Whether too few agencies accept the job for it to begin or go on.
    pub fn lacks_agencies(&self) -> bool {
        match self.stage {
            Stage::Offering { .. } => !self.all_accepted(),
            Stage::Waiting { .. } => !self.has_enough_agencies(),
            Stage::Keying { .. } | Stage::Running(_) | Stage::Ended { .. } => false,
        }
    }

    /// Starts no further attempt until a user resumes the job. The caller's next durable update stores the hold.
    pub(super) fn hold_until_resumed(
        &mut self,
        now: Now,
        cause: HoldCause,
        why: String,
        effects: &mut Vec<Effect>,
    ) {
        if self.hold.is_patient {
            effects.push(Effect::Note(format!("the job is held until a user resumes it: {why}")));
        }
        (self.hold.since, self.hold.own) = (Some(now.unix), Some((cause, why)));
    }

    fn resume_unless_held(&mut self, now: Now, effects: &mut Vec<Effect>) {
        match self.stage {
            _ if self.hold.awaits_user() || self.halted.is_some() => {}
            Stage::Offering { .. } => {
                self.stage = Stage::Offering { deadline: now.millis + self.timeouts.gather };
                if self.all_accepted() {
                    self.start_epoch(now, effects);
                }
            }
            Stage::Waiting { .. } => {
                self.stage = Stage::Waiting { deadline: u64::MAX, not_before: now.millis };
                self.begin_attempt(now, effects);
            }
            Stage::Keying { .. } | Stage::Running(_) | Stage::Ended { .. } => {}
        }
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
        self.hold.awaits_user() || self.hold.since.is_some()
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
