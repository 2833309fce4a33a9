//! Round-robin ordering of queries by submitter, so that one user's many queries do not delay other users.
//!
//! The order is independent of agencies and is not persisted across restarts.

use std::collections::HashMap;

use tributary_store::QueuedJob;

/// The order in which each submitter's latest query started.
#[derive(Debug, Default)]
pub(super) struct QueryOrder {
    newest: HashMap<String, u64>,
    begun: u64,
}

impl QueryOrder {
    /// Records that a query of `submitter` has started.
    pub(super) fn record_start(&mut self, submitter: &str) {
        self.begun += 1;
        self.newest.insert(submitter.to_owned(), self.begun);
    }

    /// Sorts queries so that the least recently served submitter comes first. Queries prioritised by an operator stay
    /// first, and other jobs keep their positions.
    pub(super) fn sort(&self, queue: &mut [QueuedJob], is_query: impl Fn(&QueuedJob) -> bool) {
        let mut questions: Vec<QueuedJob> =
            queue.iter().filter(|job| is_query(job)).cloned().collect();
        questions.sort_by_key(|job| {
            if job.first {
                (0, 0)
            } else {
                (1, self.newest.get(&job.submitter).copied().unwrap_or(0))
            }
        });
        let places = queue.iter_mut().filter(|job| is_query(job));
        places.zip(questions).for_each(|(place, question)| *place = question);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_store::JobState;

    /// Returns the identifiers of the queued queries in the order in which they start.
    fn order(mut queue: Vec<QueuedJob>) -> Vec<String> {
        let (mut askers, mut begun) = (QueryOrder::default(), Vec::new());
        while !queue.is_empty() {
            askers.sort(&mut queue, |job| job.id != "job");
            let next = queue.iter().position(|job| job.id != "job");
            let Some(next) = next else { break };
            let question = queue.remove(next);
            askers.record_start(&question.submitter);
            begun.push(question.id);
        }
        begun
    }

    fn queued(id: &str, submitter: &str) -> QueuedJob {
        let (id, submitter) = (id.to_owned(), submitter.to_owned());
        QueuedJob {
            id,
            submitter,
            state: JobState::Waiting,
            held: false,
            first: false,
            place: 0,
            submitted_at: 0,
        }
    }

    #[test]
    fn people_take_turns_however_many_questions_one_has() {
        let of = |person: &str, count: u32| -> Vec<QueuedJob> {
            (1..=count).map(|i| queued(&format!("{person}{i}"), person)).collect()
        };
        let mut queue = [of("eve", 3), of("mallory", 2), of("ada", 1), of("bob", 1)].concat();
        let expected = ["eve1", "mallory1", "ada1", "bob1", "eve2", "mallory2", "eve3"];
        assert_eq!(order(queue.clone()), expected);
        // Add a job that an operator has prioritised, and a training job.
        queue.insert(0, QueuedJob { first: true, ..queued("urgent", "eve") });
        queue.insert(2, queued("job", "eve"));
        assert_eq!(order(queue.clone())[..3], ["urgent", "mallory1", "ada1"]);
        let mut askers = QueryOrder::default();
        askers.record_start("eve");
        askers.sort(&mut queue, |job| job.id != "job");
        assert_eq!((queue[1].id.as_str(), queue[2].id.as_str()), ("mallory1", "job"));
    }
}
