//! Computation on an agency's own records: gradients clipped per record or person, predictions and metrics.
//!
//! This crate depends on datasets and job types, but not on file formats, networking, protocols, noise or budgets.
//! `tributary-data` reads the records. The [`Trainer`] trait hides the tensor library, and `tests/conformance` tests
//! the contract that every implementation must meet.

pub mod alone;
pub mod batch;
pub mod boosting;
pub mod built_in;
pub mod cache;
pub mod checkpoint;
pub mod compute;
pub mod decoding;
mod error;
mod explainable;
pub mod generation;
pub mod local;
pub mod numerics;
pub mod positions;
pub mod remote;
pub mod scoring;
mod selected_units;
pub mod survival;
pub mod trainer;
pub mod trainers;
pub mod trees;

pub use batch::{Batch, MICROBATCH, Rows};
pub use built_in::{BuiltInTrainer, LastLayer};
pub use compute::Compute;
pub use explainable::ExplainableModel;
pub use numerics::float_error::{
    document_float_error, float_error, table_float_error, unit_float_error,
};
pub use numerics::mlp::MlpShape;
pub use numerics::target::Target;
pub use scoring::evaluation::{Evaluation, evaluate};
pub use selected_units::SelectedUnits;
pub use survival::cox::CoxTrainer;
pub use trainer::{Batches, ClippedSum, EventLosses, TokenLosses, Trainer, TrainerError};
pub use trainers::TrainerKind;
pub use trees::TreesTrainer;
