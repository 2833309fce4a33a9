//! The privacy budget ledger, which tracks the privacy loss of this agency's records and decides whether more may be
//! spent.
//!
//! One ledger covers all jobs and restarts. Each account's delta and accounting method are fixed at registration,
//! and its privacy unit by the first charge, which makes the limit a valid privacy filter for adaptively chosen jobs.
//! Spending is accounted both by
//! each job's privacy loss distribution ([`tributary_dp::GaussianLimit`]) and by Renyi divergence at one order (Feldman
//! and Zrnic 2021); see [`tributary_dp::account`]. Datasets about the same people share an account. A node first
//! reserves a job's cost. For each attempt at a round, the node then charges the cost, persists the charge, sends the
//! vector and marks it as sent, always in that order. Only the unused part of a reservation is ever refunded. Every
//! kind of release (one invocation of the privacy mechanism) is charged.
//!
//! Several jobs may be open (accepted and not yet ended), and their releases may interleave. Each job reserves its
//! maximum cost, and both accounting methods act as filters on each release, whichever job it belongs to.
//!
//! A budget with periods has one account for each. A job holds the same reservation in all its accounts, and each of
//! its entries applies to all of them.
//!
//! This module must not use files or databases. It produces the entries of a hash chain and is rebuilt from them.

mod account;
mod advice;
mod continuations;
pub mod entry;
mod error;
mod forecast;
mod free_reservation;
mod grant;
mod history;
mod import;
mod inheritance;
mod limits;
mod merging;
mod periods;
mod plans;
mod reservation;
mod shares;
mod study;
mod unit;
mod year;

use std::collections::{BTreeMap, BTreeSet};

use tributary_data::periods::DateRule;
use tributary_dp::RdpCurve;
use tributary_dp::account::{Spent, UNPRICED};
use tributary_job::Operation;
use tributary_job::period::Period;
use tributary_ledger::{Chain, Entry, Head};
use tributary_secagg::Identity;

pub use account::BudgetAccount;
pub use advice::BudgetAdvice;
pub use entry::{BudgetEntry, ChargeEntry, StudyCost};
pub use error::{BudgetError, BudgetShortfall, MergeError, PeriodError};
pub use forecast::{largest_fitting, most_used};
pub use grant::{DeltaCost, Grant, GrantLine, JobCost, PlanKind, PlannedReleases, StatedGuarantee};
pub use history::{DailyBalance, JobSpending};
pub use limits::{BudgetLimit, BudgetStatus, format_share};
pub use periods::budget_of;
pub use plans::ContinuedJob;
pub use reservation::{ChargedAttempt, Reservation};
pub use shares::{PeriodBudgets, describe_left};
pub use study::project_key;
pub use tributary_dp::account::MIN_DELTA;
pub use unit::ProtectedUnit;
pub use year::{DAYS_PER_YEAR, YearlySpending};

/// The privacy budget ledger of one node.
#[derive(Debug)]
pub struct BudgetLedger {
    chain: Chain,
    accounts: BTreeMap<String, BudgetAccount>,
    /// Maps each dataset that shares another dataset's account to the name of that account.
    shared: BTreeMap<String, String>,
    /// The heads of other ledgers at the time that their spending was absorbed into this one.
    absorbed: Vec<Head>,
    /// The datasets whose people and records the agency has stated to be new.
    separate: BTreeSet<String>,
    /// The declared dates of first entry, by dataset.
    date_rules: BTreeMap<String, DateRule>,
    /// The datasets on whose declared date a job has relied.
    fixed_dates: BTreeSet<String>,
    /// The open periods, by budget.
    periods: BTreeMap<String, BTreeSet<Period>>,
    /// The periods of each job that has any.
    job_periods: BTreeMap<String, Vec<Period>>,
}

impl BudgetLedger {
    /// Rebuilds the ledger from its entries, verifying the hash chain and that no limit was ever exceeded.
    ///
    /// # Errors
    /// [`BudgetError::Damaged`] at the first invalid entry.
    pub fn replay(entries: &[Entry]) -> Result<Self, BudgetError> {
        let mut ledger = Self::empty();
        ledger.apply_entries(entries)?;
        Ok(ledger)
    }

    fn empty() -> Self {
        Self {
            chain: Chain::new(),
            accounts: BTreeMap::new(),
            shared: BTreeMap::new(),
            absorbed: Vec::new(),
            separate: BTreeSet::new(),
            date_rules: BTreeMap::new(),
            fixed_dates: BTreeSet::new(),
            periods: BTreeMap::new(),
            job_periods: BTreeMap::new(),
        }
    }

