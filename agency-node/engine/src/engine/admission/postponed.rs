//! Accepted queries that wait outside the node's query slot, for example for other agencies to accept them, while
//! another query occupies it. A query spends no privacy budget while it waits.
//!
//! The aggregator chooses the next query: the one for which it starts an attempt or a key agreement gets the node's
//! single query slot.

use crate::engine::Engine;

impl Engine {
    /// Returns whether an attempt of a query is running.
    pub(crate) fn is_answering_query(&self) -> bool {
        self.jobs.query.as_ref().is_some_and(|job| job.is_in_attempt())
    }

    /// Runs `act`. If `job` is a postponed query, it is swapped into the query slot for the duration of the call.
    pub(crate) fn with_job_in_slot(&mut self, job: &[u8; 32], act: impl FnOnce(&mut Self)) {
        let Some(index) = self.postponed_queries.iter().position(|other| other.hash() == *job)
        else {
            return act(self);
        };
        let query = self.postponed_queries.remove(index);
        let other = self.jobs.query.replace(query);
        act(self);
        let query = std::mem::replace(&mut self.jobs.query, other);
        self.postponed_queries.extend(query);
    }

    /// Moves a postponed query into the slot, unless an attempt of another query is running.
    pub(crate) fn activate_query(&mut self, job: &[u8; 32]) {
        let index = self.postponed_queries.iter().position(|other| other.hash() == *job);
        if let Some(index) = index.filter(|_| !self.is_answering_query()) {
            let query = self.postponed_queries.remove(index);
            self.postponed_queries.extend(self.jobs.query.replace(query));
        }
    }
}
