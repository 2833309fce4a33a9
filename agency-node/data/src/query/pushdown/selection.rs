//! Translates a query's conditions to ranges and lists of the database's own values, which its indexes can serve.
//!
//! Every row that may match is selected. A condition that cannot be translated selects all rows.

use std::collections::BTreeMap;

use tributary_job::query::{Column, Comparison, Filter, QuerySpec, SqlBool};

use super::cut_points::{self, CALENDAR};
use super::reader::{Reader, TypedColumn};
use super::request::{CellType, Database, Selection};
use crate::error::DataError;
use crate::query::cell_value::CellValue;
use crate::query::condition::{Condition, column_index};
use crate::source::Row;

/// Maximum total size of all value lists in bytes.
const MAX_LIST_BYTES: usize = 1 << 20;

/// Returns a selection of all rows that may contribute to any of the query's sums. `reader` must be built from the
/// dataset's mapping without the mapping's row filter.
pub(super) fn for_query(
    database: &mut dyn Database,
    reader: Reader<'_>,
    spec: &QuerySpec,
) -> Result<Selection, DataError> {
    let mut selector = Selector {
        database,
        reader,
        spec,
        cache: BTreeMap::new(),
        remaining_bytes: MAX_LIST_BYTES,
    };
    let mut select_for_filter = |filter: &Option<Filter>| match filter {
        Some(filter) => selector.select_rows(filter, true),
        None => Ok(Selection::ALL_ROWS),
    };
    let query_selection = select_for_filter(&spec.filter)?;
    if spec.tables.iter().any(|table| table.filter.is_none()) {
        return Ok(query_selection);
    }
    let tables: Result<_, _> =
        spec.tables.iter().map(|table| select_for_filter(&table.filter)).collect();
    Ok(conjunction(vec![query_selection, disjunction(tables?)]))
}

struct Selector<'a, 'b> {
    database: &'a mut dyn Database,
    reader: Reader<'b>,
    spec: &'a QuerySpec,
    /// Cached distinct values by query column; `None` if the database does not list them.
    cache: BTreeMap<usize, Option<Values>>,
    /// The remaining byte allowance for value lists.
    remaining_bytes: usize,
}

/// The distinct values of a database column, including NULL, each with its interpretation by the query.
type Values = Vec<(Option<String>, CellValue)>;

impl Selector<'_, '_> {
    /// Selects the rows for which `filter` may evaluate to `expected`.
    fn select_rows(&mut self, filter: &Filter, expected: bool) -> Result<Selection, DataError> {
        let name = match filter {
            Filter::Not(part) => return self.select_rows(part, !expected),
            Filter::All(parts) | Filter::Any(parts) => {
                let parts: Result<_, _> =
                    parts.iter().map(|part| self.select_rows(part, expected)).collect();
                return parts.map(if matches!(filter, Filter::All(_)) == expected {
                    conjunction
                } else {
                    disjunction
                });
            }
            Filter::Compare { column, .. }
            | Filter::In { column, .. }
            | Filter::Missing { column } => column,
        };
        let at = column_index(name, self.spec);
        let (Some(query_column), Some(source)) =
            (self.spec.columns.get(name), self.reader.sources.get(at))
        else {
            return Ok(Selection::ALL_ROWS);
        };
        match (&source.typed, &source.inputs[..]) {
            (Some(typed), _) => {
                let is_instant = typed.cell_type == CellType::Instant;
                let margin = if is_instant { self.reader.zone.max_offset() } else { 0 };
                let ranges = Ranges { query_column, typed, margin };
                Ok(match filter {
                    Filter::Compare { is: comparison, to: operand, .. } => {
                        ranges.select_comparison(*comparison, *operand, expected)
                    }
                    Filter::Missing { .. } if expected => ranges.select_missing(),
                    _ => Selection::ALL_ROWS,
                })
            }
            (None, &[column]) => self.select_by_values(filter, expected, at, column),
            (None, _) => Ok(Selection::ALL_ROWS),
        }
    }

    /// Selects by value list, for a condition on the query column `at`. That query column derives only from the
    /// database column `column`.
    fn select_by_values(
        &mut self,
        filter: &Filter,
        expected: bool,
        at: usize,
        column: usize,
    ) -> Result<Selection, DataError> {
        if !self.cache.contains_key(&at) {
            let values = self.values(at, column)?;
            self.cache.insert(at, values);
        }
        let Some(Some(values)) = self.cache.get(&at) else { return Ok(Selection::ALL_ROWS) };
        let condition = Condition::from_filter(Some(filter), self.spec);
        let (mut row, mut texts, mut null) = (vec![CellValue::Missing; at], Vec::new(), None);
        for (text, value) in values {
            row.truncate(at);
            row.push(*value);
            match text {
                _ if condition.evaluate(&row) != SqlBool::from_bool(expected) => {}
                Some(text) => texts.push(text.clone()),
                None => null = Some(Selection::Null(column)),
            }
        }
        let bytes = texts.iter().map(|text| text.len() + 1).sum();
        let Some(remaining_bytes) = self.remaining_bytes.checked_sub(bytes) else {
            return Ok(Selection::ALL_ROWS);
        };
        self.remaining_bytes = remaining_bytes;
        let among = (!texts.is_empty()).then_some(Selection::InList(column, texts));
        Ok(disjunction(among.into_iter().chain(null).collect()))
    }

