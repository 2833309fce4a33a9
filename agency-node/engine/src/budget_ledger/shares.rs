//! The one measure in which a budget is shown: shares of the whole budget.
//!
//! Shares of several jobs add up, whereas their epsilons do not, so a limit minus a spent epsilon is never shown. Nothing
//! here decides whether a job fits.

use std::collections::BTreeMap;

use tributary_dp::GaussianLimit;
use tributary_job::period::Period;
use tributary_job::spec::{DEFAULT_ANALYSIS_EPSILON, DEFAULT_JOB_EPSILON, DEFAULT_QUERY_NOISE};

use super::BudgetLedger;
use super::account::BudgetAccount;
use super::limits::{BudgetLimit, BudgetStatus, format_share};

/// The status of each period that jobs on a dataset can name. It is empty if the dataset is undivided.
pub type PeriodBudgets = BTreeMap<Period, BudgetStatus>;

/// Says what is left of a budget: of each of its `periods`, as in "14.6 % is left in ..2023, 100 % in 2024", or else the
/// `undivided` share.
pub fn describe_left(undivided: f64, periods: &PeriodBudgets) -> String {
    let shares = periods.iter().map(|(period, status)| (period, format_share(status.share_left)));
    let shares = Vec::from_iter(shares);
    let describe = |(index, equal): (usize, &[(&Period, String)])| {
        let verb = if index == 0 { " is left" } else { "" };
        match equal {
            [(period, share)] => format!("{share}{verb} in {period}"),
            [(first, share), (last, _)] => format!("{share}{verb} in each of {first} and {last}"),
            [(first, share), .., (last, _)] => {
                format!("{share}{verb} in each period from {first} to {last}")
            }
            [] => String::new(),
        }
    };
    let parts = shares.chunk_by(|a, b| a.1 == b.1).enumerate().map(describe);
    let parts = parts.reduce(|all, part| format!("{all}, {part}"));
    parts.unwrap_or_else(|| format!("{} is left", format_share(undivided)))
}

impl BudgetLedger {
    /// Returns the status of each open period of a dataset that has a date.
    pub fn period_budgets(&self, dataset: &str) -> PeriodBudgets {
        let accounts = self.date_rule(dataset).map(|_| self.period_accounts(dataset));
        accounts.into_iter().flatten().map(|(period, account)| (period, account.status())).collect()
    }
}

impl BudgetStatus {
    /// Describes the spent, reserved and remaining shares.
    pub fn describe_shares(&self) -> String {
        let reserved = self.share - self.share_spent;
        let reserved = if reserved > 0.0 {
            format!(", {} is reserved", format_share(reserved))
        } else {
            String::new()
        };
        let (spent, left) = (format_share(self.share_spent), format_share(self.share_left));
        format!("{spent} of the budget is spent{reserved}, and {left} is left")
    }
}

impl BudgetLimit {
    /// Returns the share that work with a total of `epsilon` takes, as if it were one Gaussian mechanism. It exceeds 1 if
    /// `epsilon` exceeds the limit.
    pub fn share_of_epsilon(&self, epsilon: f64) -> f64 {
        let terms = self.terms();
        match terms.tightened(epsilon) {
            Some(lower) => {
                let gaussian = lower.gaussian.zip(terms.gaussian);
                gaussian
                    .map_or(lower.rdp / terms.rdp, |(part, all)| part.mu_squared / all.mu_squared)
            }
            None if epsilon >= self.epsilon => {
                let mu_squared =
                    |epsilon| Some(GaussianLimit::new(epsilon, self.delta)?.mu_squared);
                mu_squared(epsilon)
                    .zip(mu_squared(self.epsilon))
                    .map_or(1.0, |(part, all)| part / all)
            }
            None => 0.0,
        }
    }

