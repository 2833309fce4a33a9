//! Read-only forecasts of a job's effect on a privacy budget account, and of how many runs of the job the budget
//! allows.
//!
//! Forecasts use the same costs and checks as a reservation, but write no ledger entry.

use time::OffsetDateTime;
use tributary_dp::account::{Spent, UNPRICED};

use super::account::BudgetAccount;
use super::grant::{DeltaCost, JobCost};
use super::{BudgetAdvice, BudgetError, BudgetLedger, YearlySpending, unknown_dataset};

impl BudgetLedger {
    /// Checks that a reservation would succeed, but reserves nothing. It is used for a job that still needs approval.
    ///
    /// # Errors
    /// As [`BudgetLedger::reserve`].
    pub fn check_reservation(
        &self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
    ) -> Result<(), BudgetError> {
        let account = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let grant = cost.grant(&account.limit).ok_or(BudgetError::BadCost)?;
        let periods = self.select_periods(dataset, job, &cost.periods, cost.continues.as_ref())?;
        match self.check_grant(dataset, (job, &periods), &grant) {
            Ok(()) | Err(BudgetError::AlreadyReserved(_)) => Ok(()),
            Err(error) => Err(self.with_advice(dataset, job, cost, error)),
        }
    }

    /// If `error` reports an exhausted budget, adds suggested job settings that would fit.
    pub(super) fn with_advice(
        &self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
        error: BudgetError,
    ) -> BudgetError {
        match (error, self.charged_accounts(dataset, job, cost).ok().and_then(most_used)) {
            (BudgetError::Exhausted(mut exhausted), Some(account)) => {
                exhausted.advice = Some(BudgetAdvice::find(cost, |variant| {
                    account.fraction_of_remaining(variant)
                }));
                BudgetError::Exhausted(exhausted)
            }
            (error, _) => error,
        }
    }

    /// Returns an account's spending in the 365 days up to `now`, including open reservations, with and without one
    /// more job. Of several accounts, the one with the most counts. Returns `None` if there is none or the cost is invalid.
    pub fn yearly_spending(
        &self,
        dataset: &str,
        job: &str,
        cost: Option<&JobCost>,
        now: Option<OffsetDateTime>,
    ) -> Option<YearlySpending> {
        let accounts = match cost {
            Some(cost) => self.charged_accounts(dataset, job, cost).ok()?,
            None => self.default_accounts(dataset),
        };
        let limit = self.account(dataset)?.limit;
        // An open job's reservation is already included in the account's spending.
        let additional = match cost.filter(|_| !self.has_reservation(dataset, job)) {
            Some(cost) => cost.grant(&limit)?.reserved(),
            None => Spent::default(),
        };
        let largest_with = |additional: Spent| {
            let totals =
                accounts.iter().map(|account| account.committed_in_last_year(now).plus(additional));
            totals.map(|total| limit.epsilon_at(&total)).reduce(f64::max)
        };
        Some(YearlySpending {
            committed: largest_with(Spent::default())?,
            committed_with_job: largest_with(additional)?,
            min_epsilon: limit.terms().min_epsilon(),
            delta: limit.delta,
        })
    }

    /// Returns the largest `epsilon` among the accounts of a job.
    pub(super) fn largest_epsilon(
        &self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
        epsilon: impl Fn(&BudgetAccount) -> Option<f64>,
    ) -> Option<f64> {
        self.charged_accounts(dataset, job, cost)
            .ok()?
            .into_iter()
            .filter_map(epsilon)
            .reduce(f64::max)
    }

    /// Returns the epsilon of a new job and of the jobs that no data steward approved in the 365 days up to `now`, or
    /// `None` if the account already has a reservation for the job, whether open or closed.
    pub fn unattended_epsilon_with_job(
        &self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
        now: Option<OffsetDateTime>,
    ) -> Option<f64> {
        self.check_job_is_new(dataset, job).ok()?;
        let additional = cost.grant(&self.account(dataset)?.limit)?.reserved();
        self.largest_epsilon(dataset, job, cost, |account| {
            Some(account.limit.epsilon_at(&account.unattended_in_last_year(now).plus(additional)))
        })
    }

    /// Returns whether a job has an open reservation, which it gets when the node accepts it.
    pub fn has_reservation(&self, dataset: &str, job: &str) -> bool {
        self.accounts_for(dataset, &[]).iter().any(|account| account.open.contains_key(job))
    }

    /// Returns the epsilon that an account would have committed (charged or reserved) in total with one more job. A job
    /// that already has an open reservation is not counted again. Returns `None` if there is no account or the cost is
    /// invalid.
    pub fn epsilon_after_job(&self, dataset: &str, job: &str, cost: &JobCost) -> Option<f64> {
        self.largest_epsilon(dataset, job, cost, |account| {
            if account.open.contains_key(job) {
                Some(account.limit.epsilon_at(&account.committed()))
            } else {
                account.epsilon_with(cost)
            }
        })
    }