    /// Applies the entries that another process has appended. `entries` is the complete ledger.
    ///
    /// # Errors
    /// [`BudgetError::Damaged`] if the entries do not extend this ledger's head. The ledger must not be used
    /// afterwards.
    pub fn catch_up(&mut self, entries: &[Entry]) -> Result<(), BudgetError> {
        let head = self.head();
        let applied_entries =
            usize::try_from(head.length).ok().and_then(|length| entries.split_at_checked(length));
        match applied_entries.filter(|(applied_entries, _)| {
            applied_entries.last().is_none_or(|last| last.hash == head.hash)
        }) {
            Some((_, new)) => self.apply_entries(new),
            None => {
                let problem = "differs from the running node's ledger head".to_owned();
                Err(BudgetError::Damaged { at: head.length, problem })
            }
        }
    }

    /// Applies further entries, with the checks of [`BudgetLedger::replay`].
    fn apply_entries(&mut self, entries: &[Entry]) -> Result<(), BudgetError> {
        let mut head = self.chain.head().clone();
        for entry in entries {
            let sequence = head.length;
            let damaged = |problem: String| BudgetError::Damaged { at: sequence, problem };
            if entry.sequence != head.length || entry.previous != head.hash {
                return Err(damaged("does not follow the entry before it".into()));
            }
            let hash = entry.expected_hash().map_err(|e| damaged(e.to_string()))?;
            if hash != entry.hash {
                return Err(damaged("content does not match its hash".into()));
            }
            let ledger_entry =
                BudgetEntry::from_body(&entry.body).map_err(|error| damaged(error.to_string()))?;
            if entry.kind != ledger_entry.kind() {
                return Err(damaged("the entry's kind does not match its content".into()));
            }
            self.apply(&ledger_entry, &entry.at).map_err(|e| damaged(e.to_string()))?;
            head = Head { length: sequence + 1, hash };
        }
        self.chain = Chain::resume(head);
        Ok(())
    }

    /// Returns the head of the ledger: its length and the hash of its last entry.
    pub fn head(&self) -> &Head {
        self.chain.head()
    }

    /// Returns the accounts, keyed by the dataset for which each was opened, or by `DATASET/PERIOD`.
    pub fn accounts(&self) -> &BTreeMap<String, BudgetAccount> {
        &self.accounts
    }

    /// Returns the datasets that share another dataset's account, with the name of that account.
    pub fn shared(&self) -> &BTreeMap<String, String> {
        &self.shared
    }

    /// Returns the name of a dataset's budget. The account of a period is not a dataset, so nothing can share it.
    pub fn account_name<'a>(&'a self, dataset: &'a str) -> Option<&'a str> {
        match self.shared.get(dataset) {
            Some(account) => Some(account),
            None => self
                .accounts
                .contains_key(dataset)
                .then_some(dataset)
                .filter(|name| budget_of(name) == *name),
        }
    }

    /// Returns a dataset's undivided account, whose terms also hold for each of its periods.
    pub fn account(&self, dataset: &str) -> Option<&BudgetAccount> {
        self.accounts.get(self.account_name(dataset)?)
    }

    /// Returns the spent and remaining epsilon of a dataset's account, or of its most used period.
    pub fn status(&self, dataset: &str) -> Option<BudgetStatus> {
        most_used(self.default_accounts(dataset)).map(BudgetAccount::status)
    }

    /// Returns the reservations of the open jobs, by job hash.
    pub fn open_jobs(&self) -> BTreeMap<&String, &Reservation> {
        self.accounts.values().flat_map(|account| &account.open).collect()
    }

    /// Returns an open job's reservation, with the name of its budget.
    fn reservation(&self, job: &str) -> Option<(&str, &Reservation)> {
        self.accounts
            .iter()
            .find_map(|(name, account)| Some((budget_of(name), account.open.get(job)?)))
    }

    /// Returns whether a job has ended at this node. A closed job is never reopened.
    pub fn is_closed(&self, job: &str) -> bool {
        self.accounts.values().any(|account| account.closed.contains(job))
    }

    /// Returns whether any attempt of a job's round has been charged, by that job or an earlier one of its plan.
    pub fn is_round_charged(&self, job: &str, round: u32) -> bool {
        self.accounts.values().filter_map(|account| account.open.get(job)).any(|open| {
            open.is_round_charged(round)
                || open.plan.as_ref().is_some_and(|plan| plan.has_reached(round))
        })
    }

