//! A privacy budget account: its limit, its spending and its open jobs.
//!
//! Spending is tracked both in Renyi DP and in Gaussian DP. A grant holds the terms of a job's reservation, and
//! `UNPRICED` is the Gaussian DP cost of spending that has no Gaussian DP bound.
//!
//! This module only applies ledger entries in order. It is independent of the hash chain, signatures and the clock.

use std::collections::{BTreeMap, BTreeSet};

use time::OffsetDateTime;
use tributary_dp::account::{AccountingMethod, Spent, UNPRICED, round_up};
use tributary_job::Operation;

use super::entry::ChargeEntry;
use super::error::BudgetError;
use super::grant::{DeltaCost, Grant};
use super::limits::{BudgetLimit, BudgetStatus};
use super::plans::PlanBalance;
use super::reservation::Reservation;
use super::unit::ProtectedUnit;

/// The privacy budget of one dataset or of several that share it, or one period of such a budget.
#[derive(Debug, Clone)]
pub struct BudgetAccount {
    /// The budget limit and the Renyi order.
    pub limit: BudgetLimit,
    /// Reservations of the jobs that may still be charged, by job hash.
    pub open: BTreeMap<String, Reservation>,
    /// Jobs that have ended. They are never reopened.
    pub closed: BTreeSet<String>,
    /// Jobs without differential privacy. After the first one, no epsilon bounds the privacy loss of the records in
    /// this account's datasets.
    pub unprotected: BTreeSet<String>,
    /// Whether the account is treated as fully spent because ledger entries were lost.
    pub written_off: bool,
    /// Whether some of the spending is from jobs that protected records, before the unit became the person.
    pub(super) spent_per_record: bool,
    /// The times at which it was written off.
    pub(super) write_offs: Vec<Option<OffsetDateTime>>,
    /// Total charges of closed jobs.
    pub(super) settled: Spent,
    /// The delta that closed jobs consumed in addition to the delta of their noise mechanism.
    pub(super) settled_delta: DeltaCost,
    /// Every charge with its time.
    pub(super) history: Vec<super::year::Charge>,
    /// The charge of each closed job, in Gaussian differential privacy.
    pub(super) gaussian_by_job: BTreeMap<String, f64>,
    /// Charges of closed jobs, with one total for each study and one for each project that those jobs name.
    pub(super) studies: BTreeMap<String, Spent>,
    /// The jobs that a data steward approved, individually or through their study.
    pub(super) by_steward: BTreeSet<String>,
    /// The plans of ended training jobs whose charges are all known.
    pub(super) plans: Vec<PlanBalance>,
    /// An upper bound on the credit that continuations have received.
    pub(super) credited: Spent,
}

impl BudgetAccount {
    pub(super) fn new(limit: BudgetLimit) -> Self {
        Self {
            limit,
            open: BTreeMap::new(),
            closed: BTreeSet::new(),
            unprotected: BTreeSet::new(),
            written_off: false,
            spent_per_record: false,
            write_offs: Vec::new(),
            settled: Spent::default(),
            settled_delta: DeltaCost::default(),
            history: Vec::new(),
            gaussian_by_job: BTreeMap::new(),
            studies: BTreeMap::new(),
            by_steward: BTreeSet::new(),
            plans: Vec::new(),
            credited: Spent::default(),
        }
    }

    /// Returns the total charges of open and closed jobs. Unlike a reservation, a charge is never refunded.
    pub fn charged(&self) -> Spent {
        self.open.values().map(Reservation::net_charged).fold(self.settled, Spent::plus)
    }

    /// Returns the charges of closed jobs plus the full reservations of open jobs.
    pub fn committed(&self) -> Spent {
        self.open.values().map(Reservation::net_reserved).fold(self.settled, Spent::plus)
    }

