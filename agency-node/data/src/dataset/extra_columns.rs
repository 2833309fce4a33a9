//! Reads a job's records together with extra columns of the same rows, for local use by the table's owner.
//!
//! Both come from one pass, because a database may return rows in a different order next time. The extra columns have
//! no effect on the records.

use std::cell::RefCell;

use tributary_job::plan::MAX_RECORDS_PER_NODE;
use tributary_job::spec::DataSpec;

use super::builder::{Builder, Built};
use super::{DataError, Dataset};
use crate::source::{Row, Table};
use crate::table;
use crate::table::bad_rows::{ReadMode, Skipped};
use crate::table::omissions::Omissions;
use crate::table::targets::OptionalColumnsTable;

impl Dataset {
    /// Like [`Dataset::read_table_tolerant`], for a tabular job. Also calls `on_record` for each record, in order, with
    /// a row that holds the cells of `columns`.
    ///
    /// # Errors
    /// As [`Dataset::read_table_tolerant`]. The errors for a missing or ambiguous column also apply to `columns`.
    pub fn read_table_with_extra_columns(
        table: &mut dyn Table,
        spec: &DataSpec,
        columns: &[String],
        mut on_record: impl FnMut(&Row),
    ) -> Result<(Self, Skipped), DataError> {
        let extra_cells = RefCell::new(Row::default());
        let mut split_table = SplitTable {
            table: &mut OptionalColumnsTable::new(table, spec),
            columns,
            job_column_count: 0,
            full_row: Row::default(),
            extra_cells: &extra_cells,
        };
        let rule = split_table.identifier_rule();
        let mut builder = Builder::new(spec, rule);
        let mode_and_limit = (ReadMode::Tolerant, MAX_RECORDS_PER_NODE as usize);
        // A sample of a person's rows is known only after the last row, so the extra cells have to wait.
        let waits = spec.row_account && spec.person_limit().is_some();
        let (mut omissions, mut waiting) = (Omissions::new(rule), Vec::new());
        let skipped =
            table::read_table(&mut split_table, spec, mode_and_limit, &mut omissions, |cells| {
                let is_kept = builder.push(cells);
                if is_kept && waits {
                    waiting.push(extra_cells.borrow().clone());
                } else if is_kept {
                    on_record(&extra_cells.borrow());
                }
                is_kept
            })?;
        let Built { dataset, is_retained, over_person_limit } = builder.finish(omissions);
        let is_retained = is_retained.into_iter().flatten().chain(std::iter::repeat(true));
        waiting
            .iter()
            .zip(is_retained)
            .filter(|(_, is_kept)| *is_kept)
            .for_each(|(row, _)| on_record(row));
        Ok((dataset, Skipped { over_person_limit, ..skipped }))
    }
}

/// A table adapter that yields the job's columns and stores the extra columns of the current row separately.
struct SplitTable<'a> {
    table: &'a mut dyn Table,
    columns: &'a [String],
    /// Number of the job's columns.
    job_column_count: usize,
    full_row: Row,
    extra_cells: &'a RefCell<Row>,
}

impl Table for SplitTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.job_column_count = columns.len();
        self.table.select(&[columns, self.columns].concat())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if !self.table.next(&mut self.full_row)? {
            return Ok(false);
        }
        let (full_row, mut extra_cells) = (&self.full_row, self.extra_cells.borrow_mut());
        row.start(full_row.line(), self.job_column_count);
        extra_cells.start(full_row.line(), self.columns.len());
        match full_row.defect() {
            Some(defect) => row.set_defect(defect),
            None => {
                (0..self.job_column_count).for_each(|at| row.copy(at, full_row, at));
                (0..self.columns.len())
                    .for_each(|at| extra_cells.copy(at, full_row, self.job_column_count + at));
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::CsvTable;
    use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

    #[test]
    fn each_record_comes_with_the_other_cells_of_its_row() {
        let age = FeatureSpec::numeric("age", 0.0, 100.0, Transform::Identity);
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![age]);
        let text = b"y,town,age\n1,Bern,30\n2,Rome,31\n0,\xff,32\n1\n0,,33\n";
        let (mut extra_cells, mut scratch) = (Vec::new(), Vec::new());
        let columns = ["town".to_owned(), "age".to_owned()];
        let mut table = CsvTable::new(&text[..], b',').unwrap();
        let read = Dataset::read_table_with_extra_columns(&mut table, &spec, &columns, |row| {
            let town = String::from_utf8_lossy(row.cell(0).text(&mut scratch)).into_owned();
            extra_cells.push((row.line(), town, row.number(1)));
        });
        let (data, skipped) = read.unwrap();
        let age = crate::source::Number::Finite;
        // Each entry starts with its line number. Lines 3 (an unknown label) and 5 (too few cells) yield no record.
        let wanted = [(2, "Bern", age(30.0)), (4, "\u{fffd}", age(32.0)), (6, "", age(33.0))];
        assert_eq!(extra_cells, wanted.map(|(line, town, age)| (line, town.to_owned(), age)));
        // Invalid cells in the extra columns do not cause rows to be skipped.
        let without_extra_columns = Dataset::read_tolerant(&text[..], &spec).unwrap();
        assert_eq!((data.len(), skipped), (without_extra_columns.0.len(), without_extra_columns.1));
    }
}
