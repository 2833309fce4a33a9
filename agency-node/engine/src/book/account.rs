//! One account: what may be spent, what has been spent, and which jobs may still charge.
//!
//! Plain arithmetic over entries in order; it knows no chain, no signature and no clock.

use std::collections::{BTreeMap, BTreeSet};

use tributary_dp::account::{Count, Spent, UNPRICED, round_up};
use tributary_job::Operation;

use super::entry::ChargeEntry;
use super::error::BookError;
use super::grant::{DeltaCost, Grant};
use super::limits::{BudgetLimit, BudgetStatus};
use super::reservation::Reservation;

/// One account.
#[derive(Debug, Clone)]
pub struct DatasetBook {
    /// Limit and order.
    pub limit: BudgetLimit,
    /// Jobs that may still charge.
    pub open: BTreeMap<String, Reservation>,
    /// Jobs that are over; none of them is ever opened again.
    pub closed: BTreeSet<String>,
    /// Jobs without differential privacy: from the first one on, no epsilon bounds these records.
    pub unprotected: BTreeSet<String>,
    /// Whether lost entries made everything count as spent.
    pub written_off: bool,
    /// What jobs that are over have charged.
    pub(super) settled: Spent,
    /// What they took of delta besides their noise.
    pub(super) settled_delta: DeltaCost,
    /// Every charge with its time.
    pub(super) history: Vec<super::year::Charge>,
    /// What each job that is over has charged in Gaussian differential privacy.
    pub(super) paid: BTreeMap<String, f64>,
    /// What jobs that are over have charged, by the keys of the study and the project that they name.
    pub(super) studies: BTreeMap<String, Spent>,
}

impl DatasetBook {
    pub(super) fn new(limit: BudgetLimit) -> Self {
        Self {
            limit,
            open: BTreeMap::new(),
            closed: BTreeSet::new(),
            unprotected: BTreeSet::new(),
            written_off: false,
            settled: Spent::default(),
            settled_delta: DeltaCost::default(),
            history: Vec::new(),
            paid: BTreeMap::new(),
            studies: BTreeMap::new(),
        }
    }

    /// Charged for good.
    pub fn charged(&self) -> Spent {
        self.open.values().map(Reservation::charged).fold(self.settled, Spent::plus)
    }

    /// Charged for good, and what open jobs may charge at most.
    pub fn committed(&self) -> Spent {
        self.open.values().map(Reservation::reserved).fold(self.settled, Spent::plus)
    }

    /// As [`Self::charged`], without some of the open jobs where what they release later costs as much as a job of its own:
    /// in Gaussian differential privacy, and where units pay for one of two parts. The dearer part of a job may be another
    /// one by then, and the difference of the two bounds neither.
    pub(super) fn charged_without(&self, jobs: &BTreeSet<String>) -> Spent {
        let sum = |counts: &dyn Fn(&String, &Reservation) -> bool| {
            let open = self.open.iter().filter(|(job, open)| counts(job, open));
            open.map(|(_, open)| open.charged()).fold(self.settled, Spent::plus)
        };
        Spent {
            rdp: sum(&|job, open| !jobs.contains(job) || !open.has_parts()).rdp,
            gaussian: sum(&|job, _| !jobs.contains(job)).gaussian,
        }
    }

    /// What jobs take of delta besides their noise, the open ones included.
    pub fn delta_terms(&self) -> DeltaCost {
        let open = self.open.values().filter_map(|r| r.grant.as_ref());
        open.fold(self.settled_delta, |sum, grant| sum.plus(&grant.delta))
    }

    /// As [`Self::delta_terms`], without some of the open jobs.
    pub(super) fn delta_terms_without(&self, jobs: &BTreeSet<String>) -> DeltaCost {
        let open = self.open.iter().filter(|(job, _)| !jobs.contains(*job));
        let open = open.filter_map(|(_, reservation)| reservation.grant.as_ref());
        open.fold(self.settled_delta, |sum, grant| sum.plus(&grant.delta))
    }

    /// Whether anything counts as spent for good.
    pub(super) fn has_spent(&self) -> bool {
        self.charged() != Spent::default()
    }

