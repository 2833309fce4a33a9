//! The aggregator's side of a connection. Frames are parsed here, outside the task that owns the state machine, and
//! forwarded over a bounded channel, so HTTP/2 flow control slows down fast senders.

use std::pin::Pin;
use std::time::SystemTime;

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::codegen::Bytes;
use tonic::{Request, Response, Status};
use tributary_secagg::messages::Kind;
use tributary_secagg::{Limits, NodeIndex, NodeMessage};
use tributary_transport::v1::enrolment_server::Enrolment;
use tributary_transport::{Federation, NodeFrames, require_agency};
use tributary_wire::session::{FromNode, Secagg, ToNode, Welcome};
use tributary_wire::v1::{EnrolReply, EnrolRequest, NodeFrame, ServerFrame};
use tributary_wire::{PROTOCOL_VERSION, Text};

use super::plan;

/// Capacity, in frames, of the aggregator's queue of frames to send to one node: enough for the chunks of a 2^32-byte
/// sum and the preceding frames. The frames are reference-counted, so a sum that is queued for every node is stored
/// only once.
pub const OUTBOX_CAPACITY: usize = 20_000;

/// An event that a session sends to the state machine's thread.
pub enum Event {
    /// A node has connected. Frames put into this channel are sent to that node.
    Opened(NodeIndex, mpsc::Sender<Bytes>),
    /// A node's message, and the size of its frame in bytes.
    Message(NodeIndex, Box<NodeMessage>, usize),
    /// A node has disconnected, for the given reason.
    Closed(NodeIndex, String),
}

/// The gRPC service that accepts the nodes' sessions.
pub struct Sessions {
    /// Channel to the state machine's thread.
    pub events: mpsc::Sender<Event>,
    /// Size limits for decoding messages.
    pub limits: Limits,
    /// The job hash that frames carry.
    pub job: [u8; 32],
}

/// An enrolment service that rejects every request.
pub struct NoEnrolment;

#[tonic::async_trait]
impl Enrolment for NoEnrolment {
    async fn enrol(&self, _: Request<EnrolRequest>) -> Result<Response<EnrolReply>, Status> {
        Err(Status::unimplemented(
            "enrolment is disabled: the benchmark issues all certificates in advance",
        ))
    }
}

#[tonic::async_trait]
impl Federation for Sessions {
    type Frames = Pin<Box<dyn Stream<Item = Result<ServerFrame, Status>> + Send>>;

    async fn session(&self, request: Request<NodeFrames>) -> Result<Self::Frames, Status> {
        let agency = require_agency(&request)?;
        let unknown = || Status::permission_denied("this agency is not on the roster");
        let node = plan::parse_node_index(&agency).filter(|node| *node < self.limits.members);
        let node = NodeIndex(node.ok_or_else(unknown)?);
        let mut incoming = request.into_inner();
        let hello = incoming.message().await?.map(FromNode::try_from);
        let Some(Ok(FromNode::Hello(_))) = hello else {
            return Err(Status::invalid_argument("the first frame must be a hello"));
        };
        let (outbox, outgoing) = mpsc::channel(OUTBOX_CAPACITY);
        let stopping = |_| Status::unavailable("the aggregator is stopping");
        self.events.send(Event::Opened(node, outbox)).await.map_err(stopping)?;
        tokio::spawn(forward(node, incoming, self.events.clone(), self.limits));
        let job = self.job;
        let frames = ReceiverStream::new(outgoing)
            .map(move |bytes| ServerFrame::from(ToNode::Secagg(Secagg { job, frame: bytes })));
        let welcome = tokio_stream::once(ServerFrame::from(welcome()));
        Ok(Box::pin(welcome.chain(frames).map(Ok)))
    }
}

/// Forwards a node's messages until its session ends.
async fn forward(
    node: NodeIndex,
    mut incoming: NodeFrames,
    events: mpsc::Sender<Event>,
    limits: Limits,
) {
    let reason = loop {
        let frame = match incoming.message().await {
            Ok(Some(frame)) => frame,
            Ok(None) => break "it closed the session".to_owned(),
            Err(status) => break status.to_string(),
        };
        let event = match parse(node, frame, &limits) {
            Ok(event) => event,
            Err(reason) => break reason,
        };
        if events.send(event).await.is_err() {
            return;
        }
    };
    // The receiver is dropped once the run is over.
    let _ = events.send(Event::Closed(node, reason)).await;
}

fn parse(node: NodeIndex, frame: NodeFrame, limits: &Limits) -> Result<Event, String> {
    let frame = match FromNode::try_from(frame) {
        Ok(FromNode::Secagg(Secagg { frame, .. })) => frame,
        Ok(other) => return Err(format!("it sent an unexpected message: {other:?}")),
        Err(error) => return Err(error.to_string()),
    };
    let message = NodeMessage::decode(&frame, limits).map_err(|error| error.to_string())?;
    Ok(Event::Message(node, Box::new(message), frame.len()))
}

/// Whether a message carries a part of a vector or of the sum.
pub fn is_vector(kind: Kind) -> bool {
    matches!(kind, Kind::MaskedChunk | Kind::SumChunk)
}

fn welcome() -> ToNode {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    ToNode::Welcome(Welcome {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped("secagg-bench"),
        unix_seconds: now.as_secs(),
        capabilities: Default::default(),
    })
}