    /// Like [`Self::charged`], but omits the charges of some open jobs in `jobs`. When another ledger is absorbed
    /// (merged into this one), that ledger's new spending is computed as its total minus this result. For some jobs,
    /// `later total - earlier total` does not bound the cost of the releases in between; omitting such a job here makes
    /// its whole later total count as new. In Gaussian DP, every open job in `jobs` is omitted. In Renyi DP, a job is
    /// omitted only if it is charged the maximum of its costs on two disjoint parts of the data: the more expensive
    /// part may change later, so the difference between two totals bounds neither part.
    pub(super) fn charged_without(&self, jobs: &BTreeSet<String>) -> Spent {
        let sum = |is_included: &dyn Fn(&String, &Reservation) -> bool| {
            let open = self.open.iter().filter(|(job, open)| is_included(job, open));
            open.map(|(_, open)| open.net_charged()).fold(self.settled, Spent::plus)
        };
        Spent {
            rdp: sum(&|job, open| !jobs.contains(job) || !open.uses_data_subsets()).rdp,
            gaussian: sum(&|job, _| !jobs.contains(job)).gaussian,
        }
    }

    /// Returns the delta that open and closed jobs consume in addition to the delta of their noise mechanism.
    pub fn delta_terms(&self) -> DeltaCost {
        let open = self.open.values().filter_map(|reservation| reservation.grant.as_ref());
        open.fold(self.settled_delta, |sum, grant| sum.plus(&grant.delta))
    }

    /// Like [`Self::delta_terms`], but omits the given open jobs.
    pub(super) fn delta_terms_without(&self, jobs: &BTreeSet<String>) -> DeltaCost {
        let open = self.open.iter().filter(|(job, _)| !jobs.contains(*job));
        let open = open.filter_map(|(_, reservation)| reservation.grant.as_ref());
        open.fold(self.settled_delta, |sum, grant| sum.plus(&grant.delta))
    }

    /// Returns whether anything has been charged.
    pub(super) fn has_spent(&self) -> bool {
        self.charged() != Spent::default()
    }

    /// Returns whether the account has spent budget, was written off, or has accepted a job without differential
    /// privacy.
    pub(super) fn has_released(&self) -> bool {
        self.has_spent() || self.written_off || !self.unprotected.is_empty()
    }

    /// Returns the spent and remaining epsilon.
    pub fn status(&self) -> BudgetStatus {
        BudgetStatus {
            unprotected: !self.unprotected.is_empty(),
            written_off: self.written_off,
            spent_per_record: self.spent_per_record,
            ..self.limit.status(&self.charged(), &self.committed(), &self.delta_terms())
        }
    }

    /// Opens a job if its grant fits the remaining budget. `scope_keys` identify the job's study and project.
    pub(super) fn grant(
        &mut self,
        dataset: &str,
        (job, scope_keys): (&str, Vec<String>),
        grant: &Grant,
    ) -> Result<(), BudgetError> {
        let method = self.check_grant(dataset, job, grant)?;
        let mut open = self.reservation_for(grant)?;
        self.credited =
            self.credited.plus(open.plan.as_ref().map(PlanBalance::credit).unwrap_or_default());
        open.scope_keys = scope_keys;
        self.open.insert(job.to_owned(), open);
        if method == AccountingMethod::Renyi {
            self.exhaust_gaussian_accounting();
        }
        Ok(())
    }

    /// Checks that a job could be opened with this grant, and returns the accounting method under which it fits.
    pub(super) fn check_grant(
        &self,
        dataset: &str,
        job: &str,
        grant: &Grant,
    ) -> Result<AccountingMethod, BudgetError> {
        self.check_job_is_new(job)?;
        if !grant.is_valid() {
            return Err(BudgetError::BadCost);
        }
        if !grant.unit.covers(self.limit.unit) {
            let (dataset, registered) = (dataset.to_owned(), self.limit.unit);
            return Err(BudgetError::UnitMismatch { dataset, registered, job: grant.unit });
        }
        let needed = self.reservation_for(grant)?.net_reserved();
        let fitting_method = self.limit.terms().method_with_room(&self.committed(), &needed);
        let method = fitting_method.ok_or_else(|| self.exhausted_error(dataset, needed))?;
        if self.limit.delta_share(&self.delta_terms().plus(&grant.delta)) > 1.0 {
            let (dataset, delta) = (dataset.to_owned(), self.limit.delta);
            return Err(BudgetError::DeltaExhausted { dataset, delta, jobs: self.closed.len() });
        }
        Ok(method)
    }

