//! Passes the [balance of a plan](super::plans) from a job that has ended to the job that continues it. This module is
//! independent of the hash chain.

use std::collections::BTreeSet;

use tributary_job::{Job, Operation, Start};

use super::BudgetLedger;
use super::account::BudgetAccount;
use super::error::BudgetError;
use super::grant::Grant;
use super::plans::{ContinuedJob, PlanBalance};
use super::reservation::Reservation;

impl BudgetLedger {
    /// Like [`Self::tables_read`], for the ended jobs of the plan to which `job` belongs.
    pub fn tables_of_plan(&self, job: &str) -> Vec<(Operation, &str)> {
        let plans = self.accounts.values().flat_map(|account| {
            account.plans.iter().chain(account.open.values().filter_map(|open| open.plan.as_ref()))
        });
        let tables = plans.filter(|plan| plan.jobs.contains(job)).flat_map(|plan| &plan.tables);
        tables.map(|(kind, table)| (*kind, table.as_str())).collect()
    }

    /// Returns the splits that a job with a key relies on: those that its own charges name, and those of the jobs before it.
    pub fn splits_relied_on(&self, job: &Job) -> Vec<&str> {
        let same_dataset = |start: &&Start| {
            start.stages.last().is_some_and(|stage| stage.dataset == job.spec().dataset)
        };
        let predecessor = job.manifest().start.as_ref().filter(same_dataset);
        let earlier = predecessor.map(|start| self.tables_of_plan(&start.job)).unwrap_or_default();
        let mut charged = self.tables_read(&job.hash().to_string());
        if let Some(continued) = ContinuedJob::from_job(job) {
            charged.extend(self.tables_of_plan(&continued.job));
        }
        charged.retain(|(kind, _)| !kind.part().is_all());
        // A later stage or an evaluation has its own budget, but would report training records as held out.
        // Only the charges of a job with a key name a split.
        charged.extend(earlier.into_iter().filter(|(_, named)| named.contains(':')));
        charged.into_iter().map(|(_, named)| named).collect()
    }
}

impl BudgetAccount {
    /// Returns the keys of the studies and projects that may have used the credit of a plan.
    pub(super) fn credited_scopes(&self) -> BTreeSet<&String> {
        let ended = self.plans.iter().filter(|plan| plan.jobs.len() > 1);
        let running = self.open.values().filter_map(|open| open.plan.as_ref());
        ended.chain(running).flat_map(|plan| &plan.scope_keys).collect()
    }

    /// Returns the reservation that a grant would open.
    ///
    /// # Errors
    /// If the grant is for a continuation that this ledger's charges do not allow.
    pub(super) fn reservation_for(&self, grant: &Grant) -> Result<Reservation, BudgetError> {
        let mut reservation = Reservation::new(Some(grant.clone()));
        let Some(ContinuedJob { job, round }) = &grant.continues else { return Ok(reservation) };
        let has_job = |plan: &PlanBalance| plan.jobs.contains(job);
        if self.open.contains_key(job)
            || self.open.values().filter_map(|open| open.plan.as_ref()).any(has_job)
        {
            return Err(BudgetError::PlanInUse(job.clone()));
        }
        let plan = self.plans.iter().find(|plan| has_job(plan));
        let plan = plan.ok_or_else(|| BudgetError::UnknownPlan(job.clone()))?;
        if plan.last_round > Some(*round) {
            return Err(BudgetError::PlanAdvanced(job.clone()));
        }
        reservation.plan = Some(plan.clone());
        Ok(reservation)
    }

    /// Records what a job that has ended leaves of its plan.
    pub(super) fn keep_plan(&mut self, job: &str, ended: &Reservation) {
        self.forget_plan(ended);
        let left = ended
            .remaining_releases()
            .filter(|left| !ended.may_lack_charges && left.keys().any(|kind| kind.is_training()));
        let Some(left) = left else { return };
        let first =
            || PlanBalance { scope_keys: ended.scope_keys.clone(), ..PlanBalance::default() };
        let mut plan = ended.plan.clone().unwrap_or_else(first);
        plan.jobs.insert(job.to_owned());
        plan.left = left;
        plan.tables.extend(ended.tables.iter().cloned());
        if let Some(((round, _), _)) = ended.attempts.last_key_value() {
            plan.last_round = plan.last_round.max(Some(*round));
            plan.scope_keys.retain(|key| ended.scope_keys.contains(key));
        }
        plan.charged = plan.plus(ended.part_costs(|kind, _| ended.used(kind)));
        self.plans.push(plan);
    }

    /// Removes the plan that a job continued, so that no other job can.
    pub(super) fn forget_plan(&mut self, ended: &Reservation) {
        if let Some(own) = &ended.plan {
            self.plans.retain(|plan| plan.jobs != own.jobs);
        }
    }
}
