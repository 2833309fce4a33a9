//! Delivers a job's signed release to the agencies that took part in the job, or have it in their list of releases.
//!
//! An agency passes the same release gate as a researcher. It also receives the manifest, the last round's certificate
//! and, if it lacks that, the certified state, so that it can verify the model without trusting the aggregator.

use std::collections::HashMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::Stream;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tributary_model_files::tensor_file;
use tributary_secagg::{Identity, ResultQc};
use tributary_store::{Job, JobState, LargeValue, Store, StoreError};
use tributary_wire::delivery::{CERTIFICATE, CollectRelease, MANIFEST, STATE};
use tributary_wire::{AgencyName, v1};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::jobs::archived::check_not_archived;
use crate::jobs::cancellation::wait_for_last_round;
use crate::jobs::job_names::hash_of;
use crate::models::fairness::gate;
use crate::models::transfer::file_sender::FileSender;
use crate::models::transfer::replies::{chunk_message, export_error};
use crate::models::{lineage, releases};

/// Maximum number of releases in memory at a time. All agencies of a job ask at once when it ends.
const MAX_DELIVERIES: usize = 3;

/// How long an agency may take to accept a chunk, before its delivery makes room for another.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);

/// The chunks of a reply.
pub type Chunks = Pin<Box<dyn Stream<Item = Result<v1::FileChunk, Status>> + Send>>;

/// Answers the agencies' requests for releases.
pub struct Deliveries {
    store: Store,
    identity: Arc<Identity>,
    release_key: PathBuf,
    slots: Arc<Semaphore>,
    /// The identifiers of the jobs that agencies have asked for, by hash. The store has no index of hashes.
    identifiers: Mutex<HashMap<[u8; 32], String>>,
}

impl Deliveries {
    /// Creates the service. `release_key` is the path of the key that signs releases.
    pub fn new(store: Store, identity: Arc<Identity>, release_key: PathBuf) -> Self {
        let slots = Arc::new(Semaphore::new(MAX_DELIVERIES));
        Self { store, identity, release_key, slots, identifiers: Mutex::default() }
    }

    /// Streams a release to `agency`, and records the recipient.
    ///
    /// # Errors
    /// `NOT_FOUND` if waiting does not help: the agency is not entitled, or the job is archived or recalled or has no
    /// model. `FAILED_PRECONDITION` while the job runs or its fairness gate holds the model back.
    pub async fn deliver(
        &self,
        agency: &AgencyName,
        request: CollectRelease,
    ) -> Result<Chunks, Status> {
        // A job of other agencies looks like one that does not exist.
        let unknown =
            || Status::not_found(format!("{agency} took no part in a job with this hash"));
        let job =
            self.find(&request.job).await.map_err(OperationError::from)?.ok_or_else(unknown)?;
        let planned_job = lineage::planned_job(&job).map_err(|_| unknown())?;
        // A release is listed before it is delivered, so that the node knows its version and state at once.
        let registry = releases::refresh(&self.store).await.map_err(OperationError::from)?;
        let list = releases::select_for(&self.store, &registry, agency.as_str(), u32::MAX)
            .await
            .map_err(OperationError::from)?;
        let took_part = lineage::took_part(&self.store, &job.id, agency.as_str()).await?;
        match list.find(&hex::encode(request.job)) {
            None if !took_part => return Err(unknown()),
            Some(release)
                if release.recall.is_some() || (release.needs_attention() && !took_part) =>
            {
                return Err(Status::not_found(format!(
                    "the model is {}",
                    release.describe_state()
                )));
            }
            _ => {}
        }
        check_not_archived(&job).map_err(|error| Status::not_found(error.to_string()))?;
        if !matches!(job.state, JobState::Done | JobState::Failed) {
            return Err(Status::failed_precondition(format!("job {} has not ended", job.id)));
        }
        if job.state == JobState::Failed {
            wait_for_last_round(&self.store, &job.id).await.map_err(OperationError::from)?;
        }
        let certificate = self.store.state_certificate(&job.id).await;
        let certificate = certificate.map_err(OperationError::from)?;
        let certificate = certificate.filter(|_| !planned_job.spec().is_query());
        let certificate =
            certificate.ok_or_else(|| Status::not_found(format!("job {} has no model", job.id)))?;
        // Check the gate before waiting for a slot, because agencies keep asking for a model that it holds back.
        gate::check_exportable(&self.store, &job.id, &planned_job).await.map_err(export_error)?;
        let slot = self.slots.clone().acquire_owned().await;
        let slot = slot.map_err(|_| Status::unavailable("the aggregator is stopping"))?;
        let files = self.files((&job, &planned_job), agency, certificate, request.state_hash);
        let files = files.await.map_err(|error| match error.downcast_ref::<OperationError>() {
            // The job has no lineage, for example because it ended before its first training round.
            Some(OperationError::Refused(why) | OperationError::Denied(_, why)) => {
                Status::not_found(why.clone())
            }
            _ => export_error(error),
        })?;
        Ok(stream(files, slot))
    }