    /// Marks the Gaussian accounting as exhausted, because it is valid only while it covers all spending.
    fn exhaust_gaussian_accounting(&mut self) {
        if self.limit.gaussian.is_some() {
            self.settled.gaussian = self.settled.gaussian.max(UNPRICED);
        }
    }

    /// Returns whether the spending is within the Gaussian DP limit. If several jobs are open, each counts with its
    /// full reservation; if only one is open, it counts with its charges plus `additional`, the cost of its next
    /// release. Reservations may exceed a limit that was lowered later, or that absorbed spending has consumed. A
    /// single open job may then continue until its charges reach the limit. Several open jobs may not, because they
    /// would compete for the remainder.
    fn gaussian_accounting_covers(&self, additional: Spent) -> bool {
        let total =
            if self.open.len() > 1 { self.committed() } else { self.charged().plus(additional) };
        self.limit.terms().covers(&total, AccountingMethod::Gaussian)
    }

    /// Opens a job from a reservation entry that Tributary 0.1 wrote, which has only attempt counts for statistics and
    /// training. Each later charge entry states its own cost.
    pub(super) fn reserve_v1(
        &mut self,
        dataset: &str,
        job: &str,
        rdp: f64,
        attempt_counts: BTreeMap<Operation, u32>,
    ) -> Result<(), BudgetError> {
        self.check_job_is_new(job)?;
        // The relative tolerance allows for floating-point rounding in these old entries.
        if round_up(self.committed().rdp + rdp) > self.limit.rdp * (1.0 + 1e-8) {
            return Err(self.exhausted_error(dataset, Spent { rdp, gaussian: UNPRICED }));
        }
        self.open
            .insert(job.to_owned(), Reservation::new(Some(Grant::from_v1(rdp, attempt_counts))));
        Ok(())
    }

    pub(super) fn open_unprotected(&mut self, job: &str) -> Result<(), BudgetError> {
        self.check_job_is_new(job)?;
        self.open.insert(job.to_owned(), Reservation::new(None));
        self.unprotected.insert(job.to_owned());
        Ok(())
    }

    pub(super) fn charge(
        &mut self,
        charge: &ChargeEntry,
        rdp: f64,
        timestamp: &str,
    ) -> Result<(), BudgetError> {
        let open = self.open.get_mut(&charge.job);
        open.ok_or_else(|| BudgetError::NotReserved(charge.job.clone()))?
            .charge_attempt(charge, rdp)?;
        self.history.push(super::year::Charge::new(timestamp, &charge.job, rdp));
        if rdp > 0.0 && !self.gaussian_accounting_covers(Spent::default()) {
            self.exhaust_gaussian_accounting();
        }
        Ok(())
    }

    /// Rejects a further release if it fits under neither accounting method.
    pub(super) fn check_charge(
        &self,
        dataset: &str,
        charge: &ChargeEntry,
        rdp: f64,
    ) -> Result<(), BudgetError> {
        let Some(open) = self.open.get(&charge.job) else { return Ok(()) };
        let additional = Spent { rdp, gaussian: open.marginal_gaussian_cost(charge.kind) };
        let covered = self.gaussian_accounting_covers(additional)
            || self.limit.terms().covers(&self.charged().plus(additional), AccountingMethod::Renyi);
        if rdp == 0.0 || covered { Ok(()) } else { Err(self.exhausted_error(dataset, additional)) }
    }

