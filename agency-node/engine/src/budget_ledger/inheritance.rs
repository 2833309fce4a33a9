//! The charges that a period inherits from jobs that read rows of any date.
//!
//! A record does not exist before its date of first entry, so a job can have read it only if the period had begun by one
//! of the job's charges. Such a job counts in full, because its price is not the sum of independent prices of rounds.
//! This module uses only the ledger's timestamps, and no row.

use std::collections::BTreeSet;

use time::{Duration, OffsetDateTime};
use tributary_dp::account::Spent;
use tributary_job::period::Period;

use super::account::BudgetAccount;

/// The largest offset of a time zone. The ledger's times are in UTC, whereas records have local dates.
const MAX_UTC_OFFSET: Duration = Duration::hours(14);

/// Returns whether a period had begun anywhere on Earth.
pub(super) fn had_begun(period: Period, time: OffsetDateTime) -> bool {
    let local = time.saturating_add(MAX_UTC_OFFSET);
    period.first_month().is_none_or(|first| first <= (local.year(), u8::from(local.month())))
}

impl BudgetAccount {
    /// Returns an account with the ended jobs and lost entries of this undivided account that count against a period.
    pub(super) fn inherited_by(&self, period: Period) -> Self {
        let counts = |at: &Option<OffsetDateTime>| at.is_none_or(|at| had_begun(period, at));
        let charges = self
            .history
            .iter()
            .filter(|charge| counts(&charge.at) && !self.open.contains_key(&charge.job));
        let jobs: BTreeSet<&String> = charges.map(|charge| &charge.job).collect();
        let mut heir = Self::new(self.limit);
        if !jobs.is_empty() {
            heir.spent_per_record = self.spent_per_record;
            heir.history =
                self.history.iter().filter(|charge| jobs.contains(&charge.job)).cloned().collect();
            heir.gaussian_by_job.clone_from(&self.gaussian_by_job);
            heir.gaussian_by_job.retain(|job, _| jobs.contains(job));
            // The account's own total can be the smaller bound, because it includes the credit of continued plans.
            let total = smaller(heir.committed_in_last_year(None), self.settled);
            heir.settled = total.max(self.baseline_spending());
            heir.studies = self
                .studies
                .iter()
                .map(|(key, spent)| (key.clone(), smaller(*spent, total)))
                .collect();
            // A job of an absorbed ledger has no date here, so it counts.
            let is_inherited = |job: &&String| jobs.contains(job) || !self.closed.contains(*job);
            heir.unprotected = self.unprotected.iter().filter(is_inherited).cloned().collect();
            heir.by_steward.clone_from(&self.by_steward);
            (heir.settled_delta, heir.credited) = (self.settled_delta, self.credited);
        }
        if let Some(at) = self.write_offs.iter().copied().find(counts) {
            heir.write_off(at);
        }
        heir
    }
}

fn smaller(first: Spent, second: Spent) -> Spent {
    Spent { rdp: first.rdp.min(second.rdp), gaussian: first.gaussian.min(second.gaussian) }
}
