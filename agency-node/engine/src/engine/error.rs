//! Errors in receiving a model state, resuming a job, parsing a study, and creating a trainer or a model file.

use std::str::Utf8Error;

use tributary_catalogue::CardError;
use tributary_job::model::state::StateError;
use tributary_job::{OutdatedJob, PlanError};
use tributary_model_files::description::DescriptionError;
use tributary_model_files::export::ExportError;
use tributary_secagg::Fault;

use super::admission::deferral::Deferral;

/// The reason why a state from the aggregator is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransferError {
    /// The state is malformed, or is not the one that its certificate names.
    #[error(transparent)]
    State(#[from] StateError),
    /// The certificate does not verify.
    #[error(transparent)]
    Certificate(#[from] Fault),
    /// The received state is no newer than the node's current state. The value is the received state's number of
    /// completed rounds.
    #[error("the state of round {0} is no newer than this node's own")]
    NotNewer(u32),
    /// The announced number of chunks is inconsistent with the size of the job's state.
    #[error("{count} chunks were announced for a state of at most {max_bytes} bytes")]
    ChunkCount {
        /// The announced number of chunks.
        count: u32,
        /// Maximum size of the state, in bytes.
        max_bytes: usize,
    },
    /// A chunk arrived before the round certificate.
    #[error("a state chunk arrived without its certificate")]
    MissingCertificate,
    /// The chunk with this index is out of order, or makes the state too large.
    #[error("chunk {0} of a state arrived out of order")]
    OutOfOrder(u32),
}

/// Why a stored job cannot be resumed after a restart.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestoreError {
    /// An earlier release has begun the job.
    #[error(transparent)]
    Outdated(#[from] OutdatedJob),
    /// The job's manifest is invalid.
    #[error(transparent)]
    Manifest(#[from] PlanError),
    /// The job no longer fits the registered dataset or the node's key.
    #[error("{0}")]
    Unavailable(Deferral),
    /// The stored certified state is invalid.
    #[error(transparent)]
    CertifiedState(#[from] TransferError),
    /// The stored initial state is malformed.
    #[error(transparent)]
    InitialState(#[from] StateError),
    /// The stored initial state already has completed rounds.
    #[error("the job's stored initial state already has completed rounds")]
    InitialStateHasRounds,
    /// The agency's client state is missing or damaged.
    #[error(
        "this agency's client state in the job (its control variate or its personalised tensors) is missing or damaged"
    )]
    ClientState,
    /// The stored keys of the key epoch are malformed.
    #[error(transparent)]
    Keys(#[from] Fault),
}

/// Why the node ignores a study that the aggregator has sent it.
#[derive(Debug, thiserror::Error)]
pub(super) enum StudyOfferError {
    /// The aggregator's signature does not verify.
    #[error("the study is not signed by the pinned aggregator key")]
    Signature,
    /// The study's text is not UTF-8.
    #[error(transparent)]
    Encoding(#[from] Utf8Error),
    /// The text is not a valid study.
    #[error(transparent)]
    Malformed(#[from] CardError),
    /// The study does not include this agency.
    #[error("the study does not include this agency")]
    OtherAgencies,
    /// The study's request date is later than tomorrow.
    #[error("the study's request date is in the future ({0}); check the clocks")]
    FromFuture(String),
    /// The study ended on the given day.
    #[error("the study's end date was {0}")]
    Expired(String),
}

/// Why there is no trainer for a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MakeTrainerError {
    /// The trainer factory supplied by the engine's caller failed with this message.
    #[error("{0}")]
    Factory(String),
    /// A public file that the job needs, such as a base model, is not at this node yet. The message names the file.
    #[error("{0}")]
    MissingFile(String),
    /// The trainer failed on the job's worst case, which consists of synthetic records. The message names the remedy.
    #[error("{0}")]
    Trial(String),
}

/// Why an agency's model cannot be assembled or encoded.
#[derive(Debug, thiserror::Error)]
pub enum AgencyModelError {
    /// The stored manifest is invalid.
    #[error(transparent)]
    Manifest(#[from] PlanError),
    /// The stored state is malformed.
    #[error(transparent)]
    State(#[from] StateError),
    /// The node has no certified state of the job.
    #[error("no round of this job is certified here")]
    NoCertifiedRound,
    /// The agency's personalised tensors are not stored.
    #[error(
        "this agency's personalised tensors are no longer stored: they were deleted, or the job ended at this node \
         before it stored any"
    )]
    TensorsMissing,
    /// The stored personalised tensors cannot be decoded.
    #[error("this agency's personalised tensors are damaged")]
    TensorsDamaged,
    /// The caller's tensors do not match the layout of the job's personalised tensors.
    #[error("the tensors do not match the job's personalised tensors")]
    TensorsMismatch,
    /// The model's description cannot be serialised for the model file's metadata.
    #[error(transparent)]
    Description(#[from] DescriptionError),
    /// The model file cannot be written.
    #[error(transparent)]
    Export(#[from] ExportError),
}
