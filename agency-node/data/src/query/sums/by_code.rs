//! Caches the result of each single-column expression per dictionary code of a batch. These expressions are conditions,
//! grouping keys, and the factors of summed products (`x` and `y` in a sum of `x * y`). The cached results are computed
//! by the same functions as for single rows.

use tributary_job::query::SqlBool;

use crate::query::cell_value::CellValue;
use crate::query::condition::{Condition, UNLISTED};
use crate::source::Batch;

/// The columns of a batch.
pub(in crate::query) struct Columns<'a> {
    pub(in crate::query) batch: &'a Batch,
    /// The interpreted cells of each column, by code.
    pub(in crate::query) values: &'a [Vec<CellValue>],
}

/// A function of one column, cached by dictionary code.
pub(super) struct ByCode<T> {
    column: usize,
    /// The result for each dictionary code.
    results: Vec<T>,
    /// The result for each row of the current batch.
    pub(super) rows: Vec<T>,
}

/// A condition over batches. Each maximal subexpression that reads a single column is cached by code.
pub(super) enum BatchCondition {
    All(Vec<BatchCondition>),
    Any(Vec<BatchCondition>),
    Not(Box<BatchCondition>),
    SingleColumn(Condition, ByCode<SqlBool>),
}

impl<T: Copy> ByCode<T> {
    pub(super) fn new(column: usize) -> Self {
        Self { column, results: Vec::new(), rows: Vec::new() }
    }

    /// Calls `evaluate` for each new dictionary entry, placed in a row whose other cells are missing, and returns the
    /// result for each row of the batch. Must be called once for every batch.
    #[inline(never)]
    pub(super) fn update(
        &mut self,
        columns: &Columns<'_>,
        evaluate: impl Fn(&[CellValue]) -> T,
    ) -> &[T] {
        let Columns { batch, values } = columns;
        let mut row = vec![CellValue::Missing; values.len()];
        let default = evaluate(&row);
        self.rows.clear();
        if let Some((column, values)) = batch.columns.get(self.column).zip(values.get(self.column))
        {
            // Codes below `known_codes` have the same meaning as in the previous batch, so their results are kept.
            self.results.truncate(column.known_codes);
            self.results.extend(values.get(column.known_codes..).unwrap_or_default().iter().map(
                |value| {
                    row.get_mut(self.column).into_iter().for_each(|cell| *cell = *value);
                    evaluate(&row)
                },
            ));
            self.rows.extend(column.lookup_rows(&self.results, default));
        }
        // If the query does not list the column, every row gets the result for a missing cell.
        self.rows.resize(batch.rows, default);
        &self.rows
    }
}

impl BatchCondition {
    pub(super) fn from_condition(condition: &Condition) -> Self {
        let mut columns = Vec::new();
        collect_columns(condition, &mut columns);
        columns.dedup();
        match condition {
            Condition::All(parts) if columns.len() != 1 => {
                Self::All(parts.iter().map(Self::from_condition).collect())
            }
            Condition::Any(parts) if columns.len() != 1 => {
                Self::Any(parts.iter().map(Self::from_condition).collect())
            }
            Condition::Not(part) if columns.len() != 1 => {
                Self::Not(Box::new(Self::from_condition(part)))
            }
            _ => Self::SingleColumn(
                condition.clone(),
                ByCode::new(columns.pop().unwrap_or(UNLISTED)),
            ),
        }
    }

    /// Evaluates the condition for each row, without short-circuiting.
    pub(super) fn evaluate(&mut self, columns: &Columns<'_>) -> Vec<SqlBool> {
        match self {
            Self::All(parts) => combine(parts, columns, SqlBool::Yes, Ord::min),
            Self::Any(parts) => combine(parts, columns, SqlBool::No, Ord::max),
            Self::Not(part) => part.evaluate(columns).into_iter().map(|truth| !truth).collect(),
            Self::SingleColumn(condition, truths) => {
                truths.update(columns, |row| condition.evaluate(row)).to_vec()
            }
        }
    }
}

/// Combines the results of `parts` with `join`, starting from `default`.
fn combine(
    parts: &mut [BatchCondition],
    columns: &Columns<'_>,
    default: SqlBool,
    join: impl Fn(SqlBool, SqlBool) -> SqlBool,
) -> Vec<SqlBool> {
    let mut truths = vec![default; columns.batch.rows];
    for part in parts {
        let others = part.evaluate(columns);
        truths.iter_mut().zip(&others).for_each(|(truth, other)| *truth = join(*truth, *other));
    }
    truths
}

/// Collects the columns that a condition reads.
fn collect_columns(condition: &Condition, columns: &mut Vec<usize>) {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => {
            parts.iter().for_each(|part| collect_columns(part, columns));
        }
        Condition::Not(part) => collect_columns(part, columns),
        Condition::Compare(column, ..) | Condition::In(column, _) | Condition::Missing(column) => {
            columns.push(*column);
        }
    }
}
