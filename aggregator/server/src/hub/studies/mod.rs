//! Offers studies (data access requests) to the agencies concerned, when a session opens or a user submits a new study,
//! and stores the agencies' answers (such as approval or refusal).
//!
//! The work per tick is bounded, so that rounds are not delayed. A job's project and study are offered before the job.
//! A project's charter, which an agency approves in order to join, is handled as a study. The project's other studies
//! are withheld until the agency has joined.

mod hidden;
mod requesters;

use std::collections::{BTreeSet, HashMap, VecDeque};

use tributary_catalogue::{Study, study_digest};
use tributary_control_plane::audit::{Actor, AuditEvent, SERVICE};
use tributary_control_plane::studies::{OUTDATED, can_read, is_over};
use tributary_control_plane::unix_now;
use tributary_job::JobSpec;
use tributary_store::{StoreError, StoredAnswer};
use tributary_value::calendar::format_utc_date;
use tributary_value::terminal::printable;
use tributary_wire::session::{Hello, StudyAnswer, StudyOffer, StudyReply, ToNode};

use self::hidden::HiddenFromRequesters;
use super::ended_studies::StudyDelivery;
use super::project_membership::ProjectMemberships;
use super::{Hub, Session};

/// Studies are sent only while a node's frame queue is shorter than this, which leaves the remaining capacity for job
/// frames.
const MAX_QUEUED_FRAMES: usize = 16;

/// Maximum number of answers stored per tick, because the hub routes no frames while it writes.
const MAX_ANSWERS_PER_TICK: usize = 8;

/// Each agency may send at most `number of studies + MAX_CHANGES_PER_HOUR` new or changed answers per hour. This keeps
/// a faulty node from flooding the audit log and disk.
const MAX_CHANGES_PER_HOUR: usize = 1000;

/// One hour in seconds.
const HOUR: i64 = 3600;

/// The loaded studies, including ended ones, and their delivery state at each agency.
#[derive(Debug, Default)]
pub(super) struct KnownStudies {
    /// All studies, in request order.
    pub(super) all: Vec<KnownStudy>,
    /// Indices into `all`, by study hash.
    index_by_hash: HashMap<[u8; 32], usize>,
    /// The value of [`study_changes`](tributary_store::Store::study_changes) at the last read.
    seen_changes: (u64, u64),
    /// The state of study delivery in each agency's newest session.
    sessions: HashMap<String, SessionStudies>,
    /// Study index and agency of each answer that is in memory but not yet in the database.
    unstored_answers: VecDeque<(usize, String)>,
    /// For each agency, the hour (Unix time divided by `HOUR`) of its latest new or changed answer, and the number of
    /// such answers in that hour. Used for rate limiting.
    answer_counts: HashMap<String, (i64, usize)>,
    /// The datasets that projects hide from the users who requested studies.
    hidden: HiddenFromRequesters,
    /// When the requesters' details were last read, in Unix seconds.
    requesters_read: i64,
}

/// The delivery state of studies in one session.
#[derive(Debug, Default)]
struct SessionStudies {
    /// The session identifier.
    id: u64,
    /// Index of the next study to consider. Earlier ones were sent, are withheld, or do not concern the agency.
    next_index: usize,
    /// Indices of studies that are withheld until the agency joins their project, or while a project hides the agency's
    /// dataset from the requester.
    withheld: BTreeSet<usize>,
    /// Indices of studies that were sent with outdated requester details.
    outdated: BTreeSet<usize>,
    /// The project memberships that the agency has confirmed in this session.
    joined: ProjectMemberships,
}

#[derive(Debug)]
pub(super) struct KnownStudy {
    pub(super) hash: [u8; 32],
    pub(super) study: Study,
    submitter: String,
    /// When the study was requested, in Unix seconds.
    requested_at: i64,
    pub(super) offer: StudyOffer,
    /// Each agency's latest answer.
    pub(super) answers: HashMap<String, StoredAnswer>,
    pub(super) delivery: StudyDelivery,
}

impl KnownStudies {
    /// Replaces the answer in memory with one from the store, unless this process has an answer that it has not stored
    /// yet.
    pub(super) fn reload_answer(&mut self, study: &[u8; 32], answer: StoredAnswer) {
        let index = self.index_by_hash.get(study).copied();
        let index =
            index.filter(|index| !self.unstored_answers.contains(&(*index, answer.agency.clone())));
        if let Some(known_study) = index.and_then(|index| self.all.get_mut(index)) {
            known_study.answers.insert(answer.agency.clone(), answer);
        }
    }

