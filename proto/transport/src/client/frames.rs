//! The node's end of a session. It requests heartbeats (empty frames, called pulses in the code; see `liveness.rs`) and
//! filters them out of the stream.

use tokio_stream::Stream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tributary_wire::v1::{NodeFrame, ServerFrame};

use crate::client::ClientOptions;
use crate::services::federation_client;
use crate::sessions::PULSE_HEADER;

/// Number of consecutive missed heartbeats after which the aggregator is considered dead.
const MAX_MISSED_PULSES: u32 = 4;

/// The stream of frames that the aggregator sends in a session.
#[derive(Debug)]
pub struct ServerFrames(Streaming<ServerFrame>);

impl ServerFrames {
    /// Opens a session over a channel that was made with these options.
    ///
    /// # Errors
    /// The aggregator's refusal, or the connection error.
    pub async fn open(
        channel: Channel,
        frames: impl Stream<Item = NodeFrame> + Send + 'static,
        options: &ClientOptions,
    ) -> Result<Self, Status> {
        let millis = u64::try_from((options.silence_limit / MAX_MISSED_PULSES).as_millis());
        let mut request = Request::new(frames);
        request.metadata_mut().insert(PULSE_HEADER, millis.unwrap_or(u64::MAX).into());
        let response = federation_client(channel).session(request).await?;
        options.liveness.set_pulse(response.metadata().contains_key(PULSE_HEADER));
        Ok(Self(response.into_inner()))
    }

    /// Returns the next frame, or `None` once the aggregator has ended the call. This method is cancellation safe.
    ///
    /// # Errors
    /// The status with which the session ended.
    pub async fn message(&mut self) -> Result<Option<ServerFrame>, Status> {
        loop {
            match self.0.message().await? {
                Some(ServerFrame { frame: None }) => {}
                next => return Ok(next),
            }
        }
    }
}
