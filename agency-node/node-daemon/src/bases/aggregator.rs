//! Fetches a job's tensor file from the aggregator, on the thread of a download. The caller verifies it.

use std::io::{self, Cursor, Read};
use std::time::Duration;

use tokio::runtime::Handle;
use tonic::Status;
use tonic::transport::Channel;
use tributary_transport::download::Download;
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
struct Reply<F> {
    /// Waits for the next chunk, which is empty at the end.
    next_chunk: F,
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
        let call = |request| {
            let mut client = membership_client(self.channel.clone());
            async move { client.collect_release(request).await }
        };
        let mut download = self.wait(Download::start(request, call))?;
        let next_chunk = move || Ok(self.wait(download.next_chunk())?.unwrap_or_default().data);
        Ok(Reply { next_chunk, chunk: Cursor::default() })
    }

    fn wait<T>(&self, call: impl Future<Output = Result<T, Status>>) -> io::Result<T> {
        let reply = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, call).await })?;
        reply.map_err(|status| io::Error::other(Text::clipped(status.message()).into_string()))
    }
}

impl<F: FnMut() -> io::Result<Vec<u8>>> Read for Reply<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 {
            self.chunk = Cursor::new((self.next_chunk)()?);
        }
        self.chunk.read(buffer)
    }
}
