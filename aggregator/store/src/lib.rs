//! Durable state of the aggregator, in one SQLite file or in a PostgreSQL database.
//!
//! Each call of [`Store`] is one transaction: durable when it returns `Ok`, without effect when it returns `Err`. The
//! store keeps opaque bytes and text, and does not interpret rounds, manifests or logs. No other crate depends on the
//! storage backend.

pub mod access;
pub mod catalogue;
mod copy;
mod failure_cause;
pub mod jobs;
pub mod ledger_heads;
pub mod model;
pub mod notifications;
mod objects;
pub mod presence;
pub mod projects;
pub mod records;
mod schema;
mod sql;
mod store;
pub mod studies;
pub mod values;

pub use access::revoked_members::OrphanedWork;
pub use catalogue::{Offer, OfferedDataset, SignedCard};
pub use copy::{BackupIndex, CopySummary, Destination};
pub use failure_cause::FailureCause;
pub use jobs::origins::{ModelExport, StoredWithdrawal};
pub use jobs::outages::{Outage, OutageKind};
pub use jobs::owners::{Ownership, Process};
pub use jobs::queue::QueuedJob;
pub use jobs::topics::{ListedJob, Topic};
pub use ledger_heads::StoredLedgerHead;
pub use model::{
    Agency, Certificate, CertificateRefusal, CertifiedState, Commit, Job, JobState, NewCertificate,
    Person, RevokedIdentities, StoreError, StoredSource, TokenRefusal, TrustedAuthorities,
};
pub use objects::{BucketAccess, CredentialSource, Credentials, Encryption, Objects, WebIdentity};
pub use presence::ConnectedAgency;
pub use projects::StoredProject;
pub use records::pending_events::{JobStateRow, PendingEvent, UnloggedAnswer};
pub use sql::postgres::Server;
pub use store::Store;
pub use studies::{StoredAnswer, StoredStudy};
pub use values::object_rows::lost::LostObject;
pub use values::parts::LargeValue;
pub use values::piecewise::PiecewiseValue;

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod testing;