    /// Returns the highest number among the charged attempts of a job's round.
    pub fn last_charged_attempt(&self, job: &str, round: u32) -> Option<u16> {
        let (_, reservation) = self.reservation(job)?;
        let mut attempts = reservation.attempts.range((round, 0)..=(round, u16::MAX));
        attempts.next_back().map(|((_, attempt), _)| *attempt)
    }

    /// Returns the number of attempts of a job's round that have been charged, including those that cost nothing.
    pub fn round_charge_count(&self, job: &str, round: u32) -> usize {
        self.reservation(job).map_or(0, |(_, open)| open.round_attempts(round).count())
    }

    /// Returns the kinds of an open job's charged attempts, each with the [`ChargeEntry::table`] that it read.
    pub fn tables_read(&self, job: &str) -> Vec<(Operation, &str)> {
        let tables = self.reservation(job).into_iter().flat_map(|(_, open)| &open.tables);
        tables.map(|(kind, table)| (*kind, table.as_str())).collect()
    }

    /// Returns whether any account has spent budget, was written off, or has accepted a job without differential
    /// privacy.
    pub fn has_released(&self) -> bool {
        self.accounts.values().any(BudgetAccount::has_released)
    }

    /// Creates a budget account for a dataset. The returned ledger entry must be durable before the dataset is used.
    ///
    /// # Errors
    /// Fails if the dataset already has an account.
    pub fn register(
        &mut self,
        dataset: &str,
        limit: BudgetLimit,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        self.write(
            BudgetEntry::Registered { dataset: dataset.to_owned(), limit },
            timestamp,
            identity,
        )
    }

    /// Permanently lowers an account's epsilon limit. A lower limit is a stronger guarantee for everything that the
    /// account has ever released. A lower limit also reduces the delta consumed by the jobs' statistical distance terms
    /// (`DeltaCost::distance`), whose weight grows with epsilon.
    ///
    /// # Errors
    /// If the dataset has neither its own nor a shared account, or `epsilon` is not below the current limit or is so
    /// low that even an unused account could spend nothing.
    pub fn tighten(
        &mut self,
        dataset: &str,
        epsilon: f64,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let dataset = dataset.to_owned();
        self.write(BudgetEntry::Tightened { dataset, epsilon }, timestamp, identity)
    }

    /// Changes the privacy unit of a dataset's account, and thus of every dataset that shares it.
    ///
    /// # Errors
    /// If the dataset has no account, a job holds a reservation, or the account has been used and the change
    /// is not from the record to the person.
    pub fn change_unit(
        &mut self,
        dataset: &str,
        unit: ProtectedUnit,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let dataset = dataset.to_owned();
        self.write(BudgetEntry::UnitChanged { dataset, unit }, timestamp, identity)
    }

    /// Lets a dataset share another dataset's account, under that account's terms (its `BudgetLimit`). This is for
    /// copies of a dataset, and for any datasets that may contain the same people.
    ///
    /// # Errors
    /// If the dataset has a budget already, or `account_owner` has none.
    pub fn share(
        &mut self,
        dataset: &str,
        account_owner: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (dataset, account_owner) = (dataset.to_owned(), account_owner.to_owned());
        self.write(BudgetEntry::Shared { dataset, with: account_owner }, timestamp, identity)
    }

    /// Records the agency's statement that a dataset's people and records are in no dataset with another budget.
    ///
    /// # Errors
    /// If the dataset has no budget.
    pub fn state_separate(
        &mut self,
        dataset: &str,
        by: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (dataset, by) = (dataset.to_owned(), by.to_owned());
        self.write(BudgetEntry::Separate { dataset, by }, timestamp, identity)
    }

    /// Returns whether the statement of [`Self::state_separate`] was made for a dataset.
    pub fn is_stated_separate(&self, dataset: &str) -> bool {
        self.separate.contains(dataset)
    }

    /// Reserves a job's maximum cost. Returns `None` if the job already has an open reservation, which stays in force.
    /// Every kind of noisy release needs a reservation before it can be charged.
    ///
    /// # Errors
    /// [`BudgetError::Exhausted`] with the remaining budget and settings that would fit; [`BudgetError::UnitMismatch`]
    /// if the job's privacy unit differs from the account's; [`BudgetError::Ended`] if the job has ended.
    pub fn reserve(
        &mut self,
        dataset: &str,
        job: &str,
        cost: &JobCost,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        self.reserve_for(dataset, (job, None, None), cost, timestamp, identity)
    }

