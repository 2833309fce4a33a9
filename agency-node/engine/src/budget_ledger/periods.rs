//! Divides a budget into periods with one account each (block composition, Lecuyer et al. 2019), and decides which
//! accounts a job is charged to. That follows from the ledger and the manifest: this module must not read any row.
//!
//! The account of a period is named `BUDGET/PERIOD`. The *undivided* account `BUDGET` keeps the jobs that read rows of any
//! date: those from before the dataset had periods, and those on a dataset that shares the budget but has no date. Such a
//! job is also charged to every open period, and a period that opens later [inherits](super::inheritance) its charges.

use tributary_data::periods::{Budget, DateRule, PeriodFilter};
use tributary_job::Job;
use tributary_job::period::Period;
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::inheritance::had_begun;
use super::year::parse_time;
use super::{
    BudgetEntry, BudgetError, BudgetLedger, ContinuedJob, JobCost, PeriodError, ProtectedUnit,
    unknown_dataset,
};

/// Returns the name of the budget to which an account belongs.
pub fn budget_of(account: &str) -> &str {
    account.split_once('/').map_or(account, |(budget, _)| budget)
}

pub(super) fn period_account_name(budget: &str, period: Period) -> String {
    format!("{budget}/{period}")
}

impl BudgetLedger {
    /// Records a data steward's declaration that `rule` gives each privacy unit's date of first entry, which never changes.
    ///
    /// # Errors
    /// If the unit is the silo, a job on rows of any date is open, or a job has relied on an earlier declaration.
    pub fn declare_date(
        &mut self,
        dataset: &str,
        rule: DateRule,
        by: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (dataset, by) = (dataset.to_owned(), by.to_owned());
        self.write(BudgetEntry::DateDeclared { dataset, rule, by }, timestamp, identity)
    }

    /// Opens a period's account, with the budget's limit and the earlier charges that may have read its records.
    ///
    /// # Errors
    /// If the dataset has no date, a job on rows of any date is open, or the period overlaps another or has not begun.
    pub fn open_period(
        &mut self,
        dataset: &str,
        period: Period,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let dataset = dataset.to_owned();
        self.write(BudgetEntry::PeriodOpened { dataset, period }, timestamp, identity)
    }

    /// Returns the rule that dates a dataset's rows, or `None` if jobs read rows of any date.
    pub fn date_rule(&self, dataset: &str) -> Option<&DateRule> {
        self.date_rules.get(dataset)
    }

    /// Returns the open periods of a dataset's budget, oldest first.
    pub fn periods(&self, dataset: &str) -> Vec<Period> {
        let open = self.account_name(dataset).and_then(|budget| self.periods.get(budget));
        open.into_iter().flatten().copied().collect()
    }

    /// Returns [`Self::periods`] with their accounts.
    pub fn period_accounts(&self, dataset: &str) -> Vec<(Period, &BudgetAccount)> {
        let periods = self.periods(dataset);
        periods.iter().copied().zip(self.accounts_for(dataset, &periods)).collect()
    }