    /// Marks a charged attempt as sent. Fails if the attempt was not charged with this `payload` (the hash of the
    /// masked vector) or is already marked.
    pub(super) fn mark_sent(
        &mut self,
        job: &str,
        round_and_attempt: (u32, u16),
        payload: &str,
    ) -> Result<(), BudgetError> {
        let attempt = self
            .open
            .get_mut(job)
            .and_then(|reservation| reservation.attempts.get_mut(&round_and_attempt));
        match attempt {
            Some(attempt) if attempt.payload == payload && !attempt.sent => {
                attempt.sent = true;
                Ok(())
            }
            _ => {
                let (round, attempt) = round_and_attempt;
                Err(BudgetError::NotCharged { job: job.to_owned(), round, attempt })
            }
        }
    }

    pub(super) fn close(&mut self, job: &str) -> Result<(), BudgetError> {
        let reservation = self.take_reservation(job)?;
        self.settle(job, &reservation, reservation.charged(), reservation.net_charged());
        self.keep_plan(job, &reservation);
        // The delta that covers masking failure and the noise sampler's deviation from the ideal distribution is
        // consumed only if the job made at least one release.
        if let Some(grant) = reservation.grant.filter(|_| !reservation.attempts.is_empty()) {
            self.settled_delta = self.settled_delta.plus(&grant.delta);
        }
        Ok(())
    }

    /// Closes a job as if it had made every release that it reserved.
    pub(super) fn forfeit(&mut self, job: &str, timestamp: &str) -> Result<(), BudgetError> {
        let reservation = self.take_reservation(job)?;
        let unused = reservation.reserved().since(reservation.charged());
        self.history.push(super::year::Charge::new(timestamp, job, unused.rdp));
        self.settle(job, &reservation, reservation.reserved(), reservation.net_reserved());
        self.forget_plan(&reservation);
        if let Some(grant) = reservation.grant {
            self.settled_delta = self.settled_delta.plus(&grant.delta);
        }
        Ok(())
    }

    fn take_reservation(&mut self, job: &str) -> Result<Reservation, BudgetError> {
        self.open.remove(job).ok_or_else(|| BudgetError::NotReserved(job.to_owned()))
    }

    /// Records the final `cost` of a job that has ended, which is `net` after its plan's credit.
    fn settle(&mut self, job: &str, reservation: &Reservation, cost: Spent, net: Spent) {
        self.settled = self.settled.plus(net);
        self.gaussian_by_job.insert(job.to_owned(), cost.gaussian);
        for key in &reservation.scope_keys {
            self.settle_study(key, if reservation.has_credit_with(key) { net } else { cost });
        }
        self.closed.insert(job.to_owned());
    }

    /// Adds another ledger's spending, even if the total then exceeds the limit. If the limit is exceeded, no further
    /// job fits.
    pub(super) fn absorb(
        &mut self,
        spent: Spent,
        delta: &DeltaCost,
        unprotected: &[String],
        timestamp: &str,
    ) {
        // This label takes the place of a job hash in the spending history.
        const ABSORBED_LABEL: &str = "other ledger";
        // The other ledger may have charged further rounds of any plan.
        self.open.values_mut().for_each(|open| open.may_lack_charges = true);
        self.plans.clear();
        self.settled = self.settled.plus(spent);
        self.settled_delta = self.settled_delta.plus(delta);
        self.unprotected.extend(unprotected.iter().cloned());
        self.history.push(super::year::Charge::new(timestamp, ABSORBED_LABEL, spent.rdp));
        let absorbed_gaussian_cost =
            self.gaussian_by_job.entry(ABSORBED_LABEL.to_owned()).or_default();
        *absorbed_gaussian_cost = round_up(*absorbed_gaussian_cost + spent.gaussian);
    }

    /// Permanently lowers the limit.
    pub(super) fn tighten(&mut self, epsilon: f64) -> Result<(), BudgetError> {
        self.limit = self.limit.tightened(epsilon).ok_or(BudgetError::NotTighter {
            limit: self.limit.epsilon,
            min_epsilon: self.limit.terms().min_epsilon(),
        })?;
        Ok(())
    }

