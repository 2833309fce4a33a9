//! Estimates the privacy budget that the jobs of a study or project have spent at each agency, from their job files and
//! progress.
//!
//! Costs are mu squared of Gaussian differential privacy, which is additive over jobs. Only the agencies' ledgers hold
//! the exact costs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_coordinator::Progress;
use tributary_dp::GaussianLimit;
use tributary_dp::account::{AccountTerms, Spent, UNPRICED};
use tributary_job::JobSpec;
use tributary_job::period::{self, Period};
use tributary_sql::DELTA;
use tributary_store::{JobState, StoreError};
use tributary_value::calendar::format_utc_date;

use crate::jobs::StoredJob;
use crate::view::View;

/// A finished (done or failed) job is assumed to have been charged at least this fraction of the planned cost of its
/// certified rounds. The fraction is below 1 because the plan also budgets for retries.
const MIN_CHARGED_FRACTION: f64 = 0.8;

/// Privacy cost by agency: a lower bound for the finished jobs, and an estimate for all jobs including unfinished ones.
/// Limits hold for each period, so this is the cost of the most used one among those that a new job wants.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Spending(pub(super) BTreeMap<String, (f64, f64)>);

/// One job's cost for each of its agencies and periods.
struct Charge<'a> {
    agencies: &'a [String],
    periods: Vec<Period>,
    lower_bound: f64,
    estimate: f64,
}

impl Spending {
    /// Estimates the spending of the study with this full hash.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn for_study(view: &View, hash: &str, wanted: &[Period]) -> Result<Self, StoreError> {
        let jobs = view.jobs_containing(hash).await?;
        Ok(Self::from_jobs(&jobs, wanted, |spec| spec.study.as_deref() == Some(hash)))
    }

    /// Estimates the spending of a project on one of its datasets.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn for_project(
        view: &View,
        name: &str,
        dataset: &str,
        wanted: &[Period],
    ) -> Result<Self, StoreError> {
        let jobs = view.jobs_containing(&format!("project = \"{name}\"")).await?;
        Ok(Self::from_jobs(&jobs, wanted, |spec| {
            spec.project.as_deref() == Some(name) && spec.dataset == dataset
        }))
    }

    /// Describes how much of an epsilon `limit` is used at the agency where most is, and what is left for one more job.
    pub fn describe(&self, limit: f64) -> String {
        let used = self.0.values().map(|(_, estimate)| *estimate).fold(0.0, f64::max);
        let (terms, whole) = (AccountTerms::new(limit, DELTA), GaussianLimit::new(limit, DELTA));
        let Some((terms, whole)) = terms.zip(whole).filter(|_| used > 0.0) else {
            return format!("nothing of epsilon {limit} is spent");
        };
        let epsilon = |gaussian: f64| terms.epsilon_at(&Spent { rdp: UNPRICED, gaussian });
        format!(
            "about epsilon {:.2} of {limit} is spent or reserved, which leaves about epsilon {:.2} for one more job, \
             because epsilons combine to less than their sum",
            epsilon(used),
            epsilon((whole.mu_squared - used).max(0.0))
        )
    }

    /// The lower bound and the estimate at one agency.
    pub(super) fn for_agency(&self, agency: &str) -> (f64, f64) {
        self.0.get(agency).copied().unwrap_or_default()
    }

    fn from_jobs(
        jobs: &[StoredJob],
        wanted: &[Period],
        is_included: impl Fn(&JobSpec) -> bool,
    ) -> Self {
        let mut charges = Vec::new();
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
            let mut charge = Charge {
                agencies: &spec.agencies,
                periods: spec.periods.clone(),
                lower_bound,
                estimate,
            };
            // Only the ledgers know which of the periods that had begun were charged for a job that names none.
            if spec.periods.is_empty() && !wanted.is_empty() {
                let begun = format!("..{:.7}", format_utc_date(job.submitted_at));
                charge.periods.extend(begun.parse::<Period>().ok());
                charge.lower_bound = 0.0;
            }
            charges.push(charge);
        }
        Self::in_most_used_period(&charges, wanted)
    }

    fn in_most_used_period(charges: &[Charge<'_>], wanted: &[Period]) -> Self {
        let named = charges.iter().flat_map(|charge| &charge.periods).chain(wanted);
        let mut months = period::deciding_months(named);
        if months.is_empty() {
            return Self::sum(charges.iter());
        }
        months.retain(|month| period::may_share_records(wanted, &[*month]));
        let mut largest = Self::default();
        for month in months {
            let charged = charges
                .iter()
                .filter(|charge| period::may_share_records(&charge.periods, &[month]));
            for (agency, (lower_bound, estimate)) in Self::sum(charged).0 {
                let known = largest.0.entry(agency).or_default();
                *known = (known.0.max(lower_bound), known.1.max(estimate));
            }
        }
        largest
    }

    fn sum<'a>(charges: impl Iterator<Item = &'a Charge<'a>>) -> Self {
        let mut spending = Self::default();
        for charge in charges {
            for agency in charge.agencies {
                let sums = spending.0.entry(agency.clone()).or_default();
                *sums = (sums.0 + charge.lower_bound, sums.1 + charge.estimate);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_most_used_of_the_wanted_periods_counts() {
        let periods = |text: &str| -> Vec<Period> {
            text.split_whitespace().map(|one| one.parse().unwrap()).collect()
        };
        let agencies = ["nih".to_owned()];
        let charges =
            [("..2025", 4.0), ("2026", 2.0), ("..2026", 1.0)].map(|(named, cost)| Charge {
                agencies: &agencies,
                periods: periods(named),
                lower_bound: cost / 2.0,
                estimate: cost,
            });
        for (wanted, cost) in [("", 5.0), ("2024", 5.0), ("2026..2027", 3.0), ("2027", 0.0)] {
            let spent = Spending::in_most_used_period(&charges, &periods(wanted));
            assert_eq!(spent.for_agency("nih"), (cost / 2.0, cost), "{wanted}");
        }
    }
}
