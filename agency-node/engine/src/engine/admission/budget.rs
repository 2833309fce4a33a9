//! Checks an offer against the privacy budget, and words the refusal. The public text may name periods, but never an
//! amount. This module reserves nothing and reads no row.

use tributary_data::periods::PeriodFilter;
use tributary_job::Job;
use tributary_job::period::{Period, list, merge};
use tributary_wire::session::RefusalCode;

use super::deferral::Deferral;
use crate::budget_ledger::{BudgetError, JobCost, format_share};
use crate::engine::{Engine, Now};
use crate::policy::Refusal;

/// The number of periods that always fit into the text of a refusal.
const MAX_SUGGESTED_PERIODS: usize = 9;

impl Engine {
    /// Returns the periods that a job reads and is charged for, or `None` if it reads rows of any date.
    pub(in crate::engine) fn period_filter(
        &self,
        job: &Job,
    ) -> Result<Option<PeriodFilter>, Deferral> {
        self.ledger.period_filter(job).map_err(budget_refusal)
    }

    /// Checks that each of a job's periods is open and can pay for it. Otherwise the refusal names those that can.
    pub(super) fn check_budget(
        &self,
        now: &Now,
        job: &Job,
        cost: Option<&JobCost>,
    ) -> Result<(), Deferral> {
        let has_periods = self.period_filter(job)?.is_some();
        let Some(cost) = cost else { return Ok(()) };
        self.check_limits(now, job, cost).map_err(|refusal| {
            if !has_periods || refusal.code != RefusalCode::BudgetSpent || cost.continues.is_some()
            {
                return refusal;
            }
            let public = suggest(&merge(&self.fitting_periods(now, job, cost)));
            let local = format!("{}. The submitter is told: {public}", refusal.local);
            Deferral { local, ..Refusal::new(refusal.code, public).into() }
        })
    }

    /// Returns the open periods whose lifetime and yearly limits allow a job.
    fn fitting_periods(&self, now: &Now, job: &Job, cost: &JobCost) -> Vec<Period> {
        let (dataset, hash) = (&job.spec().dataset, job.hash().to_string());
        let fits_year = |period: &Period| {
            let cost = JobCost { periods: vec![*period], ..cost.clone() };
            let yearly = self.ledger.yearly_spending(dataset, &hash, Some(&cost), now.time());
            yearly.is_some_and(|yearly| {
                yearly.committed_with_job <= self.setup.policy.max_epsilon_per_year
            })
        };
        let accounts = self.ledger.period_accounts(dataset).into_iter();
        accounts
            .filter_map(|(period, account)| account.fits(cost).then_some(period))
            .filter(fits_year)
            .collect()
    }

    /// Checks that the job fits both the dataset's lifetime privacy budget and the policy's yearly limit.
    fn check_limits(&self, now: &Now, job: &Job, cost: &JobCost) -> Result<(), Deferral> {
        let (dataset, job) = (&job.spec().dataset, job.hash().to_string());
        self.ledger.check_reservation(dataset, &job, cost).map_err(budget_refusal)?;
        let yearly_limit = self.setup.policy.max_epsilon_per_year;
        let yearly = self.ledger.yearly_spending(dataset, &job, Some(cost), now.time());
        match yearly.filter(|yearly| yearly.committed_with_job > yearly_limit) {
            Some(yearly) if yearly.min_epsilon >= yearly_limit => Err(budget_spent(format!(
                "dataset {dataset}: the policy allows epsilon {yearly_limit} a year, and in this budget's accounting \
                 even the smallest release counts as {:.3}: raise max_epsilon_per_year above that value",
                yearly.min_epsilon
            ))),
            Some(_) => {
                let accounts =
                    self.ledger.charged_accounts(dataset, &job, cost).unwrap_or_default();
                let shares = accounts.iter().map(|account| {
                    let allowed = account.limit.share_of_epsilon(yearly_limit);
                    [
                        allowed,
                        account.share_of_last_year(now.time()),
                        account.fraction_of_limit(cost),
                    ]
                });
                let shares = shares.max_by(|[_, first, _], [_, second, _]| first.total_cmp(second));
                let [allowed, used, needed] = shares.unwrap_or_default().map(format_share);
                Err(budget_spent(format!(
                    "dataset {dataset}: the policy allows {yearly_limit} a year (max_epsilon_per_year), which is {allowed} \
                     of the budget; {used} is spent or reserved in the last 365 days, and the job needs {needed}. The \
                     job fits again when older charges are a year old"
                )))
            }
            None => Ok(()),
        }
    }
}

/// Tells the submitter with which periods a refused job would fit.
fn suggest(fitting: &[Period]) -> String {
    let Some(newest) = fitting.rchunks(MAX_SUGGESTED_PERIODS).next() else {
        return "no open period has enough budget left: lower epsilon, or wait for a new period"
            .to_owned();
    };
    let more = if newest.len() < fitting.len() { " and earlier ones" } else { "" };
    format!(
        "a period has too little budget left; the job fits with --periods {}{more}",
        list(newest)
    )
}

/// Converts a budget error to a refusal, keeping the amount of spent budget out of the public text.
pub(super) fn budget_refusal(error: BudgetError) -> Deferral {
    let local = error.to_string();
    match error {
        // The kinds of privacy unit of the job and of the dataset's privacy budget (such as record or person) do not
        // depend on past spending, so the refusal may name them.
        BudgetError::UnitMismatch { registered, job, .. } => {
            let text = format!(
                "the job's privacy unit is the {job}, but the dataset's is the {registered}"
            );
            Deferral { local, ..Refusal::new(RefusalCode::PolicyMode, text).into() }
        }
        // These state which jobs and rounds the node has taken part in and which periods are open, but no amount.
        BudgetError::PlanInUse(_) => Refusal::new(RefusalCode::Busy, local).into(),
        BudgetError::UnknownPlan(_) | BudgetError::PlanAdvanced(_) | BudgetError::Period(_) => {
            Refusal::new(RefusalCode::Unsupported, local).into()
        }
        _ => budget_spent(local),
    }
}

fn budget_spent(local: String) -> Deferral {
    Deferral {
        local,
        ..Refusal::new(
            RefusalCode::BudgetSpent,
            "the agency has too little budget left for this epsilon",
        )
        .into()
    }
}
