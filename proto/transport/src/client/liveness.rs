//! Detection of a frozen aggregator or a dead link on an open connection.
//!
//! Any received byte counts as a sign of life, so a slow download is not a failure. Ping replies alone are
//! insufficient, because on a slow link a ping queues behind the whole upload. A node therefore requests a *pulse*: a
//! heartbeat of empty frames that the aggregator sends in the node's session. If the aggregator does not send these
//! frames, a longer inactivity timeout applies.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// Bytes per read while a write is blocked.
const READ_CHUNK_BYTES: usize = 4 * 1024;
/// Maximum number of bytes that are read ahead and buffered while a write is blocked.
const MAX_READ_AHEAD_BYTES: usize = 256 * 1024;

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

/// A stream that fails once nothing has arrived for too long.
pub(crate) struct MonitoredStream<S> {
    stream: S,
    destination: Destination,
    liveness: Liveness,
    limits: SilenceLimits,
    last_received: Instant,
    /// The inactivity timer. It is reset only when it fires, so that reads do not have to update it.
    alarm: Pin<Box<Sleep>>,
    /// Bytes that were read while a write was blocked.
    read_ahead: Vec<u8>,
}

impl<S: AsyncRead + Unpin> MonitoredStream<S> {
    pub(crate) fn new(
        stream: S,
        destination: Destination,
        liveness: Liveness,
        limits: SilenceLimits,
    ) -> Self {
        let alarm = Box::pin(tokio::time::sleep(Duration::ZERO));
        Self {
            stream,
            destination,
            liveness,
            limits,
            last_received: Instant::now(),
            alarm,
            read_ahead: Vec::new(),
        }
    }

    /// Returns a timeout error once nothing has arrived for longer than the limit.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.alarm.as_mut().poll(cx));
            let SilenceLimits { with_pulse, without_pulse: limit_without_pulse } = self.limits;
            let has_pulse = self.liveness.0.has_pulse.load(Ordering::Relaxed);
            let limit = if has_pulse { with_pulse } else { limit_without_pulse };
            let time_left = limit.saturating_sub(self.last_received.elapsed());
            if time_left.is_zero() {
                let text =
                    format!("{}: no data received for {limit:?}", self.destination.authority);
                if self.liveness.silent_destination().as_ref() != Some(&self.destination) {
                    tracing::warn!(
                        "{text}; the aggregator is unresponsive, or the connection is broken"
                    );
                    self.liveness.set_silent_destination(Some(self.destination.clone()));
                }
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            // Check again soon, because the aggregator may agree to send heartbeats in the meantime, which makes the
            // shorter limit apply.
            self.alarm.as_mut().reset(Instant::now() + time_left.min(with_pulse / 4));
        }
    }

    /// Monitors a blocked write. The HTTP/2 layer might not read until the write completes, so this reads ahead to
    /// detect signs of life.
    fn monitor_write(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            return written;
        }
        if self.last_received.elapsed() >= self.limits.with_pulse / 4 {
            let mut chunk = [0; READ_CHUNK_BYTES];
            while self.read_ahead.len() < MAX_READ_AHEAD_BYTES {
                let mut buf = ReadBuf::new(&mut chunk);
                if Pin::new(&mut self.stream).poll_read(cx, &mut buf)?.is_pending()
                    || buf.filled().is_empty()
                {
                    break;
                }
                self.read_ahead.extend_from_slice(buf.filled());
                self.last_received = Instant::now();
                // Wake the task, so that a pending read receives the bytes in `read_ahead`.
                cx.waker().wake_by_ref();
            }
        }
        self.poll_silence(cx).map(Err)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MonitoredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.read_ahead.is_empty() {
            let length = self.read_ahead.len().min(buf.remaining());
            buf.put_slice(self.read_ahead.drain(..length).as_slice());
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if read.is_pending() {
            return self.poll_silence(cx).map(Err);
        }
        self.last_received = Instant::now();
        read
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for MonitoredStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.monitor_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.monitor_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_millis(400);

    /// Returns both ends of an in-memory stream with a 16-byte buffer.
    fn monitored_pair(liveness: &Liveness) -> (MonitoredStream<DuplexStream>, DuplexStream) {
        let (monitored, peer) = duplex(16);
        let destination = Destination { authority: "a:1".into(), peer: None };
        let limits = SilenceLimits { with_pulse: LIMIT, without_pulse: Duration::from_secs(3600) };
        (MonitoredStream::new(monitored, destination, liveness.clone(), limits), peer)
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
