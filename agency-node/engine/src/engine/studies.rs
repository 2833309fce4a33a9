//! Handles the studies (data access requests) and project charters (which an agency approves to join a project) that
//! the aggregator offers. Each is persisted, answered immediately, and answered again in the same session if the answer
//! changes.
//!
//! [`consent::studies`](crate::consent::studies) decides who may approve a study and what it covers.

use std::collections::BTreeMap;

use time::Duration;
use tributary_catalogue::{Study, study_digest};
use tributary_job::spec::printable;
use tributary_secagg::Digest;
use tributary_wire::Text;
use tributary_wire::session::{FromNode, StudyAnswer, StudyOffer, StudyReply};

use super::{Engine, Now, Output, StateChange};
use crate::audit::{self, Event};
use crate::consent::VersionError;
use crate::consent::projects::charters;
use crate::consent::studies::{read_terms, study_end};
use crate::consent::{
    AGGREGATOR, Consent, Decision, MAX_WAITING, StudyCase, StudyStatus, study_status,
};
use crate::engine::error::StudyOfferError;

/// Maximum number of undecided studies if the policy requires no approval, in which case few of them need a steward.
const MAX_OPEN_WITHOUT_APPROVAL: usize = 10 * MAX_WAITING;

/// Maximum number of retained studies that ended before the agency decided about them.
const MAX_ENDED_STUDIES: usize = MAX_WAITING;

/// The study replies that were sent to the aggregator in this session.
#[derive(Debug, Default)]
pub(super) struct StudyReplies {
    /// The latest reply for each study. `None` marks a reply that was sent while the node had no policy. Such a reply
    /// is sent again once a policy is loaded.
    answers: BTreeMap<[u8; 32], Option<StudyReply>>,
    /// The hour in which all replies were last rechecked, such as `2026-01-01T00`. It is empty after `invalidate`.
    last_full_check: String,
    /// The time at which approved studies were last rechecked, truncated to a multiple of ten seconds.
    last_approved_check: String,
    /// Whether the aggregator has offered a study in this session. With the first offer, the node also answers the studies
    /// that will not be offered.
    was_offered_a_study: bool,
}

impl StudyReplies {
    /// Schedules a recheck of all replies. Without this call, a change to a dataset's file is noticed within seconds if
    /// the change voids an approval, and within an hour if it makes an approval valid again, because checking may
    /// require reading the file.
    pub(super) fn invalidate(&mut self) {
        self.last_full_check.clear();
    }

    /// Resets the state for a new session, in which every study is offered again.
    pub(super) fn reset(&mut self) {
        self.answers.clear();
        self.was_offered_a_study = false;
    }
}

impl Engine {
    /// Stores and answers an offered study. An invalid offer, or a study that names only other agencies, gets no reply.
    pub(super) fn handle_study_offer(
        &mut self,
        now: &Now,
        offer: &StudyOffer,
        out: &mut Vec<Output>,
    ) {
        if !std::mem::replace(&mut self.study_replies.was_offered_a_study, true) {
            self.answer_unoffered_studies(now, out);
        }
        let hash = study_digest(&offer.study);
        let study = match self.read_study(now, offer) {
            Ok(study) => study,
            Err(problem) => {
                return out.push(Output::Note(format!("study {hash} is ignored: {problem}")));
            }
        };
        let is_known = self.consent.studies.contains_key(&hash.to_string());
        if let Some(why) = &offer.ended {
            return if is_known {
                self.end_study(now, hash.to_string(), why.as_str(), out)
            };
        }
        if !is_known {
            let reply = |answer| {
                let reply =
                    StudyReply { study: hash.0, answer, until: 0, message: Text::default() };
                Output::Send(FromNode::StudyReply(reply))
            };
            // An honest aggregator offers no study of an unknown dataset, and no steward could decide about one.
            if !self.setup.datasets.contains_key(&study.dataset) {
                return out.push(reply(StudyAnswer::UnknownDataset));
            }
            // A second charter for the same project could undo a refusal or raise the agreed epsilon. A charter that
            // the agency has decided about is never deleted, so it is always found here.
            if let Some(project) = study.charter_project()
                && let Some((existing_charter, _)) =
                    charters(&self.consent, project, &study.dataset).first()
            {
                out.push(Output::Note(format!(
                    "study {hash} is refused: it gives project {project} terms that differ from its charter \
                     {existing_charter}, and a charter cannot be changed; ask the aggregator's operator"
                )));
                return out.push(reply(StudyAnswer::Refused));
            }
            if !self.can_store_study(now, &study) {
                let by = &study.asked.by;
                out.push(Output::Note(format!(
                    "study {hash} of {by} is deferred: too many studies, in total or from {by}, wait for a decision \
                     (`tributary node study list`); it is offered again in the next session"
                )));
                return out.push(reply(StudyAnswer::Waits));
            }
            self.store_study(now, (hash.to_string(), offer), study.clone(), out);
        }
        let answer = self.study_answer(now, hash.0, &study);
        if !is_known && self.offer_limiter.admit_event(now) {
            out.push(Output::Audit(Event::StudyOffered {
                study: study_event(hash.to_string(), &study),
                aggregator_key: self.setup.aggregator.fingerprint(),
                excluded_by_terms: answer
                    .as_ref()
                    .is_some_and(|reply| reply.answer == StudyAnswer::Terms),
            }));
        }
        self.send_study_reply(answer, out);
    }

