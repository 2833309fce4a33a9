//! The definition of a job: the specification that a researcher writes, the manifest that every party hashes and signs,
//! the derived plan, the model's layout and state, and the deterministic update of that state from a round's sum (the
//! server step), which each node recomputes.
//!
//! This crate uses no sockets, clocks, files or databases.

mod arithmetic;
pub mod calibration;
pub mod card;
pub mod catalogue;
pub mod evaluation;
pub mod fairness;
pub mod family;
mod job;
pub mod json;
pub mod manifest;
pub mod model;
mod operation;
pub mod plan;
pub mod query;
mod release;
mod serde_defaults;
pub mod source;
pub mod spec;
pub mod version;

pub use job::{Job, SpooledState, StepError};
pub use manifest::{JobHash, Manifest, RosterEntry, Start};
pub use model::history::Evaluations;
pub use model::label_scale::{LabelRange, LabelScale};
pub use model::layout::ParameterLayout;
pub use model::personal::Personal;
pub use model::start::{Predecessor, StartError, StartModel};
pub use model::state::{ModelState, Normalisation};
pub use plan::attempt::{AttemptKind, AttemptPlan, Summands};
pub use plan::slot::{MAX_WAITING_QUERIES, Slot};
pub use plan::{Operation, OperationPlan, Plan, PlanError};
pub use release::schedule::Schedule;
pub use release::{EvaluationPoint, ModelSelection};
pub use spec::JobSpec;
pub use tributary_analyses as analyses;
pub use tributary_dp::Wording;
pub use tributary_ledger::canonical_json;
pub use version::Version;