    /// Fetches the distinct values of the database column `column`, and interprets each as the query column `at`.
    fn values(&mut self, at: usize, column: usize) -> Result<Option<Values>, DataError> {
        let Some(texts) = self.database.distinct_values(column)? else { return Ok(None) };
        let (mut row, mut values) = (Row::default(), Vec::new());
        for text in texts.into_iter().map(Some).chain([None]) {
            row.start(1, self.reader.selected.len());
            for (position, _) in self
                .reader
                .selected
                .iter()
                .enumerate()
                .filter(|(_, selected_column)| **selected_column == column)
            {
                row.set_text(position, text.as_deref().unwrap_or_default().as_bytes());
            }
            let value = self.reader.read(&row)?.and_then(|decoded| decoded.cells.get(at).copied());
            let Some(value) = value else { return Ok(None) };
            values.push((text, value));
        }
        Ok(Some(values))
    }
}

/// Builds range selections for a column that the database and the query order identically.
struct Ranges<'a> {
    query_column: &'a Column,
    typed: &'a TypedColumn,
    /// Maximum difference in seconds between a timestamp as the database stores it and the same timestamp in the
    /// dataset's time zone.
    margin: i64,
}

impl Ranges<'_> {
    /// Selects the rows for which the comparison of the column with `operand` may evaluate to `expected`.
    fn select_comparison(&self, comparison: Comparison, operand: f64, expected: bool) -> Selection {
        // The comparison has one result for all values below `operand` and one for all values above it, so the two
        // adjacent floating-point numbers represent those ranges.
        let (below, above) = (operand.next_down(), operand.next_up());
        let range =
            |number: f64, range| (comparison.holds(number, operand) == expected).then_some(range);
        let lower = range(below, (f64::NEG_INFINITY, below));
        let upper = range(above, (above, f64::INFINITY));
        let ranges = match range(operand, (operand, operand)) {
            Some(equal) => vec![(lower.unwrap_or(equal).0, upper.unwrap_or(equal).1)],
            None => lower.into_iter().chain(upper).collect(),
        };
        disjunction(ranges.into_iter().map(|(low, high)| self.select_between(low, high)).collect())
    }

    /// Selects the rows in which the query column may be between `low` and `high`, inclusive.
    fn select_between(&self, low: f64, high: f64) -> Selection {
        match self.query_column {
            Column::Time { part, .. } if cut_points::is_monotonic(*part) => {
                let from = cut_points::first_second(*part, low);
                let before = cut_points::first_second(*part, high.next_up());
                let from = Some(from - self.margin).filter(|from| *from > CALENDAR.start);
                let before = Some(before + self.margin).filter(|before| *before < CALENDAR.end);
                Selection::Moments(self.typed.column, from, before)
            }
            Column::Number { .. } => Selection::Numbers(self.typed.column, low, high),
            Column::Time { .. } | Column::Text { .. } => Selection::ALL_ROWS,
        }
    }

    /// Selects the rows that the query may treat as missing: NULL, missing-value codes, non-finite numbers, and
    /// timestamps outside the supported range `CALENDAR`.
    fn select_missing(&self) -> Selection {
        let TypedColumn { column, cell_type, codes } = self.typed;
        let mut parts = vec![Selection::Null(*column)];
        if matches!(self.query_column, Column::Time { .. }) {
            if !codes.is_empty() {
                return Selection::ALL_ROWS;
            }
            parts.push(Selection::Moments(*column, None, Some(CALENDAR.start + self.margin)));
            parts.push(Selection::Moments(*column, Some(CALENDAR.end - self.margin), None));
        }
        if *cell_type == CellType::Real {
            parts.push(self.select_between(f64::NEG_INFINITY, f64::MIN));
            parts.push(self.select_between(f64::MAX, f64::INFINITY));
        }
        parts.extend(codes.iter().map(|code| self.select_between(*code, *code)));
        disjunction(parts)
    }
}

fn conjunction(mut parts: Vec<Selection>) -> Selection {
    parts.retain(|part| *part != Selection::ALL_ROWS);
    Selection::All(parts)
}

fn disjunction(parts: Vec<Selection>) -> Selection {
    if parts.contains(&Selection::ALL_ROWS) { Selection::ALL_ROWS } else { Selection::Any(parts) }
}
