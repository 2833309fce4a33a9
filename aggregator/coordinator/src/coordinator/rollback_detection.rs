//! Detects agencies that are ahead of the aggregator: they report more certified rounds or a later key epoch. An honest
//! agency is ahead if the aggregator's state was restored from an older backup, in which case the missing rounds cannot
//! be repeated.
//!
//! This module must stay independent of backups and of a round's contents.

use super::members::Member;
use super::{Coordinator, Stage};
use crate::event::{DurableUpdate, Effect};

impl Coordinator {
    /// Returns the reason why an agency cannot take part if it has a later round or key epoch than the aggregator.
    pub(super) fn ahead_reason(&self, member: &Member) -> Option<String> {
        let completed = self.state.completed;
        match (member.resume.completed, member.resume.epoch) {
            (Some(round), _) if round > completed => Some(format!(
                "the agency has {round} certified rounds, but this aggregator has {completed}: one of the two has \
                 been restored from a backup"
            )),
            (_, Some(epoch)) if epoch > self.epoch => Some(format!(
                "the agency holds keys of epoch {epoch}, but this aggregator's newest epoch is {}: one of the two \
                 has been restored from a backup",
                self.epoch
            )),
            _ => None,
        }
    }

    /// Stops further attempts without ending the job at any agency, so that the job can resume once an operator has
    /// restored the aggregator's newest state.
    pub(super) fn halt(&mut self, reason: String, effects: &mut Vec<Effect>) {
        if self.halted.is_none() {
            effects.push(Effect::Note(reason.clone()));
        }
        self.halted = Some(reason);
        self.stage = Stage::Waiting { deadline: u64::MAX, not_before: u64::MAX };
        effects.push(self.persist(DurableUpdate::default()));
    }

    /// Halts because the model cannot be read from scratch space. The certified state is still in the aggregator's
    /// durable store, so the job need not end.
    pub(super) fn halt_on_scratch_error(
        &mut self,
        error: &std::io::Error,
        effects: &mut Vec<Effect>,
    ) {
        let reason = format!(
            "the model cannot be read from its scratch file in the data directory: {error}. The job waits: check the \
             disk and start the service again; it resumes from its last certified round"
        );
        self.halt(reason, effects);
    }

    /// Returns a reason to halt if more than C agencies (the collusion bound), and so at least one honest one, claim to
    /// be ahead. C or fewer agencies could all be lying, so they are only left out of the cohort.
    pub(super) fn rollback_reason(&self) -> Option<String> {
        self.rollback_reason_above(usize::from(self.job.plan().thresholds.corrupt))
    }

    /// Returns a reason to halt if more than `tolerated` agencies claim to be ahead.
    pub(super) fn rollback_reason_above(&self, tolerated: usize) -> Option<String> {
        let ahead = self.members_where(|m| m.connected && self.ahead_reason(m).is_some());
        if ahead.len() <= tolerated {
            return None;
        }
        let newest = self.members.iter().filter_map(|m| m.resume.completed).max().unwrap_or(0);
        Some(format!(
            "this aggregator's state is older than that of its agencies (they have up to {newest} certified rounds, \
             the aggregator has {}): it was restored from a backup that does not hold their newest rounds, and these \
             rounds cannot be repeated. Agencies that are ahead: {}. No round's sum was released twice. The job waits: \
             restore the newest aggregator.db and start the service again, or, if that file is lost, cancel the job and \
             submit it again",
            self.state.completed,
            ahead.join(", ")
        ))
    }
}
