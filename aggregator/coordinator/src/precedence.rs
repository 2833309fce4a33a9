//! The order in which training jobs reserve privacy budget and memory at nodes, and deadlock detection for nodes that
//! ignore this order.
//!
//! Offers carry a rank, and a node preempts a job that has not begun in favour of a job with a numerically lower rank.
//! Nodes that run earlier software versions ignore ranks, so jobs can still deadlock at them: [`find_deadlock`] selects
//! the job to end. This module must stay independent of sessions, clocks and the store.

use std::collections::BTreeSet;

use tributary_wire::session::JobOffer;

/// The rank of a job whose key agreement was interrupted. Nodes that took part can no longer preempt the job, so it
/// must have the highest priority at the other nodes.
pub(crate) const FIRST_RANK: u64 = 0;

/// Number of low bits of a rank that hold the time of submission. The highest of them is set only in a held rank.
const TIME_BITS: u32 = 40;

/// The rank of a job by its position in the queue: `place` is 0, or negative for a job that was moved to the front, and
/// `submitted_at` is in Unix seconds. Every process derives the same rank, also after a restart.
pub fn rank(place: i64, submitted_at: i64) -> u64 {
    let highest_place = (1 << (u64::BITS - TIME_BITS)) - 1;
    let place = place.saturating_add(highest_place).clamp(1, highest_place).unsigned_abs();
    (place << TIME_BITS) | submitted_at.clamp(0, (1 << (TIME_BITS - 1)) - 1).unsigned_abs()
}

/// The rank of a held job. It is behind every rank of the queue, so that nodes give the job's slot and reservation to any
/// other job that needs them. Held jobs are ordered by their time of submission.
pub(crate) fn held_rank(queue_rank: u64) -> u64 {
    queue_rank | JobOffer::FIRST_HELD_RANK
}

/// The agencies at which a training job holds resources or waits for them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Claim {
    /// The job's rank and hash. The job with the lower pair has priority, and this module calls it the older job.
    pub order: (u64, [u8; 32]),
    /// All of the job's agencies.
    pub agencies: Vec<String>,
    /// Whether the job is past the offer stage, after which it holds resources at all its agencies until it ends.
    pub has_begun: bool,
    /// Agencies that have accepted the offer.
    pub accepted: Vec<String>,
    /// Agencies that have answered the offer with `busy`.
    pub busy: Vec<String>,
}

impl Claim {
    /// Returns whether this job waits for `other`, which may be keeping this job's agencies busy. If so, the deadline
    /// by which agencies must accept this job restarts.
    ///
    /// A job never waits for a younger one that is blocked too, so no two jobs extend each other's deadline for ever.
    pub fn waits_for(&self, other: &Self) -> bool {
        let shares_agency = other.agencies.iter().any(|agency| self.agencies.contains(agency));
        let goes_first = other.order < self.order || other.busy.is_empty();
        other.order != self.order && shares_agency && goes_first
    }

    fn holds(&self, agency: &String) -> bool {
        if self.has_begun { self.agencies.contains(agency) } else { self.accepted.contains(agency) }
    }
}

/// Jobs that wait for each other, as indices of their claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deadlock {
    /// All jobs that cannot advance.
    pub blocked: BTreeSet<usize>,
    /// The youngest blocked job that holds an agency needed by an older one.
    pub younger: usize,
    /// The older job that needs the agency.
    pub older: usize,
    /// The agency at which the older job is blocked.
    pub agency: String,
}

