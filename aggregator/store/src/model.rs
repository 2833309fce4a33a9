//! Rows and errors of the store, free of any database's types.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::failure_cause::FailureCause;

/// Valid certificates that one member may have at a time.
pub const MAX_VALID: i64 = 16;

/// What an agency said it takes part with in a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSource {
    /// The agency.
    pub agency: String,
    /// The text.
    pub text: String,
}

/// An enrolled agency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agency {
    /// Name.
    pub name: String,
    /// Ed25519 key of its protocol messages.
    pub signing_key: [u8; 32],
    /// When it enrolled last, Unix seconds.
    pub enrolled_at: i64,
    /// When it was revoked, if it was.
    pub revoked_at: Option<i64>,
}

/// A person with a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Person {
    /// Role and name, `researcher/ada`.
    pub member: String,
    /// When the person enrolled last, Unix seconds.
    pub enrolled_at: i64,
    /// When the person was revoked, if so.
    pub revoked_at: Option<i64>,
}

/// A certificate that is to be handed out, or was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewCertificate {
    /// Whose it is.
    pub member: String,
    /// Serial number, hexadecimal.
    pub serial: String,
    /// SHA-256 over the public key.
    pub key: [u8; 32],
    /// Fingerprint of the authority, or the word `foreign`.
    pub issuer: String,
    /// Serial number of the certificate with which it was renewed.
    pub renewed_from: Option<String>,
    /// When it ends, Unix seconds.
    pub ends_at: i64,
}

/// A certificate as the store knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// What it is.
    pub certificate: NewCertificate,
    /// When it was handed out or seen first, Unix seconds.
    pub issued_at: i64,
    /// When it was revoked, if it was.
    pub revoked_at: Option<i64>,
}

/// Which authorities a member says it trusts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedAuthorities {
    /// The member.
    pub member: String,
    /// Fingerprints, separated by spaces.
    pub authorities: String,
    /// When it said so, Unix seconds.
    pub said_at: i64,
}

/// What is refused at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RevokedIdentities {
    /// Members that are revoked.
    pub members: Vec<String>,
    /// Keys of certificates that are revoked and have not ended.
    pub keys: Vec<[u8; 32]>,
    /// When each member enrolled last, Unix seconds.
    pub enrolled: Vec<(String, i64)>,
    /// People of whom a certificate was revoked since then, each with when that was last, Unix seconds.
    pub signed_out: Vec<(String, i64)>,
}

/// Where a job stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// Submitted; waits for its agencies or for an earlier job.
    Waiting,
    /// Its manifest is fixed and rounds run.
    Training,
    /// All rounds are certified.
    Done,
    /// Stopped; the reason says why.
    Failed,
}

/// A job as the store knows it.
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// Identifier given at submission.
    pub id: String,
    /// The specification's name.
    pub name: String,
    /// The specification's text.
    pub specification: String,
    /// When it was submitted, Unix seconds.
    pub submitted_at: i64,
    /// Who submitted it: role and name, or the word `local`.
    pub submitter: String,
    /// The job from whose model it goes on.
    pub from_job: Option<String>,
    /// Where it stands.
    pub state: JobState,
    /// Why it failed, or what is waited for.
    pub reason: String,
    /// The typed form of `reason`, as JSON; `None` if older software wrote the row.
    pub reason_code: Option<String>,
    /// Progress as JSON, for `status`.
    pub progress: String,
    /// The fixed manifest in canonical form.
    pub manifest: Option<String>,
    /// What the coordinator needs to go on after a restart.
    pub snapshot: Option<Vec<u8>>,
    /// A summary, as JSON, if its record, sums and model were moved to an archive.
    pub archive: Option<String>,
}

/// A certified state as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertifiedState<V = Vec<u8>> {
    /// The round it is the result of.
    pub round: u32,
    /// Its bytes.
    pub bytes: V,
    /// The certificate that carries its hash.
    pub certificate: Vec<u8>,
}

/// One step of a job. `None` and empty leave what is there. `V` holds the values that are as large as the model.
#[derive(Debug, Clone, PartialEq)]
pub struct Commit<V = Vec<u8>> {
    /// Stored only while the job is in this term: see [`Store::claim`](crate::Store::claim).
    pub term: Option<i64>,
    /// New state and reason.
    pub state: Option<(JobState, String)>,
    /// The typed reason that belongs to `state`, as JSON. It is replaced whenever the reason is.
    pub reason_code: Option<String>,
    /// New progress JSON.
    pub progress: Option<String>,
    /// The manifest, once.
    pub manifest: Option<String>,
    /// The coordinator's snapshot.
    pub snapshot: Option<Vec<u8>>,
    /// Record lines to append: sequence and line. A sequence that exists is an error.
    pub record: Vec<(u64, String)>,
    /// A published sum.
    pub sum: Option<(u32, V)>,
    /// The newest certified state.
    pub certified: Option<CertifiedState<V>>,
    /// What agencies have said since the last step that they take part with.
    pub sources: Vec<StoredSource>,
}

impl<V> Default for Commit<V> {
    fn default() -> Self {
        let (state, reason_code, progress, manifest, snapshot) = Default::default();
        let (record, sum, certified, sources) = Default::default();
        Self {
            term: None,
            state,
            reason_code,
            progress,
            manifest,
            snapshot,
            record,
            sum,
            certified,
            sources,
        }
    }
}

