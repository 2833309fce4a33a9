//! Two jobs at once: a question is answered between two attempts of a training job. Whoever drives both holds one of
//! them while the other runs.
//!
//! Must not know: the other job, and how long it may take.

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{Effect, Now};

/// What a job would do if it were its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Keys are agreed on, or an attempt runs.
    Running,
    /// It would go on at once.
    Ready,
    /// Agencies are about to answer.
    Asking,
    /// It waits for people, or for agencies that are not there.
    Away,
}

impl Coordinator {
    /// Begins no attempt and agrees on no keys until [`Self::go_on`]. What runs comes to its end.
    pub fn hold(&mut self) {
        self.on_hold = true;
    }

    /// Lets a job go on that was held; does what it would have done meanwhile.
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

    /// Its agencies' time to accept begins anew if one of them is busy: for a driver who knows with what.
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

    /// Whether no attempt runs and no keys are agreed on.
    pub fn rests(&self) -> bool {
        !matches!(self.stage, Stage::Keying { .. } | Stage::Running(_))
    }

    /// Whether no keys are agreed on yet: agencies have to accept it, or it waits for its turn.
    pub fn is_offered(&self) -> bool {
        matches!(self.stage, Stage::Offering { .. })
    }

    /// What it would do if it were its turn.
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

    /// Milliseconds that the newest attempt took which ended without losing an agency; 0 if there was none in this process.
    pub fn last_attempt(&self) -> u64 {
        self.last_attempt
    }

    /// Whether only being held keeps it from going on.
    pub(super) fn is_kept(&self) -> bool {
        self.on_hold
            && match &self.stage {
                Stage::Offering { .. } => self.everybody_accepted(),
                Stage::Waiting { not_before, .. } => *not_before == u64::MAX,
                _ => false,
            }
    }
}
