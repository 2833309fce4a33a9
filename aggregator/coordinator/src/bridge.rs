//! Converts between the coordinator and the wire protocol: effects become frames, and frames become events.

use std::sync::Arc;

use bytes::Bytes;
use tributary_job::Job;
use tributary_job::manifest::{checkpoint_digest, offer_digest};
use tributary_ledger::Head;
use tributary_secagg::{Identity, NodeIndex};
use tributary_wire::Text;
use tributary_wire::limits::MAX_OFFER_BYTES;
use tributary_wire::reasons::RefusalReason;
use tributary_wire::session::{
    Checkpoint, FromNode, Hello, JobDecision, JobEnd, JobOffer, JobOutcome, JobStart, RefusalCode,
    RefusalDetail, Secagg, StateChunk, StateProgress, ToNode,
};

use crate::event::{Effect, Event, Refusal, Resume};

/// The prefix of an agency's report that it cannot read its data. It means "technical problem at the agency"; the
/// wording must not change.
const UNREADABLE_PREFIX: &str = "technical problem there";

/// A job that cannot be offered.
#[derive(Debug, thiserror::Error)]
#[error("the manifest cannot be offered: {0}")]
pub struct OfferError(String);

/// The converter for one job.
#[derive(Debug, Clone)]
pub struct Bridge {
    job: [u8; 32],
    offer: JobOffer,
    identity: Arc<Identity>,
    /// The certified model states of the compared job and of the predecessor (the job whose model this job continues), kept
    /// until this job's first round is certified.
    start: Vec<StateTransfer>,
}

/// A certified state to be sent in chunks.
#[derive(Debug, Clone)]
struct StateTransfer {
    /// The hash of the job that produced the state.
    job: [u8; 32],
    /// The round that produced the state.
    round: u32,
    state: Bytes,
    certificate: Vec<u8>,
}

impl Bridge {
    /// Creates the converter and signs the job's offer. All nodes receive the same signature.
    pub fn new(job: &Job, identity: &Arc<Identity>) -> Self {
        let manifest = job.text().as_bytes().to_vec();
        let signature = identity.sign(&offer_digest(&manifest).0);
        let (start, compared, rank, requester) = (None, None, None, None);
        let offer = JobOffer {
            manifest,
            signature,
            start,
            compared,
            rank,
            requester,
            has_all_holders: false,
        };
        Self { job: job.hash().0, offer, identity: identity.clone(), start: Vec::new() }
    }

    /// Adds the predecessor, whose model the job continues, to the offer. `state` is the predecessor's newest certified
    /// state, which `round` produced.
    ///
    /// # Errors
    /// Fails if the two manifests together exceed the size limit of an offer.
    pub fn with_predecessor(
        mut self,
        predecessor: &Job,
        round: u32,
        state: Bytes,
        certificate: Vec<u8>,
    ) -> Result<Self, OfferError> {
        self.offer.start = Some(self.send_first(predecessor, round, state, certificate));
        self.check_size()
    }

    /// Adds the job in `[compared_with]` to the offer, after [`Self::with_predecessor`] and with the same arguments.
    ///
    /// # Errors
    /// Fails if the three manifests together exceed the size limit of an offer.
    pub fn with_compared(
        mut self,
        compared: &Job,
        round: u32,
        state: Bytes,
        certificate: Vec<u8>,
    ) -> Result<Self, OfferError> {
        self.offer.compared = Some(self.send_first(compared, round, state, certificate));
        self.check_size()
    }

    /// Puts an earlier job's state ahead of the others that nodes receive, and returns that job's part of the offer.
    fn send_first(
        &mut self,
        earlier: &Job,
        round: u32,
        state: Bytes,
        certificate: Vec<u8>,
    ) -> JobStart {
        let job = earlier.hash().0;
        self.start.insert(0, StateTransfer { job, round, state, certificate: certificate.clone() });
        JobStart { manifest: earlier.text().as_bytes().to_vec(), certificate }
    }

    fn check_size(self) -> Result<Self, OfferError> {
        let size = self.offer.size();
        if size > MAX_OFFER_BYTES {
            return Err(OfferError(format!(
                "together with the manifest of the job it continues, it has {size} bytes, but at most \
                 {MAX_OFFER_BYTES} can be sent: submit the job without --from-job"
            )));
        }
        Ok(self)
    }

    /// Drops the predecessor's state once a round is certified. A node that lacks a state then gets this job's newest
    /// certified state.
    pub fn drop_start_state(&mut self) {
        self.start.clear();
    }

