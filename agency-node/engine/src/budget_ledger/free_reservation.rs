//! Frees an unused reservation, so that another job can use the budget first. The ledger entry is called `Released`,
//! but has nothing to do with releasing a noisy sum.
//!
//! Freeing a reservation is equivalent to closing a job that has made no charges, except that the job may reserve
//! again. The later reservation passes the same checks as any other, so the account's limit holds whichever job runs
//! first.

use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::reservation::Reservation;
use super::{BudgetEntry, BudgetError, BudgetLedger};

/// Reservations that are temporarily removed while the node checks another job that it has been offered. Each entry is
/// an account name, a job hash and that job's reservation.
#[must_use = "the reservations are lost unless they are put back"]
pub(crate) struct SuspendedReservations(Vec<(String, String, Reservation)>);

impl BudgetLedger {
    /// Returns whether a job has a reservation with no charged attempt, not even an empty (zero-cost) attempt.
    pub fn is_unused(&self, job: &str) -> bool {
        let mut open = self.accounts.values().filter_map(|account| account.open.get(job));
        open.next().is_some_and(|reservation| reservation.attempts.is_empty())
    }

    /// Frees a job's reservation without ending the job. The returned ledger entry must be durable before another job
    /// uses the budget.
    ///
    /// # Errors
    /// [`BudgetError::InUse`] if the job has charged an attempt, and [`BudgetError::NotReserved`] if it has no
    /// reservation.
    pub fn free_reservation(
        &mut self,
        job: &str,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let (dataset, _) =
            self.reservation(job).ok_or_else(|| BudgetError::NotReserved(job.to_owned()))?;
        let (dataset, job) = (dataset.to_owned(), job.to_owned());
        self.write(BudgetEntry::Released { dataset, job }, timestamp, identity)
    }

    /// Temporarily removes these jobs' reservations until [`BudgetLedger::restore_reservations`] is called. No ledger
    /// entry may be written in between.
    pub(crate) fn suspend_reservations(&mut self, jobs: &[String]) -> SuspendedReservations {
        let mut suspended = Vec::new();
        for (name, account) in &mut self.accounts {
            let removed = jobs.iter().filter_map(|job| account.open.remove_entry(job));
            suspended.extend(removed.map(|(job, reservation)| (name.clone(), job, reservation)));
        }
        SuspendedReservations(suspended)
    }

    /// Undoes [`BudgetLedger::suspend_reservations`].
    pub(crate) fn restore_reservations(&mut self, suspended: SuspendedReservations) {
        for (name, job, reservation) in suspended.0 {
            if let Some(account) = self.accounts.get_mut(&name) {
                account.open.insert(job, reservation);
            }
        }
    }
}

impl BudgetAccount {
    pub(super) fn free_reservation(&mut self, job: &str) -> Result<(), BudgetError> {
        let open = self.open.get(job).ok_or_else(|| BudgetError::NotReserved(job.to_owned()))?;
        if !open.attempts.is_empty() {
            return Err(BudgetError::InUse(job.to_owned()));
        }
        self.open.remove(job);
        Ok(())
    }
}
