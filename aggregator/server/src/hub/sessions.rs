//! Handles session events, and routes each node's job frames to that job's task.

use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tributary_coordinator::bridge;
use tributary_job::plan::MAX_PARAMETERS;
use tributary_secagg::CHUNK_LANES;
use tributary_wire::Text;
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::session::{FromNode, Hello, Refused, SessionRefusalCode, ToNode};

use super::{Hub, Session, ledger_heads};
use crate::runner::messages::Command;

/// Maximum number of frames queued for a slow node before its session is closed. The queue can hold both the model
/// state and the round sum of the largest model. Frame payloads are shared between all nodes' queues and are not
/// copied.
const FRAME_QUEUE_CAPACITY: usize = 16384;

// A model state has up to five 4-byte floats per parameter plus a small overhead. The 64 extra frames cover that
// overhead. A round sum has one lane (vector element) per parameter.
const _: () = assert!(
    FRAME_QUEUE_CAPACITY as u64
        > MAX_PARAMETERS * 20 / MAX_STATE_CHUNK_BYTES as u64
            + MAX_PARAMETERS / CHUNK_LANES as u64
            + 64
);

/// An event that a session sends to the hub.
#[derive(Debug)]
pub enum FromSession {
    /// A node has opened a session with its hello frame.
    Opened {
        /// The session identifier.
        id: u64,
        /// The agency, from its client certificate.
        agency: String,
        /// The node's remote address.
        address: String,
        /// The node's hello frame.
        hello: Hello,
        /// The queue of frames to the node.
        frames: mpsc::Sender<ToNode>,
        /// The hub drops this sender to end the session.
        close_guard: oneshot::Sender<()>,
    },
    /// A node has sent a frame after its hello frame.
    Frame {
        /// The session identifier.
        id: u64,
        /// The session's agency.
        agency: String,
        /// The frame.
        frame: FromNode,
    },
    /// A node whose session has broken is still computing for a job, and will reconnect when it has finished.
    Computing {
        /// The agency, from its client certificate.
        agency: String,
        /// The job's hash.
        job: [u8; 32],
    },
    /// The session has ended.
    Closed {
        /// The session identifier.
        id: u64,
        /// The session's agency.
        agency: String,
    },
}

/// Creates the queue of outgoing frames for one node.
pub fn frame_queue() -> (mpsc::Sender<ToNode>, mpsc::Receiver<ToNode>) {
    mpsc::channel(FRAME_QUEUE_CAPACITY)
}

/// A session event, with the flow-control permit that a frame holds until it is handled.
pub type Message = (FromSession, Option<OwnedSemaphorePermit>);

impl Hub {
    #[cfg(test)]
    pub(super) async fn on_session(&mut self, event: FromSession) -> anyhow::Result<()> {
        self.on_message((event, None)).await
    }

    pub(super) async fn on_message(&mut self, (event, permit): Message) -> anyhow::Result<()> {
        match event {
            FromSession::Opened { id, agency, address, hello, frames, close_guard } => {
                return self
                    .open_session(
                        &agency,
                        &address,
                        Session { id, hello, frames, _close_guard: close_guard },
                    )
                    .await;
            }
            FromSession::Frame { id, agency, frame } if self.is_current(&agency, id) => {
                self.on_frame(agency, frame, permit).await;
            }
            FromSession::Closed { id, agency } if self.is_current(&agency, id) => {
                tracing::warn!(%agency, "agency disconnected");
                self.close_session(&agency);
                self.record_disconnect_cause(&agency).await;
            }
            FromSession::Computing { agency, job } => {
                if let Some(job) =
                    self.jobs.iter_mut().find(|running| running.view().hash == Some(job))
                {
                    job.send(Command::Computing(agency));
                }
            }
            FromSession::Frame { .. } | FromSession::Closed { .. } => {}
        }
        Ok(())
    }

