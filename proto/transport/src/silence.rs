//! Ends a connection on which nothing has arrived for too long, at the client and at the server.
//!
//! Any received byte counts as a sign of life. HTTP/2's ping timeout does not serve, because on a slow link a ping queues behind a
//! whole transfer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// HTTP/2's ping timeout, which is effectively disabled. Pings still make an idle peer answer.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Bytes per read while a write is blocked.
const READ_CHUNK_BYTES: usize = 4 * 1024;
/// Maximum number of bytes that are read ahead and buffered while a write is blocked.
const MAX_READ_AHEAD_BYTES: usize = 256 * 1024;

/// Decides how long a peer may be silent.
pub(crate) trait SilenceLimit: Unpin {
    /// Returns the time that may pass after the last received byte. It may change.
    fn limit(&self, last_received: Instant) -> Duration;

    /// Returns the least value that [`Self::limit`] can have.
    fn shortest_limit(&self) -> Duration;

    /// Takes note of bytes that were sent.
    fn on_sent(&mut self, _bytes: usize) {}

    /// Takes note that the limit has passed, and returns the text of the error.
    fn on_timeout(&self, limit: Duration) -> String;
}

/// A stream that fails once nothing has arrived for too long.
pub(crate) struct MonitoredStream<S, L> {
    stream: S,
    pub(crate) limit: L,
    last_received: Instant,
    /// The inactivity timer. It is reset only when it fires, so that reads do not have to update it.
    alarm: Pin<Box<Sleep>>,
    /// Bytes that were read while a write was blocked.
    read_ahead: Vec<u8>,
}

impl<S: AsyncRead + Unpin, L: SilenceLimit> MonitoredStream<S, L> {
    pub(crate) fn new(stream: S, limit: L) -> Self {
        let alarm = Box::pin(tokio::time::sleep(Duration::ZERO));
        Self { stream, limit, last_received: Instant::now(), alarm, read_ahead: Vec::new() }
    }

    /// Returns a timeout error once nothing has arrived for longer than the limit.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.alarm.as_mut().poll(cx));
            let limit = self.limit.limit(self.last_received);
            let time_left = limit.saturating_sub(self.last_received.elapsed());
            if time_left.is_zero() {
                let text = self.limit.on_timeout(limit);
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            // Check again soon, because the limit may become shorter in the meantime.
            self.alarm
                .as_mut()
                .reset(Instant::now() + time_left.min(self.limit.shortest_limit() / 4));
        }
    }

    /// Monitors a blocked write. The HTTP/2 layer might not read until the write completes, so this reads ahead to
    /// detect signs of life.
    fn monitor_write(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(result) = &written {
            self.limit.on_sent(*result.as_ref().unwrap_or(&0));
            return written;
        }
        if self.last_received.elapsed() >= self.limit.shortest_limit() / 4 {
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

impl<S: AsyncRead + Unpin, L: SilenceLimit> AsyncRead for MonitoredStream<S, L> {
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

impl<S: AsyncRead + AsyncWrite + Unpin, L: SilenceLimit> AsyncWrite for MonitoredStream<S, L> {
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
