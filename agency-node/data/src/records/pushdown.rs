//! Runs a query with pushdown if the records are in a database, and otherwise by a local scan.

use rand_core::{CryptoRng, RngCore};
use tributary_job::account::{Fate, Omission};
use tributary_job::query::{Grid, QuerySpec};

use super::{SelectedRecords, Source};
use crate::DataError;
use crate::query::check_hidden;
use crate::query::pushdown::{QueryOutcome, compute_sums_in_database};

impl SelectedRecords {
    /// Like [`SelectedRecords::compute_sums`], but pushes as much work as possible down to a database. If the database aborts
    /// the request, the node reads all rows and computes the sums itself, so the query is still answered.
    ///
    /// # Errors
    /// As [`SelectedRecords::compute_sums`].
    pub fn compute_sums_at_source<R: RngCore + CryptoRng>(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut R,
    ) -> Result<QueryOutcome, DataError> {
        spec.person.iter().try_for_each(|person| self.mapping.check_person(&person.column))?;
        let mut may_skip_rows = false;
        let mut outcome = None;
        // The database's totals would include the rows of every period and version.
        if let Source::External(origin) = &self.source
            && !self.mapping.selects_units()
            && let Some(mut database) = origin.database(&self.path)?
        {
            check_hidden(spec, hidden)?;
            may_skip_rows = database.may_skip_rows();
            match compute_sums_in_database(database.as_mut(), &self.mapping, spec, grid, rng) {
                Err(_) if database.is_request_aborted() => {}
                pushed => outcome = Some(pushed.map_err(|e| e.with_file(&self.path))?),
            }
        }
        let mut outcome = match outcome {
            Some(outcome) => outcome,
            None => QueryOutcome {
                sums: self.compute_sums(spec, hidden, grid, rng)?,
                covers_all_rows: true,
                received: None,
            },
        };
        if may_skip_rows {
            omit_unselected_rows(&mut outcome.sums.sums, spec);
        }
        Ok(outcome)
    }
}

/// Zeroes the account's counts of rows that the condition may not select. A single record can decide whether the
/// database skips such rows, so their number would have no bounded sensitivity.
fn omit_unselected_rows(sums: &mut [i64], spec: &QuerySpec) {
    for (sum, item) in sums.iter_mut().rev().zip(spec.account_layout().items.iter().rev()) {
        if matches!(item.fate, Fate::LeftOut(why) if why.is_filter() || why == Omission::Unreadable)
        {
            *sum = 0;
        }
    }
}
