//! Resumes a download of files after its connection has broken.
//!
//! The client repeats its request with a header that gives the number of chunks that it has, and their hash. The aggregator
//! builds the reply again, and skips those chunks if their hash is the same. A resumed download is therefore always one whole
//! reply, even if the files have changed in between.

use std::error::Error as _;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use tokio::time::Instant;
use tokio_stream::{Stream, StreamExt as _};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Code, Extensions, Request, Response, Status, Streaming};
use tributary_wire::v1::FileChunk;

/// The request's header with a [`Position`]. The reply repeats it if the aggregator skips chunks.
const HEADER: &str = "tributary-resume";

/// How long a download tries to reconnect without receiving a chunk.
const PATIENCE: Duration = Duration::from_secs(300);

/// The pause before each attempt to reconnect.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The chunks of a reply that have been received.
#[derive(Clone)]
pub struct Position {
    chunks: u64,
    hash: Context,
}

impl Default for Position {
    fn default() -> Self {
        Self { chunks: 0, hash: Context::new(&SHA256) }
    }
}

impl Position {
    /// Counts a received chunk.
    pub fn advance(&mut self, chunk: &FileChunk) {
        self.chunks += 1;
        for part in [chunk.path.as_bytes(), &chunk.data] {
            self.hash.update(&(part.len() as u64).to_le_bytes());
            self.hash.update(part);
        }
    }

    /// Builds a request for the rest of the reply.
    pub fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(header) = self.header() {
            request.metadata_mut().insert(HEADER, header);
        }
        request
    }

    /// Returns the rest of the reply.
    ///
    /// # Errors
    /// `ABORTED` if the aggregator is too old to skip chunks.
    pub fn accept<S>(&self, response: Response<S>) -> Result<S, Status> {
        if response.metadata().get(HEADER) != self.header().as_ref() {
            return Err(Status::aborted(
                "the connection broke, and the aggregator cannot resume a download: try again",
            ));
        }
        Ok(response.into_inner())
    }

    fn header(&self) -> Option<AsciiMetadataValue> {
        let text = format!("{} {}", self.chunks, hex::encode(self.hash.clone().finish()));
        text.parse().ok().filter(|_| self.chunks > 0)
    }
}

/// Answers a request that has these headers, without the chunks that its client already has. The first chunk that is sent
/// states the size of the whole reply.
///
/// # Errors
/// `ABORTED` if the reply no longer begins with the client's chunks, or the error of a skipped chunk.
pub async fn reply<S>(
    headers: &MetadataMap,
    mut chunks: S,
) -> Result<Response<impl Stream<Item = S::Item> + use<S>>, Status>
where
    S: Stream<Item = Result<FileChunk, Status>> + Unpin,
{
    let (mut skipped, mut total_bytes, mut metadata) = (Position::default(), 0, MetadataMap::new());
    if let Some(header) = headers.get(HEADER) {
        let count = header.to_str().ok().and_then(|text| text.split(' ').next()?.parse().ok());
        while Some(skipped.chunks) < count
            && let Some(chunk) = chunks.next().await.transpose()?
        {
            total_bytes = total_bytes.max(chunk.total_bytes);
            skipped.advance(&chunk);
        }
        if skipped.header().as_ref() != Some(header) {
            return Err(Status::aborted(
                "the connection broke, and the files have changed since: try again",
            ));
        }
        metadata.insert(HEADER, header.clone());
    }
    let rest = chunks.map(move |chunk| {
        chunk.map(|chunk| FileChunk {
            total_bytes: std::mem::take(&mut total_bytes).max(chunk.total_bytes),
            ..chunk
        })
    });
    Ok(Response::from_parts(metadata, rest, Extensions::default()))
}

/// A download that reconnects by itself. `call` sends its request over a channel, which reconnects when it is used.
pub struct Download<M, F> {
    message: M,
    call: F,
    chunks: Streaming<FileChunk>,
    position: Position,
    received_bytes: u64,
    total_bytes: u64,
}

