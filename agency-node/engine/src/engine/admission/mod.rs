//! Whether the node accepts, defers or refuses a job that the aggregator offers.

pub(crate) mod deferral;
pub(crate) mod offer;
pub(crate) mod postponed;
pub(crate) mod precedence;
pub(crate) mod refusals;
mod room;
pub(crate) mod unread;
