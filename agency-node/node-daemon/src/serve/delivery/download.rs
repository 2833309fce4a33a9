//! Receives a release from the aggregator into memory, within limits that the job's manifest sets.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::sync::Mutex;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tributary_job::{Job, JobHash};
use tributary_transport::download::Position;
use tributary_transport::membership_client;
use tributary_wire::control::FileChunk;
use tributary_wire::delivery::{CERTIFICATE, CollectRelease, MANIFEST, STATE};
use tributary_wire::limits::MAX_MANIFEST_BYTES;
use tributary_wire::{Text, v1};

use crate::state::releases::Files;

/// How long the node waits for the reply, which may queue behind those of other agencies, and for each chunk.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of files in a reply.
const MAX_FILES: usize = 64;

/// Maximum size of a reply, in multiples of the job's largest state. The state, the model and the model's copy for
/// another library each take less than one, except that XGBoost's file is text.
const MAX_STATES: usize = 8;

/// The room for the documents of a reply, in bytes.
const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// An unverified release.
pub(super) struct Download {
    /// The job, whose manifest has the requested hash.
    pub job: Job,
    /// The certificate of the last round.
    pub certificate: Vec<u8>,
    /// The state after the last round, unless the node holds it.
    pub state: Option<Vec<u8>>,
    /// The files of the release, under plain file names.
    pub files: Files,
}

/// Why a release was not collected.
#[derive(Debug)]
pub(super) enum Failure {
    /// The connection failed, or the aggregator holds the release back for now.
    Temporary(String),
    /// The aggregator has no release for this agency.
    Unavailable(String),
    /// The reply is invalid.
    Rejected(String),
    /// This node's database or disk failed.
    Local(anyhow::Error),
}

impl Download {
    /// Asks the aggregator for a release, or for the rest of it if an earlier call was interrupted.
    pub(super) async fn fetch(
        channel: Channel,
        request: CollectRelease,
        interrupted: &InterruptedRelease,
    ) -> Result<Self, Failure> {
        let mut kept = interrupted.0.lock().await;
        kept.take_if(|part| part.request != request);
        let part = kept.get_or_insert_with(|| Part {
            request,
            receiver: Receiver::new(request.job),
            position: Position::default(),
        });
        match part.receive_rest(channel).await {
            Ok(()) => {}
            Err(failure @ Failure::Temporary(_)) => return Err(failure),
            Err(failure) => {
                *kept = None;
                return Err(failure);
            }
        }
        kept.take().map_or_else(|| Receiver::new(request.job), |part| part.receiver).finish()
    }
}

/// The received part of a release. It outlives the session, which ends a download at any point when its connection breaks.
#[derive(Clone, Default)]
pub(in crate::serve) struct InterruptedRelease(Arc<Mutex<Option<Part>>>);

struct Part {
    request: CollectRelease,
    receiver: Receiver,
    position: Position,
}

impl Part {
    async fn receive_rest(&mut self, channel: Channel) -> Result<(), Failure> {
        let mut client = membership_client(channel);
        let request = self.position.request(v1::CollectReleaseRequest::from(self.request));
        let call = async {
            let chunks =
                client.collect_release(request).await.and_then(|reply| self.position.accept(reply));
            if chunks.as_ref().is_err_and(|status| status.code() == Code::Aborted) {
                // The release has changed, so the next call asks for all of it.
                (self.receiver, self.position) =
                    (Receiver::new(self.request.job), Position::default());
            }
            chunks
        };
        let mut chunks = within_timeout(call).await?;
        while let Some(chunk) = within_timeout(chunks.message()).await? {
            self.position.advance(&chunk);
            let chunk = FileChunk::try_from(chunk).map_err(|e| Failure::rejected(e.into()))?;
            self.receiver.push(chunk).map_err(Failure::rejected)?;
        }
        if self.receiver.announced > Some(self.receiver.received as u64) {
            return Err(Failure::Temporary("the download was interrupted".to_owned()));
        }
        Ok(())
    }
}

impl Failure {
    /// Wraps a failed check, whose message may quote the aggregator.
    pub(super) fn rejected(error: anyhow::Error) -> Self {
        Self::Rejected(Text::clipped(format!("{error:#}")).into_string())
    }

    fn from_status(status: &Status) -> Self {
        let text = Text::clipped(status.message());
        match status.code() {
            Code::Unimplemented => Self::Unavailable(
                "the aggregator's software is too old to deliver releases: ask the central team for an update, or for \
                 the files of `tributary model release`"
                    .to_owned(),
            ),
            Code::NotFound => Self::Unavailable(format!("the aggregator has no release: {text}")),
            _ => Self::Temporary(text.into_string()),
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Local(error)
    }
}

/// Assembles the files of a reply.
pub(super) struct Receiver {
    hash: [u8; 32],
    /// The job, once its manifest is complete.
    job: Option<Job>,
    files: Files,
    received: usize,
    announced: Option<u64>,
}

impl Receiver {
    pub(super) fn new(hash: [u8; 32]) -> Self {
        Self { hash, job: None, files: Files::new(), received: 0, announced: None }
    }

    pub(super) fn push(&mut self, chunk: FileChunk) -> anyhow::Result<()> {
        let FileChunk { path, data, total_bytes } = chunk;
        let is_known = [MANIFEST, CERTIFICATE, STATE].contains(&path.as_str());
        ensure!(is_known || !path.contains('/'), "{path}: not a file of a release");
        if self.job.is_none() && path != MANIFEST {
            self.job = Some(self.read_manifest()?);
        }
        let limit = self.job.as_ref().map_or(MAX_MANIFEST_BYTES, |job| {
            let tensors =
                job.spec().model.tensor_file().map_or(0, |carried| carried.file.bytes as usize);
            job.state_bytes()
                .1
                .saturating_mul(MAX_STATES)
                .saturating_add(MAX_DOCUMENT_BYTES + tensors)
        });
        self.received += data.len();
        self.announced = total_bytes.or(self.announced);
        ensure!(self.received <= limit, "it has more than the {limit} bytes that the job allows");
        self.files.entry(path).or_default().extend(data);
        ensure!(self.files.len() <= MAX_FILES, "it has more than {MAX_FILES} files");
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Download, Failure> {
        // A connection that a proxy cuts can look like the end of the stream.
        let is_whole = self.announced == Some(self.received as u64);
        let job = self.job.filter(|_| is_whole);
        let job =
            job.ok_or_else(|| Failure::Temporary("the download was interrupted".to_owned()))?;
        self.files.remove(MANIFEST);
        let certificate = self.files.remove(CERTIFICATE).unwrap_or_default();
        Ok(Download { job, certificate, state: self.files.remove(STATE), files: self.files })
    }

    fn read_manifest(&self) -> anyhow::Result<Job> {
        let manifest = self.files.get(MANIFEST).context("it does not begin with the manifest")?;
        let is_accepted = JobHash::from_canonical(manifest).0 == self.hash;
        ensure!(is_accepted, "its manifest is not the one that this node accepted");
        Ok(Job::from_canonical(std::str::from_utf8(manifest)?)?)
    }
}

async fn within_timeout<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Failure> {
    let timed_out = |_| Failure::Temporary("the aggregator did not answer in time".to_owned());
    let reply = tokio::time::timeout(TIMEOUT, call).await.map_err(timed_out)?;
    reply.map_err(|status| Failure::from_status(&status))
}