    async fn open_session(
        &mut self,
        agency: &str,
        address: &str,
        mut session: Session,
    ) -> anyhow::Result<()> {
        let forgotten = self.remove_withdrawn(agency, &mut session.hello).await;
        let Session { hello, frames, .. } = &session;
        let (known_head, forgotten) = match (self.known_ledger_head(agency).await, forgotten) {
            (Ok(known_head), Ok(forgotten)) => (known_head, forgotten),
            (Err(error), _) | (_, Err(error)) => {
                tracing::warn!(%agency, %error, "the agency's last known ledger head or withdrawals cannot be read");
                let text = "the aggregator cannot read its own state now; this node will retry";
                session.refuse(SessionRefusalCode::Busy, text);
                return Ok(());
            }
        };
        if self.must_compare_ledger(agency, hello, known_head) {
            ledger_heads::send_known_head(agency, hello, known_head, frames);
            let text = "another node of this agency is connected: this node compares its budget ledger with the other \
                node's, and reconnects";
            session.refuse(SessionRefusalCode::Busy, text);
            return Ok(());
        }
        let replacement_text = match self.admit_session(agency, address, hello, known_head) {
            Ok(text) => text,
            Err((code, text)) => {
                tracing::error!(%agency, %address, "{text}");
                session.refuse(code, &text);
                return Ok(());
            }
        };
        tracing::info!(%agency, version = %hello.software_version, "agency connected");
        if let Some(replaced_session) = self.close_session(agency) {
            replaced_session.refuse(SessionRefusalCode::Replaced, &replacement_text);
        }
        self.send_known_head(agency, hello, known_head, frames);
        self.withdrawals.record_hello(agency, hello);
        self.forgotten_withdrawals.insert(agency.to_owned(), forgotten);
        self.forget_limits(agency);
        let notified = match self.release_from_ended_jobs(agency, hello, frames).await {
            Ok(()) => self.notify_ended_waiting_jobs(hello, frames).await,
            failed => failed,
        };
        match notified {
            // A corrupt job row must not prevent agencies from connecting.
            Err(error) if !super::is_temporary(&error) => {
                tracing::error!(%agency, "cannot notify the agency of its ended jobs: {error:#}");
            }
            notified => notified?,
        }
        self.metrics.session_opened(agency);
        self.sessions.insert(agency.to_owned(), session);
        self.send_studies();
        for job in 0..self.jobs.len() {
            self.attach_session(job, agency);
        }
        Ok(())
    }

    async fn on_frame(
        &mut self,
        agency: String,
        frame: FromNode,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        if let FromNode::Secagg(frame) = &frame {
            self.metrics.received(frame.frame.len());
        }
        match frame {
            FromNode::Leaving => {
                tracing::info!(%agency, "agency disconnected, because its node is stopping");
                self.end_session(&agency, true);
            }
            FromNode::Card(card) => self.handle_card(&agency, card).await,
            FromNode::Limits(json) => self.handle_limits(&agency, &json),
            FromNode::Ledger(ledger_head) => self.record_ledger_head(&agency, ledger_head),
            FromNode::StudyReply(reply) => self.handle_study_reply(&agency, &reply),
            frame => {
                let Some(hash) = bridge::job_of(&frame) else { return };
                let job = self.jobs.iter_mut().find(|job| job.view().hash == Some(hash));
                let forgotten = self.forgotten_withdrawals.get(&agency);
                let job = job
                    .filter(|job| forgotten.is_none_or(|names| !names.contains(&job.spec.dataset)));
                if let Some(job) = job.filter(|job| job.has_agency(&agency)) {
                    job.send(Command::Frame { agency, frame: Box::new(frame), permit });
                }
            }
        }
    }

    /// Closes a session at a job's request. `why` is the reason to send to the node, or `None` if the node has stopped
    /// reading its frames.
    pub(super) fn abort_session(&mut self, agency: &str, session: u64, why: Option<String>) {
        if !self.is_current(agency, session) {
            return;
        }
        match (self.close_session(agency), why) {
            (Some(session), Some(reason)) => {
                tracing::warn!(%agency, %reason, "session closed");
                session.refuse(SessionRefusalCode::BadFrame, &reason);
            }
            _ => tracing::warn!(%agency, "the agency does not read its frames; session closed"),
        }
    }

    /// Removes an agency's session and notifies the jobs that include the agency. The connection closes when the
    /// returned value is dropped.
    pub(super) fn close_session(&mut self, agency: &str) -> Option<Session> {
        self.end_session(agency, false)
    }

    /// As [`Self::close_session`]. If the node `has_left`, no attempt waits for it to reconnect.
    fn end_session(&mut self, agency: &str, has_left: bool) -> Option<Session> {
        let session = self.sessions.remove(agency)?;
        self.metrics.session_closed(agency);
        self.send_to_agency_jobs(agency, || Command::Disconnected {
            agency: agency.to_owned(),
            has_left,
        });
        let includes_agency =
            |spec: &tributary_job::JobSpec| spec.agencies.iter().any(|a| a == agency);
        for waiting in self.waiting.values_mut().filter(|job| includes_agency(job.gathering.spec()))
        {
            waiting.ready_manifest = None;
        }
        Some(session)
    }

    fn is_current(&self, agency: &str, id: u64) -> bool {
        self.sessions.get(agency).is_some_and(|session| session.id == id)
    }
}

impl Session {
    /// Tells the node that its session is refused. The session's task stops when the session is dropped.
    fn refuse(&self, code: SessionRefusalCode, text: &str) {
        let _ = self.frames.try_send(ToNode::Refused(Refused { code, text: Text::clipped(text) }));
    }
}
