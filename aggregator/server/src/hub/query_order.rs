//! Round-robin ordering of queries by submitter, so that one user's many queries do not delay other users.
//!
//! All queries share one order, whichever agencies they are sent to. The order is not persisted across restarts.

use std::collections::HashMap;

use tributary_store::QueuedJob;

/// The order in which each submitter's latest query started.
#[derive(Debug, Default)]
pub(super) struct QueryOrder {
    /// For each submitter, the value of `started_count` when their latest query started.
    last_start: HashMap<String, u64>,
    started_count: u64,
}

impl QueryOrder {
    /// Records that a query of `submitter` has started.
    pub(super) fn record_start(&mut self, submitter: &str) {
        self.started_count += 1;
        self.last_start.insert(submitter.to_owned(), self.started_count);
    }

    /// Sorts queries so that submitters with no started query come first, followed by those whose latest query started
    /// longest ago. Queries prioritised by an operator stay first, and jobs that are not queries keep their positions.
    pub(super) fn sort(&self, queue: &mut [QueuedJob], is_query: impl Fn(&QueuedJob) -> bool) {
        let mut queries: Vec<QueuedJob> =
            queue.iter().filter(|job| is_query(job)).cloned().collect();
        queries.sort_by_key(|job| {
            if job.is_prioritised {
                (0, 0)
            } else {
                (1, self.last_start.get(&job.submitter).copied().unwrap_or(0))
            }
        });
        let query_positions = queue.iter_mut().filter(|job| is_query(job));
        query_positions.zip(queries).for_each(|(position, query)| *position = query);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_store::JobState;

    /// Returns the identifiers of the queued queries in the order in which they start. The identifier `job` denotes a
    /// training job; all other entries are queries.
    fn start_order(mut queue: Vec<QueuedJob>) -> Vec<String> {
        let (mut query_order, mut started) = (QueryOrder::default(), Vec::new());
        while !queue.is_empty() {
            query_order.sort(&mut queue, |job| job.id != "job");
            let next = queue.iter().position(|job| job.id != "job");
            let Some(next) = next else { break };
            let query = queue.remove(next);
            query_order.record_start(&query.submitter);
            started.push(query.id);
        }
        started
    }

    fn queued(id: &str, submitter: &str) -> QueuedJob {
        let (id, submitter) = (id.to_owned(), submitter.to_owned());
        QueuedJob {
            id,
            submitter,
            state: JobState::Waiting,
            held: false,
            is_prioritised: false,
            position: 0,
            submitted_at: 0,
        }
    }

    #[test]
    fn queries_start_round_robin_by_submitter() {
        let queries_by = |person: &str, count: u32| -> Vec<QueuedJob> {
            (1..=count).map(|i| queued(&format!("{person}{i}"), person)).collect()
        };
        let mut queue = [
            queries_by("eve", 3),
            queries_by("mallory", 2),
            queries_by("ada", 1),
            queries_by("bob", 1),
        ]
        .concat();
        let expected = ["eve1", "mallory1", "ada1", "bob1", "eve2", "mallory2", "eve3"];
        assert_eq!(start_order(queue.clone()), expected);
        // Add a query that an operator has prioritised, and a training job.
        queue.insert(0, QueuedJob { is_prioritised: true, ..queued("urgent", "eve") });
        queue.insert(2, queued("job", "eve"));
        assert_eq!(start_order(queue.clone())[..3], ["urgent", "mallory1", "ada1"]);
        let mut query_order = QueryOrder::default();
        query_order.record_start("eve");
        query_order.sort(&mut queue, |job| job.id != "job");
        assert_eq!((queue[1].id.as_str(), queue[2].id.as_str()), ("mallory1", "job"));
    }
}