    /// Handles the aggregator's notice that a study ended early. Regardless of earlier decisions, no job runs under the
    /// study and no steward is asked about the study.
    fn end_study(&mut self, now: &Now, study: String, why: &str, out: &mut Vec<Output>) {
        let latest_decision = self.consent.decisions.get(&study);
        let is_refused = latest_decision.is_some_and(|decision| decision.refusal().is_some());
        if is_refused || self.consent.has_ended(&study) {
            return;
        }
        // This is untrusted text that will be printed to a terminal.
        let reason = printable(why);
        let by = AGGREGATOR.to_owned();
        let (decision, event) = match latest_decision {
            Some(_) => (
                Decision::Revoked {
                    by: by.clone(),
                    at: now.0.clone(),
                    reason: reason.clone(),
                    message: None,
                },
                Event::StudyRevoked { study: study.clone(), by, reason },
            ),
            None => (
                Decision::Denied {
                    by: by.clone(),
                    at: now.0.clone(),
                    reason: reason.clone(),
                    message: None,
                },
                Event::StudyDenied { study: study.clone(), by, reason },
            ),
        };
        // Whether the agency had decided about the study before it ended. The audit event of such a study bypasses the
        // rate limit.
        let is_decided = latest_decision.is_some();
        self.consent.decide(&study, decision.clone());
        // The end of a project also ends its studies.
        self.study_replies.invalidate();
        let forgotten = self.forget_ended_studies();
        if !forgotten.is_empty() {
            out.push(Output::Note(format!(
                "{} studies that ended without a decision by this agency were removed: the oldest are removed first, \
                 and {MAX_ENDED_STUDIES} are kept",
                forgotten.len()
            )));
        }
        out.push(Output::Persist(StateChange::StudyEnded { study, decision, forgotten }));
        if is_decided || self.offer_limiter.admit_event(now) {
            out.push(Output::Audit(event));
        }
    }

    /// Deletes the studies that ended without a decision by this agency, except the newest `MAX_ENDED_STUDIES`, because
    /// a researcher can open and close any number of studies. Returns the hashes of the deleted studies.
    fn forget_ended_studies(&mut self) -> Vec<String> {
        let Consent { decisions, studies, .. } = &self.consent;
        let ended = |(hash, decision): (&String, &Decision)| match decision {
            // `Denied` by the aggregator marks a study that ended undecided. A study that ended after its approval is
            // recorded as `Revoked`.
            Decision::Denied { by, at, .. } if by == AGGREGATOR && studies.contains_key(hash) => {
                Some((at.clone(), hash.clone()))
            }
            _ => None,
        };
        let mut ended: Vec<(String, String)> = decisions.iter().filter_map(ended).collect();
        ended.sort_unstable();
        ended.truncate(ended.len().saturating_sub(MAX_ENDED_STUDIES));
        let forgotten: Vec<String> = ended.into_iter().map(|(_, hash)| hash).collect();
        forgotten.iter().for_each(|hash| self.consent.forget_study(hash));
        forgotten
    }

