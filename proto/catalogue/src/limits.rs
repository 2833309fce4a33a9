//! The limits that an agency chooses to publish for a dataset, and the check of a job against them.
//!
//! The limits are advice for researchers. A node never reads them back: it checks every job that the aggregator offers
//! against its own policy and budget ledger. The limits therefore carry no signature, and unknown fields and values
//! from newer software are ignored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_dp::account::{AccountTerms, Spent};

use tributary_job::period::Period;
use tributary_job::plan::memory::NodeCapacity;
use tributary_job::{JobSpec, Plan};
use tributary_settings::serde_defaults::is_default;
use tributary_settings::validation::check_name;

/// Maximum number of entries in a list of modes, families or operations.
const MAX_LIST_ENTRIES: usize = 32;

/// What an agency's policy allows on one dataset. The fields are those of `policy.toml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Limits {
    /// Whether the policy lists the dataset.
    pub allows_dataset: bool,
    /// Whether every job has to belong to a project.
    pub project_required: bool,
    /// Names of the allowed privacy modes.
    pub modes: Vec<String>,
    /// Names of the allowed model families.
    pub model_families: Vec<String>,
    /// Names of the allowed operations.
    pub operations: Vec<String>,
    /// Largest epsilon of one job.
    pub max_epsilon_per_job: f64,
    /// Limit on the combined epsilon of all jobs in 365 days.
    pub max_epsilon_per_year: f64,
    /// Largest delta of a job.
    pub max_delta: f64,
    /// Minimum number of agencies that a sum must include before it may be unmasked.
    pub min_survivors: u16,
    /// Minimum number of colluding agencies that a job must tolerate.
    pub min_colluders: u16,
    /// Minimum fraction of a job's agencies whose collusion the job must tolerate.
    pub min_corrupt_fraction: f64,
    /// Number of colluding agencies that a job must tolerate to run without a data steward's review of that job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreviewed_colluders: u16,
    /// Maximum number of secure aggregation rounds of a job.
    pub max_rounds: u32,
    /// Maximum number of parameters of a model.
    pub max_parameters: u64,
    /// Maximum number of local passes over the records between two rounds.
    pub max_local_epochs: u32,
    /// Maximum number of sums in a query.
    pub max_cells: u32,
    /// Whether a statistical analysis may run without noise.
    #[serde(default)]
    pub exact_analyses: bool,
    /// Whether a regression may have a term for each agency.
    #[serde(default)]
    pub agency_effects: bool,
    /// The node's memory and disk for training jobs. Older nodes do not publish them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<NodeCapacity>,
    /// The dataset's privacy budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget: Option<Budget>,
    /// The remaining budget of each open period, if [`Budget::remaining`] is present. That is the largest of them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub periods: BTreeMap<Period, Remaining>,
    /// The jobs that need no data steward, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<AutomaticLimits>,
}

/// The bounds within which an agency approves jobs on a dataset automatically.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AutomaticLimits {
    /// The dataset's standing set: the agencies that must all be in every sum. It is empty until the first job with all
    /// agencies that offer the dataset.
    pub agencies: BTreeSet<String>,
    /// Names of the operations.
    pub operations: Vec<String>,
    /// Largest epsilon of one job.
    pub max_epsilon: f64,
    /// Maximum number of secure aggregation rounds of a job.
    pub max_rounds: u32,
}

impl AutomaticLimits {
    /// Whether a job with this plan is small enough, whichever agencies it has.
    #[must_use]
    pub fn covers(&self, plan: &Plan) -> bool {
        let epsilon = plan.epsilon().ok().flatten();
        plan.kinds_to_permit().iter().all(|kind| contains_name(&self.operations, kind.name()))
            && epsilon.is_none_or(|planned| planned.epsilon <= self.max_epsilon)
            && plan.rounds_to_permit() <= self.max_rounds
    }
}

