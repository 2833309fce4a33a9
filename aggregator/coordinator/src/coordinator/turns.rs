//! Interleaves two jobs, so that a query can run between two attempts of a training job. The coordinator's caller (the
//! driver) gives the turn to one job while the other waits.
//!
//! A coordinator must assume nothing about the job that has the turn, or about how long that job keeps it.

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{Effect, Now};

/// A job's readiness to use a turn, the period in which it runs while the other job waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnReadiness {
    /// A key agreement or an attempt is in progress.
    Running,
    /// The job could continue immediately.
    Ready,
    /// The job is waiting for connected agencies to reply to its offer.
    AwaitingReplies,
    /// The job is waiting for approvals or for disconnected agencies, or is held.
    Blocked,
}

impl Coordinator {
    /// Starts no attempt or key agreement until [`Self::take_turn`]. One that is in progress finishes.
    pub fn yield_turn(&mut self) {
        self.lacks_turn = true;
    }

    /// Gives the job the turn, and starts the key agreement or attempt that was postponed, if any.
    pub fn take_turn(&mut self, now: Now) -> Vec<Effect> {
        let (mut effects, was_blocked) = (Vec::new(), self.awaits_only_turn());
        self.lacks_turn = false;
        match &self.stage {
            Stage::Offering { .. } if was_blocked => self.start_epoch(now, &mut effects),
            Stage::Waiting { .. } if was_blocked => self.begin_attempt(now, &mut effects),
            _ => {}
        }
        effects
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
        let is_disconnected_or_deferring = |m: &Member| {
            m.excluded.is_none() && !m.accepted && (!m.connected || m.deferral.is_some())
        };
        match &self.stage {
            Stage::Keying { .. } | Stage::Running(_) => TurnReadiness::Running,
            Stage::Ended { .. } => TurnReadiness::Blocked,
            _ if self.halted.is_some() || self.hold.awaits_user() => TurnReadiness::Blocked,
            _ if self.is_backing_off() => TurnReadiness::Blocked,
            Stage::Offering { .. } if self.all_accepted() => TurnReadiness::Ready,
            Stage::Waiting { .. } if self.has_enough_agencies() => TurnReadiness::Ready,
            Stage::Waiting { .. } if self.missing_weight().is_some() => TurnReadiness::Blocked,
            _ if self.members.iter().any(is_disconnected_or_deferring) => TurnReadiness::Blocked,
            _ => TurnReadiness::AwaitingReplies,
        }
    }

    /// Returns the duration in milliseconds of the latest attempt without a dropout, or 0 if the job has had no such
    /// attempt in this process.
    pub fn last_attempt_millis(&self) -> u64 {
        self.last_attempt_millis
    }

    /// Whether the job is held, and pauses before it tries again a round that keeps failing.
    pub(super) fn is_backing_off(&self) -> bool {
        let is_pausing =
            matches!(self.stage, Stage::Waiting { not_before, .. } if not_before != u64::MAX);
        is_pausing && self.hold.since.is_some() && self.keeps_failing()
    }

    /// Whether the job has postponed a key agreement or an attempt until it has the turn.
    pub(super) fn awaits_only_turn(&self) -> bool {
        self.lacks_turn
            && match &self.stage {
                Stage::Offering { .. } => self.all_accepted(),
                // `u64::MAX` marks an attempt that is postponed indefinitely.
                Stage::Waiting { not_before, .. } => *not_before == u64::MAX,
                _ => false,
            }
    }
}
