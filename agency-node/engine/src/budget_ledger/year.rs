//! An account's spending over the last year, which limits the rate of spending in addition to the permanent limit.
//!
//! The same additive filter is applied to the charges of the last 365 days plus all open reservations. Earlier releases
//! are bounded only by the account's limit. The caller supplies the current time.

use std::collections::BTreeSet;

use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};
use tributary_dp::account::{Spent, round_up};

use super::account::BudgetAccount;
use super::reservation::Reservation;

/// Length of the yearly window in days.
pub const DAYS_PER_YEAR: i64 = 365;

/// Spending in the last 365 days.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct YearlySpending {
    /// Epsilon of the charges in that period plus all open reservations.
    pub committed: f64,
    /// The committed epsilon with one more job.
    pub committed_with_job: f64,
    /// Epsilon of the smallest possible release.
    pub min_epsilon: f64,
    /// Delta of these epsilons.
    pub delta: f64,
}

/// A charge with its time.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Charge {
    /// `None` if its time cannot be read: then it counts in every year.
    pub(super) at: Option<OffsetDateTime>,
    pub(super) job: String,
    pub(super) rdp: f64,
}

impl Charge {
    pub(super) fn new(at: &str, job: &str, rdp: f64) -> Self {
        Self { at: OffsetDateTime::parse(at, &Rfc3339).ok(), job: job.to_owned(), rdp }
    }
}

impl BudgetAccount {
    /// Returns the charges of the 365 days up to `now` plus all open reservations. If `now` is `None`, all charges
    /// count. In Gaussian differential privacy a job counts in full, because its first release is the most expensive.
    pub(super) fn committed_since(&self, now: Option<OffsetDateTime>) -> Spent {
        self.spent_since(now, true)
    }

    /// The share of the limit that is left within both the limit and a yearly one, rounded up to a thousandth: after the jobs
    /// that are over, and after the reservations of open jobs too. Neither changes with the rounds of a running job.
    pub fn remaining_shares(&self, per_year: f64, now: Option<OffsetDateTime>) -> (f64, f64) {
        let terms = self.limit.terms();
        let used = |spent: Spent| terms.share_of_remaining(&Spent::default(), &spent);
        let yearly = match terms.tightened(per_year) {
            Some(year) => {
                let gaussian = year.gaussian.map_or(0.0, |limit| limit.mu_squared);
                let whole = terms.gaussian.map_or(f64::INFINITY, |limit| limit.mu_squared);
                (gaussian / whole).max(year.rdp / terms.rdp)
            }
            None if per_year >= terms.epsilon => 1.0,
            None => 0.0,
        };
        let remaining_share = |all: Spent, in_year: Spent| {
            let share = (1.0 - used(all)).min(yearly - used(in_year));
            ((share * 1000.0).ceil() / 1000.0).clamp(0.0, 1.0).abs()
        };
        let finished = remaining_share(self.settled, self.spent_since(now, false));
        (finished, remaining_share(self.committed(), self.committed_since(now)))
    }

    fn spent_since(&self, now: Option<OffsetDateTime>, with_open: bool) -> Spent {
        let begin = now.and_then(|now| now.checked_sub(Duration::days(DAYS_PER_YEAR)));
        let recent = |charge: &&Charge| match (charge.at, begin) {
            (Some(at), Some(begin)) => at > begin,
            _ => true,
        };
        let closed = |charge: &&Charge| !self.open.contains_key(&charge.job);
        let charges = || self.history.iter().filter(closed).filter(recent);
        let open = self.open.values().filter(|_| with_open).map(Reservation::reserved);
        let rdp = charges().map(|charge| charge.rdp).chain(open.clone().map(|open| open.rdp));
        let jobs: BTreeSet<&str> = charges().map(|charge| charge.job.as_str()).collect();
        let paid = jobs.into_iter().filter_map(|job| self.gaussian_by_job.get(job).copied());
        let gaussian = paid.chain(open.map(|open| open.gaussian));
        let sum = |sum: f64, cost: f64| round_up(sum + cost);
        let sum = Spent { rdp: rdp.fold(0.0, sum), gaussian: gaussian.fold(0.0, sum) };
        // The times of the lost charges are unknown.
        if self.written_off { sum.max(self.full_budget()) } else { sum }
    }

    /// Returns the Renyi cost of a job's latest charge.
    pub(super) fn newest_charge(&self, job: &str) -> Option<f64> {
        self.history.iter().rev().find(|charge| charge.job == job).map(|charge| charge.rdp)
    }
}
