//! Detection of a frozen aggregator or a dead link on an open connection.
//!
//! Any received byte counts as a sign of life, so a slow download is not a failure. Ping replies alone are
//! insufficient, because on a slow link a ping queues behind the whole upload. A node therefore requests a *pulse*: a
//! heartbeat of empty frames that the aggregator sends in the node's session. If the aggregator does not send these
//! frames, a longer inactivity timeout applies.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::silence::SilenceLimit;

/// Liveness state shared by all connections to one aggregator. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Liveness(Arc<LivenessState>);

#[derive(Debug, Default)]
struct LivenessState {
    has_pulse: AtomicBool,
    silent: Mutex<Option<Destination>>,
}

/// The destination of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Destination {
    /// `host:port`.
    pub(crate) authority: String,
    /// The IP address, which is unknown when connecting through a proxy.
    pub(crate) peer: Option<SocketAddr>,
}

/// Inactivity timeouts, with and without the aggregator's heartbeat (pulse).
#[derive(Debug, Clone, Copy)]
pub(crate) struct SilenceLimits {
    pub(crate) with_pulse: Duration,
    pub(crate) without_pulse: Duration,
}

impl Liveness {
    pub(crate) fn set_pulse(&self, has_pulse: bool) {
        self.0.has_pulse.store(has_pulse, Ordering::Relaxed);
    }

    /// Returns the destination whose connection last timed out from inactivity, unless a connection has succeeded
    /// since.
    pub(crate) fn silent_destination(&self) -> Option<Destination> {
        self.0.silent.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_silent_destination(&self, destination: Option<Destination>) {
        *self.0.silent.lock().unwrap_or_else(PoisonError::into_inner) = destination;
    }
}

/// A client's limit on the aggregator's silence.
pub(crate) struct AggregatorSilence {
    pub(crate) destination: Destination,
    pub(crate) liveness: Liveness,
    pub(crate) limits: SilenceLimits,
}

impl SilenceLimit for AggregatorSilence {
    fn limit(&self, _: Instant) -> Duration {
        let has_pulse = self.liveness.0.has_pulse.load(Ordering::Relaxed);
        if has_pulse { self.limits.with_pulse } else { self.limits.without_pulse }
    }

    fn shortest_limit(&self) -> Duration {
        self.limits.with_pulse
    }

    fn on_timeout(&self, limit: Duration) -> String {
        let text = format!("{}: no data received for {limit:?}", self.destination.authority);
        if self.liveness.silent_destination().as_ref() != Some(&self.destination) {
            tracing::warn!("{text}; the aggregator is unresponsive, or the connection is broken");
            self.liveness.set_silent_destination(Some(self.destination.clone()));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;
    use crate::silence::MonitoredStream;

    const LIMIT: Duration = Duration::from_millis(400);

    /// Returns both ends of an in-memory stream with a 16-byte buffer.
    fn monitored_pair(
        liveness: &Liveness,
    ) -> (MonitoredStream<DuplexStream, AggregatorSilence>, DuplexStream) {
        let (monitored, peer) = duplex(16);
        let destination = Destination { authority: "a:1".into(), peer: None };
        let limits = SilenceLimits { with_pulse: LIMIT, without_pulse: Duration::from_secs(3600) };
        (
            MonitoredStream::new(
                monitored,
                AggregatorSilence { destination, liveness: liveness.clone(), limits },
            ),
            peer,
        )
    }

    #[tokio::test]
    async fn short_silence_limit_applies_only_with_heartbeats() {
        let liveness = Liveness::default();
        let (mut monitored, _peer) = monitored_pair(&liveness);
        assert!(tokio::time::timeout(2 * LIMIT, monitored.read_u8()).await.is_err());
        assert_eq!(liveness.silent_destination(), None);
        liveness.set_pulse(true);
        assert_eq!(monitored.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(liveness.silent_destination().unwrap().authority, "a:1");
    }

    #[tokio::test]
    async fn blocked_write_reads_ahead_and_times_out_on_silence() {
        let liveness = Liveness::default();
        liveness.set_pulse(true);
        let (mut monitored, mut peer) = monitored_pair(&liveness);
        // The peer leaves the write blocked for twice `LIMIT`, but sends a byte as a heartbeat after each sixth of
        // `LIMIT`.
        let pulses = async {
            for byte in 0..12 {
                peer.write_u8(byte).await.unwrap();
                tokio::time::sleep(LIMIT / 6).await;
            }
            peer.read_exact(&mut [0; 32]).await.unwrap();
        };
        tokio::join!(async { monitored.write_all(&[0; 32]).await.unwrap() }, pulses);
        for byte in 0..12 {
            assert_eq!(monitored.read_u8().await.unwrap(), byte);
        }
        assert_eq!(
            monitored.write_all(&[0; 32]).await.unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
    }
}
