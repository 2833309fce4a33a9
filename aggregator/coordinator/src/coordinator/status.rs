//! A job's status: its progress, the reason for a pause, and the agencies at which it holds resources.
//!
//! The status is derived from the current state of each agency and the coordinator's `Stage`, so that a wait caused by
//! the aggregator is never attributed to agencies.

use tributary_secagg::{NodeIndex, ServerPhase};
use tributary_wire::reasons::{EndReason, PauseReason};

use super::members::Member;
use super::{Coordinator, Stage};
use crate::precedence::{Claim, FIRST_RANK, held_rank};
use crate::progress::{JobPhase, Progress};

impl Coordinator {
    /// Progress as of now.
    pub fn progress(&self) -> Progress {
        let pause = self.pause();
        let pause_text = || pause.as_ref().map(|pause| self.describe(pause)).unwrap_or_default();
        let awaited_agencies = match &pause {
            Some(
                PauseReason::NotAccepted { agencies }
                | PauseReason::AgenciesBusy { agencies }
                | PauseReason::TooFewAgencies { agencies },
            ) => Some(agencies.clone()),
            Some(PauseReason::NextAttempt) if self.is_backing_off() => {
                Some(self.retries.dropouts.clone())
            }
            _ => None,
        };
        let ended_by_agencies = matches!(
            self.stage,
            Stage::Ended {
                end: EndReason::NotAccepted { .. } | EndReason::AgenciesLost { .. },
                ..
            }
        );
        let would_wait_if_resumed = self.hold.awaits_user() && self.lacks_agencies();
        let waits_for_agencies = awaited_agencies.is_some()
            || ended_by_agencies
            || self.lacks_consent()
            || would_wait_if_resumed;
        let (phase, step, waiting_for, attempt) = match &self.stage {
            Stage::Offering { .. } => {
                (JobPhase::Offering, pause_text(), awaited_agencies.unwrap_or_default(), 0)
            }
            Stage::Keying { epoch, .. } => {
                let waiting = self.names(&epoch.waiting_for());
                (JobPhase::Keying, "agreeing on keys".to_owned(), waiting, 0)
            }
            Stage::Running(a) => {
                let waiting = self.names(&a.round.waiting_for());
                (JobPhase::Round, a.round.phase().to_string(), waiting, a.attempt)
            }
            Stage::Waiting { .. } => {
                (JobPhase::Waiting, pause_text(), awaited_agencies.unwrap_or_default(), 0)
            }
            Stage::Ended { reason, .. } => (JobPhase::Ended, reason.clone(), Vec::new(), 0),
        };
        let with_missed = (0..).zip(&self.members).filter(|(_, member)| member.missed_rounds > 0);
        let missed_rounds =
            with_missed.map(|(index, member)| (self.name(NodeIndex(index)), member.missed_rounds));
        Progress {
            phase,
            step,
            pause,
            held_since: self.hold.since,
            round: self.state.completed,
            rounds: self.job.plan().rounds,
            attempt,
            waiting_for,
            missing: self.missing(),
            missing_weight: self.missing_weight(),
            asked: self.unanswered(),
            sits_out: self.non_participants(),
            deferrals: Some(if waits_for_agencies { self.deferrals() } else { Vec::new() }),
            survivors_last: self.survivors_last.clone(),
            round_millis: None,
            slowest: None,
            slowest_is_link: false,
            is_transferring: matches!(&self.stage, Stage::Running(attempt) if matches!(attempt.phase, ServerPhase::Uploading | ServerPhase::Certifying)),
            missed_rounds: missed_rounds.collect(),
        }
    }

