//! Assigns jobs and agency sessions to processes.
//!
//! Jobs linked by common agencies form a group. One process owns a group and its agencies' sessions, which keeps
//! scheduling and node state in one place. Every process computes the same placement from the same database rows. This
//! module is independent of the store, sessions and clocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

/// An unfinished job.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenJob<'a> {
    pub(crate) agencies: &'a [String],
    pub(crate) is_query: bool,
    pub(crate) has_started: bool,
    /// The owning process, if its lease is valid.
    pub(crate) owner: Option<&'a str>,
}

/// The assignment of jobs and agencies to processes.
#[derive(Debug, Default)]
pub(crate) struct Placement<'a> {
    /// Each group's assigned process and job indices.
    pub(crate) groups: Vec<(&'a str, Vec<usize>)>,
    /// The process assigned to each agency's session. Unlisted agencies may use any process.
    pub(crate) agency_processes: HashMap<&'a str, &'a str>,
}

/// Computes the placement. `jobs` is ordered oldest first, and `sessions` maps each connected agency to its current
/// process.
pub(crate) fn place_jobs<'a>(
    processes: &[&'a str],
    jobs: &[OpenJob<'a>],
    sessions: &HashMap<&'a str, &'a str>,
) -> Placement<'a> {
    // The number of training jobs that each process owns.
    let mut load: HashMap<&str, usize> = HashMap::new();
    for owner in jobs.iter().filter(|job| !job.is_query).filter_map(|job| job.owner) {
        *load.entry(owner).or_default() += 1;
    }
    let mut placement = Placement { groups: Vec::new(), agency_processes: sessions.clone() };
    for group in groups(jobs) {
        let group_jobs = || group.iter().map(|index| &jobs[*index]);
        let agencies = || group_jobs().flat_map(|job| job.agencies);
        let started_jobs = group_jobs().filter(|job| job.has_started);
        // A group goes to the owner of its oldest running job that has one, or else to the owner of a job that has not
        // started.
        let assigned_process =
            started_jobs.clone().chain(group_jobs()).find_map(|job| job.owner).or_else(|| {
                let training_job_count = group_jobs().filter(|job| !job.is_query).count();
                // A group with only queries ignores the processes' training load, because a query finishes faster than
                // sessions can move to another process.
                let cost = |process: &&'a str| {
                    let local_agencies =
                        agencies().filter(|name| sessions.get(name.as_str()) == Some(process));
                    let training_load = load.get(process).filter(|_| training_job_count > 0);
                    (training_load.copied().unwrap_or(0), Reverse(local_agencies.count()), *process)
                };
                let chosen = processes.iter().copied().min_by_key(cost)?;
                *load.entry(chosen).or_default() += training_job_count;
                Some(chosen)
            });
        let Some(assigned_process) = assigned_process else { continue };
        placement
            .agency_processes
            .extend(agencies().map(|agency| (agency.as_str(), assigned_process)));
        // Sessions stay with a running job's owner until the job is handed over to the group's assigned process.
        for job in started_jobs {
            let Some(owner) = job.owner.filter(|owner| *owner != assigned_process) else {
                continue;
            };
            placement
                .agency_processes
                .extend(job.agencies.iter().map(|agency| (agency.as_str(), owner)));
        }
        placement.groups.push((assigned_process, group));
    }
    placement
}

/// Groups the indices of jobs linked by common agencies, using union-find. The oldest job's group comes first.
fn groups(jobs: &[OpenJob]) -> Vec<Vec<usize>> {
    fn find_root(parents: &mut [usize], mut job: usize) -> usize {
        while parents[job] != job {
            parents[job] = parents[parents[job]];
            job = parents[job];
        }
        job
    }
    let mut parents: Vec<usize> = (0..jobs.len()).collect();
    let mut first_job_by_agency: HashMap<&str, usize> = HashMap::new();
    for (index, job) in jobs.iter().enumerate() {
        for agency in job.agencies {
            let first = *first_job_by_agency.entry(agency).or_insert(index);
            let (one, other) = (find_root(&mut parents, first), find_root(&mut parents, index));
            parents[one.max(other)] = one.min(other);
        }
    }
    let mut groups: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for index in 0..jobs.len() {
        groups.entry(find_root(&mut parents, index)).or_default().push(index);
    }
    groups.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places jobs given as `agencies state owner`, where agencies are letters and the state is `waits` (queued
    /// training job), `asks` (query) or `runs` (started job). The optional owner is process `A` or `B`. Returns the
    /// process of each job and of agencies `a` to `f`, as one letter each, or `-` for none. Initially, `a` to `e` are
    /// connected to `B`, and `f` is disconnected.
    fn placed(jobs: &[&'static str]) -> (String, String) {
        let words: Vec<Vec<&str>> = jobs.iter().map(|job| job.split(' ').collect()).collect();
        let rosters = words.iter().map(|job| job[0].chars().map(String::from).collect::<Vec<_>>());
        let rosters: Vec<_> = rosters.collect();
        let jobs = words.iter().zip(&rosters).map(|(job, agencies)| OpenJob {
            agencies,
            is_query: job[1] == "asks",
            has_started: job[1] == "runs",
            owner: job.get(2).copied(),
        });
        let jobs: Vec<_> = jobs.collect();
        let all = ["a", "b", "c", "d", "e", "f"];
        let sessions = all[..5].iter().map(|agency| (*agency, "B")).collect();
        let Placement { groups, agency_processes: session_owners } =
            place_jobs(&["A", "B"], &jobs, &sessions);
        let assigned_process = |job| groups.iter().find(|(_, jobs)| jobs.contains(&job)).unwrap().0;
        let session_owner = |agency| session_owners.get(agency).copied().unwrap_or("-");
        ((0..jobs.len()).map(assigned_process).collect(), all.map(session_owner).concat())
    }

    #[test]
    fn jobs_are_spread_and_those_with_a_common_agency_stay_together() {
        for (jobs, job_owners, session_owners) in [
            (&[][..], "", "BBBBB-"),
            (&["ab waits", "cd waits", "ef waits"], "BAB", "BBAABB"),
            (&["ab runs A", "de waits", "cd waits", "bc waits"], "AAAA", "AAAAA-"),
            // A query goes to the process that its agencies are connected to, however busy that process is.
            (&["ab runs B", "cd asks"], "BB", "BBBBB-"),
            (&["ab runs B", "cd waits"], "BA", "BBAAB-"),
            // The second job's owning process has left the cluster.
            (&["ab runs B", "cd runs"], "BA", "BBAAB-"),
            // A new job links two groups. The agencies of the newer running job move to process `A` only after that job
            // is handed over.
            (&["ab runs A", "cd runs B", "bce waits"], "AAA", "AABBA-"),
            (&["ab runs A", "cd runs", "bce waits A"], "AAA", "AAAAA-"),
            // Process `B` owns a queued job that shares agency `b` with a job running at `A`. Both jobs go to `A`.
            (&["bc waits B", "ab runs A"], "AA", "AAABB-"),
        ] {
            assert_eq!(
                placed(jobs),
                (job_owners.to_owned(), session_owners.to_owned()),
                "{jobs:?}"
            );
        }
    }
}