    /// Changes the privacy unit, unless a job is open. A used account changes only from the record to the person. Costs
    /// cannot be converted between units, so its epsilon then covers only later jobs. The earlier spending still counts
    /// against the limit, because the change must not create budget.
    pub(super) fn change_unit(
        &mut self,
        dataset: &str,
        unit: ProtectedUnit,
    ) -> Result<(), BudgetError> {
        let dataset = dataset.to_owned();
        let is_to_person =
            (self.limit.unit, unit) == (ProtectedUnit::Record, ProtectedUnit::Person);
        if self.has_released() && !is_to_person {
            return Err(BudgetError::UnitFixed { dataset, unit: self.limit.unit });
        }
        if let Some(job) = self.open.keys().next() {
            return Err(BudgetError::UnitReserved { dataset, job: job.clone() });
        }
        self.spent_per_record |= self.has_released();
        self.plans.clear();
        self.limit = self.limit.for_unit(unit);
        Ok(())
    }

    /// Raises the spending to at least that of another account of the same budget: in total, per study and per year.
    pub(super) fn spend_as_much_as(&mut self, other: &Self) {
        self.settled = self.settled.max(other.settled);
        self.settled_delta = DeltaCost {
            additive: self.settled_delta.additive.max(other.settled_delta.additive),
            distance: self.settled_delta.distance.max(other.settled_delta.distance),
        };
        self.unprotected.extend(other.unprotected.iter().cloned());
        self.spent_per_record |= other.spent_per_record;
        let known: BTreeSet<String> =
            self.history.iter().map(|charge| charge.job.clone()).collect();
        self.history
            .extend(other.history.iter().filter(|charge| !known.contains(&charge.job)).cloned());
        for (job, cost) in &other.gaussian_by_job {
            let own = self.gaussian_by_job.entry(job.clone()).or_default();
            *own = own.max(*cost);
        }
        for (study, spent) in &other.studies {
            let own = self.studies.entry(study.clone()).or_default();
            *own = own.max(*spent);
        }
        self.by_steward.extend(other.by_steward.iter().cloned());
    }

    /// Returns whether spending with this unit may be added from another ledger of the agency.
    pub(super) fn can_absorb(&self, unit: ProtectedUnit) -> bool {
        unit.covers(self.limit.unit) || (self.spent_per_record && unit == ProtectedUnit::Record)
    }

    /// Treats the entire remaining budget as charged.
    pub(super) fn write_off(&mut self, at: Option<OffsetDateTime>) {
        self.write_offs.push(at);
        self.written_off = true;
        self.plans.clear();
        self.settled = self.committed().max(self.full_budget());
        self.settled_delta = self.delta_terms();
        for (job, open) in std::mem::take(&mut self.open) {
            open.scope_keys.iter().for_each(|key| self.settle_study(key, open.reserved()));
            self.closed.insert(job);
        }
    }

    /// Returns an amount that exhausts the budget.
    pub(super) fn full_budget(&self) -> Spent {
        Spent { rdp: self.limit.rdp.max(f64::MIN_POSITIVE), gaussian: UNPRICED }
    }

    pub(super) fn check_job_is_new(&self, job: &str) -> Result<(), BudgetError> {
        if self.closed.contains(job) {
            return Err(BudgetError::Ended(job.to_owned()));
        }
        if self.open.contains_key(job) {
            Err(BudgetError::AlreadyReserved(job.to_owned()))
        } else {
            Ok(())
        }
    }

    fn exhausted_error(&self, dataset: &str, additional: Spent) -> BudgetError {
        BudgetError::Exhausted(Box::new(super::BudgetShortfall {
            dataset: dataset.to_owned(),
            needed_share: self.share_of(&additional),
            status: self.status(),
            advice: None,
        }))
    }
}
