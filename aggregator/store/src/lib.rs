//! Durable state of the aggregator, in one SQLite file or in a PostgreSQL database.
//!
//! Each call of [`Store`] is one transaction: durable when it returns `Ok`, without effect when it returns `Err`. The store
//! keeps opaque bytes and text: it never sees what a round, a manifest or a record means. Nobody else knows where state lies.

pub mod accounts;
pub mod books;
pub mod catalogue;
pub mod codes;
mod commit;
mod copy;
mod excerpts;
mod failure_cause;
pub mod former;
mod identity;
mod jobs;
pub mod links;
mod members;
pub mod model;
mod object_rows;
mod objects;
pub mod occasions;
pub mod origins;
mod owners;
pub mod parts;
mod piecewise;
mod places;
pub mod presence;
pub mod projects;
pub mod queue;
mod records;
mod schema;
pub mod sessions;
mod sql;
mod store;
pub mod studies;
pub mod topics;

pub use books::StoredBook;
pub use catalogue::{Offer, Offered, SignedCard};
pub use copy::{Copied, Destination};
pub use failure_cause::FailureCause;
pub use former::Left;
pub use model::{
    Agency, Certificate, CertificateRefusal, CertifiedState, Commit, Job, JobState, NewCertificate,
    Person, RevokedIdentities, StoreError, StoredSource, TokenRefusal, TrustedAuthorities,
};
pub use objects::{BucketAccess, Credentials, Objects};
pub use occasions::{JobStanding, Occasion, UnnotedAnswer};
pub use origins::{ModelExport, StoredWithdrawal};
pub use owners::{Ownership, Process};
pub use parts::LargeValue;
pub use piecewise::PiecewiseValue;
pub use presence::Connected;
pub use projects::StoredProject;
pub use queue::Queued;
pub use sql::postgres::Server;
pub use store::Store;
pub use studies::{StoredAnswer, StoredStudy};
pub use topics::{ListedJob, Topic};

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod sign_in_tests;
#[cfg(test)]
mod testing;
