//! Compares the framing with tonic's, for arbitrary splits of the byte stream.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;

use http_body::{Body as _, Frame};
use tonic::codec::{Codec as _, EncodeBody};
use tonic::codegen::Bytes;
use tonic::{Code, Streaming};
use tonic_prost::ProstCodec;
use tributary_wire::limits::MAX_MESSAGE_BYTES;
use tributary_wire::v1::{NodeFrame, Secagg, node_frame, server_frame};

use super::*;

/// An HTTP body that yields the given chunks.
struct ChunkedBody(VecDeque<Bytes>);

impl http_body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
    }
}

fn frames_from_chunks(bytes: &[u8], chunk_bytes: usize) -> NodeFrames {
    NodeFrames::new(Body::new(ChunkedBody(
        bytes.chunks(chunk_bytes).map(Bytes::copy_from_slice).collect(),
    )))
}

async fn collect_chunks(mut body: Body) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        pieces.extend(frame.unwrap().into_data());
    }
    pieces
}

fn secagg(length: usize) -> Secagg {
    Secagg { job_hash: vec![1; 32], frame: (0..length).map(|i| i as u8).collect() }
}

fn to_node(secagg: Secagg) -> ServerFrame {
    ServerFrame { frame: Some(server_frame::Frame::Secagg(secagg)) }
}

#[tokio::test]
async fn node_frames_decode_for_any_split_of_the_stream() {
    let frame = |length| NodeFrame { frame: Some(node_frame::Frame::Secagg(secagg(length))) };
    let sent = [frame(3), NodeFrame { frame: None }, frame(1000), frame(1)];
    let encoder = ProstCodec::<NodeFrame, ServerFrame>::default().encoder();
    let body =
        EncodeBody::new_client(encoder, tokio_stream::iter(sent.clone().map(Ok)), None, None);
    let bytes = collect_chunks(Body::new(body)).await.concat();
    for chunk_bytes in [1, 2, 5, 6, 47, bytes.len()] {
        let mut frames = frames_from_chunks(&bytes, chunk_bytes);
        for frame in &sent {
            assert_eq!(frames.message().await.unwrap().as_ref(), Some(frame));
        }
        assert_eq!(frames.message().await.unwrap(), None);
    }
}

#[tokio::test]
async fn malformed_or_oversized_frame_ends_the_session() {
    // A gRPC message starts with a one-byte compression flag and a four-byte big-endian length.
    let too_long = [&[0][..], &(MAX_MESSAGE_BYTES as u32 + 1).to_be_bytes()].concat();
    for (bytes, code) in [
        (&too_long[..], Code::OutOfRange),
        (&[0, 255, 255, 255, 255], Code::OutOfRange),
        // In the next two cases (a compressed and an undecodable message), a valid empty message follows and must be
        // ignored.
        (&[1, 0, 0, 0, 0, 0, 0, 0, 0, 0], Code::Internal),
        (&[0, 0, 0, 0, 1, 255, 0, 0, 0, 0, 0], Code::Internal),
        // The stream ends within a length prefix, or between a length prefix and its message.
        (&[0, 0, 0], Code::Internal),
        (&[0, 0, 0, 0, 1], Code::Internal),
    ] {
        let mut frames = frames_from_chunks(bytes, 4);
        assert_eq!(frames.message().await.unwrap_err().code(), code, "{bytes:?}");
        assert_eq!(frames.message().await.unwrap(), None);
    }
}

#[tokio::test]
async fn node_receives_all_frames_and_then_the_final_status() {
    let sent = [1, 70_000, 70_000, 9000, 9000, 2].map(|length| to_node(secagg(length)));
    for (last, code) in [
        (None, None),
        (Some(Err(Status::aborted("enough"))), Some(Code::Aborted)),
        (Some(Ok(to_node(secagg(MAX_MESSAGE_BYTES)))), Some(Code::OutOfRange)),
    ] {
        let body = Outgoing::new(tokio_stream::iter(sent.clone().map(Ok).into_iter().chain(last)));
        let decoder = ProstCodec::<NodeFrame, ServerFrame>::default().decoder();
        let mut received = Streaming::new_response(decoder, body, http::StatusCode::OK, None, None);
        for frame in &sent {
            assert!(received.message().await.unwrap().as_ref() == Some(frame));
        }
        assert_eq!(
            received.message().await.map_err(|status| status.code()),
            code.map_or(Ok(None), Err)
        );
    }
}

#[tokio::test]
async fn short_frames_are_batched_and_long_ones_are_not_copied() {
    let long = secagg(70_000);
    let sent = [secagg(1), secagg(2), long.clone(), secagg(3), secagg(4)];
    let body = Outgoing::new(tokio_stream::iter(sent.map(to_node).map(Ok)));
    let pieces = collect_chunks(Body::new(body)).await;
    // The three chunks are the bytes before the long payload, that payload at its original address, and the bytes after
    // it.
    assert_eq!((pieces.len(), pieces[1].as_ptr()), (3, long.frame.as_ptr()));
    assert_eq!(SERVICE, crate::v1::federation_server::SERVICE_NAME);
}