    /// Returns whether an agency has confirmed in this session that it has joined the given project with the given
    /// dataset.
    pub(super) fn has_joined(
        &self,
        agency: &str,
        session: u64,
        project_and_dataset: (&str, &str),
    ) -> bool {
        self.sessions.get(agency).is_some_and(|session_studies| {
            session_studies.id == session && session_studies.joined.is_member(project_and_dataset)
        })
    }

    /// Returns the offers of a job's project and study that apply to an agency.
    pub(super) fn offers_for(&self, spec: &JobSpec, agency: &str) -> Vec<ToNode> {
        let charter = spec.project.as_deref().and_then(|project| {
            let is_charter = |study: &Study| {
                study.charter_project() == Some(project) && study.dataset == spec.dataset
            };
            self.all.iter().find(|known_study| is_charter(&known_study.study))
        });
        let study = spec.study.as_ref().and_then(|study| {
            let mut hash = [0; 32];
            hex::decode_to_slice(study, &mut hash).ok()?;
            self.all.get(*self.index_by_hash.get(&hash)?)
        });
        // Take project membership from the agency's last known answer to the charter. A running job is offered as soon
        // as a session opens, before the node has repeated that answer.
        let recorded = charter.and_then(|charter| charter.answers.get(agency));
        let is_member =
            recorded.is_some_and(|recorded| recorded.answer == StudyAnswer::Approved.as_str());
        let study = study.filter(|study| is_member || study.required_membership(agency).is_none());
        let applicable_studies = charter
            .into_iter()
            .chain(study)
            .filter(|known_study| known_study.includes_agency(agency));
        applicable_studies
            .map(|known_study| ToNode::StudyOffer(known_study.offer.clone()))
            .collect()
    }
}

impl KnownStudy {
    /// Returns whether the study should be offered to an agency.
    fn should_be_offered_to(&self, agency: &str, hello: &Hello) -> bool {
        self.applies_to(agency, hello) && can_read(&hello.capabilities, &self.study)
    }

    /// Records `OUTDATED` as the answer of an agency whose software is too old for the study, and returns whether its
    /// answer changed.
    fn mark_if_outdated(&mut self, agency: &str, hello: &Hello) -> bool {
        if !self.applies_to(agency, hello) || can_read(&hello.capabilities, &self.study) {
            return false;
        }
        let (answer, at) = (OUTDATED.to_owned(), unix_now());
        let outdated = StoredAnswer {
            agency: agency.to_owned(),
            answer,
            until: 0,
            at,
            message: String::new(),
        };
        let previous_answer = self.answers.insert(agency.to_owned(), outdated);
        previous_answer.is_none_or(|previous_answer| previous_answer.answer != OUTDATED)
    }

    fn applies_to(&self, agency: &str, hello: &Hello) -> bool {
        self.delivery.ended.is_none()
            && hello.datasets.iter().any(|offered| offered.name.as_str() == self.study.dataset)
            && self.includes_agency(agency)
    }

    fn includes_agency(&self, agency: &str) -> bool {
        let agencies = &self.study.agencies;
        agencies.is_empty() || agencies.iter().any(|named| named == agency)
    }

    /// Returns whether the agency has answered the study, or this process has sent the study to it.
    pub(super) fn is_known_to(&self, agency: &str) -> bool {
        self.answers.get(agency).is_some_and(|recorded| recorded.answer != OUTDATED)
            || self.delivery.offered_to.contains(agency)
    }

    /// Returns the project and dataset that an agency must join to receive this study. An agency that already has the
    /// study receives it again even after leaving the project, so that it can withdraw its approval.
    fn required_membership(&self, agency: &str) -> Option<(&str, &str)> {
        let project = self.study.project.as_deref().filter(|_| !self.study.charter)?;
        (!self.is_known_to(agency)).then_some((project, self.study.dataset.as_str()))
    }

    /// Returns whether the study is withheld until the agency joins its project, or until the agency's dataset becomes
    /// visible to the requester.
    fn is_withheld(
        &self,
        agency: &str,
        joined: &ProjectMemberships,
        hidden: &HiddenFromRequesters,
    ) -> bool {
        self.required_membership(agency)
            .is_some_and(|project_and_dataset| !joined.is_member(project_and_dataset))
            || hidden.withholds(self, agency)
    }

    /// Sends the offer. Returns false if the session's queue is too full.
    fn send(&mut self, agency: &str, session: &Session) -> bool {
        let is_sent = has_room(session)
            && session.frames.try_send(ToNode::StudyOffer(self.offer.clone())).is_ok();
        if is_sent {
            self.delivery.offered_to.insert(agency.to_owned());
        }
        is_sent
    }
}

/// Returns whether the session's frame queue has room for a study offer.
pub(super) fn has_room(session: &Session) -> bool {
    let frames = &session.frames;
    frames.max_capacity().saturating_sub(frames.capacity()) < MAX_QUEUED_FRAMES
}

