//! Query execution over dictionary-encoded batches. The sums and the randomness consumed are identical to those of
//! row-by-row execution.
//!
//! Each distinct cell is interpreted once per dictionary code. That work depends on the table's cells, never on the
//! outcome of a condition, and no part of a file is skipped because its rows cannot match.

use rand_core::CryptoRng;

use super::cells::{CellValue, Cells, Counts};
use super::draw::Who;
use super::persons::Persons;
use super::sums::{Columns, Placed, Sums, Vectors};
use crate::error::DataError;
use crate::persons::Name;
use crate::source::batch::Coded;
use crate::source::{Batch, Table};

/// The interpreted cells of the selected columns, by column and dictionary code. The person column, if any, is last.
struct Meanings {
    values: Vec<Vec<CellValue>>,
    counts: Vec<Vec<Counts>>,
    /// Per code, the person's key (`None` without an identifier) and the person, who is looked up on first use.
    names: Vec<(Option<Name>, Option<Who>)>,
}

/// Adds all batches of a table whose columns are already selected. Returns the number of rows, and the number that are
/// unreadable or lack a person identifier.
///
/// # Errors
/// If reading the file fails.
pub(super) fn count(
    table: &mut dyn Table,
    cells: &mut Cells,
    (sums, mut persons): (&mut Sums<'_>, Option<&mut Persons>),
    rng: &mut dyn CryptoRng,
) -> Result<(u64, u64), DataError> {
    let values = vec![Vec::new(); cells.len()];
    let mut meanings = Meanings { values, counts: Vec::new(), names: Vec::new() };
    let (mut batch, mut vectors) = (Batch::default(), Vectors::of(sums));
    let (mut rows, mut read) = (0, 0);
    while table.next_batch(&mut batch)? {
        rows += batch.rows as u64 + batch.defective;
        meanings.take(&mut batch, cells);
        let columns = Columns { batch: &batch, values: &meanings.values };
        read += match &mut persons {
            Some(persons) => {
                let placed = vectors.show(&columns, sums);
                meanings.add_to((&batch, placed.as_slice()), (sums, persons), rng)
            }
            None => {
                vectors.add(&columns, sums, rng);
                batch.rows as u64
            }
        };
    }
    Ok((rows, rows - read))
}

impl Meanings {
    /// Interprets the new dictionary entries, removes rows that are not UTF-8, and updates the cell counters for the
    /// remaining rows.
    #[inline(never)]
    fn take(&mut self, batch: &mut Batch, cells: &mut Cells) {
        self.counts.resize_with(batch.columns.len(), Vec::new);
        for (at, (column, counts)) in batch.columns.iter().zip(&mut self.counts).enumerate() {
            let fresh = &column.fresh;
            match self.values.get_mut(at) {
                Some(values) => {
                    values.truncate(column.known);
                    column.update(counts, |place| {
                        let (value, counts) = cells.cell(at, fresh, place);
                        values.push(value);
                        counts
                    });
                }
                None => {
                    let mut scratch = Vec::new();
                    column.update(&mut self.names, |at| {
                        let name = || Name::of(fresh.cell(at).text(&mut scratch));
                        (fresh.identifies(at).then(name), None)
                    });
                    column.update(counts, |_| Counts::NONE);
                }
            }
            if !fresh.is_text() {
                let counts = counts.iter_mut().skip(column.known).enumerate();
                let foreign = counts.filter(|(place, _)| !fresh.is_text_at(*place));
                foreign.for_each(|(_, counts)| *counts = Counts::FOREIGN);
            }
        }
        let mut totals = self.totals(batch);
        if totals.iter().any(|total| total.has_foreign()) {
            let mut keep = vec![true; batch.rows];
            for (column, counts) in batch.columns.iter().zip(&self.counts) {
                let rows = keep.iter_mut().zip(column.each(counts, Counts::NONE));
                rows.for_each(|(keep, counts)| *keep &= !counts.has_foreign());
            }
            batch.retain(&keep);
            totals = self.totals(batch);
        }
        totals.into_iter().enumerate().for_each(|(at, total)| cells.count(at, total));
    }

    #[inline(never)]
    fn totals(&self, batch: &Batch) -> Vec<Counts> {
        let columns = batch.columns.iter().zip(&self.counts);
        let total = |(column, counts): (&Coded, &Vec<Counts>)| {
            column.each(counts, Counts::NONE).fold(Counts::NONE, Counts::plus)
        };
        columns.map(total).collect()
    }

    /// Adds the rows one at a time, because each is ranked among its person's rows. Returns the number that have a
    /// person identifier.
    #[inline(never)]
    fn add_to(
        &mut self,
        (batch, placed): (&Batch, &[Placed]),
        (sums, persons): (&mut Sums<'_>, &mut Persons),
        rng: &mut dyn CryptoRng,
    ) -> u64 {
        let Some((whose, columns)) = batch.columns.split_last() else { return 0 };
        let who = |code: &u32| match self.names.get_mut(*code as usize) {
            Some((name, who)) => *who.get_or_insert_with(|| persons.find(*name)),
            None => persons.find(None),
        };
        let whose: Vec<Who> = whose.codes.iter().map(who).collect();
        persons.prefetch(&whose);
        let mut row = vec![CellValue::Missing; columns.len()];
        for (at, who) in whose.iter().enumerate() {
            for (cell, (column, values)) in row.iter_mut().zip(columns.iter().zip(&self.values)) {
                let value = column.codes.get(at).and_then(|code| values.get(*code as usize));
                *cell = value.copied().unwrap_or(CellValue::Missing);
            }
            let tables = placed.iter().map(|table| table.row(at));
            persons.add(*who, (row.as_slice(), tables), sums, rng);
        }
        whose.iter().filter(|who| who.is_somebody).count() as u64
    }
}