    /// Records that a job without differential privacy was accepted. Returns `None` if that is already recorded.
    ///
    /// # Errors
    /// If the dataset is unknown or the job is over.
    pub fn accept_unprotected(
        &mut self,
        dataset: &str,
        (job, periods): (&str, &[Period]),
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        let (dataset, job) = (dataset.to_owned(), job.to_owned());
        let periods = periods.to_vec();
        self.open_job(BudgetEntry::Unprotected { dataset, job, periods }, timestamp, identity)
    }

    /// Charges one attempt. The returned ledger entry must be durable before the first byte of the masked vector is
    /// sent. A job with a static plan is charged the cost per release that its reservation fixed. A job with an
    /// adaptive plan is charged according to `curve`, which is `None` for a release without noise.
    ///
    /// # Errors
    /// Fails if the job's reservation does not cover the attempt, or if the attempt (in mode `none`, its round) is
    /// already charged.
    pub fn charge(
        &mut self,
        dataset: &str,
        charge: ChargeEntry,
        curve: Option<&RdpCurve>,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let account = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let release_rdp = match curve {
            Some(curve) => Some(curve.at(account.limit.order).ok_or(BudgetError::BadCost)?),
            None => None,
        };
        let accounts = self.accounts_for(dataset, self.periods_of_job(&charge.job));
        let reservation = accounts.first().and_then(|account| account.open.get(&charge.job));
        let reservation =
            reservation.ok_or_else(|| BudgetError::NotReserved(charge.job.clone()))?;
        let rdp = if reservation.is_free(&charge) {
            0.0
        } else {
            reservation.price(&charge.job, charge.kind, release_rdp)?
        };
        accounts.iter().try_for_each(|account| account.check_charge(dataset, &charge, rdp))?;
        let dataset = dataset.to_owned();
        self.write(BudgetEntry::Charged { dataset, rdp, charge }, timestamp, identity)
    }

    /// Records that a charged attempt was sent completely. Returns `None` if that is already recorded or the job has
    /// ended.
    ///
    /// # Errors
    /// If the entry cannot be written.
    pub fn mark_sent(
        &mut self,
        job: &str,
        (round, attempt): (u32, u16),
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        let found = self.reservation(job).and_then(|(name, reservation)| {
            Some((name, reservation.attempts.get(&(round, attempt))?))
        });
        let Some((dataset, charged_attempt)) =
            found.filter(|(_, charged_attempt)| !charged_attempt.sent)
        else {
            return Ok(None);
        };
        let (dataset, payload, job) =
            (dataset.to_owned(), charged_attempt.payload.clone(), job.to_owned());
        let sent = BudgetEntry::Sent { dataset, job, round, attempt, payload };
        self.write(sent, timestamp, identity).map(Some)
    }

    /// Permanently closes a job and frees the unused part of its reservation. Returns `None` if the job is not open.
    ///
    /// # Errors
    /// If the entry cannot be written.
    pub fn close(
        &mut self,
        job: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        let Some((dataset, _)) = self.reservation(job) else { return Ok(None) };
        let (dataset, job) = (dataset.to_owned(), job.to_owned());
        self.write(BudgetEntry::Closed { dataset, job }, timestamp, identity).map(Some)
    }

