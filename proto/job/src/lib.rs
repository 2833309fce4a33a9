//! The definition of a job: the specification that a researcher writes, the manifest that every party hashes and signs,
//! the derived plan, the model's layout and state, and the deterministic update of that state from a round's sum (the
//! server step), which each node recomputes.
//!
//! This crate uses no sockets, clocks, files or databases. Its modules are layered, and each uses only those before it:
//!
//! 1. `operation`, `period`, `version`: kinds of round, periods, and the manifest version.
//! 2. `data`, then `family`: the `[data]` section and the model families. Queries are in `tributary-query`.
//! 3. `spec`, then `manifest`: the whole job file with its defaults and checks, and its signed form.
//! 4. `model`, then `evaluation`, `calibration` and `fairness`: the shared state, and the computations on sums.
//! 5. `plan`, then `round_kinds`: a job's public parameters, and how each kind of round is planned and applied.
//! 6. `job`, `source`: what the other crates work with.
//!
//! `stored` adds to these types the methods that describe earlier manifest versions.

mod arithmetic;
pub mod calibration;
mod data;
pub mod evaluation;
pub mod extensions;
pub mod fairness;
pub mod family;
mod job;
pub mod manifest;
pub mod model;
mod operation;
pub mod period;
pub mod plan;
mod round_kinds;
pub mod source;
pub mod spec;
mod stored;
pub mod vectors;
pub mod version;

use tributary_settings::{serde_defaults, validation};

pub use family::layout::ParameterLayout;
pub use family::layout::personal::Personal;
pub use job::start::{
    Predecessor, StartError, StartModel, check_continuation, have_same_tokenizer,
};
pub use job::{Job, OutdatedJob, RunnableJob, SpooledState, StepError, json};
pub use manifest::{JobHash, Manifest, RosterEntry, Start};
pub use model::centring::{Centre, Centring};
pub use model::history::Evaluations;
pub use model::label_scale::{LabelRange, LabelScale};
pub use model::state::encoding::EncodedState;
pub use model::state::{ModelState, Normalisation};
pub use plan::attempt::{AttemptKind, AttemptPlan, Summands};
pub use plan::slot::{MAX_WAITING_QUERIES, Slot};
pub use plan::{Measurement, Operation, OperationPlan, Placement, Plan, PlanError};
pub use round_kinds::{DeclaredCounts, EvaluationPoint, ModelSelection};
pub use spec::schedule::Schedule;
pub use spec::{JobSpec, WrittenJob, card};
pub use tributary_analysis_rounds as analyses;
pub use tributary_analysis_rounds::account;
pub use tributary_dp::{Wording, sum};
pub use tributary_ledger::canonical_json;
pub use tributary_query as query;
pub use version::Version;
