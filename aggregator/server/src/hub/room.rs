//! Whether there is room for one more job: at each of its agencies, and on this machine.
//!
//! Knows no store and no session. Jobs are counted in the order of the queue, so that none is overtaken where it waits.

use std::collections::HashMap;
use std::num::{NonZeroU64, NonZeroUsize};

use tributary_job::MAX_WAITING_QUESTIONS;

/// What this machine has for jobs that train.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    jobs: usize,
    /// Bytes.
    memory: u64,
}

impl Limits {
    /// As `[capacity]` says it.
    pub fn of(jobs: Option<NonZeroUsize>, memory_mib: Option<NonZeroU64>) -> Self {
        let machine =
            || crate::machine_memory::machine_memory().map_or(u64::MAX, |bytes| bytes / 4 * 3);
        Self {
            jobs: jobs.map_or(16, NonZeroUsize::get),
            memory: memory_mib.map_or_else(machine, |mib| mib.get().saturating_mul(1 << 20)),
        }
    }
}

/// A job, as far as it takes room.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand<'a> {
    pub(super) id: &'a str,
    pub(super) agencies: &'a [String],
    pub(super) is_question: bool,
    /// Bytes; `None` until it has begun, where nobody had to know before.
    pub(super) memory: Option<u64>,
}

/// What is taken.
pub(super) struct Room<'a> {
    limits: Limits,
    training: Vec<Demand<'a>>,
    /// Jobs by agency and by whether they are questions.
    at: HashMap<(&'a str, bool), Vec<&'a str>>,
    /// The first that waits for this machine.
    next: Option<&'a str>,
}

impl<'a> Room<'a> {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, training: Vec::new(), at: HashMap::new(), next: None }
    }

    /// Counts a job that has begun.
    pub(super) fn take(&mut self, job: Demand<'a>) {
        self.take_at_agencies(job);
        if !job.is_question {
            self.training.push(job);
        }
    }

    /// Whether a job may begin when it is its turn, or what it waits for. `takes` says how many training jobs an agency's
    /// node holds at once.
    pub(super) fn admit(
        &mut self,
        job: Demand<'a>,
        takes: impl Fn(&str) -> usize,
    ) -> Result<(), String> {
        let at_agencies = job.agencies.iter().find_map(|agency| {
            let most = if job.is_question { MAX_WAITING_QUESTIONS + 1 } else { takes(agency) };
            let held = self.at.get(&(agency.as_str(), job.is_question))?;
            let first = held.first().filter(|_| held.len() >= most)?;
            Some(format!("job {first} runs first: {agency} takes {most} at a time"))
        });
        // Questions begin one after the other, and count from then on.
        if job.is_question {
            return at_agencies.map_or(Ok(()), Err);
        }
        self.take_at_agencies(job);
        if let Some(reason) = at_agencies {
            return Err(reason);
        }
        if let Some(reason) = self.lacks_here(job) {
            self.next.get_or_insert(job.id);
            return Err(reason);
        }
        self.training.push(job);
        Ok(())
    }

    fn lacks_here(&self, job: Demand<'a>) -> Option<String> {
        let (first, Limits { jobs, memory }) = (self.training.first()?.id, self.limits);
        if self.training.len() >= jobs {
            return Some(format!(
                "job {first} runs first: {jobs} train at a time (`capacity.jobs`)"
            ));
        }
        if let Some(next) = self.next {
            return Some(format!("job {next} runs first"));
        }
        let mut needed = 0_u64;
        for other in self.training.iter().chain([&job]) {
            let Some(bytes) = other.memory else { return Some(format!("job {first} runs first")) };
            needed = needed.saturating_add(bytes);
        }
        let (needed_mib, mib) = (needed.div_ceil(1 << 20), memory >> 20);
        (needed > memory).then(|| {
            format!(
                "job {first} runs first: with the jobs that train it would take {needed_mib} MiB of memory, and there are \
                 {mib} (`capacity.memory_mib`)"
            )
        })
    }

    fn take_at_agencies(&mut self, job: Demand<'a>) {
        for agency in job.agencies {
            self.at.entry((agency, job.is_question)).or_default().push(job.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What each of these training jobs is told, in order: a name, its agencies as letters, and MiB. Agency `b` takes two.
    fn told(jobs: usize, all: &[(&str, &str, Option<u64>)]) -> Vec<String> {
        let rosters = all.iter().map(|job| job.1.chars().map(String::from).collect::<Vec<_>>());
        let rosters: Vec<_> = rosters.collect();
        let mut room = Room::new(Limits { jobs, memory: 100 << 20 });
        let mut told = Vec::new();
        for (&(id, _, mib), agencies) in all.iter().zip(&rosters) {
            let job = Demand { id, agencies, is_question: false, memory: mib.map(|mib| mib << 20) };
            let admitted = room.admit(job, |agency| 1 + usize::from(agency == "b"));
            told.push(admitted.err().unwrap_or_default());
        }
        told
    }

    #[test]
    fn a_node_is_offered_no_more_jobs_than_it_takes_and_none_overtakes_there() {
        let small = Some(1);
        let all = [("1", "ab", small), ("2", "bc", small), ("3", "bd", small), ("4", "d", small)];
        let expected = [
            "",
            "",
            "job 1 runs first: b takes 2 at a time",
            "job 3 runs first: d takes 1 at a time",
        ];
        assert_eq!(told(9, &all), expected);
    }

    #[test]
    fn jobs_begin_while_they_fit_and_one_alone_always_does() {
        assert_eq!(told(9, &[("1", "a", Some(500))]), [""]);
        let all = [("1", "a", Some(60)), ("2", "b", Some(40)), ("3", "c", Some(1))];
        assert!(told(9, &all)[2].contains("take 101 MiB of memory, and there are 100"));
        assert_eq!(told(1, &all)[1], "job 1 runs first: 1 train at a time (`capacity.jobs`)");
        // A large one is not kept waiting for ever by small ones behind it.
        let all = [("1", "a", Some(60)), ("2", "b", Some(50)), ("3", "c", Some(1))];
        assert_eq!(told(9, &all)[2], "job 2 runs first");
        assert_eq!(told(9, &[("1", "a", None), ("2", "b", Some(1))]), ["", "job 1 runs first"]);
    }
}