    /// Spent and left, in epsilon.
    pub fn status(&self) -> BudgetStatus {
        BudgetStatus {
            unprotected: !self.unprotected.is_empty(),
            written_off: self.written_off,
            ..self.limit.status(&self.charged(), &self.committed(), &self.delta_terms())
        }
    }

    /// Opens a job with a grant, if it fits.
    pub(super) fn grant(
        &mut self,
        dataset: &str,
        (job, under): (&str, Vec<String>),
        g: &Grant,
    ) -> Result<(), BookError> {
        let count = self.check(dataset, job, g)?;
        let mut open = Reservation::new(Some(g.clone()));
        open.under = under;
        self.open.insert(job.to_owned(), open);
        if count == Count::Renyi {
            self.end_first_count();
        }
        Ok(())
    }

    /// Whether a job with a grant could be opened, and which count has room for it.
    pub(super) fn check(&self, dataset: &str, job: &str, g: &Grant) -> Result<Count, BookError> {
        self.check_new(job)?;
        if !g.is_valid() {
            return Err(BookError::BadCost);
        }
        if !g.unit.covers(self.limit.unit) {
            let (dataset, registered) = (dataset.to_owned(), self.limit.unit);
            return Err(BookError::OtherUnit { dataset, registered, job: g.unit });
        }
        let room = self.limit.terms().room(&self.committed(), &g.reserved());
        let count = room.ok_or_else(|| self.exhausted(dataset, g.reserved()))?;
        if self.limit.delta_share(&self.delta_terms().plus(&g.delta)) > 1.0 {
            let (dataset, delta) = (dataset.to_owned(), self.limit.delta);
            return Err(BookError::DeltaExhausted { dataset, delta, jobs: self.closed.len() });
        }
        Ok(count)
    }

    /// Lets the Gaussian count be used up: it holds only where it held everything.
    fn end_first_count(&mut self) {
        if self.limit.gaussian.is_some() {
            self.settled.gaussian = self.settled.gaussian.max(UNPRICED);
        }
    }

    /// Whether the Gaussian count holds all that runs, with one more release. What was reserved may be more than a
    /// limit that was lowered since, or that another book has filled: then a job that runs alone may go on until what
    /// it has charged is as much, and several may not, since they would take from each other.
    fn first_count_holds(&self, more: Spent) -> bool {
        let all = if self.open.len() > 1 { self.committed() } else { self.charged().plus(more) };
        self.limit.terms().covers(&all, Count::Gaussian)
    }

    /// Opens a job as version 0.1 did: numbers of two kinds, whose prices come with the charges.
    pub(super) fn reserve_v1(
        &mut self,
        dataset: &str,
        job: &str,
        rdp: f64,
        lines: BTreeMap<Operation, u32>,
    ) -> Result<(), BookError> {
        self.check_new(job)?;
        if round_up(self.committed().rdp + rdp) > self.limit.rdp * (1.0 + 1e-8) {
            return Err(self.exhausted(dataset, Spent { rdp, gaussian: UNPRICED }));
        }
        self.open.insert(job.to_owned(), Reservation::new(Some(Grant::of_v1(rdp, lines))));
        Ok(())
    }

    pub(super) fn open_unprotected(&mut self, job: &str) -> Result<(), BookError> {
        self.check_new(job)?;
        self.open.insert(job.to_owned(), Reservation::new(None));
        self.unprotected.insert(job.to_owned());
        Ok(())
    }

    pub(super) fn charge(
        &mut self,
        charge: &ChargeEntry,
        rdp: f64,
        at: &str,
    ) -> Result<(), BookError> {
        let open = self.open.get_mut(&charge.job);
        open.ok_or_else(|| BookError::NotReserved(charge.job.clone()))?.pay(charge, rdp)?;
        self.history.push(super::year::Charge::new(at, &charge.job, rdp));
        if rdp > 0.0 && !self.first_count_holds(Spent::default()) {
            self.end_first_count();
        }
        Ok(())
    }

