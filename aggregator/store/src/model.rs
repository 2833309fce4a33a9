//! The store's row and error types.
//!
//! A *member* is an agency or a user. A user's member name includes the role, as in `researcher/ada`.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::failure_cause::FailureCause;

/// Maximum number of valid certificates that one member may hold at a time.
pub const MAX_VALID_CERTIFICATES: i64 = 16;

/// An agency's source statement: its signed declaration of the dataset that it uses in a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSource {
    /// The agency.
    pub agency: String,
    /// The signed statement as JSON.
    pub text: String,
}

/// An enrolled agency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agency {
    /// The agency's name.
    pub name: String,
    /// The Ed25519 public key that verifies the agency's protocol messages.
    pub signing_key: [u8; 32],
    /// Time of the latest enrolment, in Unix seconds.
    pub enrolled_at: i64,
    /// Time of revocation in Unix seconds, if the agency is revoked.
    pub revoked_at: Option<i64>,
}

/// A person with a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Person {
    /// The role and name, as in `researcher/ada`.
    pub member: String,
    /// Time of the latest enrolment, in Unix seconds.
    pub enrolled_at: i64,
    /// Time of revocation in Unix seconds, if the person is revoked.
    pub revoked_at: Option<i64>,
}

/// A certificate to be stored: either one that is about to be issued, or one from an agency's own certificate authority
/// that a member has presented.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewCertificate {
    /// The member who holds the certificate.
    pub member: String,
    /// Serial number, hexadecimal.
    pub serial: String,
    /// SHA-256 over the public key.
    pub key: [u8; 32],
    /// Fingerprint of the issuing certificate authority, or `foreign` for an agency's own authority.
    pub issuer: String,
    /// Serial number of the certificate that this one renews, which authenticated the renewal request.
    pub renewed_from: Option<String>,
    /// Expiry time, in Unix seconds.
    pub ends_at: i64,
}

/// A stored certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The certificate's details.
    pub certificate: NewCertificate,
    /// When it was issued or first seen, in Unix seconds.
    pub issued_at: i64,
    /// Time of revocation in Unix seconds, if the certificate is revoked.
    pub revoked_at: Option<i64>,
}

/// The certificate authorities that a member reports trusting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedAuthorities {
    /// The member.
    pub member: String,
    /// The authorities' fingerprints, separated by spaces.
    pub authorities: String,
    /// Time of the report, in Unix seconds.
    pub reported_at: i64,
}

/// A snapshot of all revocations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RevokedIdentities {
    /// Members that are revoked.
    pub members: Vec<String>,
    /// SHA-256 hashes of the public keys of revoked certificates that have not expired.
    pub keys: Vec<[u8; 32]>,
    /// Time of each member's latest enrolment, in Unix seconds.
    pub enrolled: Vec<(String, i64)>,
    /// Users with a certificate revoked since their last enrolment, and the latest revocation time in Unix seconds.
    pub signed_out: Vec<(String, i64)>,
}

/// A job's lifecycle state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// The job is submitted, and waits for its agencies or for an earlier job.
    Waiting,
    /// The job has started: its manifest is fixed and its rounds run. Queries use this state too.
    Training,
    /// All rounds are certified.
    Done,
    /// The job ended before completion, for the stored reason.
    Failed,
}

/// A stored job.
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// The identifier that was assigned at submission.
    pub id: String,
    /// The `name` setting of the job file.
    pub name: String,
    /// The specification's text.
    pub specification: String,
    /// When it was submitted, Unix seconds.
    pub submitted_at: i64,
    /// The submitter's role and name, or `local` for a command on the aggregator's own machine.
    pub submitter: String,
    /// The job whose model this job continues training.
    pub from_job: Option<String>,
    /// The lifecycle state.
    pub state: JobState,
    /// The reason why the job failed or is waiting.
    pub reason: String,
    /// The typed form of `reason`, as JSON; `None` if older software wrote the row.
    pub reason_code: Option<String>,
    /// Progress as JSON, for the job's status display.
    pub progress: String,
    /// The fixed manifest in canonical form.
    pub manifest: Option<String>,
    /// The coordinator's snapshot, for resuming after a restart.
    pub snapshot: Option<Vec<u8>>,
    /// A summary of the job as JSON, if its job log, sums and model were moved to an archive.
    pub archive: Option<String>,
}

/// A model state that a quorum of agencies has signed, as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertifiedState<V = Vec<u8>> {
    /// The round that produced the state.
    pub round: u32,
    /// The serialised state.
    pub bytes: V,
    /// The round certificate, which contains the state's hash.
    pub certificate: Vec<u8>,
}