/// Finds jobs that are blocked only by each other. Nodes' replies may be out of date, so the caller offers the blocked
/// jobs to their busy agencies again and ends the younger one only if the deadlock is still there afterwards.
pub fn find_deadlock(claims: &[Claim]) -> Option<Deadlock> {
    let all_claims = || claims.iter().enumerate();
    let mut blocked: BTreeSet<usize> = (0..claims.len()).collect();
    // A job stays blocked while one of its busy agencies is held by blocked jobs alone.
    loop {
        let is_blocked = |(_, claim): &(usize, &Claim)| {
            claim.busy.iter().any(|agency| {
                let mut holders = all_claims().filter(|(_, other)| other.holds(agency)).peekable();
                holders.peek().is_some() && holders.all(|(index, _)| blocked.contains(&index))
            })
        };
        let still_blocked: BTreeSet<usize> =
            all_claims().filter(is_blocked).map(|(index, _)| index).collect();
        if still_blocked == blocked {
            break;
        }
        blocked = still_blocked;
    }
    let mut by_age: Vec<_> = all_claims().filter(|(index, _)| blocked.contains(index)).collect();
    by_age.sort_by_key(|(_, claim)| claim.order);
    while let Some((younger, holder)) = by_age.pop() {
        for &(older, claim) in &by_age {
            if let Some(agency) = claim.busy.iter().find(|agency| holder.holds(agency)) {
                return Some(Deadlock { blocked, younger, older, agency: agency.clone() });
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds claims, oldest first, from pairs of accepting and busy agencies. Each letter is an agency.
    fn claims(answers: &[(&str, &str)]) -> Vec<Claim> {
        let names = |letters: &str| letters.chars().map(String::from).collect();
        let claim = |(age, (accepted, busy)): (u64, &(&str, &str))| Claim {
            order: (age, [0; 32]),
            agencies: names("abc"),
            has_begun: false,
            accepted: names(accepted),
            busy: names(busy),
        };
        (1..).zip(answers).map(claim).collect()
    }

    #[test]
    fn ranks_follow_the_queue() {
        let ranks = [rank(i64::MIN, 0), rank(-2, 900), rank(-1, 5), rank(0, -1), rank(0, 4)];
        assert!(ranks.is_sorted_by(|a, b| a < b) && ranks[0] > FIRST_RANK, "{ranks:?}");
        assert!(rank(0, i64::MAX) < held_rank(rank(-1, 5)));
        assert!(held_rank(rank(0, 4)) < held_rank(rank(-1, 5)));
    }

    #[test]
    fn only_jobs_that_wait_for_each_other_are_a_deadlock() {
        // Each case has the jobs' accepting and busy agencies, and the index of the job to end if there is a deadlock.
        for (answers, younger) in [
            (&[("a", "bc"), ("bc", "a")][..], Some(1)),
            (&[("a", "b"), ("b", "c"), ("c", "a")], Some(2)),
            // The youngest job waits for the two deadlocked jobs, but is not part of their cycle.
            (&[("a", "b"), ("b", "a"), ("c", "ab")], Some(1)),
            // The younger job waits for a data steward, not for another job, and that wait has a deadline.
            (&[("a", "b"), ("b", "")], None),
            // The first and third jobs both hold agency b. The first job is not blocked, so it may free that agency.
            (&[("b", ""), ("a", "b"), ("b", "a")], None),
            // Agency c is busy for a local reason, not because of these jobs.
            (&[("a", "c"), ("b", "c")], None),
        ] {
            let found = find_deadlock(&claims(answers));
            assert_eq!(found.map(|deadlock| deadlock.younger), younger, "{answers:?}");
        }
        // A running job holds resources at every agency and frees them when it ends, so this is no deadlock.
        let mut beside_a_running_job = claims(&[("a", "b"), ("b", "a"), ("", "")]);
        beside_a_running_job[2].has_begun = true;
        assert_eq!(find_deadlock(&beside_a_running_job), None);
    }

    #[test]
    fn two_blocked_jobs_do_not_extend_each_others_deadline() {
        let all_claims = claims(&[("", "c"), ("", "c"), ("abc", "")]);
        assert!(
            all_claims[1].waits_for(&all_claims[0]) && !all_claims[0].waits_for(&all_claims[1])
        );
        assert!(
            all_claims[0].waits_for(&all_claims[2]) && !all_claims[2].waits_for(&all_claims[2])
        );
    }
}