    /// Replies to the stored studies whose dataset is no longer registered. They would otherwise get no reply, because
    /// the aggregator does not offer them again.
    fn answer_unoffered_studies(&mut self, now: &Now, out: &mut Vec<Output>) {
        let answer_if_unoffered = |(hash, study): (&String, &Study)| {
            let is_unregistered = !self.setup.datasets.contains_key(&study.dataset);
            let hash = Digest::from_hex(hash)
                .ok()
                .filter(|_| is_unregistered && !is_expired(study, now))?;
            self.study_answer(now, hash.0, study)
        };
        let answers: Vec<_> = self.consent.studies.iter().filter_map(answer_if_unoffered).collect();
        answers.into_iter().for_each(|answer| self.send_study_reply(Some(answer), out));
    }

    /// Rechecks all studies of this session every hour and after `invalidate`, and the approved ones every ten seconds.
    /// Sends the replies that have changed.
    pub(super) fn refresh_study_replies(&mut self, now: &Now, out: &mut Vec<Output>) {
        // `2026-01-01T00`: the hour of an RFC 3339 time.
        let hour = now.0.get(..13).unwrap_or_default();
        let rechecks_all = self.study_replies.last_full_check != hour;
        hour.clone_into(&mut self.study_replies.last_full_check);
        // `2026-01-01T00:00:0`: the time truncated to ten seconds.
        let ten_second_step = now.0.get(..18).unwrap_or_default();
        let rechecks_approved = self.study_replies.last_approved_check != ten_second_step;
        ten_second_step.clone_into(&mut self.study_replies.last_approved_check);
        let unix_now = now.time().map_or(0, |now| now.unix_timestamp().max(0).unsigned_abs());
        let changed_reply = |(hash, sent): (&[u8; 32], &Option<StudyReply>)| {
            let study = self.consent.studies.get(&hex::encode(hash))?;
            // `until` is the approval's expiry in Unix seconds, or 0 if the reply is not an approval.
            let approval_expired =
                sent.as_ref().is_some_and(|sent| (1..=unix_now).contains(&sent.until));
            let is_approved = |sent: &StudyReply| sent.answer == StudyAnswer::Approved;
            let is_due = rechecks_approved && sent.as_ref().is_some_and(is_approved);
            if !rechecks_all && ((!approval_expired && !is_due) || is_expired(study, now)) {
                return None;
            }
            self.study_answer(now, *hash, study).filter(|answer| Some(answer) != sent.as_ref())
        };
        let changed: Vec<_> = self.study_replies.answers.iter().filter_map(changed_reply).collect();
        changed.into_iter().for_each(|answer| self.send_study_reply(Some(answer), out));
    }

    /// Returns the reply for a study, or `None` if the study has expired, which the aggregator can determine itself.
    fn study_answer(&self, now: &Now, hash: [u8; 32], study: &Study) -> Option<StudyReply> {
        let reply = |answer, until| {
            Some(StudyReply { study: hash, answer, until, message: Text::default() })
        };
        let dataset = &study.dataset;
        if !self.is_dataset_usable(dataset) {
            return reply(StudyAnswer::UnknownDataset, 0);
        }
        let version = || match self.dataset_version(dataset) {
            Some(version) => version,
            None => Err(VersionError::UnknownDataset(dataset.clone())),
        };
        let case = StudyCase {
            agency: &self.setup.agency,
            hash: &hex::encode(hash),
            study,
            terms: &read_terms(&self.cards, dataset),
            now: now.time(),
            dataset_version: &version,
            with_networks: false,
        };
        match study_status(&self.setup.policy.approval, &self.consent, &case) {
            // Without a policy no job runs, even under an approved study.
            StudyStatus::Approved { .. } | StudyStatus::Unreadable { .. }
                if self.missing_policy().is_some() =>
            {
                reply(StudyAnswer::Waits, 0)
            }
            // The approval remains valid while the dataset is unreadable. That problem is reported in the replies to
            // the study's jobs instead.
            StudyStatus::Approved { until, .. } | StudyStatus::Unreadable { until, .. } => {
                reply(StudyAnswer::Approved, until.unix_timestamp().max(1).unsigned_abs())
            }
            StudyStatus::Pending(_) => reply(StudyAnswer::Waits, 0),
            StudyStatus::Refused(_) => {
                let message = Text::clipped(self.consent.refusal_message(case.hash));
                Some(StudyReply { study: hash, answer: StudyAnswer::Refused, until: 0, message })
            }
            StudyStatus::Excluded(_) => reply(StudyAnswer::Terms, 0),
            StudyStatus::Expired(_) => None,
        }
    }

