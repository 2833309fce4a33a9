//! Proposes a dataset card from a table, and compares a table with its card.
//!
//! This is the only crate that infers what a column means from its cells. Its results describe the records, so they
//! never leave the agency. It must not depend on the node, the aggregator or the simulator.
//!
//! [`survey()`] reads a table into a [`Profile`] of each column, and [`Profile::propose`] describes the column by the
//! [`rules`]. Proposals for [`training`] also need the rows and persons of each value, which [`counts`] collects.

pub mod conformance;
pub mod counts;
mod lengths;
pub mod numbers;
mod proposal;
mod ranges;
pub mod rules;
mod survey;
pub mod training;
pub mod wording;

pub use self::lengths::{TextLengths, cell_text, count_characters};
pub use self::proposal::{Note, NoteTopic, Proposal, Proposals, propose_codebook};
pub use self::ranges::Ranges;
pub use self::survey::{DistinctLimits, Profile, Profiler, Survey, survey};
