//! Encoding of frames to a node. Short frames are batched, and long ones are sent without copying.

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

/// Size from which data is written separately instead of being batched.
const BATCH_THRESHOLD_BYTES: usize = 16 * 1024;

/// An empty gRPC message, which serves as the heartbeat.
const EMPTY_MESSAGE: [u8; 5] = [0; 5];

/// The response body of a session.
pub(super) struct Outgoing<S> {
    /// The frame stream, or `None` once it has ended.
    frames: Option<S>,
    /// The payload of the long message whose header was sent last.
    rest: Option<Bytes>,
    /// The call's final status, until it is sent in the trailers.
    status: Option<Status>,
    /// The heartbeat timer, if the node requested heartbeats.
    pulse: Option<Interval>,
}

impl<S: Stream<Item = Result<ServerFrame, Status>> + Unpin> Outgoing<S> {
    pub(super) fn new(frames: S) -> Self {
        Self { frames: Some(frames), rest: None, status: None, pulse: None }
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

    /// The bytes of the frames that are ready, up to a long one.
    fn gather(&mut self, context: &mut Context<'_>) -> Vec<u8> {
        let mut piece = Vec::new();
        while let Some(frames) = &mut self.frames
            && piece.len() < BATCH_THRESHOLD_BYTES
            && self.rest.is_none()
            && let Poll::Ready(next) = Pin::new(frames).poll_next(context)
        {
            let frame = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = frame.and_then(|frame| self.append(frame, &mut piece)) {
                (self.frames, self.status) = (None, Some(status));
            }
        }
        piece
    }

    fn append(&mut self, frame: ServerFrame, piece: &mut Vec<u8>) -> Result<(), Status> {
        let (head, rest) = frame.into_bytes();
        let length = head.len() + rest.len();
        let allowed = u32::try_from(length).ok().filter(|_| length <= MAX_MESSAGE_BYTES);
        let length = allowed.ok_or_else(|| too_long(length))?;
        piece.push(0);
        piece.extend_from_slice(&length.to_be_bytes());
        piece.extend_from_slice(&head);
        if rest.len() < BATCH_THRESHOLD_BYTES {
            piece.extend_from_slice(&rest);
        } else {
            self.rest = Some(rest);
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
        let piece = self.rest.take().unwrap_or_else(|| self.gather(context).into());
        if !piece.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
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