impl Hub {
    /// Offers studies to agencies and stores their answers. Failed writes are retried on the next tick.
    pub(super) async fn offer_studies(&mut self) {
        if let Err(error) = self.read_studies().await {
            tracing::debug!(%error, "cannot read the studies yet");
        }
        if let Err(error) = self.studies.refresh_requesters(&self.store).await {
            tracing::debug!(%error, "cannot read the requesters of studies yet");
        }
        let KnownStudies { all, seen_changes: change_counts, hidden, .. } = &mut self.studies;
        if let Err(error) = hidden.refresh(&self.store, all, *change_counts).await {
            tracing::debug!(%error, "cannot read the hidden datasets yet");
        }
        self.send_studies();
        self.send_study_ends();
        if let Err(error) = self.write_answers().await {
            tracing::debug!(%error, "cannot store answers to studies yet");
        }
    }

    /// Loads studies that were requested or ended since the last read, including by commands in other processes.
    async fn read_studies(&mut self) -> Result<(), StoreError> {
        let change_counts = self.store.study_changes().await?;
        if change_counts == self.studies.seen_changes {
            return Ok(());
        }
        let (all, now) = (self.store.studies().await?, unix_now());
        // The store lists the newest study first, so reverse the list into request order.
        for stored_study in all.into_iter().rev() {
            let known_study = self.studies.index_by_hash.get(&stored_study.hash);
            if let Some(known_study) =
                known_study.and_then(|index| self.studies.all.get_mut(*index))
            {
                if stored_study.ended_at.is_some() && known_study.delivery.ended.is_none() {
                    known_study.delivery.end(&known_study.study, &stored_study.submitter);
                }
                continue;
            }
            let Ok(study) = Study::from_canonical(&stored_study.text) else {
                let study = hex::encode(stored_study.hash);
                tracing::warn!(%study, "a study that this software cannot read is not offered");
                continue;
            };
            if is_over(&study, now) {
                continue;
            }
            let recorded = self.store.answers(&stored_study.hash).await?.into_iter();
            let recorded = recorded.map(|answer| (answer.agency.clone(), answer)).collect();
            let signature = self.identity.sign(&study_digest(stored_study.text.as_bytes()).0);
            let offer = StudyOffer {
                study: stored_study.text.into_bytes(),
                signature,
                ended: None,
                requester: None,
            };
            let mut delivery_state = StudyDelivery::default();
            if stored_study.ended_at.is_some() {
                delivery_state.end(&study, &stored_study.submitter);
            }
            self.studies.index_by_hash.insert(stored_study.hash, self.studies.all.len());
            self.studies.all.push(KnownStudy {
                hash: stored_study.hash,
                study,
                submitter: stored_study.submitter,
                requested_at: stored_study.at,
                offer,
                answers: recorded,
                delivery: delivery_state,
            });
        }
        self.studies.seen_changes = change_counts;
        Ok(())
    }

    /// Sends each agency the studies that it has not received in its current session.
    pub(super) fn send_studies(&mut self) {
        let today = format_utc_date(unix_now());
        let KnownStudies {
            all, sessions: delivery_state, unstored_answers: unwritten, hidden, ..
        } = &mut self.studies;
        for (agency, session) in &self.sessions {
            let session_studies = delivery_state.entry(agency.clone()).or_default();
            if session_studies.id != session.id {
                *session_studies = SessionStudies { id: session.id, ..SessionStudies::default() };
            }
            let SessionStudies { next_index: next, withheld, outdated, joined, .. } =
                session_studies;
            outdated.retain(|index| {
                let Some(known_study) = all.get_mut(*index) else { return false };
                let is_offered = known_study.study.until >= today
                    && known_study.should_be_offered_to(agency, &session.hello);
                is_offered && !known_study.send(agency, session)
            });
            withheld.retain(|index| {
                let Some(known_study) = all.get_mut(*index) else { return false };
                let is_open =
                    known_study.study.until >= today && known_study.delivery.ended.is_none();
                is_open
                    && (known_study.is_withheld(agency, joined, hidden)
                        || !known_study.send(agency, session))
            });
            while let Some(known_study) = all.get_mut(*next) {
                let is_open = known_study.study.until >= today;
                if is_open && known_study.should_be_offered_to(agency, &session.hello) {
                    if known_study.is_withheld(agency, joined, hidden) {
                        withheld.insert(*next);
                    } else if !known_study.send(agency, session) {
                        break;
                    }
                }
                if is_open && known_study.mark_if_outdated(agency, &session.hello) {
                    unwritten.push_back((*next, agency.clone()));
                }
                *next += 1;
            }
        }
    }

