//! A federation of virtual agencies in one process: their [`tables`], the [`conditions`] of a run, and its [`rounds`].
//!
//! The aggregator's coordinator and the nodes' engines, which are the daemons' own state machines, run here without a
//! network, a clock or a database. A run leaves the same [`evidence`] that the aggregator exports. This crate must stay
//! independent of scenario files, results and reports.

pub mod conditions;
pub mod draws;
pub mod error;
pub mod evidence;
pub mod integer_arguments;
pub mod parallel;
pub mod python;
pub mod query;
pub mod result_key;
pub mod rounds;
pub mod secagg;
pub mod tables;
pub mod trainers;

pub use error::SimulationError;