    /// Streams the tensor file of the job with this hash to one of the job's agencies.
    ///
    /// # Errors
    /// `NOT_FOUND` unless the job's roster lists the agency.
    pub async fn deliver_tensors(
        &self,
        agency: &AgencyName,
        hash: &[u8; 32],
    ) -> Result<Chunks, Status> {
        let lists_agency = |job: &Job| {
            lineage::planned_job(job)
                .is_ok_and(|job| job.manifest().index_of(agency.as_str()).is_some())
        };
        let job = self.find(hash).await.map_err(OperationError::from)?.filter(lists_agency);
        let job =
            job.ok_or_else(|| Status::not_found(format!("{agency} has no job with this hash")))?;
        let mut files = FileSender::new(self.store.clone());
        let added = files.add_stored(tensor_file::FILE.to_owned(), &job.id, LargeValue::Tensors);
        added.await.map_err(OperationError::from)?;
        let slot = self.slots.clone().acquire_owned().await;
        Ok(stream(files, slot.map_err(|_| Status::unavailable("the aggregator is stopping"))?))
    }

    async fn find(&self, hash: &[u8; 32]) -> Result<Option<Job>, StoreError> {
        let identifiers = || self.identifiers.lock().unwrap_or_else(PoisonError::into_inner);
        let known = identifiers().get(hash).cloned();
        let candidates = match known {
            Some(id) => self.store.job(&id).await?.into_iter().collect(),
            None => self.store.jobs().await?,
        };
        let hex = Some(hex::encode(hash));
        let job = candidates.into_iter().find(|job| hash_of(job) == hex);
        if let Some(job) = &job {
            identifiers().insert(*hash, job.id.clone());
        }
        Ok(job)
    }

    async fn files(
        &self,
        (job, planned_job): (&Job, &tributary_job::Job),
        agency: &AgencyName,
        certificate: Vec<u8>,
        held_state: Option<[u8; 32]>,
    ) -> anyhow::Result<FileSender> {
        let last_round = ResultQc::decode_verified(&certificate, planned_job.roster())?;
        let mut files = FileSender::new(self.store.clone());
        files.add(MANIFEST, planned_job.text().to_owned());
        files.add(CERTIFICATE, certificate);
        if held_state != Some(last_round.state_hash.0) {
            files.add_stored(STATE.to_owned(), &job.id, LargeValue::State).await?;
        }
        let (key, identity) = (&self.release_key, self.identity.clone());
        files.append(super::files(&self.store, job, agency.as_str(), key, identity).await?);
        let actor = Actor::new(self.identity.clone(), agency.to_string());
        actor.log_event(&self.store, AuditEvent::ModelExported { job: job.id.clone() }).await?;
        Ok(files)
    }
}

/// Streams the files from a task that holds `slot` until the agency has them all, disconnects or stalls.
fn stream(files: FileSender, slot: OwnedSemaphorePermit) -> Chunks {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut chunks = files.stream();
        while let Some(chunk) = chunks.next().await {
            if sender.send_timeout(chunk_message(chunk), CHUNK_TIMEOUT).await.is_err() {
                break;
            }
        }
        drop(slot);
    });
    Box::pin(ReceiverStream::new(receiver))
}
