//! Statistical analyses that run as a fixed number of rounds of noisy sums.
//!
//! A [`Method`] defines what one privacy unit (a record, or a person's records) adds to each round, given the sums of
//! the earlier rounds. [`sum_units`] enforces the sensitivity, so a mistake in a method can spoil a result but not the
//! privacy guarantee.
//!
//! From the published sums of the earlier rounds, every party must derive the same computation for the next round, bit
//! for bit. The methods therefore use only `+ - * /`, `sqrt` and the `libm` crate, in a fixed order. The crate is independent
//! of files, noise, keys and jobs.

pub mod account;
mod analysis;
mod contribution;
pub mod derived;
pub mod descriptive;
pub mod distributions;
pub mod isotonic;
pub mod linear_algebra;
pub mod marginals;
mod method;
pub mod regression;
mod stored;
pub mod subgroups;
mod table;
mod variable;
mod weight_floor;

pub use analysis::Analysis;
pub use contribution::{Contribution, RoundProgram, RoundSum, Sensitivity, sum_round, sum_units};
pub use method::{AnalysisError, Context, Method, PublishedSum, Shape};
pub use stored::Methods;
pub use table::{Table, Unit};
pub use variable::{Variable, VariableKind};
