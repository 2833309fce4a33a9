//! Secure aggregation as IO-free state machines.
//!
//! Nodes hold vectors of *lanes*, which are integers modulo `2^b`. The aggregator learns the sum over the survivors of
//! a round and nothing else, even if it and up to `C` nodes are malicious. `PROTOCOL.md` in this crate specifies the
//! protocol and defines the notation.
//!
//! ```text
//! epoch   NodeEpochHello -> NodeEpochPeers -> NodeEpochKem -> NodeEpoch     ServerEpoch
//! round   NodeRound::open -> handle / provide_vector / release_upload / acknowledge_result
//!                                                            ServerRound::open -> handle / deadline / ...
//! ```
//!
//! The crate is independent of networks, clocks, files, databases, models and privacy accounting. A state machine
//! consumes messages, and returns messages to send and requests that the caller must fulfil. The caller supplies the
//! randomness for mask seeds, Shamir coefficients and coins (random contributions to the communication graph), and the
//! storage for large values ([`Scratch`]). Key pairs and encapsulations use the cryptographic library's random number
//! generator.

#![warn(clippy::indexing_slicing)]

mod agreement;
mod codec;
mod context;
mod dealing;
mod digest;
mod evidence;
mod fault;
mod fips;
mod graph;
mod identity;
mod ids;
mod keys;
mod lanes;
pub mod mask;
pub mod messages;
mod node;
mod packing;
mod params;
mod roster;
mod secret;
mod server;
pub mod shamir;
mod spool;
mod sum;
mod vector;
mod workers;

pub use codec::{DecodeError, Limits};
pub use context::{RoundView, context};
pub use digest::{Digest, Hasher, HexError, hash};
pub use evidence::{Evidence, EvidenceError};
pub use fault::Fault;
pub use graph::Graph;
pub use identity::{Identity, IdentityError, Signature, VerifyingKey};
pub use ids::{NodeIndex, NodeSet, Party};
pub use lanes::Lanes;
pub use messages::{
    Abort, AbortReason, EpochStart, MAX_EPOCHS, MAX_RESTARTS, NodeMessage, ResultQc, RoundStart,
    ServerMessage,
};
pub use node::{
    MAX_STEPS_AHEAD, NodeConfig, NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers,
    NodeOutput, NodePhase, NodeRound, Upload,
};
pub use packing::LaneBits;
pub use params::{MAX_COMPLETE_GRAPH, MAX_ROSTER, ParameterError, Thresholds};
pub use roster::Roster;
pub use server::{EpochFacts, ServerConfig, ServerEpoch, ServerOutput, ServerPhase, ServerRound};
pub use spool::{Blob, Scratch, Spool};
pub use sum::PackedSum;
pub use vector::{Shape, VectorKind, vector_root};

/// Version of the protocol and of its byte format. It is included in every frame and covered by every signature.
pub const PROTOCOL_VERSION: u16 = 3;

/// Default number of concurrent uploads.
pub const DEFAULT_UPLOADS: std::num::NonZeroUsize = std::num::NonZeroUsize::MIN.saturating_add(3);

/// Number of lanes in one `MaskedChunk` or `SumChunk`. The last chunk of a vector may have fewer.
pub const CHUNK_LANES: usize = 65_536;
