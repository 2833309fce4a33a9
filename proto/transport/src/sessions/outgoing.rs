//! Encoding of the frames that the aggregator sends to a node. Short frames are batched, and long ones are sent without
//! copying.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::HeaderMap;
use http_body::{Body, Frame};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tokio_stream::Stream;
use tonic::Status;
use tonic::codegen::Bytes;
use tributary_wire::limits::MAX_MESSAGE_BYTES;
use tributary_wire::v1::ServerFrame;

use super::incoming::too_long;

/// Size in bytes at or above which data is written separately instead of being batched.
const BATCH_THRESHOLD_BYTES: usize = 16 * 1024;

/// An empty gRPC message, which serves as the heartbeat.
const EMPTY_MESSAGE: [u8; 5] = [0; 5];

/// The response body of a session.
pub(super) struct Outgoing<S> {
    /// The frame stream, or `None` once it has ended.
    frames: Option<S>,
    /// The payload of the long message whose header was sent last.
    pending_payload: Option<Bytes>,
    /// The call's final status, until it is sent in the trailers.
    status: Option<Status>,
    /// The heartbeat timer, if the node requested heartbeats.
    pulse: Option<Interval>,
}

impl<S: Stream<Item = Result<ServerFrame, Status>> + Unpin> Outgoing<S> {
    pub(super) fn new(frames: S) -> Self {
        Self { frames: Some(frames), pending_payload: None, status: None, pulse: None }
    }

    /// Sends a heartbeat every `period` while there is nothing else to send.
    pub(super) fn with_pulse(mut self, period: Option<Duration>) -> Self {
        self.pulse = period.map(|period| {
            let mut pulse = interval_at(Instant::now() + period, period);
            pulse.set_missed_tick_behavior(MissedTickBehavior::Delay);
            pulse
        });
        self
    }

    /// Encodes the frames that are ready into one batch. Stops when the batch is full, or after the header of a long
    /// frame, whose payload is sent separately.
    fn encode_batch(&mut self, context: &mut Context<'_>) -> Vec<u8> {
        let mut batch = Vec::new();
        while let Some(frames) = &mut self.frames
            && batch.len() < BATCH_THRESHOLD_BYTES
            && self.pending_payload.is_none()
            && let Poll::Ready(next) = Pin::new(frames).poll_next(context)
        {
            // The end of the stream takes the same path as an error, with the final status OK.
            let frame = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = frame.and_then(|frame| self.append(frame, &mut batch)) {
                (self.frames, self.status) = (None, Some(status));
            }
        }
        batch
    }

    fn append(&mut self, frame: ServerFrame, batch: &mut Vec<u8>) -> Result<(), Status> {
        let (head, payload) = frame.into_bytes();
        let length = head.len() + payload.len();
        let valid_length = u32::try_from(length).ok().filter(|_| length <= MAX_MESSAGE_BYTES);
        let length = valid_length.ok_or_else(|| too_long(length))?;
        // The gRPC message prefix: a compression flag (0 for none) and the big-endian length.
        batch.push(0);
        batch.extend_from_slice(&length.to_be_bytes());
        batch.extend_from_slice(&head);
        if payload.len() < BATCH_THRESHOLD_BYTES {
            batch.extend_from_slice(&payload);
        } else {
            self.pending_payload = Some(payload);
        }
        Ok(())
    }
}

impl<S: Stream<Item = Result<ServerFrame, Status>> + Unpin> Body for Outgoing<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let batch =
            self.pending_payload.take().unwrap_or_else(|| self.encode_batch(context).into());
        if !batch.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(batch))));
        }
        if self.frames.is_some() {
            let Some(pulse) = &mut self.pulse else { return Poll::Pending };
            ready!(pulse.poll_tick(context));
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&EMPTY_MESSAGE)))));
        }
        Poll::Ready(self.status.take().map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }))
    }
}