/// A batch of changes to one job, which are committed together. `None` and empty fields leave stored values unchanged.
/// `V` is the type of model-sized values.
#[derive(Debug, Clone, PartialEq)]
pub struct Commit<V = Vec<u8>> {
    /// The writer's ownership term (fencing token). The commit succeeds only while the job is in this term: see
    /// [`Store::claim_job`](crate::Store::claim_job).
    pub term: Option<i64>,
    /// The job's new lifecycle state, and the reason why the job failed or is waiting.
    pub state: Option<(JobState, String)>,
    /// The typed reason that belongs to `state`, as JSON. Whenever the stored reason is replaced, this value (even
    /// `None`) replaces the stored typed reason.
    pub reason_code: Option<String>,
    /// New progress JSON.
    pub progress: Option<String>,
    /// The manifest, which is set only when the job starts.
    pub manifest: Option<String>,
    /// The coordinator's snapshot.
    pub snapshot: Option<Vec<u8>>,
    /// Job log entries to append, as sequence number and line. An existing sequence number is an error.
    pub log_entries: Vec<(u64, String)>,
    /// A round's number and its published sum.
    pub sum: Option<(u32, V)>,
    /// Whether to put the job on hold.
    pub holds: bool,
    /// Further sums by round, which are small enough for one row each.
    pub small_sums: Vec<(u32, Vec<u8>)>,
    /// The newest certified model state.
    pub certified: Option<CertifiedState<V>>,
    /// Source statements received since the last commit.
    pub sources: Vec<StoredSource>,
}

impl<V> Default for Commit<V> {
    fn default() -> Self {
        let (state, reason_code, progress, manifest, snapshot) = Default::default();
        let (log_entries, sum, certified, sources) = Default::default();
        Self {
            term: None,
            state,
            reason_code,
            progress,
            manifest,
            snapshot,
            log_entries,
            sum,
            small_sums: Vec::new(),
            holds: false,
            certified,
            sources,
        }
    }
}

/// The reason why an enrolment token is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefusal {
    /// This aggregator never issued the token, or the token's member has been revoked.
    #[error(
        "the token is unknown to this aggregator, or void because its member was revoked; ask the operator for a new one"
    )]
    Unknown,
    /// The token was already used.
    #[error("the token has been used already; ask the operator for a new one")]
    Used,
    /// The token has expired.
    #[error("the token has expired; ask the operator for a new one")]
    Expired,
    /// Another agency has that signing key.
    #[error("the signing key belongs to another agency; generate a new key")]
    KeyTaken,
    /// A certificate was already issued for this key.
    #[error("the key of the certificate request has been used before; generate a new key")]
    KeyUsed,
}

/// The reason why a certificate renewal is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CertificateRefusal {
    /// The member is not enrolled, or revoked.
    #[error("this member is no longer enrolled; ask the operator for a new token")]
    NotEnrolled,
    /// The certificate that authenticated the renewal request was revoked.
    #[error("the certificate is revoked; ask the operator for a new token")]
    Revoked,
    /// A certificate was already issued for this key.
    #[error("the key of the certificate request has been used before; generate a new key")]
    KeyUsed,
    /// The member has the maximum number of valid certificates.
    #[error(
        "this member has {} valid certificates already; wait until some have expired, or have them revoked",
        MAX_VALID_CERTIFICATES
    )]
    TooMany,
}

