//! Admission control: checks the capacity for another job at its agencies and on this machine.
//!
//! Jobs are counted in queue order, so that a later job cannot take the node slot or machine capacity for which an
//! earlier job waits. This module uses neither the state database nor the nodes' sessions.

use std::collections::HashMap;
use std::num::{NonZeroU64, NonZeroUsize};

use tributary_job::MAX_WAITING_QUERIES;

/// This machine's limits for training jobs.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    jobs: usize,
    /// Memory limit in bytes.
    memory: u64,
}

impl Limits {
    /// Creates the limits from the `[capacity]` settings. The defaults are 16 concurrent training jobs and three
    /// quarters of the machine's memory.
    pub fn new(jobs: Option<NonZeroUsize>, memory_mib: Option<NonZeroU64>) -> Self {
        let default_memory = || {
            let Some(bytes) = tributary_process::machine_memory() else {
                tracing::warn!(
                    "the machine's memory is unknown, so jobs are admitted whatever their size: set `capacity.memory_mib`, \
                     or let the service read /proc/meminfo (`ProcSubset=pid` of systemd hides it)"
                );
                return u64::MAX;
            };
            bytes / 4 * 3
        };
        Self {
            jobs: jobs.map_or(16, NonZeroUsize::get),
            memory: memory_mib.map_or_else(default_memory, |mib| mib.get().saturating_mul(1 << 20)),
        }
    }
}

/// The resources that a job needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResourceDemand<'a> {
    pub(super) id: &'a str,
    pub(super) agencies: &'a [String],
    pub(super) is_query: bool,
    /// Estimated memory in bytes; `None` if not estimated yet. A waiting job gets an estimate only if it would train
    /// concurrently with another job.
    pub(super) memory: Option<u64>,
}

/// The capacity in use.
pub(super) struct CapacityTracker<'a> {
    limits: Limits,
    training: Vec<ResourceDemand<'a>>,
    /// Jobs by agency and by whether they are queries.
    jobs_by_agency: HashMap<(&'a str, bool), Vec<&'a str>>,
    /// The first job that waits for this machine's capacity.
    first_waiting: Option<&'a str>,
}