    /// Describes how much work with default settings an unused budget pays for.
    pub fn describe_capacity(&self) -> String {
        let count = |share: f64| if share > 0.0 { (1.0 / share) as u64 } else { 0 };
        // A query with noise multiplier `z` is `1 / z`-Gaussian differentially private.
        let query_share =
            self.gaussian.map_or(0.0, |all| DEFAULT_QUERY_NOISE.powi(-2) / all.mu_squared);
        let queries = count(query_share);
        // Rounding down keeps the figure true although each query also reserves its retries.
        let queries =
            if queries > 20 { (queries - 3) / 10 * 10 } else { queries.saturating_sub(3) };
        let analyses = count(self.share_of_epsilon(DEFAULT_ANALYSIS_EPSILON));
        let models = count(self.share_of_epsilon(DEFAULT_JOB_EPSILON));
        let counted = |count: u64, one: &str, many: &str| {
            format!("{count} {}", if count == 1 { one } else { many })
        };
        format!(
            "about {}, or {} at epsilon {DEFAULT_ANALYSIS_EPSILON}, or {} at epsilon {DEFAULT_JOB_EPSILON}",
            counted(queries, "query", "queries"),
            counted(analyses, "analysis", "analyses"),
            counted(models, "model", "models")
        )
    }
}

impl BudgetAccount {
    /// Returns the share that a study or project has spent or reserved. `key` is a study's hash or a project's key.
    pub fn share_of_study(&self, key: &str) -> f64 {
        self.share_of(&self.committed_by(key)).min(1.0)
    }

    /// Returns the share that is spent or reserved in the 365 days up to `now`.
    pub fn share_of_last_year(&self, now: Option<time::OffsetDateTime>) -> f64 {
        self.share_of(&self.committed_in_last_year(now)).min(1.0)
    }

    /// Returns the share of the whole budget that an amount takes.
    pub(super) fn share_of(&self, amount: &tributary_dp::account::Spent) -> f64 {
        self.limit.terms().share_of_remaining(&self.baseline_spending(), amount)
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::Operation;
    use tributary_secagg::Identity;

    use super::*;
    use crate::budget_ledger::BudgetLedger;
    use crate::fixtures::{charge, cost};

    #[test]
    fn only_the_extremes_are_shown_as_nothing_and_all() {
        let shown = [0.0, 1e-5, 0.0036, 0.9999, 1.0, 2.5].map(format_share);
        assert_eq!(
            shown,
            ["0 %", "less than 0.1 %", "0.4 %", "more than 99.9 %", "100 %", "250 %"]
        );
    }

    #[test]
    fn shares_add_up_and_the_stated_capacity_fits() {
        let (identity, at) = (Identity::generate().unwrap(), "2026-01-01T00:00:00Z");
        let (mut ledger, limit) =
            (BudgetLedger::replay(&[]).unwrap(), BudgetLimit::new(4.0, 1e-6).unwrap());
        ledger.register("d", limit, at, &identity).unwrap();
        assert_eq!(
            limit.describe_capacity(),
            "about 270 queries, or 12 analyses at epsilon 1, or 3 models at epsilon 2"
        );
        let query = cost(&[(Operation::Training, DEFAULT_QUERY_NOISE, 1)]);
        assert!((270..290).contains(&ledger.accounts()["d"].count_affordable_runs(&query)));

        // A Gaussian mechanism with this noise has epsilon 2 at delta 1e-6.
        let job = cost(&[(Operation::Training, 2.24, 1)]);
        ledger.reserve("d", "j", &job, at, &identity).unwrap();
        let reserved = ledger.status("d").unwrap().describe_shares();
        assert!(reserved.starts_with("0 % of the budget is spent, 28."), "{reserved}");
        let curve = &job.releases[&Operation::Training].curve;
        ledger.charge("d", charge("j", 0), Some(curve), at, &identity).unwrap();
        ledger.close("j", at, &identity).unwrap();
        let status = ledger.status("d").unwrap();
        assert!((status.share_spent - limit.share_of_epsilon(2.0)).abs() < 0.01, "{status:?}");
        // Half of the limit's epsilon is spent, and two more such jobs fit.
        assert!(
            (status.spent - 2.0).abs() < 0.02
                && (status.share_left / status.share_spent) as u32 == 2
        );
        assert_eq!(ledger.accounts()["d"].count_affordable_runs(&job), 2);
    }
}