    /// Records an agency's answer to a study that was offered to it in its current session. An agency that has answered
    /// before may also report that it has removed the dataset, even if the study was not offered in this session.
    pub(super) fn handle_study_reply(&mut self, agency: &str, reply: &StudyReply) {
        let Some(session) = self.sessions.get(agency) else { return };
        let KnownStudies {
            all,
            index_by_hash: study_indices,
            sessions: delivery_state,
            unstored_answers: unwritten,
            answer_counts: hourly_counts,
            ..
        } = &mut self.studies;
        let Some(session_studies) = delivery_state
            .get_mut(agency)
            .filter(|session_studies| session_studies.id == session.id)
        else {
            return;
        };
        let max_answers = all.len() + MAX_CHANGES_PER_HOUR;
        let index = study_indices.get(&reply.study).copied();
        let known_study = index.and_then(|index| Some((index, all.get_mut(index)?)));
        // Keep the last answer from before the study ended.
        if known_study.as_ref().is_some_and(|(_, known_study)| known_study.delivery.ended.is_some())
        {
            return;
        }
        let known_study = known_study.filter(|(index, known_study)| {
            let was_processed =
                *index < session_studies.next_index && !session_studies.withheld.contains(index);
            let was_offered = was_processed
                && known_study.should_be_offered_to(agency, &session.hello)
                && known_study.required_membership(agency).is_none();
            let is_dataset_removed = reply.answer == StudyAnswer::UnknownDataset;
            was_offered || (is_dataset_removed && known_study.answers.contains_key(agency))
        });
        let Some((index, known_study)) = known_study else {
            tracing::warn!(%agency, ?reply, "ignored an answer to a study that was not offered");
            return;
        };
        session_studies.joined.record_reply(&known_study.study, reply);
        let now = unix_now();
        let until = match reply.answer {
            // If the study waits again after an approval, keep the time at which that approval ended.
            StudyAnswer::Waits => {
                known_study.answers.get(agency).map_or(0, |earlier| earlier.until.min(now))
            }
            _ => i64::try_from(reply.until).unwrap_or(i64::MAX),
        };
        let answer = StoredAnswer {
            agency: agency.to_owned(),
            answer: reply.answer.as_str().to_owned(),
            until,
            at: now,
            message: printable(reply.message.as_str()),
        };
        let is_same_answer = |recorded: &StoredAnswer| {
            (&recorded.answer, recorded.until, &recorded.message)
                == (&answer.answer, answer.until, &answer.message)
        };
        // Nodes repeat all answers at the start of each session.
        if known_study.answers.get(agency).is_some_and(is_same_answer) {
            return;
        }
        let (hour, count) = hourly_counts.entry(agency.to_owned()).or_default();
        if *hour != now / HOUR {
            (*hour, *count) = (now / HOUR, 0);
        }
        *count += 1;
        if *count > max_answers {
            if *count == max_answers + 1 {
                tracing::warn!(%agency, "the agency changes its answers to studies too often; further answers are ignored this hour");
            }
            return;
        }
        known_study.answers.insert(agency.to_owned(), answer);
        let key = (index, agency.to_owned());
        if !unwritten.contains(&key) {
            unwritten.push_back(key);
        }
    }

    async fn write_answers(&mut self) -> Result<(), StoreError> {
        for _ in 0..MAX_ANSWERS_PER_TICK {
            let Some((index, agency)) = self.studies.unstored_answers.front() else {
                return Ok(());
            };
            let known_study = self.studies.all.get(*index);
            if let Some((known_study, answer)) =
                known_study.and_then(|k| Some((k, k.answers.get(agency)?)))
            {
                self.store.put_answer(&known_study.hash, answer).await?;
                self.audit_decision(&known_study.hash, answer).await?;
            }
            self.studies.unstored_answers.pop_front();
        }
        Ok(())
    }

    /// Appends approvals and refusals of a study to the audit log. Other kinds of answer are not logged.
    async fn audit_decision(
        &self,
        study: &[u8; 32],
        answer: &StoredAnswer,
    ) -> Result<(), StoreError> {
        let mut decisions = [StudyAnswer::Approved, StudyAnswer::Refused].into_iter();
        let Some(decision) = decisions.find(|decision| decision.as_str() == answer.answer) else {
            return Ok(());
        };
        let (study, agency, answer) =
            (hex::encode(study), answer.agency.clone(), decision.as_str());
        tracing::info!(%study, %agency, %answer, "an agency has decided on a study");
        let event = AuditEvent::AccessDecided { study, agency, answer };
        Actor::new(self.identity.clone(), SERVICE).log_event(&self.store, event).await
    }
}

#[cfg(test)]
mod tests;
