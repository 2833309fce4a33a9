//! What is left of the plans of ended training jobs, and the terms on which a continuation takes that over.
//!
//! All jobs of one plan run one after another, never return to an earlier round, and together make no more releases than the
//! first one reserved. That follows from this ledger's own entries, whatever the aggregator claims.
//!
//! Under parallel composition, a job is charged for the more expensive part of the privacy units, so the units of the other
//! part have lost less than was charged. A continuation has the same parts, and uses that *credit* first. The plan thus costs
//! the larger of the parts' totals over all its jobs. This module is independent of the hash chain.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_dp::account::Spent;
use tributary_job::{Job, Operation};

use super::account::BudgetAccount;
use super::error::BudgetError;
use super::grant::Grant;
use super::reservation::Reservation;

/// The point from which a job completes another job's plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContinuedJob {
    /// The hash of the interrupted job, hex.
    pub job: String,
    /// The first round of the continuation.
    pub round: u32,
}

impl ContinuedJob {
    /// Returns `None` unless `job` completes another job's plan.
    pub fn from_job(job: &Job) -> Option<Self> {
        let start = job.spec().continuation.and(job.manifest().start.as_ref())?;
        Some(Self { job: start.job.clone(), round: job.plan().first_round })
    }
}

/// The state of a plan after its ended jobs.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct PlanBalance {
    jobs: BTreeSet<String>,
    /// The releases that have not been charged.
    left: BTreeMap<Operation, u32>,
    /// The last round with a charge.
    last_round: Option<u32>,
    /// The charges to the training units and to the held-out units.
    charged: [Spent; 2],
    /// The studies and projects to which all of those charges count.
    scope_keys: Vec<String>,
    /// The kinds of those charges, each with its `table`.
    tables: BTreeSet<(Operation, String)>,
}

impl super::BudgetLedger {
    /// Like [`Self::tables_read`], for the ended jobs of the plan to which `job` belongs.
    pub fn tables_of_plan(&self, job: &str) -> Vec<(Operation, &str)> {
        let plans = self.accounts.values().flat_map(|account| {
            account.plans.iter().chain(account.open.values().filter_map(|open| open.plan.as_ref()))
        });
        let tables = plans.filter(|plan| plan.jobs.contains(job)).flat_map(|plan| &plan.tables);
        tables.map(|(kind, table)| (*kind, table.as_str())).collect()
    }
}

impl BudgetAccount {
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
            .filter(|left| !ended.may_lack_charges && left.contains_key(&Operation::Training));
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

impl PlanBalance {
    /// Returns the number of releases of a kind that have not been charged.
    pub(super) fn left(&self, kind: Operation) -> u32 {
        self.left.get(&kind).copied().unwrap_or(0)
    }

    /// Whether an ended job has charged this round or a later one.
    pub(super) fn has_reached(&self, round: u32) -> bool {
        self.last_round >= Some(round)
    }

    /// Whether the study or project with this key has paid for the credit.
    pub(super) fn was_charged_to(&self, key: &str) -> bool {
        self.scope_keys.iter().any(|own| own == key)
    }

    /// Returns the difference between the charges to the two parts.
    pub(super) fn credit(&self) -> Spent {
        let [trained, held_out] = self.charged;
        trained.since(held_out).max(held_out.since(trained))
    }

    /// Returns by how much these costs of the two parts raise the cost of the plan.
    pub(super) fn increase(&self, costs: [Spent; 2]) -> Spent {
        let larger = |[trained, held_out]: [Spent; 2]| trained.max(held_out);
        larger(self.plus(costs)).since(larger(self.charged))
    }

    fn plus(&self, [trained, held_out]: [Spent; 2]) -> [Spent; 2] {
        [self.charged[0].plus(trained), self.charged[1].plus(held_out)]
    }
}