/// Why a token enrols nobody.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefusal {
    /// Never issued here, or void since the member was revoked.
    #[error(
        "the token is unknown to this aggregator, or void because its member was revoked; ask the operator for a new one"
    )]
    Unknown,
    /// Somebody enrolled with it before.
    #[error("the token has been used already; ask the operator for a new one")]
    Used,
    /// Too late.
    #[error("the token has expired; ask the operator for a new one")]
    Expired,
    /// Another agency has that signing key.
    #[error("the signing key belongs to another agency; make a new one")]
    KeyTaken,
    /// There was a certificate of that key before.
    #[error("the key of the certificate request has been used before; make a new one")]
    KeyUsed,
}

/// Why no certificate is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CertificateRefusal {
    /// The member is not enrolled, or revoked.
    #[error("this member is not enrolled any more; ask the operator for a new token")]
    NotEnrolled,
    /// The certificate in use was revoked.
    #[error("the certificate is revoked; ask the operator for a new token")]
    Revoked,
    /// There was a certificate of that key before.
    #[error("the key of the certificate request has been used before; make a new one")]
    KeyUsed,
    /// More valid certificates than anybody needs.
    #[error(
        "this member has {} valid certificates already; wait until some have ended, or have \
             them revoked",
        MAX_VALID
    )]
    TooMany,
}

/// The database refused or failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// No such job.
    #[error("no job {0}; `aggregator job list` shows what there is")]
    UnknownJob(String),
    /// The member has no access any more.
    #[error("{0} has no access any more; nothing was changed")]
    Gone(String),
    /// The database.
    #[error("state database: {0}. {advice}", advice = FailureCause::of(.0).advice())]
    Database(sqlx::Error),
    /// The database, where it is known in which folder.
    #[error(
        "state database in {folder}: {error}. {advice}",
        folder = folder.display(),
        advice = FailureCause::of(error).advice()
    )]
    Folder {
        /// Where the file lies.
        folder: PathBuf,
        /// What SQLite says.
        error: sqlx::Error,
    },
    /// A server, or the way to it.
    #[error("{database}: {error}. {advice}", advice = cause.advice_for_server())]
    Server {
        /// Which one.
        database: String,
        /// What it is about.
        cause: FailureCause,
        /// What the server or the system says.
        error: String,
    },
    /// The connection ended while a transaction was being committed.
    #[error(
        "{database}: {error}, and no answer has come whether the change was stored. Look at that when the server is back"
    )]
    AnswerLost {
        /// Which one.
        database: String,
        /// What the server or the system says.
        error: String,
    },
    /// A step of a job that another process has taken since.
    #[error("job {0} belongs to another process now: nothing of this one is stored")]
    NotOwner(String),
    /// A row with that key is there already.
    #[error("state database: {0}. Nothing was changed")]
    Duplicate(String),
    /// A server's database to which nothing was written, or no whole copy.
    #[error(
        "{0} holds no state: check `database` under [store]. `aggregator store copy` moves a state there, `aggregator \
         backup restore` brings one back"
    )]
    NoState(String),
    /// A server's database that knows another signing key.
    #[error(
        "{0} holds the state of another federation: its signing key is not the one in this data directory. Give each \
         federation a database of its own, and every process of one the same keys"
    )]
    OtherFederation(String),
    /// The object store, or the way to it.
    #[error("object store {place}: {problem}")]
    Objects {
        /// Which one.
        place: String,
        /// What it is about.
        cause: FailureCause,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// An object that a row names is not there as it was written. Who needs it waits until it is.
    #[error(
        "object {object} {fault}. Nothing of it is used: put it back from an earlier version or a copy of the object \
         store. `aggregator store check` lists all that are lost"
    )]
    BadObject {
        /// Where it lies.
        object: String,
        /// What is wrong.
        fault: &'static str,
    },
    /// A database that cannot be used for what is asked.
    #[error("{database}: {problem}")]
    Unfit {
        /// Which one.
        database: String,
        /// Why not, and what to do.
        problem: String,
    },
    /// The schema is from a newer version or was tampered with.
    #[error("state database: {0}; was it written by a newer version?")]
    Migration(sqlx::migrate::MigrateError),
    /// A stored value is not what this software writes.
    #[error("state database: corrupt value in {0}")]
    Corrupt(&'static str),
    /// A large value cannot be read from where it lies until it is stored. Trying again would read the same.
    #[error(
        "a round cannot be read from its scratch file in the data directory: {0}. Nothing was changed: check the disk \
         and start the service again; the job goes on from its last stored round"
    )]
    Unreadable(std::io::Error),
}

// Said in full by the message: a source beside it would be said a second time.
impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        match error.as_database_error() {
            Some(said) if said.is_unique_violation() => Self::Duplicate(error.to_string()),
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
    /// What it is about.
    #[must_use]
    pub fn failure_cause(&self) -> FailureCause {
        match self {
            Self::Database(error) | Self::Folder { error, .. } => FailureCause::of(error),
            Self::Server { cause, .. } | Self::Objects { cause, .. } => *cause,
            Self::BadObject { .. } => FailureCause::Failing,
            Self::AnswerLost { .. } => FailureCause::Away,
            Self::Migration(_) | Self::Unreadable(_) => FailureCause::Damaged,
            Self::NoState(_) | Self::OtherFederation(_) | Self::Unfit { .. } => {
                FailureCause::Damaged
            }
            Self::UnknownJob(_)
            | Self::NotOwner(_)
            | Self::Duplicate(_)
            | Self::Gone(_)
            | Self::Corrupt(_) => FailureCause::Operation,
        }
    }

    /// The same error with the folder that the operator has to look after.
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