    /// Returns the fraction of a dataset's total budget that a job would use at its maximum cost, or `None` if there is
    /// no account or the cost is invalid.
    pub fn share_of_budget(&self, dataset: &str, cost: &JobCost) -> Option<f64> {
        Some(self.account(dataset)?.fraction_of_limit(cost)).filter(|share| share.is_finite())
    }

    /// Returns the Renyi cost of a job's latest charge and the account's spent epsilon. The epsilon is `None` if the
    /// privacy loss is unbounded.
    pub fn latest_cost_and_epsilon(&self, dataset: &str, job: &str) -> Option<(f64, Option<f64>)> {
        let account = most_used(self.accounts_for(dataset, self.periods_of_job(job)))?;
        let status = account.status();
        let rdp = account.newest_charge(job)?;
        Some((rdp, (!status.unprotected).then_some(status.spent)))
    }
}

impl BudgetAccount {
    /// Returns whether a job fits the remaining budget.
    pub fn fits(&self, cost: &JobCost) -> bool {
        // The dataset name only appears in errors, and the empty job hash matches no open or closed job.
        cost.grant(&self.limit).is_some_and(|grant| self.check_grant("", "", &grant).is_ok())
    }

    /// Returns the epsilon of all the account's charges and reservations together with one more job, or `None` if the
    /// cost is invalid.
    pub fn epsilon_with(&self, cost: &JobCost) -> Option<f64> {
        let grant = cost.grant(&self.limit)?;
        let additional =
            self.reservation_for(&grant).map_or(grant.reserved(), |new| new.net_reserved());
        Some(self.limit.epsilon_at(&self.committed().plus(additional)))
    }

    /// Returns the fraction of the remaining budget that a job would use. It exceeds 1 if the job does not fit.
    pub fn fraction_of_remaining(&self, cost: &JobCost) -> f64 {
        self.budget_fraction(cost, &self.committed())
    }

    /// Returns the fraction of the total limit that a job uses, under Renyi or Gaussian accounting, whichever gives the
    /// smaller fraction. Gaussian accounting is ignored once the account has exceeded its Gaussian limit.
    pub fn fraction_of_limit(&self, cost: &JobCost) -> f64 {
        self.budget_fraction(cost, &self.baseline_spending())
    }

    /// Returns zero spending. However, if the account has exceeded its Gaussian limit, the Gaussian part is `UNPRICED`,
    /// so that only Renyi accounting applies.
    pub(super) fn baseline_spending(&self) -> Spent {
        let limit = self.limit.gaussian;
        let is_exhausted = limit.is_some_and(|limit| self.settled.gaussian > limit.mu_squared);
        Spent { rdp: 0.0, gaussian: if is_exhausted { UNPRICED } else { 0.0 } }
    }

    /// Returns how many consecutive runs of a job fit the remaining budget.
    pub fn count_affordable_runs(&self, cost: &JobCost) -> u32 {
        let runs = if self.fits(cost) {
            (1.0 / self.fraction_of_remaining(cost)).max(1.0) as u32
        } else {
            0
        };
        // `runs` is limited only by epsilon so far. Reduce it until the runs' costs in delta fit too.
        let consumed_delta = self.delta_terms();
        largest_fitting(runs, |runs| {
            let total_over_runs = |per_run: f64| per_run * f64::from(runs);
            let (additive, distance) =
                (total_over_runs(cost.delta.additive), total_over_runs(cost.delta.distance));
            self.limit.delta_share(&consumed_delta.plus(&DeltaCost { additive, distance })) <= 1.0
        })
    }

    /// Returns the job's cost as a fraction of the budget that remains after `spent`, or infinity if the cost is
    /// invalid.
    fn budget_fraction(&self, cost: &JobCost, spent: &Spent) -> f64 {
        let grant = cost.grant(&self.limit);
        grant.map_or(f64::INFINITY, |grant| {
            self.limit.terms().share_of_remaining(spent, &grant.reserved())
        })
    }
}

/// Returns the account of which the least is left. One whose privacy loss has no bound comes first.
pub fn most_used(accounts: Vec<&BudgetAccount>) -> Option<&BudgetAccount> {
    let used = |account: &BudgetAccount| {
        let share =
            account.limit.terms().share_of_remaining(&Spent::default(), &account.committed());
        (!account.unprotected.is_empty(), share)
    };
    accounts.into_iter().reduce(|most, next| if used(next) > used(most) { next } else { most })
}

/// Returns the largest `n <= max` that satisfies the monotonic predicate `fits`, or 0 if `fits(1)` is false.
pub fn largest_fitting(max: u32, fits: impl Fn(u32) -> bool) -> u32 {
    let (mut low, mut high) = (0, max);
    while low < high {
        let middle = low + (high - low).div_ceil(2);
        if fits(middle) { low = middle } else { high = middle - 1 }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_fitting_finds_the_exact_boundary() {
        for boundary in [0, 1, 2, 1000, u32::MAX] {
            assert_eq!(largest_fitting(u32::MAX, |n| n <= boundary), boundary);
        }
        assert_eq!(largest_fitting(7, |_| true), 7);
    }
}