impl<'a> CapacityTracker<'a> {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, training: Vec::new(), jobs_by_agency: HashMap::new(), first_waiting: None }
    }

    /// Reserves the resources of a job that has started.
    pub(super) fn reserve(&mut self, job: ResourceDemand<'a>) {
        self.reserve_at_agencies(job);
        if !job.is_query {
            self.training.push(job);
        }
    }

    /// Admits the next job of the queue, or returns the reason why it must wait. `training_slots` returns a node's
    /// maximum number of concurrent training jobs.
    pub(super) fn admit(
        &mut self,
        job: ResourceDemand<'a>,
        training_slots: impl Fn(&str) -> usize,
    ) -> Result<(), String> {
        let agency_shortage = job.agencies.iter().find_map(|agency| {
            // An agency may have one running query in addition to the waiting ones.
            let max_jobs =
                if job.is_query { MAX_WAITING_QUERIES + 1 } else { training_slots(agency) };
            let jobs_ahead = self.jobs_by_agency.get(&(agency.as_str(), job.is_query))?;
            let first = jobs_ahead.first().filter(|_| jobs_ahead.len() >= max_jobs)?;
            Some(format!(
                "job {first} runs first: {agency} has reached its concurrent job limit of {max_jobs}"
            ))
        });
        // A waiting query reserves no slot here. Queries start one at a time, and each occupies its agencies' query
        // slots only after it starts.
        if job.is_query {
            return agency_shortage.map_or(Ok(()), Err);
        }
        self.reserve_at_agencies(job);
        if let Some(reason) = agency_shortage {
            return Err(reason);
        }
        if let Some(reason) = self.local_shortage(job) {
            self.first_waiting.get_or_insert(job.id);
            return Err(reason);
        }
        self.training.push(job);
        Ok(())
    }

    /// Returns why this machine has no capacity for the training job, if it has none. A job that would train alone is
    /// always admitted.
    fn local_shortage(&self, job: ResourceDemand<'a>) -> Option<String> {
        let (first, Limits { jobs, memory }) = (self.training.first()?.id, self.limits);
        if self.training.len() >= jobs {
            return Some(format!(
                "job {first} runs first: concurrent training jobs are limited to {jobs} (`capacity.jobs`)"
            ));
        }
        if let Some(next) = self.first_waiting {
            return Some(format!("job {next} runs first"));
        }
        let mut needed = 0_u64;
        for other in self.training.iter().chain([&job]) {
            // Jobs train concurrently only if all of them have a memory estimate.
            let Some(bytes) = other.memory else { return Some(format!("job {first} runs first")) };
            needed = needed.saturating_add(bytes);
        }
        let (needed_mib, limit_mib) = (needed.div_ceil(1 << 20), memory >> 20);
        (needed > memory).then(|| {
            format!(
                "job {first} runs first: together with the running jobs, this job would need {needed_mib} MiB of \
                 memory, but the limit is {limit_mib} MiB (`capacity.memory_mib`)"
            )
        })
    }

    /// Reserves only a job's slots at its agencies.
    fn reserve_at_agencies(&mut self, job: ResourceDemand<'a>) {
        for agency in job.agencies {
            self.jobs_by_agency.entry((agency, job.is_query)).or_default().push(job.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the admission result of each training job, given as name, agencies (letters) and MiB. A result is the
    /// reason to wait, or empty for an admitted job. The machine allows `jobs` jobs and 100 MiB. Agency `b` has two
    /// slots, and the others have one.
    fn admission_results(jobs: usize, all: &[(&str, &str, Option<u64>)]) -> Vec<String> {
        let rosters = all.iter().map(|job| job.1.chars().map(String::from).collect::<Vec<_>>());
        let rosters: Vec<_> = rosters.collect();
        let mut tracker = CapacityTracker::new(Limits { jobs, memory: 100 << 20 });
        let mut results = Vec::new();
        for (&(id, _, mib), agencies) in all.iter().zip(&rosters) {
            let job =
                ResourceDemand { id, agencies, is_query: false, memory: mib.map(|mib| mib << 20) };
            let admitted = tracker.admit(job, |agency| 1 + usize::from(agency == "b"));
            results.push(admitted.err().unwrap_or_default());
        }
        results
    }

    #[test]
    fn admission_respects_node_slots_and_queue_order() {
        let small = Some(1);
        let all = [("1", "ab", small), ("2", "bc", small), ("3", "bd", small), ("4", "d", small)];
        let expected = [
            "",
            "",
            "job 1 runs first: b has reached its concurrent job limit of 2",
            "job 3 runs first: d has reached its concurrent job limit of 1",
        ];
        assert_eq!(admission_results(9, &all), expected);
    }

    #[test]
    fn jobs_are_admitted_within_limits_and_a_single_job_always_is() {
        assert_eq!(admission_results(9, &[("1", "a", Some(500))]), [""]);
        let all = [("1", "a", Some(60)), ("2", "b", Some(40)), ("3", "c", Some(1))];
        assert!(
            admission_results(9, &all)[2].contains("need 101 MiB of memory, but the limit is 100")
        );
        assert_eq!(
            admission_results(1, &all)[1],
            "job 1 runs first: concurrent training jobs are limited to 1 (`capacity.jobs`)"
        );
        // Small jobs must not starve a large job ahead of them.
        let all = [("1", "a", Some(60)), ("2", "b", Some(50)), ("3", "c", Some(1))];
        assert_eq!(admission_results(9, &all)[2], "job 2 runs first");
        assert_eq!(
            admission_results(9, &[("1", "a", None), ("2", "b", Some(1))]),
            ["", "job 1 runs first"]
        );
    }
}
