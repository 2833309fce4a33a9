//! Decoding of a node's gRPC messages. Each message has its own buffer, which is freed with it.

use std::future::poll_fn;
use std::pin::Pin;

use http_body::Body as _;
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::{Code, Status};
use tributary_wire::limits::MAX_MESSAGE_BYTES;
use tributary_wire::v1::NodeFrame;

/// Size of the prefix of a gRPC message: a compression flag (1 byte) and the message's length (4 bytes).
const PREFIX_BYTES: usize = 5;

/// The stream of frames that a node sends in a session.
#[derive(Debug)]
pub struct NodeFrames {
    body: Body,
    /// Received bytes that have not yet been moved into `part`.
    arrived: Bytes,
    /// The bytes received so far of the current length prefix or message.
    part: Vec<u8>,
    /// The message's length, once its prefix has been read.
    length: Option<usize>,
}

impl NodeFrames {
    pub(super) fn new(body: Body) -> Self {
        Self { body, arrived: Bytes::new(), part: Vec::new(), length: None }
    }

    /// The next frame; `None` once the node has ended or cancelled the call. This method is cancellation safe.
    ///
    /// # Errors
    /// [`Code::OutOfRange`] for a message above [`MAX_MESSAGE_BYTES`], before any of it is buffered; another status if
    /// the connection breaks or the bytes are not a valid frame. After an error, the stream is at its end.
    pub async fn message(&mut self) -> Result<Option<NodeFrame>, Status> {
        let next = self.next().await;
        if !matches!(next, Ok(Some(_))) {
            *self = Self::new(Body::empty());
        }
        next
    }

    async fn next(&mut self) -> Result<Option<NodeFrame>, Status> {
        loop {
            let expected_bytes = self.length.unwrap_or(PREFIX_BYTES);
            let taken = (expected_bytes - self.part.len()).min(self.arrived.len());
            self.part.extend_from_slice(&self.arrived.split_to(taken));
            if self.part.len() < expected_bytes {
                if !self.receive().await? {
                    return Ok(None);
                }
                continue;
            }
            let part = std::mem::take(&mut self.part);
            if self.length.take().is_some() {
                return NodeFrame::from_bytes(part.into()).map(Some).map_err(Status::internal);
            }
            let length = parse_length_prefix(&part)?;
            (self.length, self.part) = (Some(length), Vec::with_capacity(length));
        }
    }

    /// Waits for more bytes; false if none will come.
    async fn receive(&mut self) -> Result<bool, Status> {
        // Drop the previous chunk first: even when it is empty, it references the connection's read buffer and prevents
        // that buffer's reuse.
        self.arrived = Bytes::new();
        match poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await {
            Some(Ok(frame)) => {
                self.arrived = frame.into_data().unwrap_or_default();
                Ok(true)
            }
            Some(Err(status)) if status.code() == Code::Cancelled => Ok(false),
            Some(Err(status)) => Err(status),
            None if self.length.is_none() && self.part.is_empty() => Ok(false),
            None => Err(Status::internal("the gRPC stream ended in the middle of a message")),
        }
    }
}

fn parse_length_prefix(prefix: &[u8]) -> Result<usize, Status> {
    let &[0, a, b, c, d] = prefix else {
        return Err(Status::internal(
            "received a compressed message, but compression was not negotiated",
        ));
    };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length > MAX_MESSAGE_BYTES {
        return Err(too_long(length));
    }
    Ok(length)
}

/// Returns the error for an oversized message, whether incoming or outgoing.
pub(super) fn too_long(length: usize) -> Status {
    Status::out_of_range(format!(
        "the message has {length} bytes, but the limit is {MAX_MESSAGE_BYTES} bytes"
    ))
}
