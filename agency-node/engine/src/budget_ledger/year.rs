//! The spending from one privacy budget (an account) over the last 365 days. The yearly limit applies in addition to
//! the account's permanent limit, which covers all charges ever made.
//!
//! The account's privacy filter, which adds up costs and compares the sum with a limit, is also applied to the charges
//! of the last 365 days plus all open reservations. Older charges count only towards the account's permanent limit. The
//! caller supplies the current time.

use std::collections::BTreeSet;

use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};
use tributary_dp::account::{Spent, round_up};

use super::account::BudgetAccount;

/// Length of the yearly window in days.
pub const DAYS_PER_YEAR: i64 = 365;

/// Spending in the last 365 days.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct YearlySpending {
    /// Epsilon of the charges in that period plus all open reservations.
    pub committed: f64,
    /// Like `committed`, but including the reservation of the job for which the forecast is made.
    pub committed_with_job: f64,
    /// The lowest epsilon that the account can report for one noisy sum, however large the noise.
    pub min_epsilon: f64,
    /// The delta at which these epsilons are computed.
    pub delta: f64,
}

/// A charge with its time, its job and its Renyi cost (`rdp`).
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Charge {
    /// `None` if the timestamp cannot be parsed. Such a charge counts in every yearly window.
    pub(super) at: Option<OffsetDateTime>,
    pub(super) job: String,
    pub(super) rdp: f64,
}

/// Parses the timestamp of a ledger entry.
pub(super) fn parse_time(timestamp: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(timestamp, &Rfc3339).ok()
}

impl Charge {
    pub(super) fn new(at: &str, job: &str, rdp: f64) -> Self {
        Self { at: parse_time(at), job: job.to_owned(), rdp }
    }
}

impl BudgetAccount {
    /// Returns the charges of the 365 days up to `now` plus all open reservations. If `now` is `None`, all charges
    /// count. Under Gaussian differential privacy, a job's whole cost counts if any of its charges falls in that
    /// period. The job pays a fixed part of its cost (`Price::first`) with its first noisy sum, so counting only later
    /// sums would understate the cost.
    pub(super) fn committed_in_last_year(&self, now: Option<OffsetDateTime>) -> Spent {
        self.spent_in_last_year(now, &|_| true)
    }

    /// Like [`Self::committed_in_last_year`], without the jobs that a data steward approved.
    pub(super) fn unattended_in_last_year(&self, now: Option<OffsetDateTime>) -> Spent {
        self.spent_in_last_year(now, &|job| !self.by_steward.contains(job))
    }

    /// Records who approved a job that was just granted. A job whose reservation was freed may be granted again.
    pub(super) fn set_by_steward(&mut self, job: &str, by_steward: bool) {
        if by_steward {
            self.by_steward.insert(job.to_owned());
        } else {
            self.by_steward.remove(job);
        }
    }

    /// Returns the fraction of the total budget that remains under both the permanent limit and the yearly epsilon
    /// limit, rounded up to a thousandth. The first value subtracts only the costs of jobs that have ended; the second
    /// also subtracts the reservations of accepted jobs that have not ended. Neither changes with the rounds of a
    /// running job.
    pub fn remaining_shares(
        &self,
        yearly_epsilon_limit: f64,
        now: Option<OffsetDateTime>,
    ) -> (f64, f64) {
        let terms = self.limit.terms();
        let used_share = |spent: Spent| terms.share_of_remaining(&Spent::default(), &spent);
        // The yearly limit as a fraction of the permanent one, under whichever of Gaussian and Renyi accounting gives
        // the larger fraction.
        let yearly_share = match terms.tightened(yearly_epsilon_limit) {
            Some(yearly_terms) => {
                let gaussian = yearly_terms.gaussian.map_or(0.0, |limit| limit.mu_squared);
                let total_mu_squared =
                    terms.gaussian.map_or(f64::INFINITY, |limit| limit.mu_squared);
                (gaussian / total_mu_squared).max(yearly_terms.rdp / terms.rdp)
            }
            None if yearly_epsilon_limit >= terms.epsilon => 1.0,
            None => 0.0,
        };
        let remaining_share = |total: Spent, in_year: Spent| {
            let share = (1.0 - used_share(total)).min(yearly_share - used_share(in_year));
            // `abs` turns -0 into 0.
            ((share * 1000.0).ceil() / 1000.0).clamp(0.0, 1.0).abs()
        };
        let closed_in_year = self.spent_in_last_year(now, &|job| !self.open.contains_key(job));
        let after_closed_jobs = remaining_share(self.settled, closed_in_year);
        (after_closed_jobs, remaining_share(self.committed(), self.committed_in_last_year(now)))
    }

    fn spent_in_last_year(
        &self,
        now: Option<OffsetDateTime>,
        is_counted: &dyn Fn(&str) -> bool,
    ) -> Spent {
        let window_start = now.and_then(|now| now.checked_sub(Duration::days(DAYS_PER_YEAR)));
        let recent = |charge: &&Charge| match (charge.at, window_start) {
            (Some(at), Some(window_start)) => at > window_start,
            _ => true,
        };
        let closed =
            |charge: &&Charge| !self.open.contains_key(&charge.job) && is_counted(&charge.job);
        let charges = || self.history.iter().filter(closed).filter(recent);
        let open = self.open.iter().filter(|(job, _)| is_counted(job));
        let open = open.map(|(_, reservation)| reservation.reserved());
        let rdp = charges().map(|charge| charge.rdp).chain(open.clone().map(|open| open.rdp));
        let jobs: BTreeSet<&str> = charges().map(|charge| charge.job.as_str()).collect();
        let closed_job_costs =
            jobs.into_iter().filter_map(|job| self.gaussian_by_job.get(job).copied());
        let gaussian = closed_job_costs.chain(open.map(|open| open.gaussian));
        let sum = |sum: f64, cost: f64| round_up(sum + cost);
        let sum = Spent { rdp: rdp.fold(0.0, sum), gaussian: gaussian.fold(0.0, sum) };
        // A written-off account has lost ledger entries, whose charges may fall in the last 365 days.
        if self.written_off { sum.max(self.full_budget()) } else { sum }
    }

    /// Returns the Renyi cost of a job's latest charge.
    pub(super) fn newest_charge(&self, job: &str) -> Option<f64> {
        self.history.iter().rev().find(|charge| charge.job == job).map(|charge| charge.rdp)
    }
}