impl<M: Clone, F, R> Download<M, F>
where
    F: FnMut(Request<M>) -> R,
    R: Future<Output = Result<Response<Streaming<FileChunk>>, Status>>,
{
    /// Sends the first request.
    ///
    /// # Errors
    /// The failure of that request, which is not repeated.
    pub async fn start(message: M, mut call: F) -> Result<Self, Status> {
        let chunks = call(Request::new(message.clone())).await?.into_inner();
        Ok(Self {
            message,
            call,
            chunks,
            position: Position::default(),
            received_bytes: 0,
            total_bytes: 0,
        })
    }

    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    /// The aggregator's error, or the connection's if no chunk has arrived for five minutes.
    pub async fn next_chunk(&mut self) -> Result<Option<FileChunk>, Status> {
        let mut give_up_at = None;
        loop {
            let mut failure = match self.chunks.message().await {
                Ok(Some(chunk)) => {
                    self.position.advance(&chunk);
                    self.received_bytes += chunk.data.len() as u64;
                    if chunk.total_bytes > 0 {
                        self.total_bytes = chunk.total_bytes;
                    }
                    return Ok(Some(chunk));
                }
                Ok(None) if self.received_bytes >= self.total_bytes => return Ok(None),
                // A connection that a proxy cuts can look like the end of the stream.
                Ok(None) => {
                    Status::unavailable("the connection ended before the download: try again")
                }
                Err(status) if is_broken_connection(&status) => status,
                Err(status) => return Err(status),
            };
            let give_up_at = *give_up_at.get_or_insert_with(|| Instant::now() + PATIENCE);
            self.chunks = loop {
                if Instant::now() >= give_up_at {
                    return Err(failure);
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
                match (self.call)(self.position.request(self.message.clone())).await {
                    Ok(response) => break self.position.accept(response)?,
                    Err(status) if is_broken_connection(&status) => failure = status,
                    Err(status) => return Err(status),
                }
            };
        }
    }
}

/// Whether a call has failed in the connection, and another may succeed. The aggregator's own errors have no source.
fn is_broken_connection(status: &Status) -> bool {
    match crate::TransportError::find_in_chain(status) {
        Some(error) => error.is_transient(),
        // The client reports a stream that ends within a chunk as an internal error.
        None => {
            status.source().is_some()
                || status.code() == Code::Internal && status.message().contains("EOF")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks(texts: &[&str]) -> Vec<FileChunk> {
        let chunk = |(index, text): (usize, &&str)| {
            let total_bytes = if index == 0 { texts.concat().len() as u64 } else { 0 };
            FileChunk { path: "a".into(), data: text.as_bytes().to_vec(), total_bytes }
        };
        texts.iter().enumerate().map(chunk).collect()
    }

    async fn rest(received: &[&str], now: &[&str]) -> Result<Vec<FileChunk>, Status> {
        let mut position = Position::default();
        chunks(received).iter().for_each(|chunk| position.advance(chunk));
        let whole = tokio_stream::iter(chunks(now).into_iter().map(Ok));
        position.accept(reply(position.request(()).metadata(), whole).await?)?.collect().await
    }

    #[tokio::test]
    async fn only_an_unchanged_beginning_is_skipped() {
        assert_eq!(rest(&[], &["ab", "c"]).await.unwrap(), chunks(&["ab", "c"]));
        let resumed = rest(&["ab"], &["ab", "cde", "f"]).await.unwrap();
        let sizes: Vec<_> =
            resumed.iter().map(|chunk| (chunk.data.len(), chunk.total_bytes)).collect();
        assert_eq!(sizes, [(3, 6), (1, 0)]);
        for now in [&["aB", "c", "d"][..], &["a", "bc", "d"], &["ab"]] {
            assert_eq!(rest(&["ab", "c"], now).await.unwrap_err().code(), Code::Aborted);
        }
    }

    #[test]
    fn a_reply_that_ignores_the_position_is_refused() {
        let mut position = Position::default();
        position.advance(&chunks(&["ab"])[0]);
        assert_eq!(position.accept(Response::new(())).unwrap_err().code(), Code::Aborted);
    }
}
