//! Job slots. A slot is a node's or the aggregator's capacity to run one job at a time. Training takes hours and a
//! query seconds, so they have separate slots, and a query is answered between two consecutive attempts (executions of
//! a round) of a training job.

use crate::spec::JobSpec;

/// Maximum number of queries that wait for all their agencies to accept them, besides the query in the slot.
pub const MAX_WAITING_QUERIES: usize = 32;

/// Which of a party's slots a job takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Slot {
    /// A slot for training jobs.
    Training,
    /// The slot for queries.
    Query,
}

impl JobSpec {
    /// Returns the slot that the job occupies.
    #[must_use]
    pub fn slot(&self) -> Slot {
        if self.is_query() { Slot::Query } else { Slot::Training }
    }
}
