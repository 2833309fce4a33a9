//! Interleaves two jobs, so that a query can run between two attempts of a training job. The coordinator's caller (the
//! driver) pauses, or holds, one job while the other runs.
//!
//! A held job's coordinator must assume nothing about the job that runs meanwhile, or about how long the hold lasts.

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{Effect, Now};

/// A job's readiness to use a turn, the period in which it runs while the other job is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnReadiness {
    /// A key agreement or an attempt is in progress.
    Running,
    /// The job could continue immediately.
    Ready,
    /// The job is waiting for connected agencies to reply to its offer.
    AwaitingReplies,
    /// The job is waiting for approvals or for disconnected agencies.
    Blocked,
}

impl Coordinator {
    /// Starts no attempt or key agreement until [`Self::release_hold`]. One that is in progress finishes.
    pub fn hold(&mut self) {
        self.on_hold = true;
    }

    /// Ends the hold, and starts the key agreement or attempt that the hold postponed, if any.
    pub fn release_hold(&mut self, now: Now) -> Vec<Effect> {
        let (mut effects, was_blocked) = (Vec::new(), self.is_blocked_by_hold());
        self.on_hold = false;
        match &self.stage {
            Stage::Offering { .. } if was_blocked => self.start_epoch(now, &mut effects),
            Stage::Waiting { .. } if was_blocked => self.begin_attempt(now, &mut effects),
            _ => {}
        }
        effects
    }

    /// Restarts the acceptance deadline if an agency has replied that it is busy. The driver calls this for as long as
    /// the agency may be busy with another job.
    pub fn wait_for_busy(&mut self, now: Now) {
        if let Stage::Offering { deadline } = &mut self.stage
            && self.members.iter().any(|member| member.busy.is_some())
        {
            *deadline = now.millis + self.timeouts.gather;
        }
    }

    /// Whether the job is on hold.
    pub fn is_held(&self) -> bool {
        self.on_hold
    }

    /// Whether neither an attempt nor a key agreement is in progress.
    pub fn is_idle(&self) -> bool {
        !matches!(self.stage, Stage::Keying { .. } | Stage::Running(_))
    }

    /// Whether the job is in the offer stage, which precedes key agreement: it waits for acceptances or for its turn.
    pub fn is_offered(&self) -> bool {
        matches!(self.stage, Stage::Offering { .. })
    }

    /// Returns the job's readiness to use a turn.
    pub fn readiness(&self) -> TurnReadiness {
        let u_min = usize::from(self.job.plan().thresholds.u_min);
        let is_disconnected_or_deferring = |m: &Member| {
            m.excluded.is_none() && !m.accepted && (!m.connected || m.deferral.is_some())
        };
        match &self.stage {
            Stage::Keying { .. } | Stage::Running(_) => TurnReadiness::Running,
            Stage::Ended { .. } => TurnReadiness::Blocked,
            _ if self.halted.is_some() => TurnReadiness::Blocked,
            Stage::Offering { .. } if self.all_accepted() => TurnReadiness::Ready,
            Stage::Waiting { .. } if self.cohort().len() >= u_min => TurnReadiness::Ready,
            _ if self.members.iter().any(is_disconnected_or_deferring) => TurnReadiness::Blocked,
            _ => TurnReadiness::AwaitingReplies,
        }
    }

    /// Returns the duration in milliseconds of the latest attempt without a dropout, or 0 if the job has had no such
    /// attempt in this process.
    pub fn last_attempt_millis(&self) -> u64 {
        self.last_attempt_millis
    }

    /// Whether the hold is all that blocks the job.
    pub(super) fn is_blocked_by_hold(&self) -> bool {
        self.on_hold
            && match &self.stage {
                Stage::Offering { .. } => self.all_accepted(),
                // `u64::MAX` marks an attempt that is postponed indefinitely.
                Stage::Waiting { not_before, .. } => *not_before == u64::MAX,
                _ => false,
            }
    }
}
