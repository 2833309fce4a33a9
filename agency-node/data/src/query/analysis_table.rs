//! Reads the rows that a statistical analysis uses into memory, grouped by privacy unit.
//!
//! A privacy unit's content depends only on its own rows. A row that fails the filter is kept as a dummy unit whose
//! contribution is computed and then discarded, so that neither memory use nor a round's duration reveals how many rows
//! match.

use std::collections::HashMap;

use rand_core::CryptoRng;
use tributary_job::analyses;
use tributary_job::plan::MAX_RECORDS_PER_NODE;
use tributary_job::query::{Column, QuerySpec, SqlBool};

use super::QuerySums;
use super::cells::{CellDecoder, CellValue};
use super::condition::{Condition, column_index, value_at};
use super::sampling::splitmix;
use crate::error::DataError;
use crate::persons::PersonKey;
use crate::source::{Row, Table};

/// Reads the whole table and groups its rows by privacy unit. The second result holds only diagnostics (row counts,
/// unparsable numbers and clamped columns) for the agency's local log; its `sums` is empty.
///
/// # Errors
/// As [`Table::select`] for the analysis' columns, or if the file cannot be read to its end. Neither error depends on a
/// cell's value.
pub fn read_analysis_table(
    table: &mut dyn Table,
    spec: &QuerySpec,
    rng: &mut dyn CryptoRng,
) -> Result<(analyses::Table, QuerySums), DataError> {
    let names = spec.analysis.iter().flat_map(|analysis| analysis.method().columns());
    let variables: Vec<(usize, &Column)> = names
        .filter_map(|name| Some((column_index(&name, spec), spec.columns.get(&name)?)))
        .collect();
    let person_position = super::select_columns(table, spec)?;
    let (mut cells, filter) =
        (CellDecoder::new(spec, table.zone()), Condition::from_filter(spec.filter.as_ref(), spec));
    let mut units = analyses::Table::new(0, variables.len());
    let mut persons =
        spec.person.as_ref().map(|person| PersonRows::new(person.records, rng.next_u64()));
    let (mut row, mut scratch, mut values) = (Row::default(), Vec::new(), Vec::new());
    let (mut rows, mut skipped_rows) = (0, 0);
    while table.next(&mut row)? {
        rows += 1;
        // The privacy plan's bound on rounding errors covers at most `MAX_RECORDS_PER_NODE` rows.
        let is_usable = row.defect().is_none() && row.is_utf8() && rows <= MAX_RECORDS_PER_NODE;
        if !is_usable || (persons.is_some() && !row.is_valid_identifier(person_position)) {
            skipped_rows += 1;
            continue;
        }
        let decoded_row = cells.read(&row);
        let matches = filter.evaluate(decoded_row) == SqlBool::Yes;
        values.clear();
        values.extend(
            variables.iter().map(|(at, column)| encode(value_at(decoded_row, *at), column)),
        );
        match &mut persons {
            Some(persons) => persons.add(
                PersonKey::new(row.cell(person_position).text(&mut scratch)),
                matches,
                &values,
            ),
            None if matches => units.push_unit(&values),
            None => units.push_discarded_unit(&values),
        }
    }
    if let Some(persons) = persons {
        persons.move_into(&mut units, variables.len());
    }
    let (bad_numbers, clamped_columns) = (cells.bad_numbers, cells.clamped_columns(spec));
    Ok((units, QuerySums { sums: Vec::new(), rows, skipped_rows, bad_numbers, clamped_columns }))
}

/// Encodes a cell as [`analyses::VariableKind`] describes.
fn encode(cell: CellValue, column: &Column) -> f64 {
    match (cell, column.bounds()) {
        (CellValue::Number(number), Some((min, max))) => number.max(min).min(max),
        (CellValue::Listed(index), _) => index as f64,
        // A category that the column does not list gets the index after the last listed one.
        (CellValue::Other, _) => column.values().len() as f64,
        _ => f64::NAN,
    }
}

/// All rows with their persons, from which at most `limit` rows per person are sampled.
///
/// A row's rank is derived from a random key, the person's identifier and the row's position among that person's rows.
/// Rows with lower ranks are sampled first. For any key, adding a person therefore changes no other person's sample.
struct PersonRows {
    limit: usize,
    key: u64,
    /// Each person's index in order of first appearance, and the number of their rows so far.
    persons: HashMap<PersonKey, (u32, u32)>,
    rows: Vec<RankedRow>,
    /// The cell values of all rows, row-major and in table order.
    cells: Vec<f64>,
}

/// A row's sort key. Rows sort by person, then with those that match the filter first, then by rank.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedRow {
    person: u32,
    fails_filter: bool,
    rank: u64,
    index: u32,
}

impl PersonRows {
    fn new(limit: u32, key: u64) -> Self {
        Self {
            limit: limit as usize,
            key,
            persons: HashMap::new(),
            rows: Vec::new(),
            cells: Vec::new(),
        }
    }

    fn add(&mut self, person_key: PersonKey, matches: bool, values: &[f64]) {
        let next = self.persons.len() as u32;
        let (person, count) = self.persons.entry(person_key).or_insert((next, 0));
        *count += 1;
        // Without a per-person limit, rows keep their order, so that a noise-free sum is reproducible bit for bit.
        let is_unlimited = self.limit == u32::MAX as usize;
        let rank = if is_unlimited {
            0
        } else {
            splitmix(person_key.words().fold(self.key, splitmix), u64::from(*count))
        };
        let index = self.rows.len() as u32;
        self.rows.push(RankedRow { person: *person, fails_filter: !matches, rank, index });
        self.cells.extend_from_slice(values);
    }

    fn move_into(mut self, units: &mut analyses::Table, width: usize) {
        self.rows.sort_unstable();
        let mut unit = Vec::new();
        for person_rows in self.rows.chunk_by(|a, b| a.person == b.person) {
            let sampled = person_rows.get(..self.limit).unwrap_or(person_rows);
            for rows in sampled.chunk_by(|a, b| a.fails_filter == b.fails_filter) {
                unit.clear();
                for row in rows {
                    unit.extend(self.cells.iter().skip(row.index as usize * width).take(width));
                }
                if rows.iter().any(|row| row.fails_filter) {
                    units.push_discarded_unit(&unit);
                } else {
                    units.push_unit(&unit);
                }
            }
        }
    }
}
