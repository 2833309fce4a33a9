//! Assessment of trained models: non-federated baselines, calibration, feature effects, and personalised models.
//!
//! This crate must not depend on the crates that produce run summaries or reports.

pub mod baselines;
pub mod calibration;
pub mod effects;
pub mod parameters;
pub mod personal;
