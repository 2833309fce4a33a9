//! An upper bound on the epsilon that a study's jobs have committed (spent or reserved), computed with the delta and
//! the other accounting parameters of the dataset's account.
//!
//! A study (a data access request) states its own epsilon limit. This module identifies a study by its hash, and
//! accounts for a project in the same way under its [key](project_key). With periods, the bound is that of the period in
//! which the study has committed most.

use std::collections::{BTreeMap, BTreeSet};

use tributary_dp::account::Spent;
use tributary_job::JobSpec;
use tributary_ledger::Entry;
use tributary_secagg::Identity;

use super::account::BudgetAccount;
use super::{BudgetEntry, BudgetError, BudgetLedger, JobCost, unknown_dataset};

/// Returns the key under which a project is accounted, in place of a study's hash. The key depends only on the
/// project's name, so amending the project's charter does not reset the total.
pub fn project_key(project: &str) -> String {
    format!("project/{project}")
}

impl BudgetLedger {
    /// As [`BudgetLedger::reserve`], for a job that may name a study, by its hash, and a project.
    ///
    /// # Errors
    /// As [`BudgetLedger::reserve`]. The study's epsilon limit is not checked here: see
    /// [`BudgetLedger::study_epsilon_with_job`].
    pub fn reserve_for(
        &mut self,
        dataset: &str,
        job: (&str, Option<&str>, Option<&str>),
        cost: &JobCost,
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        self.reserve_approved(dataset, job, (cost, false), timestamp, identity)
    }

    /// As [`BudgetLedger::reserve_for`], and records whether a data steward approved the job or its study.
    ///
    /// # Errors
    /// As [`BudgetLedger::reserve_for`].
    pub fn reserve_approved(
        &mut self,
        dataset: &str,
        (job, study, project): (&str, Option<&str>, Option<&str>),
        (cost, by_steward): (&JobCost, bool),
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Option<Entry>, BudgetError> {
        let account = self.account(dataset).ok_or_else(|| unknown_dataset(dataset))?;
        let grant = cost.grant(&account.limit).ok_or(BudgetError::BadCost)?;
        let periods = self.select_periods(dataset, job, &cost.periods, cost.continues.as_ref())?;
        let study = study.map(str::to_owned);
        let project = project.map(str::to_owned);
        let entry = BudgetEntry::Granted {
            dataset: dataset.to_owned(),
            job: job.to_owned(),
            grant,
            periods,
            study,
            project,
            by_steward,
        };
        let opened = self.open_job(entry, timestamp, identity);
        opened.map_err(|error| self.with_advice(dataset, job, cost, error))
    }

    /// Lets an open job continue under another study. The caller has checked the study's epsilon limit.
    ///
    /// # Errors
    /// [`BudgetError::NotReserved`] if the job has no reservation.
    pub fn reassign(
        &mut self,
        dataset: &str,
        (job, study): (&str, &str),
        timestamp: &str,
        identity: &Identity,
    ) -> Result<Entry, BudgetError> {
        let [dataset, job, study] = [dataset, job, study].map(str::to_owned);
        self.write(BudgetEntry::Reassigned { dataset, job, study }, timestamp, identity)
    }

    /// Returns the hash of the study under which a job runs: the latest to which it was reassigned, or the one that it names.
    pub fn study_of<'a>(&'a self, job: &str, spec: &'a JobSpec) -> Option<&'a str> {
        let (named, project) = (spec.study.as_ref()?, spec.project.as_deref().map(project_key));
        let latest = self.reservation(job).and_then(|(_, open)| open.scope_keys.last());
        Some(latest.filter(|key| Some(*key) != project.as_ref()).unwrap_or(named))
    }

    /// Returns the epsilon that a study's jobs have spent or reserved on a dataset, or `None` if the dataset has no
    /// account.
    pub fn committed_by_study(&self, dataset: &str, study: &str) -> Option<f64> {
        let epsilon =
            |account: &BudgetAccount| account.limit.epsilon_at(&account.committed_by(study));
        self.accounts_for(dataset, &[]).into_iter().map(epsilon).reduce(f64::max)
    }

    /// Returns a study's committed epsilon including a job, or `None` if the job already counts towards the study
    /// or has ended, the dataset has no account, or the cost is invalid.
    pub fn study_epsilon_with_job(
        &self,
        dataset: &str,
        study: &str,
        job: &str,
        cost: &JobCost,
    ) -> Option<f64> {
        self.largest_epsilon(dataset, job, cost, |account| {
            let additional = match account.open.get(job) {
                Some(open) if open.scope_keys.iter().any(|key| key == study) => return None,
                Some(open) => open.reserved(),
                None if account.closed.contains(job) => return None,
                None => {
                    let grant = cost.grant(&account.limit)?;
                    account
                        .reservation_for(&grant)
                        .map_or(grant.reserved(), |new| new.reserved_for(study))
                }
            };
            Some(account.limit.epsilon_at(&account.committed_by(study).plus(additional)))
        })
    }
}

impl BudgetAccount {
    /// Counts an open job towards a further study, whose key becomes the last one.
    pub(super) fn reassign(&mut self, job: &str, study: &str) -> Result<(), BudgetError> {
        let open =
            self.open.get_mut(job).ok_or_else(|| BudgetError::NotReserved(job.to_owned()))?;
        open.scope_keys.retain(|key| key != study);
        open.scope_keys.push(study.to_owned());
        Ok(())
    }

