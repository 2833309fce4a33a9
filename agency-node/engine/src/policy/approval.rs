//! The `[approval]` section of the policy. Without it, a data steward's approval is required but no steward is named,
//! so no job can run.
//!
//! This module is independent of approval statements, keys and the database.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use tributary_job::spec::PrivacyMode;
use tributary_job::{JobSpec, Operation};

use super::error::PolicyError;

/// The default of `approval.roster_corrupt_fraction`. A job of all agencies tolerates this fraction by default.
pub const ROSTER_CORRUPT_FRACTION: f64 = 0.2;

/// The approvals that a job needs.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// Whether a job needs a data steward's approval; true if left out.
    #[serde(default = "yes")]
    pub required: bool,
    /// Data stewards by name, with the datasets that each may approve jobs for.
    #[serde(default)]
    pub stewards: BTreeMap<String, Vec<String>>,
    /// Number of different data stewards who must approve a job or study; 1 if left out.
    #[serde(default = "one")]
    pub people: u32,
    /// Maximum validity of an approval, in days; 90 if left out.
    #[serde(default = "default_days")]
    pub max_days: u32,
    /// Maximum validity of the approval of a study or project, in days; `max_days` if left out. No approval outlasts its
    /// study.
    #[serde(default)]
    pub max_study_days: Option<u32>,
    /// Whether every job, query and study has to belong to a project that this agency has joined through a data
    /// steward's approval; false if left out.
    #[serde(default)]
    pub project_required: bool,
    /// Fraction of the pinned roster, including this agency, whose collusion a job must tolerate to run without a data
    /// steward's approval of that job; 0.2 if left out. Unlike `min_corrupt_fraction`, the resulting
    /// number does not fall if the aggregator leaves agencies out of a job.
    #[serde(default = "default_roster_corrupt_fraction")]
    pub roster_corrupt_fraction: f64,
    /// Bounds within which jobs are approved automatically; no automatic approval if left out.
    #[serde(default)]
    pub auto: Option<Automatic>,
    /// The reason why all approvals are suspended: the policy file is missing or unreadable. This is not a setting.
    #[serde(skip)]
    pub suspended: Option<String>,
}

/// Bounds for automatic approval. All settings except `operations` and `max_epsilon_per_year` are required.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Automatic {
    /// Datasets whose jobs may be approved automatically.
    pub datasets: Vec<String>,
    /// Privacy modes that an automatically approved job may use.
    pub modes: Vec<PrivacyMode>,
    /// Maximum epsilon of an automatically approved job.
    pub max_epsilon: f64,
    /// Maximum number of rounds of an automatically approved job.
    pub max_rounds: u32,
    /// Kinds of release that an automatically approved job may make; `statistics`, `training` and `evaluation` if left
    /// out. The policy's top-level `operations` must permit them too.
    #[serde(default)]
    pub operations: Option<Vec<Operation>>,
    /// A job is not approved automatically if it would bring the total epsilon of the dataset's jobs of the last 365 days
    /// above this value. Jobs that a data steward approved, also through a study, are not counted. If left out, only the policy's top-level `max_epsilon_per_year` applies.
    #[serde(default)]
    pub max_epsilon_per_year: Option<f64>,
}

/// The default of `required`.
fn yes() -> bool {
    true
}

/// The default of `people`.
fn one() -> u32 {
    1
}

fn default_roster_corrupt_fraction() -> f64 {
    ROSTER_CORRUPT_FRACTION
}

fn default_days() -> u32 {
    90
}

impl Default for Approval {
    fn default() -> Self {
        let stewards = BTreeMap::new();
        Self {
            required: true,
            stewards,
            people: one(),
            max_days: default_days(),
            max_study_days: None,
            project_required: false,
            roster_corrupt_fraction: ROSTER_CORRUPT_FRACTION,
            auto: None,
            suspended: None,
        }
    }
}

impl Approval {
    /// Returns the maximum validity of the approval of a study or project, in days.
    pub fn study_days(&self) -> u32 {
        self.max_study_days.unwrap_or(self.max_days)
    }

    /// Returns settings that require no approval, so that only the other policy rules apply.
    pub fn not_required() -> Self {
        Self { required: false, ..Self::default() }
    }