    /// Sets the rank (the job's priority at nodes; lower goes first) that is sent in all subsequent job offers: see
    /// [`crate::precedence`].
    pub fn set_rank(&mut self, rank: Option<u64>) {
        self.offer.rank = rank;
    }

    /// Sets the submitter that is named in all subsequent job offers.
    pub fn set_requester(&mut self, requester: Option<tributary_wire::session::Requester>) {
        self.offer.requester = requester;
    }

    /// States in the offer whether the job includes every agency that offers its dataset.
    pub fn set_has_all_holders(&mut self, has_all_holders: bool) {
        self.offer.has_all_holders = has_all_holders;
    }

    /// The job's hash.
    pub fn job(&self) -> [u8; 32] {
        self.job
    }

    /// Signs a checkpoint for the head of the job log. Returns `None` if the head's hash is malformed.
    pub fn checkpoint(&self, head: &Head, has_lost_rounds: bool) -> Option<ToNode> {
        let mut hash = [0; 32];
        hex::decode_to_slice(&head.hash, &mut hash).ok()?;
        let (job, length) = (self.job, head.length);
        let signature = self.identity.sign(&checkpoint_digest(&job, length, &hash).0);
        Some(ToNode::Checkpoint(Checkpoint { job, length, head: hash, signature, has_lost_rounds }))
    }

    /// Extracts this job's resume information from a node's `Hello`.
    pub fn resume(&self, hello: &Hello) -> Resume {
        match hello.resume.iter().chain(&hello.other_jobs).find(|r| r.job == self.job) {
            Some(r) => Resume {
                completed: Some(r.next_round),
                epoch: r.epoch,
                process: hello.process,
                attempt: r.attempt,
                state: r.state,
                used: (r.next_round, r.used),
            },
            None => Resume { process: hello.process, ..Resume::default() },
        }
    }

    /// Extracts the resume information for a query whose newest key epoch is `epoch`. If the node is also in a training
    /// job, its `Hello` has no resume entry for the query, and lists the query in `waiting_jobs`. The node is then
    /// assumed to hold the keys of `epoch`.
    pub fn resume_query(&self, hello: &Hello, epoch: u32) -> Resume {
        let reported = self.resume(hello);
        if reported.completed.is_none() && hello.waiting_jobs.contains(&self.job) {
            return Resume { completed: Some(0), epoch: Some(epoch), ..reported };
        }
        reported
    }

    /// Converts a node's frame to an event. Returns `None` if it does not concern this coordinator.
    pub fn event(&self, node: NodeIndex, frame: FromNode) -> Option<Event> {
        match frame {
            FromNode::Hello(_)
            | FromNode::Heartbeat
            | FromNode::Leaving
            | FromNode::Ledger(_)
            | FromNode::Limits(_)
            | FromNode::Card(_)
            | FromNode::StudyReply(_) => None,
            FromNode::JobReply(reply) if reply.job == self.job => Some(match reply.answer {
                JobDecision::Accepted => Event::Accepted(node),
                JobDecision::Refused { code, detail, text } => {
                    let is_unreadable = detail == Some(RefusalDetail::DatasetUnreadable);
                    let refusal = match code {
                        RefusalCode::Busy => Refusal::Busy,
                        RefusalCode::SchemaMismatch if is_unreadable => Refusal::UnreadableDataset,
                        code if code.is_temporary() => Refusal::NotYet,
                        _ => Refusal::Final,
                    };
                    // For an unreadable dataset or a missing model, show the refusal's detail instead of its code,
                    // which would wrongly blame the schema or a data steward.
                    let label = match detail.filter(|detail| detail.replaces_code()) {
                        Some(RefusalDetail::DatasetUnreadable) => UNREADABLE_PREFIX,
                        Some(detail) => detail.as_str(),
                        None => code.as_str(),
                    };
                    let text = format_code_with_text(label, &text);
                    Event::Refused(node, refusal, RefusalReason { code: Some(code), detail, text })
                }
            }),
            FromNode::Secagg(s) if s.job == self.job => Some(Event::Secagg(node, s.frame)),
            FromNode::Report(r) if r.job == self.job => {
                let (round, attempt) = (r.round, r.attempt);
                let text = format_code_with_text(r.code.as_str(), &r.text);
                Some(Event::Reported { node, round, attempt, code: r.code, text })
            }
            FromNode::Computing(job) => (job == self.job).then_some(Event::Computing(node)),
            FromNode::HeldState(held) => {
                (held.job == self.job).then_some(Event::HeldState(node, held))
            }
            FromNode::JobReply(_) | FromNode::Secagg(_) | FromNode::Report(_) => None,
        }
    }

