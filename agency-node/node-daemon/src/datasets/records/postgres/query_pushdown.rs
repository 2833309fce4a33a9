//! Pushes a researcher's query down to PostgreSQL, using one connection for all its statements.

use aws_lc_rs::digest::{SHA256, digest};
use tributary_data::DataError;
use tributary_data::query::pushdown::{CellType, Database, ResultShape, Selection};
use tributary_data::source::{Row, Table as _};

use super::Query;
use super::command::without_terminator;
use super::config::{Config, PushdownMode};
use super::reader::RowRequest;
use super::statement::Source;
use super::types::Type;

/// Maximum number of a column's distinct values to look up, each with one index descent.
const MAX_DISTINCT_VALUES: usize = 10_000;

/// Maximum length of such a value, in bytes.
const MAX_VALUE_BYTES: usize = 256;

/// The `EXPLAIN` plan nodes that return their first row without reading a whole table.
const STREAMING_PLAN_NODES: [&str; 11] = [
    "Index",
    "Limit",
    "Append",
    "Merge Append",
    "Nested Loop",
    "Memoize",
    "Result",
    "Subquery Scan",
    "Recursive Union",
    "WorkTable Scan",
    "CTE Scan",
];

/// An open connection that runs pushdown statements over the agency's query, which is the `SELECT` that defines the
/// dataset.
pub(super) struct PushdownSession {
    query: Query,
    /// The agency's query without its terminating semicolon, so that it can be a subquery.
    agency_sql: String,
    /// Whether the database may skip rows by using its indexes (`questions = "indexed"`).
    uses_indexes: bool,
    /// For each list of distinct values that has been read, the SQL condition that it is still the same.
    unchanged_lists: Vec<String>,
}

impl PushdownSession {
    pub(super) fn open(config: Config) -> Result<Self, DataError> {
        let text = without_terminator(config.query.trim()).to_owned();
        let uses_indexes = config.questions == Some(PushdownMode::Indexed);
        let mut session = Self {
            query: Query::connect(config)?,
            agency_sql: text,
            uses_indexes,
            unchanged_lists: Vec::new(),
        };
        // In server encodings other than UTF8 and LATIN1, a cell may not convert to UTF-8, and the error would reveal
        // that the cell's row matched the researcher's filter.
        let encoding_check = "SELECT current_setting('server_encoding') IN ('UTF8', 'LATIN1')";
        session.uses_indexes = uses_indexes && session.is_true(encoding_check.to_owned())?;
        Ok(session)
    }

    fn source(&self) -> Source<'_> {
        Source { query: &self.agency_sql, types: &self.query.types }
    }

    fn is_true(&mut self, statement: String) -> Result<bool, DataError> {
        Ok(self.query.first_column(statement)?.is_some_and(|texts| texts == ["true"]))
    }

    /// Returns whether equal values of a column always have the same text. Under some collations, `a` equals `A`.
    fn has_exact_equality(&mut self, column: usize) -> Result<bool, DataError> {
        match self.query.types.get(column) {
            Some(Type::Integer | Type::Date | Type::Plain) => Ok(true),
            Some(Type::Text) => self.is_true(format!(
                "SELECT (SELECT collisdeterministic FROM pg_catalog.pg_collation \
                 WHERE oid = pg_collation_for(c{column})::regcollation) \
                 FROM (SELECT 1) AS one LEFT JOIN {} ON false",
                self.source().table()
            )),
            // Of the other types, only enums (`typtype = 'e'`) are accepted.
            Some(Type::Other(oid)) => self
                .is_true(format!("SELECT typtype = 'e' FROM pg_catalog.pg_type WHERE oid = {oid}")),
            _ => Ok(false),
        }
    }
}

impl Database for PushdownSession {
    fn columns(&self) -> Vec<(String, CellType)> {
        let types = self.query.types.iter().map(|column_type| column_type.cell_type());
        self.query.names.iter().cloned().zip(types).collect()
    }

    fn may_skip_rows(&self) -> bool {
        self.uses_indexes
    }

