//! The aggregator's side of the streaming call `Federation.Session`, with its own implementation of gRPC's message
//! framing (gRPC's PROTOCOL-HTTP2.md, "Length-Prefixed-Message").
//!
//! The service that tonic generates would copy an aggregated vector once for every node that fetches it, and keep
//! buffers of the largest message's size until the session ends: about a megabyte per node. This implementation avoids
//! the copies and the buffers, and treats frames as opaque.

mod incoming;
mod outgoing;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio_stream::Stream;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Request, Status};
use tower::Service;
use tributary_wire::v1::ServerFrame;

pub use incoming::NodeFrames;
use outgoing::Outgoing;

const SERVICE: &str = "tributary.v1.Federation";
const PATH: &str = "/tributary.v1.Federation/Session";

/// The header that negotiates the heartbeat ("pulse"). The node requests an interval in milliseconds between empty
/// frames, and the aggregator replies with the interval that it will use.
pub(crate) const PULSE_HEADER: &str = "tributary-pulse";
/// Minimum and maximum heartbeat interval, in milliseconds.
const PULSE_MILLIS: (u64, u64) = (100, 3_600_000);

/// The handler of node sessions.
#[tonic::async_trait]
pub trait Federation: Send + Sync + 'static {
    /// The stream of frames to the node. An error ends it.
    type Frames: Stream<Item = Result<ServerFrame, Status>> + Send + Unpin + 'static;

    /// Handles a session that a node opens, and returns the stream of frames to that node.
    async fn session(&self, request: Request<NodeFrames>) -> Result<Self::Frames, Status>;
}

/// The gRPC service that wraps a session handler.
pub(crate) struct FederationServer<F>(pub(crate) Arc<F>);

impl<F: Federation> Service<http::Request<Body>> for FederationServer<F> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let federation = self.0.clone();
        Box::pin(async move {
            Ok(handle_session(&*federation, request).await.unwrap_or_else(Status::into_http))
        })
    }
}

async fn handle_session(
    federation: &impl Federation,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    if request.uri().path() != PATH {
        return Err(Status::unimplemented("unknown gRPC method"));
    }
    let requested_millis =
        request.headers().get(PULSE_HEADER).and_then(|v| v.to_str().ok()?.parse::<u64>().ok());
    let pulse = requested_millis.map(|millis| millis.clamp(PULSE_MILLIS.0, PULSE_MILLIS.1));
    let frames = federation.session(Request::from_http(request.map(NodeFrames::new))).await?;
    let outgoing = Outgoing::new(frames).with_pulse(pulse.map(Duration::from_millis));
    let mut response = http::Response::new(Body::new(outgoing));
    if let Some(millis) = pulse {
        response.headers_mut().insert(PULSE_HEADER, millis.into());
    }
    response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(response)
}

impl<F> Clone for FederationServer<F> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<F> NamedService for FederationServer<F> {
    const NAME: &'static str = SERVICE;
}

#[cfg(test)]
mod tests;