    /// Returns the periods with which a job was accepted. The list is empty if it reads rows of any date.
    pub fn periods_of_job(&self, job: &str) -> &[Period] {
        self.job_periods.get(job).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the accounts that a report lists: all except the unused undivided accounts of budgets with periods.
    pub fn reported_accounts(&self) -> impl Iterator<Item = (&String, &BudgetAccount)> {
        self.accounts
            .iter()
            .filter(|(name, account)| account.has_released() || !self.periods.contains_key(*name))
    }

    /// Returns the restriction of a job's rows to the periods for which it is charged, or `None` if it reads all rows.
    ///
    /// # Errors
    /// If the job names periods that are not open, or not those of the plan that it continues.
    pub fn period_filter(&self, job: &Job) -> Result<Option<PeriodFilter>, BudgetError> {
        let (spec, hash, continued) =
            (job.spec(), job.hash().to_string(), ContinuedJob::from_job(job));
        let periods =
            self.select_periods(&spec.dataset, &hash, &spec.periods, continued.as_ref())?;
        Ok(self.filter_for(&spec.dataset, periods))
    }

    /// Returns the restriction to all open periods of a dataset, if its date is declared.
    pub fn open_filter(&self, dataset: &str) -> Option<PeriodFilter> {
        self.filter_for(dataset, self.periods(dataset))
    }

    pub(super) fn filter_for(&self, dataset: &str, periods: Vec<Period>) -> Option<PeriodFilter> {
        let name = self.account_name(dataset)?;
        let others = self.shared.keys().filter(|other| self.account_name(other) == Some(name));
        let names = std::iter::once(name.to_owned()).chain(others.cloned()).collect();
        let budget = Budget { names, open: self.periods(dataset) };
        Some(PeriodFilter { rule: self.date_rule(dataset)?.clone(), periods, budget })
    }

    /// Returns the restriction under which a job has read its rows. There is none for a job that ran before the dataset had
    /// periods, or that never ran here.
    pub fn past_period_filter(&self, job: &Job) -> Option<PeriodFilter> {
        let periods = self.periods_of_job(&job.hash().to_string()).to_vec();
        self.filter_for(&job.spec().dataset, periods).filter(|filter| !filter.periods.is_empty())
    }

    /// Returns the periods with which a job was accepted, or would be accepted now.
    pub(super) fn select_periods(
        &self,
        dataset: &str,
        job: &str,
        named: &[Period],
        continued: Option<&ContinuedJob>,
    ) -> Result<Vec<Period>, BudgetError> {
        if self.check_job_is_new(dataset, job).is_err() {
            return Ok(self.periods_of_job(job).to_vec());
        }
        let Some((rule, account)) = self.date_rule(dataset).zip(self.account(dataset)) else {
            return if named.is_empty() {
                Ok(Vec::new())
            } else {
                Err(PeriodError::Undivided.into())
            };
        };
        if rule.person.is_some() != (account.limit.unit == ProtectedUnit::Person) {
            return Err(PeriodError::OtherUnit.into());
        }
        // A preempted job reserves again, but must not gain the periods that were opened meanwhile.
        let named = if named.is_empty() { self.periods_of_job(job) } else { named };
        let mut selected = self.periods(dataset);
        selected
            .retain(|period| named.is_empty() || named.iter().any(|span| span.contains(*period)));
        if selected.is_empty() || !named.iter().all(|span| span.is_union_of(&selected)) {
            return Err(PeriodError::NotOpen(self.periods(dataset)).into());
        }
        let Some(continued) = continued else { return Ok(selected) };
        match self.periods_of_job(&continued.job) {
            [] => Err(BudgetError::UnknownPlan(continued.job.clone())),
            planned if named.is_empty() || planned == selected => Ok(planned.to_vec()),
            planned => Err(PeriodError::OtherThanPlanned(planned.to_vec()).into()),
        }
    }

    /// Returns the accounts that a job is charged to, or would be.
    ///
    /// # Errors
    /// As [`Self::period_filter`].
    pub fn charged_accounts(
        &self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
    ) -> Result<Vec<&BudgetAccount>, BudgetError> {
        let periods = self.select_periods(dataset, job, &cost.periods, cost.continues.as_ref())?;
        Ok(self.accounts_for(dataset, &periods))
    }

    /// Returns the accounts that a new job is charged to if it names no periods.
    pub fn default_accounts(&self, dataset: &str) -> Vec<&BudgetAccount> {
        let periods = self.date_rule(dataset).map(|_| self.periods(dataset));
        self.accounts_for(dataset, &periods.unwrap_or_default())
    }

    /// Returns the accounts of [`Self::account_names`].
    pub(super) fn accounts_for(&self, dataset: &str, periods: &[Period]) -> Vec<&BudgetAccount> {
        self.account_names(dataset, periods)
            .iter()
            .filter_map(|name| self.accounts.get(name))
            .collect()
    }

    /// Names the accounts of these periods. Without periods, it names every account of the dataset's budget.
    pub(super) fn account_names(&self, dataset: &str, periods: &[Period]) -> Vec<String> {
        let budget = self.account_name(dataset).unwrap_or(dataset);
        let name = |period: &Period| period_account_name(budget, *period);
        if periods.is_empty() {
            std::iter::once(budget.to_owned())
                .chain(self.periods(dataset).iter().map(name))
                .collect()
        } else {
            periods.iter().map(name).collect()
        }
    }

    /// Returns the datasets of a budget that have a date.
    pub(super) fn dated_datasets(&self, dataset: &str) -> Vec<String> {
        let shares_budget =
            |other: &&String| self.account_name(other) == self.account_name(dataset);
        self.date_rules.keys().filter(shares_budget).cloned().collect()
    }

    pub(super) fn apply_declaration(
        &mut self,
        dataset: &str,
        rule: &DateRule,
    ) -> Result<(), BudgetError> {
        self.divisible_account(dataset)?;
        if self.fixed_dates.contains(dataset) && self.date_rule(dataset) != Some(rule) {
            return Err(PeriodError::DateFixed.into());
        }
        self.date_rules.insert(dataset.to_owned(), rule.clone());
        Ok(())
    }

    pub(super) fn apply_opening(
        &mut self,
        dataset: &str,
        period: Period,
        timestamp: &str,
    ) -> Result<(), BudgetError> {
        let account = self.divisible_account(dataset)?.inherited_by(period);
        self.date_rule(dataset).ok_or(PeriodError::NoDate)?;
        if let Some(open) = self.periods(dataset).into_iter().find(|open| open.overlaps(period)) {
            return Err(PeriodError::Overlap(period, open).into());
        }
        if !parse_time(timestamp).is_some_and(|now| had_begun(period, now)) {
            return Err(PeriodError::NotBegun(period).into());
        }
        let budget = self.account_name(dataset).unwrap_or(dataset).to_owned();
        self.accounts.insert(period_account_name(&budget, period), account);
        self.periods.entry(budget).or_default().insert(period);
        Ok(())
    }

    /// Changes the unit of all accounts of a budget, or of none. Dates may then be declared anew, for the new unit.
    pub(super) fn apply_unit_change(
        &mut self,
        dataset: &str,
        unit: ProtectedUnit,
    ) -> Result<(), BudgetError> {
        self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let dated = self.dated_datasets(dataset);
        if unit == ProtectedUnit::Silo && !dated.is_empty() {
            return Err(PeriodError::Silo.into());
        }
        let mut changed: Vec<_> = self.accounts_for(dataset, &[]).into_iter().cloned().collect();
        changed.iter_mut().try_for_each(|account| account.change_unit(dataset, unit))?;
        // A person's rows may have been read in any open period, but the person now belongs to only one, which may be opened
        // later. The first account is the undivided one, from which such a period inherits.
        let periods = changed.get(1..).unwrap_or_default().to_vec();
        for period in &periods {
            changed.iter_mut().for_each(|account| account.spend_as_much_as(period));
        }
        self.accounts.extend(self.account_names(dataset, &[]).into_iter().zip(changed));
        self.fixed_dates.retain(|other| !dated.contains(other));
        Ok(())
    }

    /// Returns the undivided account, provided that its charges are final.
    fn divisible_account(&self, dataset: &str) -> Result<&BudgetAccount, BudgetError> {
        let account = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        if account.limit.unit == ProtectedUnit::Silo {
            return Err(PeriodError::Silo.into());
        }
        match account.open.keys().next() {
            Some(job) => Err(PeriodError::JobOpen(job.clone()).into()),
            None => Ok(account),
        }
    }
}
