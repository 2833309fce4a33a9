//! Offers studies to the agencies concerned, when a session opens or a study is requested, and stores their answers.
//!
//! Each tick sends and writes little, so that rounds are not delayed. A job's project and study are offered before the
//! job. Project charters are handled as studies, and a project's other studies are held until the agency has joined.

mod hidden;
mod requesters;

use std::collections::{BTreeSet, HashMap, VecDeque};

use tributary_control_plane::audit::{Actor, AuditEvent, SERVICE};
use tributary_control_plane::studies::{OUTDATED, is_over};
use tributary_control_plane::unix_now;
use tributary_job::catalogue::{Study, study_digest};
use tributary_job::{JobSpec, Version};
use tributary_store::{StoreError, StoredAnswer};
use tributary_value::calendar::format_utc_date;
use tributary_value::terminal::printable;
use tributary_wire::session::{Hello, StudyAnswer, StudyOffer, StudyReply, ToNode};

use self::hidden::HiddenFromRequesters;
use super::ended_studies::StudyDelivery;
use super::project_membership::ProjectMemberships;
use super::{Hub, Session};

/// Studies are sent only while a node's queue is shorter than this, which leaves the rest for jobs.
const MAX_QUEUED_FRAMES: usize = 16;

/// Maximum answers stored per tick, because rounds wait for the disk meanwhile.
const MAX_ANSWERS_PER_TICK: usize = 8;

/// Maximum answer changes per agency and hour, beyond one per study. This keeps a faulty node from flooding the audit
/// log and disk.
const MAX_CHANGES_PER_HOUR: usize = 1000;

/// One hour in seconds.
const HOUR: i64 = 3600;

/// The open studies and their delivery state at each agency.
#[derive(Debug, Default)]
pub(super) struct KnownStudies {
    /// All studies, in request order.
    pub(super) all: Vec<KnownStudy>,
    /// Indices into `all`, by study hash.
    index_by_hash: HashMap<[u8; 32], usize>,
    /// The value of [`study_changes`](tributary_store::Store::study_changes) at the last read.
    seen_changes: (u64, u64),
    /// Each agency's delivery state in its newest session.
    sessions: HashMap<String, SessionStudies>,
    /// Study index and agency of each answer that is not stored yet.
    unwritten: VecDeque<(usize, String)>,
    /// Each agency's current hour and number of answers in it, for rate limiting.
    answer_counts: HashMap<String, (i64, usize)>,
    hidden: HiddenFromRequesters,
    /// When the requesters' details were last read, in Unix seconds.
    requesters_read: i64,
}

/// The delivery state of studies in one session.
#[derive(Debug, Default)]
struct SessionStudies {
    /// The session's number.
    id: u64,
    /// Index of the next study to consider. Earlier ones were sent, are held, or do not concern the agency.
    next: usize,
    /// Indices of studies held until the agency joins their project, or while a project hides its dataset.
    held: BTreeSet<usize>,
    /// Indices of studies that were sent with outdated requester details.
    outdated: BTreeSet<usize>,
    joined: ProjectMemberships,
}

#[derive(Debug)]
pub(super) struct KnownStudy {
    pub(super) hash: [u8; 32],
    pub(super) study: Study,
    submitter: String,
    /// When it was requested, Unix seconds.
    at: i64,
    pub(super) offer: StudyOffer,
    /// Each agency's latest answer.
    pub(super) answers: HashMap<String, StoredAnswer>,
    pub(super) delivery: StudyDelivery,
}

impl KnownStudies {
    /// Adopts a stored answer, unless this process has a newer one.
    pub(super) fn reload_answer(&mut self, study: &[u8; 32], answer: StoredAnswer) {
        let index = self.index_by_hash.get(study).copied();
        let index =
            index.filter(|index| !self.unwritten.contains(&(*index, answer.agency.clone())));
        if let Some(known) = index.and_then(|index| self.all.get_mut(index)) {
            known.answers.insert(answer.agency.clone(), answer);
        }
    }

    /// Returns whether an agency has confirmed in this session that it is in a project with a dataset.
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
            self.all.iter().find(|known| is_charter(&known.study))
        });
        let study = spec.study.as_ref().and_then(|study| {
            let mut hash = [0; 32];
            hex::decode_to_slice(study, &mut hash).ok()?;
            self.all.get(*self.index_by_hash.get(&hash)?)
        });
        // Use the last known answer, because a running job is offered as soon as a session opens.
        let recorded = charter.and_then(|charter| charter.answers.get(agency));
        let is_member =
            recorded.is_some_and(|recorded| recorded.answer == StudyAnswer::Approved.as_str());
        let study = study.filter(|study| is_member || study.required_membership(agency).is_none());
        let both = charter.into_iter().chain(study).filter(|known| known.includes_agency(agency));
        both.map(|known| ToNode::StudyOffer(known.offer.clone())).collect()
    }
}

