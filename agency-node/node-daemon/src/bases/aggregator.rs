//! Fetches a job's tensor file from the aggregator, on the thread of a download. The caller verifies it.

use std::io::{self, Cursor, Read};
use std::time::Duration;

use tokio::runtime::Handle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use tributary_transport::membership_client;
use tributary_wire::{Text, v1};

/// How long the node waits for the reply, which may queue behind those of other agencies, and for each chunk.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The connection of the node's session.
#[derive(Clone)]
pub struct Aggregator {
    channel: Channel,
    runtime: Handle,
}

/// The bytes of a reply.
struct Reply<'a> {
    aggregator: &'a Aggregator,
    chunks: Streaming<v1::FileChunk>,
    chunk: Cursor<Vec<u8>>,
}

impl Aggregator {
    /// Wraps a connection of the current runtime.
    pub(super) fn new(channel: Channel) -> Self {
        Self { channel, runtime: Handle::current() }
    }

    /// Asks for the tensor file of the job with this hash.
    pub(super) fn open(&self, job: [u8; 32]) -> io::Result<impl Read> {
        let request =
            v1::CollectReleaseRequest { job: job.to_vec(), state_hash: Vec::new(), tensors: true };
        let mut client = membership_client(self.channel.clone());
        let chunks = self.wait(client.collect_release(request))?.into_inner();
        Ok(Reply { aggregator: self, chunks, chunk: Cursor::default() })
    }

    fn wait<T>(&self, call: impl Future<Output = Result<T, Status>>) -> io::Result<T> {
        let reply = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, call).await })?;
        reply.map_err(|status| io::Error::other(Text::clipped(status.message()).into_string()))
    }
}

impl Read for Reply<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let next = self.aggregator.wait(self.chunks.message())?;
            self.chunk = Cursor::new(next.unwrap_or_default().data);
        }
        self.chunk.read(buffer)
    }
}
