//! Whose question comes next: people take turns, so that many questions of one keep nobody else's waiting.
//!
//! Knows no agencies. Nothing is kept over a restart.

use std::collections::HashMap;

use tributary_store::Queued;

/// Who has asked, and in which order their newest questions began.
#[derive(Debug, Default)]
pub(super) struct Askers {
    newest: HashMap<String, u64>,
    begun: u64,
}

impl Askers {
    /// A question of this person begins.
    pub(super) fn begins(&mut self, submitter: &str) {
        self.begun += 1;
        self.newest.insert(submitter.to_owned(), self.begun);
    }

    /// Puts questions of whoever was answered longest ago first. One that an operator has put first stays there, and
    /// other jobs keep their places.
    pub(super) fn sort(&self, queue: &mut [Queued], asks: impl Fn(&Queued) -> bool) {
        let mut questions: Vec<Queued> = queue.iter().filter(|job| asks(job)).cloned().collect();
        questions.sort_by_key(|job| match job.first {
            true => (0, 0),
            false => (1, self.newest.get(&job.submitter).copied().unwrap_or(0)),
        });
        let places = queue.iter_mut().filter(|job| asks(job));
        places.zip(questions).for_each(|(place, question)| *place = question);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_store::JobState;

    /// The order in which the questions of a queue begin that have a name, each after its person.
    fn order(mut queue: Vec<Queued>) -> Vec<String> {
        let (mut askers, mut begun) = (Askers::default(), Vec::new());
        while !queue.is_empty() {
            askers.sort(&mut queue, |job| job.id != "job");
            let next = queue.iter().position(|job| job.id != "job");
            let Some(next) = next else { break };
            let question = queue.remove(next);
            askers.begins(&question.submitter);
            begun.push(question.id);
        }
        begun
    }

    fn queued(id: &str, submitter: &str) -> Queued {
        let (id, submitter) = (id.to_owned(), submitter.to_owned());
        Queued {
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
        let of = |person: &str, count: u32| -> Vec<Queued> {
            (1..=count).map(|i| queued(&format!("{person}{i}"), person)).collect()
        };
        let mut queue = [of("eve", 3), of("mallory", 2), of("ada", 1), of("bob", 1)].concat();
        let expected = ["eve1", "mallory1", "ada1", "bob1", "eve2", "mallory2", "eve3"];
        assert_eq!(order(queue.clone()), expected);
        // What an operator has put first, and a job that trains.
        queue.insert(0, Queued { first: true, ..queued("urgent", "eve") });
        queue.insert(2, queued("job", "eve"));
        assert_eq!(order(queue.clone())[..3], ["urgent", "mallory1", "ada1"]);
        let mut askers = Askers::default();
        askers.begins("eve");
        askers.sort(&mut queue, |job| job.id != "job");
        assert_eq!((queue[1].id.as_str(), queue[2].id.as_str()), ("mallory1", "job"));
    }
}
