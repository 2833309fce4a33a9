//! Interleaves two jobs, so that a query can run between two attempts of a training job. The driver holds one while the
//! other runs.
//!
//! This module must stay independent of the other job and its duration.

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{Effect, Now};

/// A job's readiness to use a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// A key agreement or an attempt is in progress.
    Running,
    /// The job could continue immediately.
    Ready,
    /// Agencies are about to answer.
    Asking,
    /// The job is waiting for approvals or for disconnected agencies.
    Away,
}

impl Coordinator {
    /// Starts no attempt or key agreement until [`Self::go_on`]. One that is in progress finishes.
    pub fn hold(&mut self) {
        self.on_hold = true;
    }

    /// Releases a held job, and starts the step that the hold postponed.
    pub fn go_on(&mut self, now: Now) -> Vec<Effect> {
        let (mut effects, kept) = (Vec::new(), self.is_kept());
        self.on_hold = false;
        match &self.stage {
            Stage::Offering { .. } if kept => self.start_epoch(now, &mut effects),
            Stage::Waiting { .. } if kept => self.begin_attempt(now, &mut effects),
            _ => {}
        }
        effects
    }

    /// Restarts the acceptance deadline if an agency is busy. The driver calls this when it can attribute that to
    /// another job.
    pub fn wait_for_busy(&mut self, now: Now) {
        if let Stage::Offering { deadline } = &mut self.stage
            && self.members.iter().any(|member| member.busy.is_some())
        {
            *deadline = now.millis + self.timeouts.gather;
        }
    }

    /// Whether it is held.
    pub fn is_held(&self) -> bool {
        self.on_hold
    }

    /// Whether neither an attempt nor a key agreement is in progress.
    pub fn rests(&self) -> bool {
        !matches!(self.stage, Stage::Keying { .. } | Stage::Running(_))
    }

    /// Whether the job is before its key agreement, waiting for acceptances or for its turn.
    pub fn is_offered(&self) -> bool {
        matches!(self.stage, Stage::Offering { .. })
    }

    /// Returns the job's readiness to use a turn.
    pub fn standing(&self) -> Standing {
        let u_min = usize::from(self.job.plan().thresholds.u_min);
        let is_away = |m: &Member| {
            m.excluded.is_none() && !m.accepted && (!m.connected || m.not_yet.is_some())
        };
        match &self.stage {
            Stage::Keying { .. } | Stage::Running(_) => Standing::Running,
            Stage::Ended { .. } => Standing::Away,
            _ if self.halted.is_some() => Standing::Away,
            Stage::Offering { .. } if self.everybody_accepted() => Standing::Ready,
            Stage::Waiting { .. } if self.cohort().len() >= u_min => Standing::Ready,
            _ if self.members.iter().any(is_away) => Standing::Away,
            _ => Standing::Asking,
        }
    }

    /// Returns the duration in milliseconds of the latest attempt without a dropout, or 0 if this process has had none.
    pub fn last_attempt(&self) -> u64 {
        self.last_attempt
    }

    /// Whether the hold is all that blocks the job.
    pub(super) fn is_kept(&self) -> bool {
        self.on_hold
            && match &self.stage {
                Stage::Offering { .. } => self.everybody_accepted(),
                Stage::Waiting { not_before, .. } => *not_before == u64::MAX,
                _ => false,
            }
    }
}
