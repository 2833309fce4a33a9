//! Estimates the privacy budget that the jobs of a study or project have spent at each agency, from their job files and
//! progress.
//!
//! Costs are mu squared of Gaussian differential privacy, which is additive over jobs. Only the agencies' ledgers hold
//! the exact costs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_coordinator::Progress;
use tributary_dp::GaussianLimit;
use tributary_job::JobSpec;
use tributary_store::{JobState, StoreError};

use crate::jobs::StoredJob;
use crate::view::View;

/// A finished (done or failed) job is assumed to have been charged at least this fraction of the planned cost of its
/// certified rounds. The fraction is below 1 because the plan also budgets for retries.
const MIN_CHARGED_FRACTION: f64 = 0.8;

/// Privacy cost by agency: a lower bound for the finished jobs, and an estimate for all jobs including unfinished ones.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Spending(pub(super) BTreeMap<String, (f64, f64)>);

impl Spending {
    /// Estimates the spending of the study with this full hash.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn for_study(view: &View, hash: &str) -> Result<Self, StoreError> {
        let jobs = view.jobs_containing(hash).await?;
        Ok(Self::from_jobs(&jobs, |spec| spec.study.as_deref() == Some(hash)))
    }

    /// Estimates the spending of a project on one of its datasets.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn for_project(view: &View, name: &str, dataset: &str) -> Result<Self, StoreError> {
        let jobs = view.jobs_containing(&format!("project = \"{name}\"")).await?;
        Ok(Self::from_jobs(&jobs, |spec| {
            spec.project.as_deref() == Some(name) && spec.dataset == dataset
        }))
    }

    /// The lower bound and the estimate at one agency.
    pub(super) fn for_agency(&self, agency: &str) -> (f64, f64) {
        self.0.get(agency).copied().unwrap_or_default()
    }

    fn from_jobs(jobs: &[StoredJob], is_included: impl Fn(&JobSpec) -> bool) -> Self {
        let mut spending = Self::default();
        for job in jobs {
            let Some(spec) = job.spec().ok().filter(|spec| is_included(spec)) else { continue };
            let progress: Progress = serde_json::from_str(&job.progress).unwrap_or_default();
            let planned = planned_cost(spec, progress.rounds);
            let (lower_bound, estimate) = if matches!(job.state, JobState::Done | JobState::Failed)
            {
                let charged = planned
                    * f64::from(progress.round.saturating_sub(spec.first_round()))
                    / f64::from(progress.rounds.max(1));
                (MIN_CHARGED_FRACTION * charged, charged)
            } else {
                (0.0, planned)
            };
            for agency in &spec.agencies {
                let sums = spending.0.entry(agency.clone()).or_default();
                *sums = (sums.0 + lower_bound, sums.1 + estimate);
            }
        }
        spending
    }
}

/// Returns a job's planned cost as mu squared. A training job that sets a noise multiplier instead of an epsilon counts
/// as zero, because running the privacy accountant for every such job would be slow.
fn planned_cost(spec: &JobSpec, rounds: u32) -> f64 {
    match (&spec.query, spec.privacy.epsilon) {
        _ if !spec.privacy.mode.is_private() => 0.0,
        (Some(query), _) => f64::from(rounds.max(1)) / query.noise_multiplier.powi(2),
        (None, Some(epsilon)) => {
            GaussianLimit::new(epsilon, spec.privacy.delta).map_or(0.0, |limit| limit.mu_squared)
        }
        (None, None) => 0.0,
    }
}