    /// Returns an effect's recipient and frames, or `None` if it sends nothing.
    pub fn frames(&self, effect: &Effect) -> Option<(NodeIndex, Vec<ToNode>)> {
        match effect {
            Effect::Offer(node) => Some((*node, vec![ToNode::JobOffer(self.offer.clone())])),
            Effect::Secagg(node, frame) => {
                let frame = Secagg { job: self.job, frame: frame.clone() };
                Some((*node, vec![ToNode::Secagg(frame)]))
            }
            Effect::State { node, completed, state, certificate, received } => {
                let (state, certificate) = (state.clone(), certificate.clone());
                let round = completed.saturating_sub(1);
                let newest = StateTransfer { job: self.job, round, state, certificate };
                Some((*node, newest.frames(*received)))
            }
            Effect::Start(node, received) => {
                // The states arrive in order, so the node has those before the interrupted one.
                let first =
                    self.start.iter().position(|state| state.received_chunks(*received) > 0);
                let rest = self.start.iter().skip(first.unwrap_or(0));
                Some((*node, rest.flat_map(|state| state.frames(*received)).collect()))
            }
            &Effect::RequestState(node, first_chunk) => {
                Some((node, vec![ToNode::StateRequest { job: self.job, first_chunk }]))
            }
            &Effect::Resumed(node, continues) => {
                Some((node, vec![ToNode::Resumed { job: self.job, continues }]))
            }
            Effect::Idle(node, text) => {
                Some((*node, vec![ToNode::Idle { text: Text::clipped(text) }]))
            }
            Effect::End { node, complete, reason, certificate } => {
                let outcome = if *complete { JobOutcome::Completed } else { JobOutcome::Stopped };
                let text = Text::clipped(reason);
                let certificate = certificate.clone();
                let end = JobEnd { job: self.job, outcome, text, certificate };
                Some((*node, vec![ToNode::JobEnd(end)]))
            }
            Effect::Persist(_)
            | Effect::Disconnect(..)
            | Effect::Finished { .. }
            | Effect::Note(_) => None,
        }
    }
}

impl StateTransfer {
    /// Splits the rest of the state into frames. They share its buffer, so sending to many nodes copies nothing.
    fn frames(&self, received: Option<StateProgress>) -> Vec<ToNode> {
        let chunks = StateChunk::split(self.job, self.round, &self.state, &self.certificate);
        chunks.skip(self.received_chunks(received)).map(ToNode::StateChunk).collect()
    }

    /// Returns how many chunks of this state a node has.
    fn received_chunks(&self, received: Option<StateProgress>) -> usize {
        let same = received.filter(|part| (part.job, part.round) == (self.job, self.round));
        same.map_or(0, |part| part.chunks as usize)
    }
}

/// Returns the hash of the job that a node's frame refers to, if any.
pub fn job_of(frame: &FromNode) -> Option<[u8; 32]> {
    match frame {
        FromNode::JobReply(reply) => Some(reply.job),
        FromNode::Secagg(secagg) => Some(secagg.job),
        FromNode::Report(report) => Some(report.job),
        FromNode::Computing(job) => Some(*job),
        FromNode::HeldState(held) => Some(held.job),
        FromNode::Hello(_)
        | FromNode::Heartbeat
        | FromNode::Leaving
        | FromNode::Ledger(_)
        | FromNode::Limits(_)
        | FromNode::Card(_)
        | FromNode::StudyReply(_) => None,
    }
}

/// Returns a frame's payload size in bytes. Small control frames count as 0.
pub fn frame_bytes(frame: &ToNode) -> usize {
    match frame {
        ToNode::Secagg(secagg) => secagg.frame.len(),
        ToNode::StateChunk(chunk) => chunk.data.len(),
        ToNode::JobOffer(offer) => offer.size(),
        _ => 0,
    }
}

