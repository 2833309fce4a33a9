//! The spending history of privacy budgets (accounts), by day and by job. It is only displayed; no decision depends on
//! it.

use std::collections::{BTreeMap, BTreeSet};

use time::format_description::well_known::Rfc3339;
use time::{Date, OffsetDateTime};
use tributary_dp::account::{Spent, round_up};
use tributary_ledger::Entry;

use super::account::BudgetAccount;
use super::{BudgetError, BudgetLedger};

/// An account's cumulative spending up to the end of a day.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DailyBalance {
    /// The day, in UTC.
    pub date: Date,
    /// The share of the budget that all charges take, up to and including this day.
    pub spent: f64,
    /// The share of those charges together with the reservations that remain at the end of the day.
    pub committed: f64,
}

/// One job's spending from an account.
#[derive(Debug, Clone, PartialEq)]
pub struct JobSpending {
    /// The job's hash in hex, or a short label for spending absorbed from another ledger.
    pub job: String,
    /// Time of the job's latest charge.
    pub last_charged: Option<OffsetDateTime>,
    /// Whether the job is still open and may incur more charges.
    pub is_open: bool,
    /// The job's epsilon if it had been the only job. The epsilons of several jobs do not add up to their combined
    /// epsilon.
    pub epsilon: f64,
    /// The fraction of the account's limit that the job has charged, measured in Renyi divergence or in Gaussian `mu^2`
    /// (whichever fraction is smaller), not in epsilon. The shares of several jobs add up approximately.
    pub share: f64,
    /// The further share that an open job has reserved and not yet charged.
    pub share_reserved: f64,
}

impl BudgetLedger {
    /// Returns each account's balance for the days on which it changed, keyed by account name.
    ///
    /// # Errors
    /// As [`BudgetLedger::replay`].
    pub fn daily_balances(
        entries: &[Entry],
    ) -> Result<BTreeMap<String, Vec<DailyBalance>>, BudgetError> {
        let (mut ledger, mut latest_amounts) = (Self::empty(), BTreeMap::new());
        let mut days: BTreeMap<String, Vec<DailyBalance>> = BTreeMap::new();
        let date = |entry: &Entry| Some(OffsetDateTime::parse(&entry.at, &Rfc3339).ok()?.date());
        for day_entries in entries.chunk_by(|previous, next| date(previous) == date(next)) {
            ledger.apply_entries(day_entries)?;
            let Some(date) = day_entries.last().and_then(date) else { continue };
            for (name, account) in &ledger.accounts {
                let current_amounts = (account.charged(), account.committed());
                if latest_amounts.insert(name.clone(), current_amounts) == Some(current_amounts) {
                    continue;
                }
                let (status, balances) = (account.status(), days.entry(name.clone()).or_default());
                // The clock may have been set back, so never give a balance an earlier date than the previous balance.
                let date = balances.last().map_or(date, |last| date.max(last.date));
                balances.push(DailyBalance {
                    date,
                    spent: status.share_spent,
                    committed: status.share,
                });
            }
        }
        days.retain(|name, _| ledger.accounts.contains_key(name));
        Ok(days)
    }
}

impl BudgetAccount {
    /// Returns each job's spending from this account, most recently charged first.
    pub fn spending_by_job(&self) -> Vec<JobSpending> {
        let charged = self.history.iter().map(|charge| charge.job.as_str());
        let jobs: BTreeSet<&str> = charged.chain(self.open.keys().map(String::as_str)).collect();
        let mut spending: Vec<JobSpending> =
            jobs.into_iter().map(|job| self.job_spending(job)).collect();
        spending.sort_by_key(|job_spending| std::cmp::Reverse(job_spending.last_charged));
        spending
    }

    /// Returns one job's spending from this account.
    pub fn job_spending(&self, job: &str) -> JobSpending {
        let charges = || self.history.iter().filter(|charge| charge.job == job);
        let spent = self.open.get(job).map_or_else(
            || Spent {
                rdp: charges().fold(0.0, |sum, charge| round_up(sum + charge.rdp)),
                gaussian: self.gaussian_by_job.get(job).copied().unwrap_or_default(),
            },
            |open| open.charged(),
        );
        let share = self.share_of(&spent).clamp(0.0, 1.0);
        let reserved =
            self.open.get(job).map_or(0.0, |open| self.share_of(&open.reserved()).min(1.0));
        JobSpending {
            job: job.to_owned(),
            last_charged: charges().filter_map(|charge| charge.at).max(),
            is_open: self.open.contains_key(job),
            epsilon: self.limit.epsilon_at(&spent),
            share,
            share_reserved: (reserved - share).max(0.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::Operation;
    use tributary_secagg::Identity;

    use super::*;
    use crate::budget_ledger::BudgetLimit;
    use crate::fixtures::{charge, cost};

    #[test]
    fn daily_and_per_job_history_match_the_account_status() {
        let identity = Identity::generate().unwrap();
        let timestamp = |day: u32| format!("2026-01-{day:02}T12:00:00Z");
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let limit = BudgetLimit::new(8.0, 1e-6).unwrap();
        let mut entries = vec![ledger.register("d", limit, &timestamp(1), &identity).unwrap()];
        let curve = tributary_dp::subsampled_gaussian(1.0, 20.0).unwrap();
        let cost = cost(&[(Operation::Training, 20.0, 4)]);
        for (job, day) in [("a", 3), ("b", 7)] {
            entries.extend(ledger.reserve("d", job, &cost, &timestamp(day), &identity).unwrap());
            let charge_entry =
                ledger.charge("d", charge(job, 0), Some(&curve), &timestamp(day), &identity);
            entries.push(charge_entry.unwrap());
        }
        entries.extend(ledger.close("a", &timestamp(9), &identity).unwrap());

        let days = BudgetLedger::daily_balances(&entries).unwrap().remove("d").unwrap();
        let dates: Vec<u8> = days.iter().map(|day| day.date.day()).collect();
        assert_eq!(dates, [1, 3, 7, 9]);
        assert!(
            days.iter().is_sorted_by(|previous, next| previous.spent <= next.spent),
            "{days:?}"
        );
        let (status, last) = (ledger.status("d").unwrap(), days[3]);
        assert_eq!((last.spent, last.committed), (status.share_spent, status.share));
        assert!(last.committed < days[2].committed, "closing a job frees its unused reservation");

        let spending = ledger.accounts()["d"].spending_by_job();
        let jobs: Vec<_> = spending
            .iter()
            .map(|job_spending| (job_spending.job.as_str(), job_spending.is_open))
            .collect();
        assert_eq!(jobs, [("b", true), ("a", false)]);
        assert!((spending[0].share - spending[1].share).abs() < 1e-6, "{spending:?}");
        assert!(0.0 < spending[0].epsilon && spending[0].epsilon < status.spent, "{spending:?}");
    }
}