impl KnownStudy {
    /// Returns whether the study should be offered to an agency.
    fn concerns(&self, agency: &str, hello: &Hello) -> bool {
        self.is_for(agency, hello) && self.can_be_read(hello)
    }

    /// Returns whether the node's software can parse the study. Older software rejects unknown fields.
    fn can_be_read(&self, hello: &Hello) -> bool {
        let min_version = match self.study.columns.is_empty() {
            _ if self.study.project.is_some() => Version::TWELVE,
            true => Version::WITH_STUDY,
            false => Version::WITH_STUDY_COLUMNS,
        };
        hello.manifest_version >= min_version.number()
    }

    /// Marks an agency whose software is too old for a study with columns or a project, and returns whether the mark is
    /// new. Other studies never get this mark.
    fn mark_if_outdated(&mut self, agency: &str, hello: &Hello) -> bool {
        let is_plain = self.study.columns.is_empty() && self.study.project.is_none();
        if is_plain || self.can_be_read(hello) || !self.is_for(agency, hello) {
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
        let before = self.answers.insert(agency.to_owned(), outdated);
        before.is_none_or(|before| before.answer != OUTDATED)
    }

    fn is_for(&self, agency: &str, hello: &Hello) -> bool {
        self.delivery.ended.is_none()
            && hello.datasets.iter().any(|offered| offered.name.as_str() == self.study.dataset)
            && self.includes_agency(agency)
    }

    fn includes_agency(&self, agency: &str) -> bool {
        let agencies = &self.study.agencies;
        agencies.is_empty() || agencies.iter().any(|named| named == agency)
    }

    /// Returns whether the agency has received the study.
    pub(super) fn is_known_to(&self, agency: &str) -> bool {
        self.answers.get(agency).is_some_and(|recorded| recorded.answer != OUTDATED)
            || self.delivery.offered_to.contains(agency)
    }

    /// Returns the project and dataset that an agency must join to receive this study. An agency that already has the
    /// study receives it again even after leaving, so that it can withdraw its approval.
    fn required_membership(&self, agency: &str) -> Option<(&str, &str)> {
        let project = self.study.project.as_deref().filter(|_| !self.study.charter)?;
        (!self.is_known_to(agency)).then_some((project, self.study.dataset.as_str()))
    }

    /// Whether it waits for an agency to join its project, or for the agency's dataset to be shown to its requester.
    fn is_held(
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

/// Whether a study may go to a node now.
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
        let KnownStudies { all, seen_changes: stored, hidden, .. } = &mut self.studies;
        if let Err(error) = hidden.refresh(&self.store, all, *stored).await {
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
        let stored = self.store.study_changes().await?;
        if stored == self.studies.seen_changes {
            return Ok(());
        }
        let (all, now) = (self.store.studies().await?, unix_now());
        // The newest comes first.
        for new in all.into_iter().rev() {
            let known = self.studies.index_by_hash.get(&new.hash);
            if let Some(known) = known.and_then(|index| self.studies.all.get_mut(*index)) {
                if new.ended_at.is_some() && known.delivery.ended.is_none() {
                    known.delivery.end(&known.study, &new.submitter);
                }
                continue;
            }
            let Ok(study) = Study::from_canonical(&new.text) else {
                let study = hex::encode(new.hash);
                tracing::warn!(%study, "a study that this software cannot read is not offered");
                continue;
            };
            if is_over(&study, now) {
                continue;
            }
            let recorded = self.store.answers(&new.hash).await?.into_iter();
            let recorded = recorded.map(|answer| (answer.agency.clone(), answer)).collect();
            let signature = self.identity.sign(&study_digest(new.text.as_bytes()).0);
            let offer = StudyOffer {
                study: new.text.into_bytes(),
                signature,
                ended: None,
                requester: None,
            };
            let mut delivery_state = StudyDelivery::default();
            if new.ended_at.is_some() {
                delivery_state.end(&study, &new.submitter);
            }
            self.studies.index_by_hash.insert(new.hash, self.studies.all.len());
            self.studies.all.push(KnownStudy {
                hash: new.hash,
                study,
                submitter: new.submitter,
                at: new.at,
                offer,
                answers: recorded,
                delivery: delivery_state,
            });
        }
        self.studies.seen_changes = stored;
        Ok(())
    }

    /// Sends each agency the studies that it has not received in its current session.
    pub(super) fn send_studies(&mut self) {
        let today = format_utc_date(unix_now());
        let KnownStudies { all, sessions: delivery_state, unwritten, hidden, .. } =
            &mut self.studies;
        for (agency, session) in &self.sessions {
            let session_studies = delivery_state.entry(agency.clone()).or_default();
            if session_studies.id != session.id {
                *session_studies = SessionStudies { id: session.id, ..SessionStudies::default() };
            }
            let SessionStudies { next, held, outdated, joined, .. } = session_studies;
            outdated.retain(|index| {
                let Some(known) = all.get_mut(*index) else { return false };
                let is_offered =
                    known.study.until >= today && known.concerns(agency, &session.hello);
                is_offered && !known.send(agency, session)
            });
            held.retain(|index| {
                let Some(known) = all.get_mut(*index) else { return false };
                let is_open = known.study.until >= today && known.delivery.ended.is_none();
                is_open && (known.is_held(agency, joined, hidden) || !known.send(agency, session))
            });
            while let Some(known) = all.get_mut(*next) {
                let is_open = known.study.until >= today;
                if is_open && known.concerns(agency, &session.hello) {
                    if known.is_held(agency, joined, hidden) {
                        held.insert(*next);
                    } else if !known.send(agency, session) {
                        break;
                    }
                }
                if is_open && known.mark_if_outdated(agency, &session.hello) {
                    unwritten.push_back((*next, agency.clone()));
                }
                *next += 1;
            }
        }
    }

    /// Accepts an agency's answer to a study offered in this session. An agency may report a removed dataset without an
    /// offer.
    pub(super) fn handle_study_reply(&mut self, agency: &str, reply: &StudyReply) {
        let Some(session) = self.sessions.get(agency) else { return };
        let KnownStudies {
            all,
            index_by_hash: study_indices,
            sessions: delivery_state,
            unwritten,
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
        let known = index.and_then(|index| Some((index, all.get_mut(index)?)));
        // Keep the last answer from before the study ended.
        if known.as_ref().is_some_and(|(_, known)| known.delivery.ended.is_some()) {
            return;
        }
        let known = known.filter(|(index, known)| {
            let is_past = *index < session_studies.next && !session_studies.held.contains(index);
            let was_offered = is_past
                && known.concerns(agency, &session.hello)
                && known.required_membership(agency).is_none();
            let is_gone = reply.answer == StudyAnswer::UnknownDataset;
            was_offered || (is_gone && known.answers.contains_key(agency))
        });
        let Some((index, known)) = known else {
            tracing::warn!(%agency, ?reply, "ignored an answer to a study that was not offered");
            return;
        };
        session_studies.joined.record_reply(&known.study, reply);
        let now = unix_now();
        let answer = StoredAnswer {
            agency: agency.to_owned(),
            answer: reply.answer.as_str().to_owned(),
            until: i64::try_from(reply.until).unwrap_or(i64::MAX),
            at: now,
            message: printable(reply.message.as_str()),
        };
        let same = |recorded: &StoredAnswer| {
            (&recorded.answer, recorded.until, &recorded.message)
                == (&answer.answer, answer.until, &answer.message)
        };
        // Nodes repeat all answers at the start of each session.
        if known.answers.get(agency).is_some_and(same) {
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
        known.answers.insert(agency.to_owned(), answer);
        let key = (index, agency.to_owned());
        if !unwritten.contains(&key) {
            unwritten.push_back(key);
        }
    }

    async fn write_answers(&mut self) -> Result<(), StoreError> {
        for _ in 0..MAX_ANSWERS_PER_TICK {
            let Some((index, agency)) = self.studies.unwritten.front() else { return Ok(()) };
            let known = self.studies.all.get(*index);
            if let Some((known, answer)) = known.and_then(|k| Some((k, k.answers.get(agency)?))) {
                self.store.put_answer(&known.hash, answer).await?;
                self.audit_decision(&known.hash, answer).await?;
            }
            self.studies.unwritten.pop_front();
        }
        Ok(())
    }

    /// Appends approvals and refusals to the audit log. Automatic answers are not logged.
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