fn format_code_with_text(code: &str, text: &Text) -> String {
    let text = text.to_string();
    if text.is_empty() { code.to_owned() } else { format!("{code}: {text}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
    use tributary_wire::session::{JobReply, Report, ReportCode};

    fn bridge() -> Bridge {
        let offer = JobOffer {
            manifest: Vec::new(),
            signature: [0; 64],
            start: None,
            compared: None,
            rank: None,
            requester: None,
            has_all_holders: false,
        };
        let identity = Arc::new(Identity::generate().unwrap());
        Bridge { job: [1; 32], offer, identity, start: Vec::new() }
    }

    #[test]
    fn refusal_and_report_codes_map_to_events() {
        let (bridge, job, text) = (bridge(), [1; 32], Text::clipped(""));
        for (code, expected) in [
            (RefusalCode::Busy, Refusal::Busy),
            (RefusalCode::NotApproved, Refusal::NotYet),
            (RefusalCode::OutsideHours, Refusal::NotYet),
            (RefusalCode::ApprovalRefused, Refusal::Final),
            (RefusalCode::SchemaMismatch, Refusal::Final),
        ] {
            let answer = JobDecision::Refused { code, detail: None, text: text.clone() };
            let event = bridge
                .event(NodeIndex(2), FromNode::JobReply(JobReply { job, answer, source: None }));
            let reason = RefusalReason { code: Some(code), detail: None, text: code.to_string() };
            assert_eq!(event, Some(Event::Refused(NodeIndex(2), expected, reason)));
        }
        for (code, expected) in [
            (RefusalCode::SchemaMismatch, Refusal::UnreadableDataset),
            (RefusalCode::NotApproved, Refusal::NotYet),
        ] {
            let detail = Some(RefusalDetail::DatasetUnreadable);
            let answer = JobDecision::Refused { code, detail, text: Text::clipped("any wording") };
            let reply = FromNode::JobReply(JobReply { job, answer, source: None });
            let text = "technical problem there: any wording".to_owned();
            let reason = RefusalReason { code: Some(code), detail, text };
            let event = Event::Refused(NodeIndex(2), expected, reason);
            assert_eq!(bridge.event(NodeIndex(2), reply), Some(event));
        }
        for code in [ReportCode::StateMissing, ReportCode::Busy] {
            let report = Report { job, round: 3, attempt: 0, code, text: text.clone() };
            let event = bridge.event(NodeIndex(2), FromNode::Report(report));
            assert!(matches!(event, Some(Event::Reported { code: found, .. }) if found == code));
        }
    }

    #[test]
    fn an_interrupted_state_is_continued_only_if_it_is_the_same() {
        let state = Bytes::from(vec![7; 3 * MAX_STATE_CHUNK_BYTES]);
        let transfer = |job| StateTransfer {
            job: [job; 32],
            round: 2,
            state: state.clone(),
            certificate: vec![9],
        };
        let bridge = Bridge { start: vec![transfer(7), transfer(8)], ..bridge() };
        let sent = |job, round| {
            let received = Some(StateProgress { job: [job; 32], round, chunks: 2 });
            let (_, frames) = bridge.frames(&Effect::Start(NodeIndex(0), received)).unwrap();
            let name = |frame| match frame {
                ToNode::StateChunk(chunk) => (chunk.job[0], chunk.index),
                other => panic!("{other:?}"),
            };
            frames.into_iter().map(name).collect::<Vec<_>>()
        };
        assert_eq!(sent(7, 2), [(7, 2), (8, 0), (8, 1), (8, 2)]);
        assert_eq!(sent(8, 2), [(8, 2)]);
        assert_eq!((sent(8, 1).len(), sent(9, 2).len()), (6, 6));
    }

    #[test]
    fn state_chunks_share_the_states_buffer() {
        let bridge = bridge();
        let state = Bytes::from(vec![7; 2 * MAX_STATE_CHUNK_BYTES + 5]);
        let (completed, certificate) = (3, vec![9]);
        let effect = Effect::State {
            node: NodeIndex(2),
            completed,
            state: state.clone(),
            certificate,
            received: None,
        };
        let (node, frames) = bridge.frames(&effect).unwrap();
        assert_eq!((node, frames.len()), (NodeIndex(2), 3));
        for (i, frame) in frames.into_iter().enumerate() {
            let ToNode::StateChunk(chunk) = frame else { panic!("{frame:?}") };
            let from = i * MAX_STATE_CHUNK_BYTES;
            assert_eq!((chunk.index as usize, chunk.count, chunk.round), (i, 3, 2));
            assert_eq!(chunk.certificate.is_some(), i == 0);
            assert_eq!(
                chunk.data.as_ptr(),
                state[from..].as_ptr(),
                "the chunk must share the state's buffer"
            );
            assert_eq!(chunk.data.len(), MAX_STATE_CHUNK_BYTES.min(state.len() - from));
        }
    }
}
