//! Runs a query with pushdown if the records are in a database, and otherwise by a local scan.

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};

use super::{Records, Source};
use crate::DataError;
use crate::query::check_hidden;
use crate::query::pushdown::{QueryOutcome, compute_sums_in_database};

impl Records {
    /// Like [`Records::compute_sums`], but pushes as much work as possible down to a database. If the database aborts
    /// the request, the node reads all rows and computes the sums itself, so the query is still answered.
    ///
    /// # Errors
    /// As [`Records::compute_sums`].
    pub fn compute_sums_at_source<R: RngCore + CryptoRng>(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut R,
    ) -> Result<QueryOutcome, DataError> {
        spec.person.iter().try_for_each(|person| self.mapping.check_person(&person.column))?;
        if let Source::External(origin) = &self.source
            && let Some(mut database) = origin.database(&self.path)?
        {
            check_hidden(spec, hidden)?;
            match compute_sums_in_database(database.as_mut(), &self.mapping, spec, grid, rng) {
                Err(_) if database.is_request_aborted() => {}
                outcome => return outcome.map_err(|e| e.with_file(&self.path)),
            }
        }
        Ok(QueryOutcome {
            sums: self.compute_sums(spec, hidden, grid, rng)?,
            covers_all_rows: true,
            received: None,
        })
    }
}
