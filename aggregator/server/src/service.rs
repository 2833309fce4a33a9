//! The gRPC service with which the agencies' nodes open sessions.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_stream::{Stream, StreamExt, wrappers::ReceiverStream};
use tonic::{Code, Request, Status};
use tributary_transport::{
    Federation, NodeFrames, Relay, RelayedSession, remote_address, require_agency,
};
use tributary_wire::session::{FromNode, Refused, SessionRefusalCode, ToNode, Welcome};
use tributary_wire::v1::ServerFrame;
use tributary_wire::{PROTOCOL_VERSION, Text};

use crate::cluster::Cluster;
use crate::hub::{FromSession, Message, frame_queue};

/// Frames to a node.
type Frames = Pin<Box<dyn Stream<Item = Result<ServerFrame, Status>> + Send>>;

/// Maximum time for a new session to send its hello frame.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum unhandled frames per node. The limit is small because each frame may be a vector chunk. When a node reaches
/// the limit, flow control slows only that node.
const MAX_PENDING_FRAMES: usize = 4;

/// Carries frames between node sessions and the hub, the task that routes frames and schedules jobs.
#[derive(Clone)]
pub struct FederationService {
    pub(crate) hub: mpsc::Sender<Message>,
    /// The identifier that the next session receives.
    pub(crate) next_id: Arc<AtomicU64>,
    /// The cluster and the relay to its other processes, if configured.
    pub(crate) cluster_relay: Option<(Arc<Cluster>, Relay)>,
}

#[tonic::async_trait]
impl Federation for FederationService {
    type Frames = Frames;

