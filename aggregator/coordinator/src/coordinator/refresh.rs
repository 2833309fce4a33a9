//! Lets a running job wait for an agency that prepares its records anew, for as long as it would wait for a slow round. The
//! others would otherwise spend many quick rounds without it.

use tributary_wire::session::RefusalDetail;

use super::Coordinator;
use super::members::Member;
use crate::event::Now;

/// The wait for one agency, from its acceptance of the job to its next one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum RefreshWait {
    #[default]
    Unused,
    /// It ends at this time, in monotonic milliseconds.
    Until(u64),
    Expired,
}

impl Member {
    pub(super) fn is_preparing(&self) -> bool {
        self.deferral.as_ref().is_some_and(|reason| reason.detail == Some(RefusalDetail::Preparing))
    }
}

impl Coordinator {
    /// Whether no attempt should go on yet, because an agency is about to return.
    pub(super) fn awaits_refresh(&self) -> bool {
        self.members
            .iter()
            .any(|member| member.is_preparing() && matches!(member.refresh, RefreshWait::Until(_)))
    }

    /// Begins the waits for agencies that have started to prepare, and ends those that are overdue.
    pub(super) fn update_refresh_waits(&mut self, now: Now) {
        let has_begun = self.epoch_facts.is_some();
        for member in self.members.iter_mut().filter(|member| has_begun && member.is_preparing()) {
            member.refresh = match member.refresh {
                RefreshWait::Unused => {
                    RefreshWait::Until(now.millis.saturating_add(self.timeouts.train))
                }
                RefreshWait::Until(end) if now.millis >= end => RefreshWait::Expired,
                unchanged => unchanged,
            };
        }
    }
}