    /// Lists a column's distinct values with a loose index scan, which repeatedly seeks the next larger value.
    fn distinct_values(&mut self, column: usize) -> Result<Option<Vec<String>>, DataError> {
        if !self.has_exact_equality(column)? {
            return Ok(None);
        }
        let table = self.source().table();
        let smallest_value_where = |predicate| {
            format!(
                "(SELECT c{column} FROM {table} WHERE c{column} {predicate} ORDER BY 1 LIMIT 1)"
            )
        };
        // The recursive step uses a lateral join, because EXPLAIN would omit the step's plan if the step were a scalar
        // subquery. The `=` prefix on each value distinguishes an empty text from the NULL that ends the recursion.
        let statement = format!(
            "WITH RECURSIVE values_so_far (latest) AS (SELECT {} UNION ALL SELECT larger.* \
             FROM values_so_far AS so_far LEFT JOIN LATERAL {} AS larger ON true WHERE so_far.latest IS NOT NULL) \
             SELECT '=' || left(latest::text, {MAX_VALUE_BYTES}) FROM values_so_far LIMIT {}",
            smallest_value_where("IS NOT NULL"),
            smallest_value_where("> so_far.latest"),
            MAX_DISTINCT_VALUES + 1
        );
        let plan = self.query.first_column(format!("EXPLAIN (COSTS OFF) {statement}"))?;
        if !plan.is_some_and(|plan| descends_an_index(&plan)) {
            return Ok(None);
        }
        let Some(mut texts) = self.query.first_column(statement.clone())? else { return Ok(None) };
        // The list is complete only if it ends with the NULL that stops the recursion, which is read as an empty text.
        if texts.pop().is_none_or(|end| !end.is_empty()) {
            return Ok(None);
        }
        let untruncated = |text: &String| {
            text.strip_prefix('=').filter(|text| text.len() < MAX_VALUE_BYTES).map(str::to_owned)
        };
        let values: Option<Vec<String>> = texts.iter().map(untruncated).collect();
        self.unchanged_lists.extend(values.is_some().then(|| {
            format!(
                "sha256(convert_to(array_to_string(ARRAY({statement}), chr(10)), 'UTF8')) = decode('{}', 'hex')",
                hex::encode(digest(&SHA256, texts.join("\n").as_bytes()))
            )
        }));
        Ok(values)
    }

    fn begin(&mut self, selection: &Selection, shape: &ResultShape) -> Result<(), DataError> {
        let mut statement = self.source().statement(selection, shape);
        // Each statement has its own snapshot, so the selection could miss a spelling that has just been written. A negative limit
        // then aborts the request, and the node reads all rows.
        if !self.unchanged_lists.is_empty() {
            let is_unchanged = self.unchanged_lists.join(" AND ");
            statement += &format!(" LIMIT (SELECT CASE WHEN {is_unchanged} THEN NULL ELSE -1 END)");
        }
        match shape {
            ResultShape::Rows(columns) => {
                self.query.request(RowRequest::Cursor(statement), columns)
            }
            ResultShape::Groups { columns, .. } => {
                let columns = Vec::from_iter(columns.iter().map(|(column, _)| *column));
                self.query.request(RowRequest::Statement(statement), &columns)
            }
        }
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        self.query.next(row).inspect_err(|error| {
            if self.query.statement_failed {
                tracing::warn!("{error}; all rows are read for this query instead");
            }
        })
    }

    fn is_request_aborted(&self) -> bool {
        self.query.statement_failed
    }
}

/// Returns whether a plan finds each next value by an index lookup, and does not select rows with `random()`.
fn descends_an_index(plan: &[String]) -> bool {
    let mut lines = plan.iter().map(|line| line.trim_start());
    let mut steps = lines.clone().filter_map(|line| line.strip_prefix("->"));
    steps.all(|step| STREAMING_PLAN_NODES.iter().any(|known| step.trim_start().starts_with(known)))
        && !lines.clone().any(|line| line.contains("random("))
        && lines.any(|line| line.starts_with("Index Cond:") && line.contains("so_far.latest"))
}