    /// Returns why the job is paused, or `None` during a key agreement or round, and after the end.
    pub fn pause(&self) -> Option<PauseReason> {
        let has_yet_to_accept = |m: &Member| !m.accepted && m.excluded.is_none();
        Some(match &self.stage {
            Stage::Keying { .. } | Stage::Running(_) | Stage::Ended { .. } => return None,
            _ if self.halted.is_some() => PauseReason::Halted,
            _ if self.hold.awaits_user() => self.hold_cause().map_or(PauseReason::Held, Into::into),
            Stage::Offering { .. } if self.all_accepted() => PauseReason::Turn,
            Stage::Offering { .. } => {
                let agencies = self.members_where(has_yet_to_accept);
                if self.members.iter().all(|m| !has_yet_to_accept(m) || m.busy.is_some()) {
                    PauseReason::AgenciesBusy { agencies }
                } else {
                    PauseReason::NotAccepted { agencies }
                }
            }
            Stage::Waiting { .. } if self.draining => PauseReason::Handover,
            Stage::Waiting { .. } if self.has_enough_agencies() => {
                if self.lacks_turn && !self.is_backing_off() {
                    PauseReason::Turn
                } else {
                    PauseReason::NextAttempt
                }
            }
            Stage::Waiting { .. } => {
                // Nobody needs to act at an agency that has lent the job's slot.
                let is_awaited = |m: &Member| has_yet_to_accept(m) && m.busy.is_none();
                let (agencies, busy) = (self.members_where(is_awaited), self.busy_agencies());
                // After a restart of the aggregator or a node, connected agencies need a moment to accept the job
                // again.
                let awaits_reply = |m: &Member| m.connected && m.deferral.is_none();
                let all_await_reply =
                    self.members.iter().all(|m| !is_awaited(m) || awaits_reply(m));
                if all_await_reply && !busy.is_empty() {
                    PauseReason::AgenciesBusy { agencies: busy }
                } else if all_await_reply && !agencies.is_empty() {
                    PauseReason::NotAccepted { agencies }
                } else {
                    let agencies =
                        self.missing_weight().map_or(agencies, |missing| missing.agencies);
                    PauseReason::TooFewAgencies { agencies }
                }
            }
        })
    }

    /// Returns the rank that the aggregator sends to the nodes when it offers them this job; a lower rank has priority.
    /// A job whose key agreement was interrupted gets `FIRST_RANK`, the highest priority, and a held job the lowest.
    /// Returns `None` if the job is a query, or is past the offer stage and not held.
    pub fn offer_rank(&self, queue_rank: u64) -> Option<u64> {
        if self.job.spec().is_query() {
            return None;
        }
        if !self.is_offered() {
            return self.is_held().then_some(held_rank(queue_rank));
        }
        let queue_rank = if self.has_hold() { held_rank(queue_rank) } else { queue_rank };
        Some(if self.epoch > 0 { FIRST_RANK } else { queue_rank })
    }

    /// Returns the agencies at which this job holds or awaits resources, given the rank of its queue position.
    pub fn claim(&self, queue_rank: u64) -> Claim {
        let is_offered = self.is_offered();
        let rank = self.offer_rank(queue_rank).filter(|_| is_offered);
        Claim {
            order: (rank.unwrap_or(FIRST_RANK), self.job.hash().0),
            agencies: self.job.spec().agencies.clone(),
            busy: self.members_where(|m| is_offered && m.busy.is_some()),
        }
    }

    fn describe(&self, pause: &PauseReason) -> String {
        match pause {
            PauseReason::Turn => "waiting for its turn while another job runs".to_owned(),
            PauseReason::NotAccepted { .. } => {
                self.with_deferrals("agencies are reviewing the offer")
            }
            PauseReason::AgenciesBusy { .. } => "waiting for busy agencies".to_owned(),
            PauseReason::TooFewAgencies { .. } => {
                self.with_deferrals("too few agencies are available")
            }
            PauseReason::Held => "on hold until `tributary job resume`".to_owned(),
            PauseReason::EmptyRounds
            | PauseReason::Dropouts
            | PauseReason::RecordCount
            | PauseReason::MisreadRows
            | PauseReason::CutAnswers => {
                self.hold.own.as_ref().map(|(_, why)| why.clone()).unwrap_or_default()
            }
            PauseReason::NextAttempt if self.is_backing_off() => {
                format!("{}; it is tried again automatically", self.describe_failures())
            }
            PauseReason::NextAttempt => "the next attempt is about to begin".to_owned(),
            PauseReason::Handover => {
                "the aggregator process is stopping, or handing the job over to another process"
                    .to_owned()
            }
            // `StoreUnavailable` and `Damaged` are reported by the coordinator's caller, never by `pause`.
            PauseReason::Halted | PauseReason::StoreUnavailable | PauseReason::Damaged => {
                self.halted.clone().unwrap_or_default()
            }
        }
    }
}
