//! Admission control, which decides whether the node accepts, defers or refuses a job that the aggregator offers.

mod budget;
mod capacity;
pub(crate) mod deferral;
mod held_jobs;
pub(crate) mod offer;
mod placement;
pub(crate) mod postponed;
pub(crate) mod precedence;
pub(crate) mod rate_limit;
pub(crate) mod read_retry;
mod standing_set;
pub(crate) mod trial;
