//! Runs a query with pushdown if the records are in a database, and otherwise by a local scan.

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};

use super::{Records, Source};
use crate::DataError;
use crate::query::check_hidden;
use crate::query::pushdown::{Counted, count_in};

impl Records {
    /// Like [`Records::count`], but pushes as much work as possible down to a database. If the database aborts the
    /// request, all rows are read instead, so an answer never depends on the pushdown succeeding.
    ///
    /// # Errors
    /// As [`Records::count`].
    pub fn count_at_source<R: RngCore + CryptoRng>(
        &self,
        spec: &QuerySpec,
        hidden: &[String],
        grid: Grid,
        rng: &mut R,
    ) -> Result<Counted, DataError> {
        spec.person.iter().try_for_each(|person| self.mapping.check_person(&person.column))?;
        if let Source::Origin(origin) = &self.source
            && let Some(mut database) = origin.database(&self.path)?
        {
            check_hidden(spec, hidden)?;
            match count_in(database.as_mut(), &self.mapping, spec, grid, rng) {
                Err(_) if database.has_given_up() => {}
                counted => return counted.map_err(|e| e.of_file(&self.path)),
            }
        }
        Ok(Counted { sums: self.count(spec, hidden, grid, rng)?, is_whole: true, received: None })
    }
}
