//! The order in which training jobs reserve privacy budget and memory at nodes.
//!
//! Offers carry a rank, and a node preempts a job that has not begun in favour of a job with a numerically lower rank, so jobs
//! cannot deadlock. This module must stay independent of sessions, clocks and the store.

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
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds claims, oldest first, from their busy agencies. Each letter is an agency.
    fn claims(busy: &[&str]) -> Vec<Claim> {
        let names = |letters: &str| letters.chars().map(String::from).collect();
        let claim = |(age, busy): (u64, &&str)| Claim {
            order: (age, [0; 32]),
            agencies: names("abc"),
            busy: names(busy),
        };
        (1..).zip(busy).map(claim).collect()
    }

    #[test]
    fn ranks_follow_the_queue() {
        let ranks = [rank(i64::MIN, 0), rank(-2, 900), rank(-1, 5), rank(0, -1), rank(0, 4)];
        assert!(ranks.is_sorted_by(|a, b| a < b) && ranks[0] > FIRST_RANK, "{ranks:?}");
        assert!(rank(0, i64::MAX) < held_rank(rank(-1, 5)));
        assert!(held_rank(rank(0, 4)) < held_rank(rank(-1, 5)));
    }

    #[test]
    fn two_blocked_jobs_do_not_extend_each_others_deadline() {
        let all_claims = claims(&["c", "c", ""]);
        assert!(
            all_claims[1].waits_for(&all_claims[0]) && !all_claims[0].waits_for(&all_claims[1])
        );
        assert!(
            all_claims[0].waits_for(&all_claims[2]) && !all_claims[2].waits_for(&all_claims[2])
        );
    }
}