    /// Refuses one more release of a job that no count has room for any more.
    pub(super) fn check_charge(
        &self,
        dataset: &str,
        charge: &ChargeEntry,
        rdp: f64,
    ) -> Result<(), BookError> {
        let Some(open) = self.open.get(&charge.job) else { return Ok(()) };
        let more = Spent { rdp, gaussian: open.next(charge.kind) };
        let covered = self.first_count_holds(more)
            || self.limit.terms().covers(&self.charged().plus(more), Count::Renyi);
        if rdp == 0.0 || covered { Ok(()) } else { Err(self.exhausted(dataset, more)) }
    }

    /// Marks a paid attempt as gone; whether that is news.
    pub(super) fn sent(
        &mut self,
        job: &str,
        number: (u32, u16),
        payload: &str,
    ) -> Result<(), BookError> {
        let attempt = self.open.get_mut(job).and_then(|r| r.attempts.get_mut(&number));
        match attempt {
            Some(attempt) if attempt.payload == payload && !attempt.sent => {
                attempt.sent = true;
                Ok(())
            }
            _ => {
                let (round, attempt) = number;
                Err(BookError::NotCharged { job: job.to_owned(), round, attempt })
            }
        }
    }

    pub(super) fn close(&mut self, job: &str) -> Result<(), BookError> {
        let over = self.open.remove(job).ok_or_else(|| BookError::NotReserved(job.to_owned()))?;
        self.settled = self.settled.plus(over.charged());
        self.paid.insert(job.to_owned(), over.charged().gaussian);
        over.under.iter().for_each(|key| self.settle_study(key, over.charged()));
        // Masks and samplers were at work from the first release on.
        if let Some(grant) = over.grant.filter(|_| !over.attempts.is_empty()) {
            self.settled_delta = self.settled_delta.plus(&grant.delta);
        }
        self.closed.insert(job.to_owned());
        Ok(())
    }

    /// What another book has spent counts here, also beyond the limit: then nothing more fits.
    pub(super) fn absorb(
        &mut self,
        spent: Spent,
        delta: &DeltaCost,
        unprotected: &[String],
        at: &str,
    ) {
        const JOB: &str = "another book";
        self.settled = self.settled.plus(spent);
        self.settled_delta = self.settled_delta.plus(delta);
        self.unprotected.extend(unprotected.iter().cloned());
        self.history.push(super::year::Charge::new(at, JOB, spent.rdp));
        let paid = self.paid.entry(JOB.to_owned()).or_default();
        *paid = round_up(*paid + spent.gaussian);
    }

    /// Lowers the limit for good.
    pub(super) fn tighten(&mut self, epsilon: f64) -> Result<(), BookError> {
        self.limit = self.limit.tightened(epsilon).ok_or(BookError::NotTighter {
            limit: self.limit.epsilon,
            least: self.limit.terms().least_epsilon(),
        })?;
        Ok(())
    }

    /// Everything that is not charged counts as charged.
    pub(super) fn write_off(&mut self) {
        self.written_off = true;
        self.settled = self.committed().max(self.everything());
        self.settled_delta = self.delta_terms();
        for (job, open) in std::mem::take(&mut self.open) {
            open.under.iter().for_each(|key| self.settle_study(key, open.reserved()));
            self.closed.insert(job);
        }
    }

    /// An amount after which nothing is left.
    pub(super) fn everything(&self) -> Spent {
        Spent { rdp: self.limit.rdp.max(f64::MIN_POSITIVE), gaussian: UNPRICED }
    }

    fn check_new(&self, job: &str) -> Result<(), BookError> {
        if self.closed.contains(job) {
            return Err(BookError::Ended(job.to_owned()));
        }
        match self.open.contains_key(job) {
            true => Err(BookError::AlreadyReserved(job.to_owned())),
            false => Ok(()),
        }
    }

    fn exhausted(&self, dataset: &str, more: Spent) -> BookError {
        let status = self.status();
        let would_be = self.limit.epsilon_at(&self.committed().plus(more));
        BookError::Exhausted(Box::new(super::Exhausted {
            dataset: dataset.to_owned(),
            would_be,
            committed: status.committed,
            reserved: status.committed - status.spent,
            limit: status.limit,
            delta: status.delta,
            advice: None,
        }))
    }
}
