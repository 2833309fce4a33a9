//! What a job's rounds compute: the plan that every party derives from a manifest, the model's state, and the deterministic
//! update of that state from a round's sum (the server step), which each node recomputes.
//!
//! What a job asks for is in `tributary-job-spec`, whose modules this crate re-exports. Neither uses sockets, clocks, files
//! or databases. The modules are layered, and each uses only those before it:
//!
//! 1. `trees` and `model`, then `evaluation`, `calibration` and `fairness`: the shared state, and the computations on sums.
//! 2. `plan`, then `round_kinds`: a job's public parameters, and how each kind of round is planned and applied.
//! 3. `job`, `source`: what the other crates work with.
//!
//! `stored` has the wording of earlier manifest versions.

pub mod calibration;
pub mod evaluation;
pub mod extensions;
pub mod fairness;
mod job;
pub mod model;
pub mod plan;
mod round_kinds;
pub mod source;
#[cfg(test)]
mod spec_tests;
mod stored;
pub mod trees;
pub mod vectors;

use tributary_job_spec::{arithmetic, data, operation};
use tributary_settings::serde_defaults;

pub use family::layout::ParameterLayout;
pub use family::layout::personal::Personal;
pub use job::remainder::continue_without;
pub use job::start::compared::{describe_compared, for_compared_model, pin_compared};
pub use job::start::{
    Predecessor, StartError, StartModel, check_continuation, have_same_tokenizer,
    start_from_certificate,
};
pub use job::{Job, OutdatedJob, RunnableJob, SpooledState, StepError, json};
pub use manifest::{JobHash, Manifest, RosterEntry, Start};
pub use model::centring::{Centre, Centring};
pub use model::history::Evaluations;
pub use model::label_scale::{LabelRange, LabelScale};
pub use model::state::encoding::EncodedState;
pub use model::state::{ModelState, Normalisation};
pub use plan::attempt::{AttemptKind, AttemptPlan, Summands};
pub use plan::{Measurement, Operation, OperationPlan, Placement, Plan, PlanError};
pub use round_kinds::{DeclaredCounts, EvaluationPoint, ModelSelection, RowChecks};
pub use spec::schedule::Schedule;
pub use spec::slot::{MAX_WAITING_QUERIES, Slot};
pub use spec::{JobSpec, WrittenJob, card};
pub use tributary_analysis_rounds as analyses;
pub use tributary_analysis_rounds::account;
pub use tributary_dp::{Wording, sum};
pub use tributary_job_spec::{family, manifest, period, spec, version};
pub use tributary_ledger::canonical_json;
pub use tributary_query as query;
pub use version::Version;
