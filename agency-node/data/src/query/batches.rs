//! Query execution over dictionary-encoded batches. The sums and the randomness consumed are identical to those of
//! row-by-row execution.
//!
//! A cell value is interpreted once per dictionary code, not once per row. To keep the running time from revealing
//! which rows match, that work never depends on whether a row meets the query's filters, and even parts of a file whose
//! rows cannot match are read.

use rand_core::CryptoRng;

use super::RowsRead;
use super::cell_value::CellValue;
use super::cells::{CellDecoder, Counts};
use super::person_index::key_of_cell;
use super::persons::{PersonRow, Persons};
use super::sums::{BatchAccumulator, BatchMatches, Columns, Sums};
use crate::error::DataError;
use crate::identifier::{IdentifierRule, PersonKey};
use crate::source::batch::EncodedColumn;
use crate::source::{Batch, Table};

/// Number of rows whose persons are prefetched together. Their state fits into the processor's fastest caches.
const PREFETCHED_ROWS: usize = 256;

/// The interpreted cells of the selected columns, by column and dictionary code. The person column, if any, is last.
struct DecodedColumns {
    values: Vec<Vec<CellValue>>,
    counts: Vec<Vec<Counts>>,
    /// The changes that the query makes to each value; empty for a column that it never changes.
    changes: Vec<Vec<u64>>,
    /// For each dictionary code of the person column, the person's key, or `None` if the cell has no identifier.
    person_keys: Vec<Option<PersonKey>>,
    rule: IdentifierRule,
}

/// Adds the rows of all batches to the query's sums. The table's columns must already be selected.
///
/// # Errors
/// If reading the file fails.
pub(super) fn scan_batches(
    table: &mut dyn Table,
    cells: &mut CellDecoder,
    (sums, mut persons): (&mut Sums<'_>, Option<&mut Persons>),
    rng: &mut dyn CryptoRng,
) -> Result<RowsRead, DataError> {
    let mut decoded = DecodedColumns {
        values: vec![Vec::new(); cells.len()],
        counts: Vec::new(),
        changes: vec![Vec::new(); cells.len()],
        person_keys: Vec::new(),
        rule: table.identifier_rule(),
    };
    let (mut batch, mut accumulator) = (Batch::default(), BatchAccumulator::new(sums));
    let (mut read, mut changes) = (RowsRead::default(), Vec::new());
    while table.next_batch(&mut batch)? {
        let rows = batch.rows as u64 + batch.defective;
        decoded.decode(&mut batch, cells);
        read.all += rows;
        read.unreadable += rows - batch.rows as u64;
        decoded.find_changes(&batch, &mut changes);
        let columns = Columns { batch: &batch, values: &decoded.values };
        match &mut persons {
            Some(persons) => {
                let matches = accumulator.match_batch(&columns, sums);
                read.unidentified +=
                    decoded.add_by_person(&batch, &matches, &changes, sums, persons, rng);
            }
            None => accumulator.add(&columns, &changes, sums, rng),
        }
    }
    Ok(read)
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
                    let checks = cells.checks.get(at).filter(|checks| checks.is_checked());
                    if let Some((checks, changes)) = checks.zip(self.changes.get_mut(at)) {
                        changes.truncate(column.known_codes);
                        let new = values.iter().zip(counts.iter()).skip(column.known_codes);
                        changes.extend(
                            new.map(|(value, counts)| checks.changes(*value, counts.has_bad())),
                        );
                    }
                }
                // Only the person column has no entry in `values`.
                None => {
                    let mut scratch = Vec::new();
                    column.update(&mut self.person_keys, |at| {
                        let person_key =
                            || key_of_cell(self.rule, new_cells.cell(at), &mut scratch);
                        new_cells.is_valid_identifier(at).then(person_key)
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

    /// Writes each row's changes.
    #[inline(never)]
    fn find_changes(&self, batch: &Batch, changes: &mut Vec<u64>) {
        changes.clear();
        changes.resize(batch.rows, 0);
        let columns = batch.columns.iter().zip(&self.changes);
        for (column, by_code) in columns.filter(|(_, by_code)| !by_code.is_empty()) {
            changes
                .iter_mut()
                .zip(column.lookup_rows(by_code, 0))
                .for_each(|(all, one)| *all |= one);
        }
    }

    /// Adds the rows one at a time, because a query with noise samples a limited number of each person's rows. Returns
    /// the number of rows that lack a person identifier.
    #[inline(never)]
    fn add_by_person(
        &self,
        batch: &Batch,
        matches: &[BatchMatches],
        changes: &[u64],
        sums: &mut Sums<'_>,
        persons: &mut Persons,
        rng: &mut dyn CryptoRng,
    ) -> u64 {
        let Some((identifiers, columns)) = batch.columns.split_last() else { return 0 };
        let mut cells = vec![CellValue::Missing; columns.len()];
        let (mut found, mut unidentified) = (Vec::new(), 0);
        for (chunk, codes) in identifiers.codes.chunks(PREFETCHED_ROWS).enumerate() {
            let key = |code: &u32| self.person_keys.get(*code as usize).copied().flatten();
            persons.find(codes.iter().map(key), &mut found);
            for (at, person) in (chunk * PREFETCHED_ROWS..).zip(&found) {
                for (cell, (column, values)) in
                    cells.iter_mut().zip(columns.iter().zip(&self.values))
                {
                    let value = column.codes.get(at).and_then(|code| values.get(*code as usize));
                    *cell = value.copied().unwrap_or(CellValue::Missing);
                }
                let changes = changes.get(at).copied().unwrap_or(0);
                let row = PersonRow { person: *person, cells: &cells, changes };
                persons.add(row, matches.iter().map(|table| table.row(at)), sums, rng);
                unidentified += u64::from(!person.is_identified);
            }
        }
        unidentified
    }
}