    /// Permanently closes every open job and charges its whole reservation, because later charges may have been lost.
    ///
    /// # Errors
    /// If an entry cannot be written.
    pub fn forfeit_open_jobs(
        &mut self,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Vec<Entry>, BudgetError> {
        let entries = self.open_jobs().into_keys().filter_map(|job| {
            let (dataset, _) = self.reservation(job)?;
            Some(BudgetEntry::Forfeited { dataset: dataset.to_owned(), job: job.clone() })
        });
        let entries: Vec<BudgetEntry> = entries.collect();
        entries.into_iter().map(|entry| self.write(entry, timestamp, identity)).collect()
    }

    /// Treats every account as fully spent, because ledger entries were permanently lost and their cost is unknown.
    ///
    /// # Errors
    /// If the entry cannot be written.
    pub fn write_off(
        &mut self,
        lost_head: &Head,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        self.write(BudgetEntry::WrittenOff { lost: lost_head.clone() }, timestamp, identity)
    }

    /// Writes an entry that opens a job. Returns `None` if the job is already open.
    fn open_job(
        &mut self,
        ledger_entry: BudgetEntry,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        match self.write(ledger_entry, timestamp, identity) {
            Err(BudgetError::AlreadyReserved(_)) => Ok(None),
            written => written.map(Some),
        }
    }

    /// Applies an entry before appending it to the chain, so that a rejected entry leaves no trace.
    fn write(
        &mut self,
        ledger_entry: BudgetEntry,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        self.apply(&ledger_entry, timestamp)?;
        let damaged =
            |problem: String| BudgetError::Damaged { at: self.chain.head().length, problem };
        let body = ledger_entry.to_body().map_err(|error| damaged(error.to_string()))?;
        let sequence = self.chain.head().length;
        self.chain
            .append(timestamp, ledger_entry.kind(), body, |bytes| identity.sign(bytes))
            .map_err(|e| BudgetError::Damaged { at: sequence, problem: e.to_string() })
    }

    /// Validates an entry and updates the accounts. New and replayed entries pass the same checks.
    fn apply(&mut self, ledger_entry: &BudgetEntry, timestamp: &str) -> Result<(), BudgetError> {
        let validate_cost = |rdp: f64| {
            if rdp.is_finite() && rdp >= 0.0 { Ok(rdp) } else { Err(BudgetError::BadCost) }
        };
        match ledger_entry {
            BudgetEntry::Registered { dataset, limit } => {
                self.check_unregistered(dataset)?;
                self.accounts.insert(dataset.clone(), BudgetAccount::new(*limit));
            }
            BudgetEntry::Tightened { dataset, epsilon } => {
                self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
                for name in self.account_names(dataset, &[]) {
                    self.account_mut(&name)?.tighten(*epsilon)?;
                }
            }
            BudgetEntry::UnitChanged { dataset, unit } => {
                self.apply_unit_change(dataset, *unit)?;
            }
            BudgetEntry::Absorbed {
                dataset,
                rdp,
                gaussian,
                delta,
                unprotected,
                until,
                studies,
            } => {
                let spent = |rdp: f64, gaussian: Option<f64>| {
                    // Spending without a Gaussian DP cost counts as `UNPRICED`, which exhausts Gaussian accounting.
                    let unpriced = if rdp > 0.0 { UNPRICED } else { 0.0 };
                    let gaussian = validate_cost(gaussian.unwrap_or(unpriced))?;
                    Ok::<_, BudgetError>(Spent { rdp: validate_cost(rdp)?, gaussian })
                };
                let total = spent(*rdp, *gaussian)?;
                let study_spending = |(study, cost): (&String, &StudyCost)| {
                    Ok::<_, BudgetError>((study.clone(), spent(cost.rdp, cost.gaussian)?))
                };
                let studies =
                    studies.iter().map(study_spending).collect::<Result<Vec<_>, BudgetError>>()?;
                let account = self.account_mut(dataset)?;
                account.absorb(total, delta, unprotected, timestamp);
                for (study, spent) in studies {
                    account.settle_study(&study, spent);
                }
                if budget_of(dataset) != dataset {
                    self.fixed_dates.extend(self.dated_datasets(budget_of(dataset)));
                }
                self.absorbed.push(until.clone());
            }
            BudgetEntry::Shared { dataset, with: account_owner } => {
                self.check_unregistered(dataset)?;
                let account = self
                    .account_name(account_owner)
                    .ok_or_else(|| unknown_dataset(account_owner))?
                    .to_owned();
                self.shared.insert(dataset.clone(), account);
            }
            BudgetEntry::Joined { dataset, with: account_owner, limit } => {
                self.apply_merge(dataset, account_owner, limit)?
            }
            BudgetEntry::Separate { dataset, .. } => {
                self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
                self.separate.insert(dataset.clone());
            }
            BudgetEntry::DateDeclared { dataset, rule, .. } => {
                self.apply_declaration(dataset, rule)?
            }
            BudgetEntry::PeriodOpened { dataset, period } => {
                self.apply_opening(dataset, *period, timestamp)?
            }
            BudgetEntry::Granted { dataset, job, grant, study, project, by_steward, periods } => {
                let scope_keys = study.iter().cloned().chain(project.as_deref().map(project_key));
                self.check_grant(dataset, (job, periods), grant)?;
                self.fix_periods(dataset, (job, periods), grant.continues.as_ref())?;
                self.update_job(dataset, job, |account| {
                    account.grant(dataset, (job, scope_keys.clone().collect()), grant)?;
                    account.set_by_steward(job, *by_steward);
                    Ok(())
                })?;
            }
            BudgetEntry::Reassigned { dataset, job, study } => {
                self.update_job(dataset, job, |account| account.reassign(job, study))?;
            }
            BudgetEntry::Reserved { dataset, job, rdp, statistics, training } => {
                let attempt_counts =
                    [("statistics", *statistics), ("training", *training)].into_iter();
                let attempt_counts = attempt_counts
                    .filter_map(|(kind, count)| Some((Operation::from_name(kind)?, count)));
                let attempt_counts = attempt_counts.collect();
                self.account_mut(dataset)?.reserve_v1(
                    dataset,
                    job,
                    validate_cost(*rdp)?,
                    attempt_counts,
                )?;
            }
            BudgetEntry::Unprotected { dataset, job, periods } => {
                self.fix_periods(dataset, (job, periods), None)?;
                self.update_job(dataset, job, |account| account.open_unprotected(job))?;
            }
            BudgetEntry::Charged { dataset, rdp, charge } => {
                let rdp = validate_cost(*rdp)?;
                self.update_job(dataset, &charge.job, |account| {
                    account.charge(charge, rdp, timestamp)
                })?;
            }
            BudgetEntry::Sent { dataset, job, round, attempt, payload } => {
                self.update_job(dataset, job, |account| {
                    account.mark_sent(job, (*round, *attempt), payload)
                })?;
            }
            BudgetEntry::Closed { dataset, job } => {
                self.update_job(dataset, job, |account| account.close(job))?
            }
            BudgetEntry::Forfeited { dataset, job } => {
                self.update_job(dataset, job, |account| account.forfeit(job, timestamp))?;
            }
            BudgetEntry::Released { dataset, job } => {
                self.update_job(dataset, job, |account| account.free_reservation(job))?;
            }
            BudgetEntry::WrittenOff { .. } => {
                let at = year::parse_time(timestamp);
                self.accounts.values_mut().for_each(|account| account.write_off(at));
            }
        }
        Ok(())
    }

    /// Checks that a grant fits every account of these periods.
    fn check_grant(
        &self,
        dataset: &str,
        (job, periods): (&str, &[Period]),
        grant: &Grant,
    ) -> Result<(), BudgetError> {
        self.check_job_is_new(dataset, job)?;
        for name in self.account_names(dataset, periods) {
            let account = self.accounts.get(&name).ok_or_else(|| unknown_dataset(&name))?;
            let label = if budget_of(&name) == name { dataset } else { &name };
            account.check_grant(label, job, grant)?;
        }
        Ok(())
    }

    /// Checks that a job is neither open nor ended in any account of a dataset's budget.
    fn check_job_is_new(&self, dataset: &str, job: &str) -> Result<(), BudgetError> {
        self.accounts_for(dataset, &[]).iter().try_for_each(|account| account.check_job_is_new(job))
    }

    /// Validates and records the periods of a new job.
    fn fix_periods(
        &mut self,
        dataset: &str,
        (job, periods): (&str, &[Period]),
        continued: Option<&ContinuedJob>,
    ) -> Result<(), BudgetError> {
        self.check_job_is_new(dataset, job)?;
        if self.select_periods(dataset, job, periods, continued)? != periods {
            return Err(PeriodError::NotOpen(self.periods(dataset)).into());
        }
        if !periods.is_empty() {
            self.job_periods.insert(job.to_owned(), periods.to_vec());
            self.fixed_dates.insert(dataset.to_owned());
        }
        Ok(())
    }

    /// Updates each account of a job. They hold the same reservation, so an update fails in the first account or in none.
    fn update_job(
        &mut self,
        dataset: &str,
        job: &str,
        update: impl Fn(&mut BudgetAccount) -> Result<(), BudgetError>,
    ) -> Result<(), BudgetError> {
        let names = self.account_names(dataset, self.periods_of_job(job));
        names.iter().try_for_each(|name| update(self.account_mut(name)?))
    }

    fn check_unregistered(&self, dataset: &str) -> Result<(), BudgetError> {
        match self.account_name(dataset) {
            Some(_) => Err(BudgetError::AlreadyRegistered(dataset.to_owned())),
            None => Ok(()),
        }
    }

    fn account_mut(&mut self, dataset: &str) -> Result<&mut BudgetAccount, BudgetError> {
        let name = self.account_name(dataset).unwrap_or(dataset).to_owned();
        self.accounts.get_mut(&name).ok_or_else(|| unknown_dataset(dataset))
    }
}

fn unknown_dataset(dataset: &str) -> BudgetError {
    BudgetError::UnknownDataset(dataset.to_owned())
}

#[cfg(test)]
mod tests;
