//! Quality metrics of a model, and an agency's sums for evaluation and calibration rounds.

pub mod calibration;
pub mod classes;
pub mod concordance;
pub mod evaluation;
pub mod event_times;
pub mod gain;
pub mod metrics;
pub mod model_pair;
pub mod network;
pub mod network_targets;
pub mod numeric_targets;
mod paired;
pub mod parts;
pub mod per_record;
pub mod quality;
mod record_counts;
pub mod review;
pub mod tasks;
pub mod units;