    /// Adds an ended job's charges to the total of the study or project with this `key`.
    pub(super) fn settle_study(&mut self, key: &str, spent: Spent) {
        let sum = self.studies.entry(key.to_owned()).or_default();
        *sum = sum.plus(spent);
    }

    /// Returns an upper bound on what each study has spent or reserved since an earlier state of this account. The
    /// charges of the jobs that are closed in `earlier` are always subtracted. The open reservations in `earlier` are
    /// subtracted only if `reservations_counted` is set, which means that the caller has already counted them.
    pub(super) fn studies_since(
        &self,
        earlier: Option<&Self>,
        reservations_counted: bool,
    ) -> BTreeMap<String, Spent> {
        let already_counted = |study: &String| match earlier {
            Some(earlier) if reservations_counted => earlier.study_total(study),
            Some(earlier) => earlier.studies.get(study).copied().unwrap_or_default(),
            None => Spent::default(),
        };
        let open = self.open.values().flat_map(|open| &open.scope_keys);
        let studies: BTreeSet<&String> = self.studies.keys().chain(open).collect();
        let additional =
            |study: &String| (study.clone(), self.study_total(study).since(already_counted(study)));
        studies
            .into_iter()
            .map(additional)
            .filter(|(_, additional)| *additional != Spent::default())
            .collect()
    }

    /// Returns an upper bound on what a study has spent or reserved.
    pub(super) fn committed_by(&self, study: &str) -> Spent {
        let sum = self.study_total(study);
        // A written-off account has lost ledger entries, which may have belonged to this study.
        if self.written_off { sum.max(self.full_budget()) } else { sum }
    }

    /// Returns the share of the budget that a study's jobs have spent, without what they have only reserved.
    pub fn share_spent_by_study(&self, study: &str) -> f64 {
        let settled = self.studies.get(study).copied().unwrap_or_default();
        let open = self.open.values().filter(|open| open.scope_keys.iter().any(|key| key == study));
        let spent = open.map(|open| open.charged()).fold(settled, Spent::plus);
        self.share_of(&spent).min(self.share_of_study(study))
    }

    /// Returns the charges of a study's ended jobs plus the full reservations of its unfinished jobs.
    fn study_total(&self, study: &str) -> Spent {
        let settled = self.studies.get(study).copied().unwrap_or_default();
        let open = self.open.values().filter(|open| open.scope_keys.iter().any(|key| key == study));
        open.map(|open| open.reserved_for(study)).fold(settled, Spent::plus)
    }
}