    async fn session(&self, request: Request<NodeFrames>) -> Result<Self::Frames, Status> {
        // A session that another process has relayed here is never relayed onwards. The hub closes a relayed session if
        // this process does not own the agency's jobs.
        let (session, cluster_relay) = match request.extensions().get::<RelayedSession>() {
            Some(relayed) => (relayed.clone(), None),
            None => {
                let address =
                    remote_address(&request).map_or("?".to_owned(), |from| from.to_string());
                (
                    RelayedSession { agency: require_agency(&request)?, address },
                    self.cluster_relay.as_ref(),
                )
            }
        };
        if let Some((cluster, relay)) = cluster_relay
            && let Some(owner_process) = cluster.assigned_process(session.agency.as_str())
        {
            return relay_session(
                (cluster.clone(), relay),
                owner_process,
                &session,
                request.into_inner(),
            )
            .await;
        }
        let (agency, address) = (session.agency.to_string(), session.address);
        let mut incoming = request.into_inner();
        let hello = tokio::time::timeout(HELLO_TIMEOUT, incoming.message())
            .await
            .map_err(|_| Status::deadline_exceeded("the node sent no hello frame in time"))??;
        let hello =
            hello.ok_or_else(|| Status::invalid_argument("the node sent no hello frame"))?;
        let hello = match FromNode::try_from(hello) {
            Ok(FromNode::Hello(hello)) => hello,
            Ok(FromNode::Computing(job)) => {
                // The node repeats this report, so one that finds the hub busy or stopping may be lost.
                let _ = self.hub.try_send((FromSession::Computing { agency, job }, None));
                return Ok(Box::pin(tokio_stream::empty()));
            }
            Ok(_) => {
                return Ok(refusal_stream(
                    SessionRefusalCode::BadHello,
                    "the first frame must be a hello",
                ));
            }
            Err(error) => {
                return Ok(refusal_stream(SessionRefusalCode::BadHello, &error.to_string()));
            }
        };
        if let Err(text) = check_version(hello.protocol_version) {
            tracing::warn!(%agency, "{text}");
            return Ok(refusal_stream(SessionRefusalCode::Version, &text));
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (frames, outgoing) = frame_queue();
        let (close_guard, closed) = oneshot::channel();
        let (agency_name, to_node) = (agency.clone(), frames.clone());
        let opened = FromSession::Opened {
            id,
            agency: agency_name,
            address,
            hello,
            frames: to_node,
            close_guard,
        };
        frames
            .try_send(welcome())
            .map_err(|_| Status::internal("the session's queue is closed"))?;
        let stopping = |_| Status::unavailable("the aggregator is stopping; connect again later");
        self.hub.send((opened, None)).await.map_err(stopping)?;
        tokio::spawn(forward(id, agency, incoming, frames, self.hub.clone(), closed));
        let stream = ReceiverStream::new(outgoing).map(|frame| Ok(ServerFrame::from(frame)));
        Ok(Box::pin(stream))
    }
}

/// Relays a session to the process that owns the agency's jobs, until that process or the node disconnects.
async fn relay_session(
    (cluster, relay): (Arc<Cluster>, &Relay),
    owner_process: String,
    session: &RelayedSession,
    mut incoming: NodeFrames,
) -> Result<Frames, Status> {
    let ((to_owner, owner_queue), (to_agency, agency_queue)) = (mpsc::channel(1), mpsc::channel(1));
    let sending = async move {
        while let Ok(Some(frame)) = incoming.message().await {
            if to_owner.send(frame).await.is_err() {
                break;
            }
        }
        // This future never completes, so that the other process's remaining frames are still relayed to the node.
        drop(to_owner);
        std::future::pending::<()>().await;
    };
    let (relay, session) = (relay.clone(), session.clone());
    tokio::spawn(async move {
        let receiving = async {
            let mut frames = relay
                .forward_session(&owner_process, &session, ReceiverStream::new(owner_queue))
                .await?;
            while let Some(frame) = frames.message().await? {
                to_agency
                    .send(Ok(frame))
                    .await
                    .map_err(|_| Status::cancelled("the node has disconnected"))?;
            }
            Ok(())
        };
        let ended: Result<(), Status> = tokio::select! {
            ended = receiving => ended,
            () = sending => Ok(()),
            () = to_agency.closed() => Ok(()),
            () = cluster.wait_for_departure(&owner_process) => Err(Status::unavailable("")),
        };
        if ended.is_err() {
            let status = Status::unavailable(
                "the aggregator process that runs this agency's jobs is not responding",
            );
            let _ = to_agency.send(Err(status)).await;
        }
    });
    Ok(Box::pin(ReceiverStream::new(agency_queue)))
}

/// Forwards a node's frames to the hub until the node or the hub closes the session.
async fn forward(
    id: u64,
    agency: String,
    mut incoming: NodeFrames,
    frames: mpsc::Sender<ToNode>,
    hub: mpsc::Sender<Message>,
    mut closed: oneshot::Receiver<()>,
) {
    let permits = Arc::new(Semaphore::new(MAX_PENDING_FRAMES));
    loop {
        let next = async { (permits.clone().acquire_owned().await, incoming.message().await) };
        let (permit, message) = tokio::select! {
            // The hub has closed the session. The response stream to the node ends when this task drops `frames`.
            _ = &mut closed => return,
            next = next => next,
        };
        let frame = match message {
            Ok(Some(frame)) => frame,
            Ok(None) => break,
            Err(status) if status.code() == Code::OutOfRange => {
                let problem = status.message();
                tracing::warn!(%agency, %problem, "a frame is too long; session closed");
                let (code, text) = (SessionRefusalCode::BadFrame, Text::clipped(problem));
                let _ = frames.try_send(ToNode::Refused(Refused { code, text }));
                break;
            }
            Err(status) => {
                tracing::debug!(%agency, %status, "session connection failed");
                break;
            }
        };
        let frame = match FromNode::try_from(frame) {
            Ok(frame) => frame,
            Err(error) => {
                tracing::warn!(%agency, %error, "a frame is malformed; session closed");
                let text = Text::clipped(&error);
                let code = SessionRefusalCode::BadFrame;
                let _ = frames.try_send(ToNode::Refused(Refused { code, text }));
                break;
            }
        };
        let event = FromSession::Frame { id, agency: agency.clone(), frame };
        if hub.send((event, permit.ok())).await.is_err() {
            return;
        }
    }
    let _ = hub.send((FromSession::Closed { id, agency }, None)).await;
}

pub(crate) fn check_version(found: u32) -> Result<(), String> {
    if found == PROTOCOL_VERSION {
        return Ok(());
    }
    let older = if found < PROTOCOL_VERSION { "the node" } else { "the aggregator" };
    Err(format!(
        "the node speaks protocol version {found}, the aggregator {PROTOCOL_VERSION}; update {older}"
    ))
}

fn welcome() -> ToNode {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    ToNode::Welcome(Welcome {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped(env!("CARGO_PKG_VERSION")),
        unix_seconds: now.as_secs(),
        capabilities: tributary_wire::Capabilities::own(),
    })
}

/// Returns a response stream whose only frame refuses the session.
fn refusal_stream(code: SessionRefusalCode, text: &str) -> Frames {
    let frame = ToNode::Refused(Refused { code, text: Text::clipped(text) });
    Box::pin(tokio_stream::once(Ok(ServerFrame::from(frame))))
}