/// An error of the database or the object store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// No such job.
    #[error("no job {0}; `tributary job list` shows all jobs")]
    UnknownJob(String),
    /// The member has no access any more.
    #[error("{0} no longer has access; nothing was changed")]
    MemberRevoked(String),
    /// An SQLite error.
    #[error("state database: {0}. {advice}", advice = FailureCause::from_sqlite(.0).advice())]
    Database(sqlx::Error),
    /// An SQLite error, with the database's directory.
    #[error(
        "state database in {folder}: {error}. {advice}",
        folder = folder.display(),
        advice = FailureCause::from_sqlite(error).advice()
    )]
    Folder {
        /// The directory of the database file.
        folder: PathBuf,
        /// SQLite's error.
        error: sqlx::Error,
    },
    /// A PostgreSQL or network error.
    #[error("{database}: {error}. {advice}", advice = cause.advice_for_server())]
    Server {
        /// The database's display name.
        database: String,
        /// The cause of the failure.
        cause: FailureCause,
        /// The server's or operating system's message.
        error: String,
    },
    /// The connection ended while a transaction was being committed.
    #[error(
        "{database}: {error}, and it is unknown whether the change was stored. Check this when the server is reachable again"
    )]
    CommitUnconfirmed {
        /// The database's display name.
        database: String,
        /// The server's or operating system's message.
        error: String,
    },
    /// A write to a job that another process has since claimed.
    #[error("job {0} belongs to another process now: this process stores nothing for it")]
    NotOwner(String),
    /// A row with the same key already exists.
    #[error("state database: {0}. Nothing was changed")]
    Duplicate(String),
    /// The PostgreSQL database is empty, or a copy into it did not finish.
    #[error(
        "{0} holds no state: check `database` under [store]. `tributary aggregator store copy` copies an existing state into \
         it, and `tributary aggregator backup restore` restores a backup"
    )]
    NoState(String),
    /// The PostgreSQL database holds the state of an aggregator with a different signing key.
    #[error(
        "{0} holds the state of another federation: its signing key is not the one in this data directory. Give each \
         federation a database of its own, and give all processes of a federation the same keys"
    )]
    OtherFederation(String),
    /// An object store or network error.
    #[error("object store {place}: {problem}")]
    Objects {
        /// The object store's location.
        place: String,
        /// The cause of the failure.
        cause: FailureCause,
        /// The problem and its remedy.
        problem: String,
    },
    /// A referenced object is missing or changed. Jobs that need it wait until it is restored.
    #[error(
        "object {object} {fault}. The object cannot be used: restore it from an earlier version or a copy of the \
         object store. `tributary aggregator store check` lists all lost objects"
    )]
    BadObject {
        /// The object's location.
        object: String,
        /// A description of the fault.
        fault: &'static str,
    },
    /// The database is unsuitable for the operation.
    #[error("{database}: {problem}")]
    Unsuitable {
        /// The database's display name.
        database: String,
        /// The problem and its remedy.
        problem: String,
    },
    /// The schema was written by a newer version of this software or was tampered with.
    #[error("state database: {0}; was it written by a newer version?")]
    Migration(sqlx::migrate::MigrateError),
    /// A stored value is not what this software writes.
    #[error("state database: corrupt value in {0}")]
    Corrupt(&'static str),
    /// Another connection prevented the write-ahead log checkpoint that makes a copied SQLite file self-contained.
    #[error(
        "another process is using the copy of the state database: stop that process and try again"
    )]
    CopyInUse,
    /// The random number generator failed.
    #[error("the operating system's random number generator failed")]
    Randomness,
    /// A large value cannot be read from its scratch file. A retry would not help.
    #[error(
        "a round cannot be read from its scratch file in the data directory: {0}. Nothing was changed: check the \
         disk and start the service again; the job resumes from its last stored round"
    )]
    Unreadable(std::io::Error),
}

// The message includes the cause, so setting `source` would print it twice.
impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        match error.as_database_error() {
            Some(database_error) if database_error.is_unique_violation() => {
                Self::Duplicate(error.to_string())
            }
            _ => Self::Database(error),
        }
    }
}

impl From<sqlx::migrate::MigrateError> for StoreError {
    fn from(error: sqlx::migrate::MigrateError) -> Self {
        Self::Migration(error)
    }
}

impl StoreError {
    /// Returns the cause of the failure.
    #[must_use]
    pub fn failure_cause(&self) -> FailureCause {
        match self {
            Self::Database(error) | Self::Folder { error, .. } => FailureCause::from_sqlite(error),
            Self::Server { cause, .. } | Self::Objects { cause, .. } => *cause,
            Self::BadObject { .. } => FailureCause::Io,
            Self::CommitUnconfirmed { .. } => FailureCause::Unreachable,
            Self::Migration(_) | Self::Unreadable(_) => FailureCause::Damaged,
            Self::NoState(_) | Self::OtherFederation(_) | Self::Unsuitable { .. } => {
                FailureCause::Damaged
            }
            Self::UnknownJob(_)
            | Self::NotOwner(_)
            | Self::Duplicate(_)
            | Self::MemberRevoked(_)
            | Self::CopyInUse
            | Self::Randomness
            | Self::Corrupt(_) => FailureCause::Operation,
        }
    }

    /// Adds the database's directory to an SQLite error.
    pub(crate) fn in_folder(self, folder: &Path) -> Self {
        match self {
            Self::Database(error) => Self::Folder { folder: folder.to_owned(), error },
            other => other,
        }
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Waiting => "waiting",
            Self::Training => "training",
            Self::Done => "done",
            Self::Failed => "failed",
        })
    }
}

impl std::str::FromStr for JobState {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        [Self::Waiting, Self::Training, Self::Done, Self::Failed]
            .into_iter()
            .find(|s| s.to_string() == text)
            .ok_or(StoreError::Corrupt("job.state"))
    }
}
