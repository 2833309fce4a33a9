//! Query execution over dictionary-encoded batches. The sums and the randomness consumed are identical to those of
//! row-by-row execution.
//!
//! A cell value is interpreted once per dictionary code, not once per row. To keep the running time from revealing
//! which rows match, that work never depends on whether a row meets the query's filters, and even parts of a file whose
//! rows cannot match are read.

use rand_core::CryptoRng;

use super::cells::{CellDecoder, CellValue, Counts};
use super::persons::Persons;
use super::sampling::PersonRef;
use super::sums::{BatchAccumulator, BatchMatches, Columns, Sums};
use crate::error::DataError;
use crate::persons::PersonKey;
use crate::source::batch::EncodedColumn;
use crate::source::{Batch, Table};

/// The interpreted cells of the selected columns, by column and dictionary code. The person column, if any, is last.
struct DecodedColumns {
    values: Vec<Vec<CellValue>>,
    counts: Vec<Vec<Counts>>,
    /// For each dictionary code of the person column: the person's key (`None` if the cell has no identifier), and the
    /// person's `PersonRef` (`None` until it is first needed).
    person_keys: Vec<(Option<PersonKey>, Option<PersonRef>)>,
}

/// Adds the rows of all batches to the query's sums. The table's columns must already be selected. Returns the number
/// of rows, and the number that are unreadable or lack a person identifier.
///
/// # Errors
/// If reading the file fails.
pub(super) fn scan_batches(
    table: &mut dyn Table,
    cells: &mut CellDecoder,
    (sums, mut persons): (&mut Sums<'_>, Option<&mut Persons>),
    rng: &mut dyn CryptoRng,
) -> Result<(u64, u64), DataError> {
    let values = vec![Vec::new(); cells.len()];
    let mut decoded = DecodedColumns { values, counts: Vec::new(), person_keys: Vec::new() };
    let (mut batch, mut accumulator) = (Batch::default(), BatchAccumulator::new(sums));
    let (mut rows, mut used_rows) = (0, 0);
    while table.next_batch(&mut batch)? {
        rows += batch.rows as u64 + batch.defective;
        decoded.decode(&mut batch, cells);
        let columns = Columns { batch: &batch, values: &decoded.values };
        used_rows += match &mut persons {
            Some(persons) => {
                let matches = accumulator.match_batch(&columns, sums);
                decoded.add_by_person((&batch, matches.as_slice()), (sums, persons), rng)
            }
            None => {
                accumulator.add(&columns, sums, rng);
                batch.rows as u64
            }
        };
    }
    Ok((rows, rows - used_rows))
}

impl DecodedColumns {
    /// Interprets the new dictionary entries, removes rows that are not UTF-8, and updates the cell counters for the
    /// remaining rows.
    #[inline(never)]
    fn decode(&mut self, batch: &mut Batch, cells: &mut CellDecoder) {
        self.counts.resize_with(batch.columns.len(), Vec::new);
        for (at, (column, counts)) in batch.columns.iter().zip(&mut self.counts).enumerate() {
            let new_cells = &column.new_cells;
            match self.values.get_mut(at) {
                Some(values) => {
                    values.truncate(column.known_codes);
                    column.update(counts, |entry_index| {
                        let (value, counts) = cells.cell(at, new_cells, entry_index);
                        values.push(value);
                        counts
                    });
                }
                // Only the person column has no entry in `values`.
                None => {
                    let mut scratch = Vec::new();
                    column.update(&mut self.person_keys, |at| {
                        let person_key = || PersonKey::new(new_cells.cell(at).text(&mut scratch));
                        (new_cells.is_valid_identifier(at).then(person_key), None)
                    });
                    column.update(counts, |_| Counts::NONE);
                }
            }
            if !new_cells.is_utf8() {
                let counts = counts.iter_mut().skip(column.known_codes).enumerate();
                let non_utf8 =
                    counts.filter(|(entry_index, _)| !new_cells.is_utf8_at(*entry_index));
                non_utf8.for_each(|(_, counts)| *counts = Counts::NOT_UTF8);
            }
        }
        let mut totals = self.totals(batch);
        if totals.iter().any(|total| total.has_non_utf8()) {
            let mut keep = vec![true; batch.rows];
            for (column, counts) in batch.columns.iter().zip(&self.counts) {
                let rows = keep.iter_mut().zip(column.lookup_rows(counts, Counts::NONE));
                rows.for_each(|(keep, counts)| *keep &= !counts.has_non_utf8());
            }
            batch.retain(&keep);
            totals = self.totals(batch);
        }
        totals.into_iter().enumerate().for_each(|(at, total)| cells.add_counts(at, total));
    }

    /// Returns each column's cell counters, summed over the rows of the batch.
    #[inline(never)]
    fn totals(&self, batch: &Batch) -> Vec<Counts> {
        let columns = batch.columns.iter().zip(&self.counts);
        let total = |(column, counts): (&EncodedColumn, &Vec<Counts>)| {
            column.lookup_rows(counts, Counts::NONE).fold(Counts::NONE, Counts::plus)
        };
        columns.map(total).collect()
    }

    /// Adds the rows one at a time, because a query with noise samples a limited number of each person's rows. Returns
    /// the number of rows that have a person identifier.
    #[inline(never)]
    fn add_by_person(
        &mut self,
        (batch, matches): (&Batch, &[BatchMatches]),
        (sums, persons): (&mut Sums<'_>, &mut Persons),
        rng: &mut dyn CryptoRng,
    ) -> u64 {
        let Some((row_persons, columns)) = batch.columns.split_last() else { return 0 };
        let person = |code: &u32| match self.person_keys.get_mut(*code as usize) {
            Some((person_key, person)) => *person.get_or_insert_with(|| persons.find(*person_key)),
            None => persons.find(None),
        };
        let row_persons: Vec<PersonRef> = row_persons.codes.iter().map(person).collect();
        persons.prefetch(&row_persons);
        let mut row = vec![CellValue::Missing; columns.len()];
        for (at, person) in row_persons.iter().enumerate() {
            for (cell, (column, values)) in row.iter_mut().zip(columns.iter().zip(&self.values)) {
                let value = column.codes.get(at).and_then(|code| values.get(*code as usize));
                *cell = value.copied().unwrap_or(CellValue::Missing);
            }
            let row_matches = matches.iter().map(|table| table.row(at));
            persons.add(*person, (row.as_slice(), row_matches), sums, rng);
        }
        row_persons.iter().filter(|person| person.is_identified).count() as u64
    }
}
