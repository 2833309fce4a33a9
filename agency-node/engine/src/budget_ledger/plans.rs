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
    pub(super) jobs: BTreeSet<String>,
    /// The releases that have not been charged.
    pub(super) left: BTreeMap<Operation, u32>,
    /// The last round with a charge.
    pub(super) last_round: Option<u32>,
    /// The charges to the training units and to the held-out units.
    pub(super) charged: [Spent; 2],
    /// The studies and projects to which all of those charges count.
    pub(super) scope_keys: Vec<String>,
    /// The kinds of those charges, each with its `table`.
    pub(super) tables: BTreeSet<(Operation, String)>,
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

    pub(super) fn plus(&self, [trained, held_out]: [Spent; 2]) -> [Spent; 2] {
        [self.charged[0].plus(trained), self.charged[1].plus(held_out)]
    }
}