    fn send_study_reply(&mut self, answer: Option<StudyReply>, out: &mut Vec<Output>) {
        if let Some(answer) = answer {
            let (study, status) = (hex::encode(answer.study), answer.answer);
            out.push(Output::Note(format!(
                "study {study}: the reply to the aggregator is {status}"
            )));
            let sent = Some(answer.clone()).filter(|_| self.missing_policy().is_none());
            self.study_replies.answers.insert(answer.study, sent);
            out.push(Output::Send(FromNode::StudyReply(answer)));
        }
    }

    /// Returns whether a dataset is registered, not retired, and allowed by the policy.
    fn is_dataset_usable(&self, dataset: &str) -> bool {
        self.setup.datasets.contains_key(dataset)
            && !self.retired.contains(dataset)
            && self.setup.policy.datasets.iter().any(|allowed| allowed == dataset)
    }

    /// Returns whether there is room for another undecided study. One requester may have at most half of the maximum
    /// number of undecided studies, so that other researchers can still submit studies.
    fn can_store_study(&self, now: &Now, new_study: &Study) -> bool {
        let max_open = if self.setup.policy.approval.required {
            MAX_WAITING
        } else {
            MAX_OPEN_WITHOUT_APPROVAL
        };
        let undecided = |(hash, study): &(&String, &Study)| {
            !self.consent.decisions.contains_key(*hash) && !is_expired(study, now)
        };
        let undecided: Vec<_> = self.consent.studies.iter().filter(undecided).collect();
        let by_requester =
            undecided.iter().filter(|(_, study)| study.asked.by == new_study.asked.by).count();
        undecided.len() < max_open && by_requester < max_open / 2
    }

    /// Verifies the signature of an offered study, parses it, and checks its agencies and dates.
    fn read_study(&self, now: &Now, offer: &StudyOffer) -> Result<Study, StudyOfferError> {
        let digest = study_digest(&offer.study);
        self.setup
            .aggregator
            .verify(&digest.0, &offer.signature)
            .map_err(|_| StudyOfferError::Signature)?;
        let text = std::str::from_utf8(&offer.study)?;
        let study = Study::from_canonical(text)?;
        if !study.agencies.is_empty() && !study.agencies.contains(&self.setup.agency) {
            return Err(StudyOfferError::OtherAgencies);
        }
        // A time limit in a dataset's terms of use counts from the request date, so reject a future date. A date one
        // day ahead is accepted, to allow for clock skew.
        let tomorrow = now.time().and_then(|now| now.checked_add(Duration::DAY));
        if tomorrow.is_none_or(|tomorrow| study.asked.on > tomorrow.date().to_string()) {
            return Err(StudyOfferError::FromFuture(study.asked.on));
        }
        if is_expired(&study, now) { Err(StudyOfferError::Expired(study.until)) } else { Ok(study) }
    }

    /// Persists a study and adds it to the consent state.
    fn store_study(
        &mut self,
        now: &Now,
        (hash, offer): (String, &StudyOffer),
        study: Study,
        out: &mut Vec<Output>,
    ) {
        out.push(Output::Persist(StateChange::StudyOffered {
            study: hash.clone(),
            text: String::from_utf8_lossy(&offer.study).into_owned(),
            until: study.until.clone(),
            at: now.0.clone(),
        }));
        if study.charter {
            // Recheck all study replies: the project's studies may have been offered before this charter, and their
            // status depends on it.
            self.study_replies.invalidate();
        }
        self.consent.studies.insert(hash, study);
    }
}

/// Converts a study to its form in the audit log.
fn study_event(hash: String, study: &Study) -> audit::event::Study {
    audit::event::Study {
        hash,
        title: match study.charter_project() {
            Some(project) => format!("project {project}: {}", study.title),
            None => study.title.clone(),
        },
        by: study.asked.by.clone(),
        dataset: study.dataset.clone(),
        epsilon: study.epsilon,
        until: study.until.clone(),
    }
}

fn is_expired(study: &Study, now: &Now) -> bool {
    let (now, end) = (now.time(), study_end(study));
    now.zip(end).is_none_or(|(now, end)| now >= end)
}
