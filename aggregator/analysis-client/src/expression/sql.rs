//! An SQL query with the derived variables that it may use as columns.

use anyhow::Result;
use tributary_drafting::columns::Columns;
use tributary_job::query::QuerySpec;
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
    /// If a variable or the SQL does not fit the columns. In the second case the error is a
    /// [`Refusal`](tributary_sql::Refusal).
    pub fn compile(
        &self,
        columns: &Columns,
        options: &Options,
    ) -> Result<(QuerySpec, Vec<String>)> {
        let extended = self.derivations.extend(columns, &self.parsed.columns(), &[])?;
        let (query, mut remarks) =
            self.parsed.compile_with_remarks(&extended.sql_schema(), options)?;
        let query = self.derivations.attach(query, columns)?.with_current_methods();
        remarks.extend(describe_variables(&query));
        remarks.extend(query.compile_derived()?.notes.iter().map(|note| printable(note)));
        Ok((query, remarks))
    }
}