    /// Returns the number of colluders that a job must tolerate to run without a review, if this node has pinned the
    /// keys of `peers` other agencies.
    pub fn unreviewed_colluders(&self, peers: usize) -> u16 {
        // The tolerance keeps a rounding error from turning 0.2 * 15 into 4.
        (self.roster_corrupt_fraction * (peers + 1) as f64 - 1e-9).ceil() as u16
    }

    /// Whether a steward may approve jobs on a dataset.
    pub fn may_approve(&self, steward: &str, dataset: &str) -> bool {
        self.stewards.get(steward).is_some_and(|steward_datasets| {
            steward_datasets.iter().any(|listed_dataset| listed_dataset == dataset)
        })
    }

    /// Returns whether some dataset has stewards, but fewer than the required number of approvals.
    pub fn has_too_few_stewards(&self) -> bool {
        let steward_datasets = self.stewards.values().flatten();
        steward_datasets
            .into_iter()
            .any(|listed_dataset| self.stewards_of(listed_dataset).count() < self.people as usize)
    }

    /// Stewards who may approve jobs on a dataset.
    pub fn stewards_of<'a>(&'a self, dataset: &'a str) -> impl Iterator<Item = &'a str> {
        let covers_dataset = move |steward_datasets: &Vec<String>| {
            steward_datasets.iter().any(|listed_dataset| listed_dataset == dataset)
        };
        self.stewards
            .iter()
            .filter(move |(_, steward_datasets)| covers_dataset(steward_datasets))
            .map(|(name, _)| name.as_str())
    }

    /// Validates the numeric settings, and that every named dataset is one of the policy's `datasets`.
    ///
    /// # Errors
    /// Returns the first invalid setting.
    pub(super) fn check(&self, datasets: &[String]) -> Result<(), PolicyError> {
        if self.max_days == 0 || self.study_days() == 0 {
            return Err(PolicyError::ApprovalDays);
        }
        if self.people == 0 {
            return Err(PolicyError::ApprovalPeople);
        }
        if !(0.0..0.5).contains(&self.roster_corrupt_fraction) {
            return Err(PolicyError::RosterCorruptFraction);
        }
        let is_policy_dataset = |name: &String| datasets.contains(name);
        for (steward, steward_datasets) in &self.stewards {
            if let Some(unlisted) =
                steward_datasets.iter().find(|dataset_name| !is_policy_dataset(dataset_name))
            {
                return Err(PolicyError::UnlistedStewardDataset {
                    steward: steward.clone(),
                    dataset: unlisted.clone(),
                });
            }
        }
        let Some(auto) = &self.auto else { return Ok(()) };
        if let Some(unlisted) =
            auto.datasets.iter().find(|dataset_name| !is_policy_dataset(dataset_name))
        {
            return Err(PolicyError::UnlistedAutomaticDataset(unlisted.clone()));
        }
        if !(auto.max_epsilon.is_finite() && auto.max_epsilon > 0.0) {
            return Err(PolicyError::NotPositive("approval.auto.max_epsilon"));
        }
        if auto.max_epsilon_per_year.is_some_and(|limit| !(limit.is_finite() && limit > 0.0)) {
            return Err(PolicyError::NotPositive("approval.auto.max_epsilon_per_year"));
        }
        Ok(())
    }
}

impl Automatic {
    /// Returns whether jobs with this kind of release may be approved automatically.
    pub fn allows(&self, kind: Operation) -> bool {
        match &self.operations {
            Some(operations) => operations.contains(&kind),
            // Queries and fairness rounds are approved automatically only if `operations` lists them, because the
            // policy may have been written before Tributary supported them.
            None => !kind.is_query() && !kind.compares_groups(),
        }
    }

    /// Returns whether a job with the operations in `releases` and this number of rounds is within the bounds for
    /// automatic approval, apart from `max_epsilon_per_year`, which is not checked here. `epsilon` is its planned
    /// epsilon, or `None` in privacy mode `none`. A job in that mode is approved automatically only if `modes` lists
    /// `none`.
    pub fn covers(
        &self,
        spec: &JobSpec,
        epsilon: Option<f64>,
        (releases, rounds): (&[Operation], u32),
    ) -> bool {
        releases.iter().all(|kind| self.allows(*kind))
            && self.datasets.contains(&spec.dataset)
            && self.modes.contains(&spec.privacy.mode)
            && epsilon.is_none_or(|epsilon| epsilon <= self.max_epsilon)
            && rounds <= self.max_rounds
    }
}
