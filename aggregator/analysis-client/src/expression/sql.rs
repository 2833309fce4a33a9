//! An SQL query with the derived variables that it may use as columns.

use anyhow::Result;
use tributary_drafting::columns::Columns;
use tributary_job::query::{MAX_RECORDS_PER_PERSON, QuerySpec};
use tributary_sql::{Options, ParsedQuery};
use tributary_value::terminal::printable;

use super::derivations::{Derivations, describe_variables};

/// A parsed query with its `--derive` options.
#[derive(Debug, Clone)]
pub struct SqlQuery {
    /// The SQL.
    pub parsed: ParsedQuery,
    derivations: Derivations,
}

/// The error for a noisy query over persons when nothing says how many rows a person can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{ROW_LIMIT_NEEDED}: give --records-per-person N, from 1 to {MAX_RECORDS_PER_PERSON}. The noise is proportional to N, and a \
     person's further rows are left out. Nothing was charged"
)]
pub struct RowLimitNeeded;

const ROW_LIMIT_NEEDED: &str = "the query protects persons, and the dataset cards do not say how many rows a person can have (`max_records_per_person`)";

impl RowLimitNeeded {
    /// Returns the message without the option's name, for a web form.
    pub fn problem(self) -> String {
        format!("{ROW_LIMIT_NEEDED}: enter a number from 1 to {MAX_RECORDS_PER_PERSON}")
    }
}

impl SqlQuery {
    /// Parses the SQL and the definitions of derived variables.
    ///
    /// # Errors
    /// If one of them is malformed.
    pub fn parse(sql: &str, derive: &[String]) -> Result<Self> {
        let parsed = ParsedQuery::parse(sql)?;
        Ok(Self { derivations: Derivations::parse(parsed.table(), derive)?, parsed })
    }

    /// Returns the stored columns that the query reads. `is_stored` tells whether the table has a column.
    ///
    /// # Errors
    /// If a variable has the name of a column, or depends on itself.
    pub fn stored_columns(&self, is_stored: &dyn Fn(&str) -> bool) -> Result<Vec<String>> {
        self.derivations.stored_columns(&self.parsed.columns(), is_stored)
    }

    /// Returns the compiled query, and remarks to show with its answer.
    ///
    /// # Errors
    /// [`RowLimitNeeded`], or if a variable or the SQL does not fit the columns. In the last case the error is a
    /// [`Refusal`](tributary_sql::Refusal).
    pub fn compile(
        &self,
        columns: &Columns,
        options: &Options,
    ) -> Result<(QuerySpec, Vec<String>)> {
        let extended = self.derivations.extend(columns, &self.parsed.columns(), &[])?;
        let (mut query, mut remarks) =
            self.parsed.compile_with_remarks(&extended.sql_schema(), options)?;
        bound_rows_of_persons(&mut query, columns)?;
        let query = self.derivations.attach(query, columns)?.with_current_methods();
        remarks.extend(describe_variables(&query));
        remarks.extend(query.compile_derived()?.notes.iter().map(|note| printable(note)));
        Ok((query, remarks))
    }
}

/// Gives a noisy query the limit on a person's rows that its sensitivity needs, unless its author has stated one. A guess would
/// not do: a noisy row account counts persons, so it misses a few persons with very many rows.
fn bound_rows_of_persons(query: &mut QuerySpec, columns: &Columns) -> Result<(), RowLimitNeeded> {
    let limit = if query.depends_on_row_limit() { columns.rows_per_person } else { Some(1) };
    let is_noisy = query.noise_multiplier > 0.0;
    if let Some(person) =
        query.person.as_mut().filter(|person| is_noisy && person.records == u32::MAX)
    {
        person.records = limit.ok_or(RowLimitNeeded)?;
    }
    Ok(())
}
