//! The wire format between members and the aggregator: protobuf messages with their generated code, and
//! the validated domain types everything else works with.
//!
//! This is the only crate that depends on prost. It does no IO, and treats secure-aggregation frames, manifests and
//! certificates as opaque bytes. Every message is validated once, when it is converted to a domain type
//! ([`session::FromNode`], [`session::ToNode`], [`enrolment`], [`renewal`], [`control`]), so other crates never see a
//! value that breaks the wire format.

#![warn(clippy::indexing_slicing)]

mod capabilities;
pub mod control;
mod convert;
pub mod delivery;
pub mod enrolment;
mod error;
mod fields;
pub mod limits;
pub mod members;
pub mod names;
pub mod reasons;
pub mod renewal;
pub mod roster;
pub mod session;
pub mod summary;
pub mod text;
mod zero_copy;

pub use capabilities::{Capabilities, Capability};
pub use error::WireError;
pub use members::{Member, Role};
pub use names::{AgencyName, DatasetName, PersonName};
pub use text::Text;

/// The version of the session protocol. It equals the version of the secure-aggregation frames that sessions carry, and
/// is raised with it. A peer with a different version is refused with a message that states both versions.
pub const PROTOCOL_VERSION: u32 = 3;

/// Generated from `proto/tributary.proto` by the program in `generate/`; never edited by hand.
#[allow(missing_docs, unused_qualifications, clippy::all)]
pub mod v1 {
    include!("gen/tributary.v1.rs");
}
