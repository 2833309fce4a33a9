//! Errors in receiving a state, resuming a job, parsing a study, and creating a trainer or a model file.

use std::str::Utf8Error;

use tributary_job::PlanError;
use tributary_job::catalogue::CardError;
use tributary_job::model::state::StateError;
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
    /// The state has applied this many rounds, which is not more than the node's own.
    #[error("a state of round {0}, no newer than this node's own")]
    NotNewer(u32),
    /// The number of pieces does not fit the job's state.
    #[error("{count} pieces for a state of {max_bytes} bytes")]
    PieceCount {
        /// Announced pieces.
        count: u32,
        /// Largest size of the state.
        max_bytes: usize,
    },
    /// A piece arrived before the certificate.
    #[error("a piece of a state without its certificate")]
    MissingCertificate,
    /// The piece with this index is out of order, or makes the state too large.
    #[error("piece {0} of a state arrived out of order")]
    OutOfOrder(u32),
}

/// Why a stored job cannot be resumed after a restart.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestoreError {
    /// The job's manifest is invalid.
    #[error(transparent)]
    Manifest(#[from] PlanError),
    /// The job is a query.
    #[error("a query is not resumed after a restart")]
    Query,
    /// The job's dataset or trainer is unavailable.
    #[error("{0}")]
    Unavailable(Deferral),
    /// The stored certified state is invalid.
    #[error(transparent)]
    CertifiedState(#[from] TransferError),
    /// The stored initial state is malformed.
    #[error(transparent)]
    FirstState(#[from] StateError),
    /// The stored initial state already has completed rounds.
    #[error("its stored initial state already has completed rounds")]
    FirstStateHasRounds,
    /// The agency's client state is missing or damaged.
    #[error(
        "this agency's client state in the job (its control variate or its own tensors) is missing or damaged"
    )]
    ClientState,
    /// The stored keys of the key epoch are malformed.
    #[error(transparent)]
    Keys(#[from] Fault),
}

/// Why an offered study is ignored.
#[derive(Debug, thiserror::Error)]
pub(super) enum StudyOfferError {
    /// The aggregator's signature does not verify.
    #[error("it is not signed by the pinned aggregator key")]
    Signature,
    /// The study's text is not UTF-8.
    #[error(transparent)]
    Encoding(#[from] Utf8Error),
    /// The text is not a valid study.
    #[error(transparent)]
    Form(#[from] CardError),
    /// The study does not include this agency.
    #[error("it is for other agencies")]
    OtherAgencies,
    /// The study's request date is later than tomorrow.
    #[error("it is from the future ({0}); check the clocks")]
    FromFuture(String),
    /// The study ended on the given day.
    #[error("its last day was {0}")]
    Expired(String),
}

/// Why there is no trainer for a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MakeTrainerError {
    /// The driver's factory failed, with its message.
    #[error("{0}")]
    Factory(String),
    /// A public file that the job names is not at this node yet; the message says which.
    #[error("{0}")]
    MissingFile(String),
    /// The thread that loads the trainer panicked.
    #[error("the thread that loads the trainer panicked")]
    Panicked,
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
    /// The agency's personal tensors are not stored.
    #[error(
        "this agency's own tensors are no longer stored: they were deleted, or the job ended here before it stored any"
    )]
    TensorsMissing,
    /// The stored personal tensors cannot be decoded.
    #[error("this agency's own tensors are damaged")]
    TensorsDamaged,
    /// The given personal tensors do not fit the job.
    #[error("the tensors do not match the job's personalised tensors")]
    TensorsMismatch,
    /// The model's description cannot be written.
    #[error(transparent)]
    Description(#[from] DescriptionError),
    /// The model file cannot be written.
    #[error(transparent)]
    Export(#[from] ExportError),
}