/// The privacy budget to which a dataset's jobs are charged.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Budget {
    /// Limit on the combined epsilon of all jobs.
    pub epsilon: f64,
    /// The delta at which the agency computes the spent epsilon, both for this budget and for the epsilon limits of
    /// studies and projects.
    pub delta: f64,
    /// The remaining budget, if the agency publishes it and the user who reads these limits may see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<Remaining>,
}

/// The remaining budget, taking the yearly limit into account, as a share of the whole budget from 0 to 1. Unlike
/// epsilons, the shares of jobs are additive.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Remaining {
    /// The share that remains after deducting the spending of finished jobs.
    pub share: f64,
    /// The share that remains after also deducting the reservations of running jobs.
    pub unreserved_share: f64,
    /// Whether other datasets of the agency are charged to the same budget.
    pub is_shared: bool,
}

/// A published limit that a job would break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the setting in `policy.toml`.
    pub key: &'static str,
    /// A message with the job's value, the limit and the remedy.
    pub text: String,
}

impl Limits {
    /// Parses the limits of one dataset. `None` if they are malformed or out of range.
    #[must_use]
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Self>(json).ok().filter(Self::is_valid)
    }

    /// The limits as JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns every policy limit that a job would violate at an agency with `declared_records` records. `epsilon` is the
    /// job's planned epsilon. The remaining budget is not checked.
    #[must_use]
    pub fn violations(
        &self,
        spec: &JobSpec,
        plan: &Plan,
        epsilon: Option<f64>,
        declared_records: u64,
    ) -> Vec<Violation> {
        let mut found = Vec::new();
        let mut add = |key, text: String| found.push(Violation { key, text });
        if !self.allows_dataset {
            add("datasets", format!("jobs are not allowed on the dataset {}", spec.dataset));
        }
        if self.project_required && spec.project.is_none() {
            add("project_required", "every job has to be in a project (--project)".to_owned());
        }
        let (mode, family) = (spec.privacy.mode.name(), spec.model.policy_name());
        if !contains_name(&self.modes, mode) {
            add("modes", format!("mode {mode} is not allowed, {}", describe_allowed(&self.modes)));
        }
        if !spec.is_query() && !contains_name(&self.model_families, family) {
            let allowed = describe_allowed(&self.model_families);
            add("model_families", format!("model family {family} is not allowed, {allowed}"));
        }
        let kinds = plan.kinds_to_permit().into_iter().map(tributary_job::Operation::name);
        let denied: Vec<&str> =
            kinds.filter(|kind| !contains_name(&self.operations, kind)).collect();
        if !denied.is_empty() {
            let (denied, allowed) = (denied.join(", "), describe_allowed(&self.operations));
            add("operations", format!("operation {denied} is not allowed, {allowed}"));
        }
        if let Some(analysis) = spec.analysis() {
            if !spec.privacy.mode.is_private() && !self.exact_analyses {
                add("exact_analyses", "analyses without noise are not allowed".to_owned());
            }
            if analysis.method().singles_out_agencies() && !self.agency_effects {
                add("agency_effects", "per-agency model terms are not allowed".to_owned());
            }
        }
        let local_epochs =
            spec.training.local.map_or(0, |local| local.passes_over(declared_records));
        for (key, quantity, needed, allowed) in [
            (
                "max_rounds",
                "secure aggregation rounds",
                u64::from(plan.rounds_to_permit()),
                u64::from(self.max_rounds),
            ),
            (
                "max_parameters",
                "parameters",
                plan.full_layout().total() as u64,
                self.max_parameters,
            ),
            ("max_local_epochs", "local epochs", local_epochs.into(), self.max_local_epochs.into()),
            ("max_cells", "sums", plan.query_sums(spec).into(), self.max_cells.into()),
        ] {
            if needed > allowed {
                add(
                    key,
                    format!("the job has {needed} {quantity}, and at most {allowed} are allowed"),
                );
            }
        }
        let thresholds = plan.thresholds;
        if thresholds.u_min < self.min_survivors {
            let (u_min, required) = (thresholds.u_min, self.min_survivors);
            let remedy = if required > thresholds.n {
                "add more agencies to the job"
            } else {
                "raise secure_aggregation.min_survivors"
            };
            let text = format!(
                "the job unmasks sums of {u_min} agencies, and at least {required} are required"
            );
            add("min_survivors", format!("{text}: {remedy}"));
        }
        let colluders = self.colluders(thresholds.n);
        if thresholds.corrupt < colluders {
            let key = if colluders == self.min_colluders {
                "min_colluders"
            } else {
                "min_corrupt_fraction"
            };
            let text = format!(
                "the job tolerates {} colluding agencies, but must tolerate at least {colluders}: raise \
                 secure_aggregation.corrupt_fraction",
                thresholds.corrupt
            );
            add(key, text);
        }
        if spec.privacy.mode.is_private() && spec.privacy.delta > self.max_delta {
            let (delta, allowed) = (spec.privacy.delta, self.max_delta);
            add(
                "max_delta",
                format!("the job has delta {delta:e}, and at most {allowed:e} is allowed"),
            );
        }
        if let Some(epsilon) = epsilon.filter(|epsilon| *epsilon > self.max_epsilon_per_job) {
            let allowed = self.max_epsilon_per_job;
            let text =
                format!("the job plans epsilon {epsilon:.3}, and at most {allowed} is allowed");
            add("max_epsilon_per_job", text);
        }
        found
    }

    /// Returns the number of colluders that a job with this many agencies must tolerate.
    #[must_use]
    pub fn colluders(&self, agencies: u16) -> u16 {
        // Subtract the same tolerance as the node does, so that floating-point error cannot round 0.07 * 100 up to 8.
        let by_share = (self.min_corrupt_fraction * f64::from(agencies) - 1e-9).ceil();
        self.min_colluders.max(by_share as u16)
    }

    /// Whether all numbers are in range and all names are safe to print.
    pub(crate) fn is_valid(&self) -> bool {
        let is_positive = |value: f64| value.is_finite() && value > 0.0;
        let is_share = |value: f64| (0.0..=1.0).contains(&value);
        let are_names = |words: &Vec<String>| {
            words.len() <= MAX_LIST_ENTRIES && words.iter().all(|word| is_publishable_name(word))
        };
        let is_budget = |budget: Budget| {
            let shares = |remaining: Remaining| {
                is_share(remaining.share) && is_share(remaining.unreserved_share)
            };
            is_positive(budget.epsilon)
                && is_share(budget.delta)
                && budget.remaining.is_none_or(shares)
                && self.periods.values().copied().all(shares)
        };
        [self.max_epsilon_per_job, self.max_epsilon_per_year, self.max_delta]
            .into_iter()
            .all(is_positive)
            && is_share(self.min_corrupt_fraction)
            && [&self.modes, &self.model_families, &self.operations].into_iter().all(are_names)
            && self.budget.is_none_or(is_budget)
    }
}

impl Budget {
    /// Returns the accounting parameters of a new privacy budget with this epsilon and delta, or `None` if these are
    /// invalid.
    #[must_use]
    pub fn terms(&self) -> Option<AccountTerms> {
        AccountTerms::new(self.epsilon, self.delta)
    }

    /// The epsilon, at the budget's delta, of a single job that uses this share of the budget.
    #[must_use]
    pub fn epsilon_of_share(&self, share: f64) -> Option<f64> {
        let terms = self.terms()?;
        let gaussian = share * terms.gaussian?.mu_squared;
        Some(terms.epsilon_at(&Spent { rdp: share * terms.rdp, gaussian }))
    }
}

/// Whether the name of a mode, model family or operation, such as `record-local`, is valid for publication.
#[must_use]
pub fn is_publishable_name(word: &str) -> bool {
    check_name("word", word).is_ok()
}

fn contains_name(words: &[String], word: &str) -> bool {
    words.iter().any(|listed| listed == word)
}

fn describe_allowed(words: &[String]) -> String {
    if words.is_empty() {
        "nor is any other".to_owned()
    } else {
        format!("only {}", words.join(", "))
    }
}
