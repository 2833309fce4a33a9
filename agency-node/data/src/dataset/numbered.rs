//! Reads a dataset together with the position of each record in its table, so that the records of two readings with different
//! columns can be matched. Only local comparisons need this.

use std::cell::Cell;

use tributary_job::spec::DataSpec;

use super::{DataError, Dataset};
use crate::assets::Assets;
use crate::source::{Row, Table};
use crate::table::bad_rows::ReadMode;

/// Where the records of a dataset are in its table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowNumbers {
    /// For each record, the number of the table's rows up to and including its own, in ascending order. It means nothing for
    /// a language model, whose records may join several rows.
    pub of_records: Vec<u64>,
    /// The number of rows that were read, including those that were left out.
    pub total: u64,
}

/// A table that counts the rows that it returns.
struct CountedTable<'a> {
    table: &'a mut dyn Table,
    rows: &'a Cell<u64>,
}

impl Dataset {
    /// As [`Dataset::read_table_tolerant`], and also returns where the records are in the table.
    ///
    /// # Errors
    /// As [`Dataset::read_table_tolerant`].
    pub fn read_table_numbered(
        table: &mut dyn Table,
        spec: &DataSpec,
        assets: &Assets,
    ) -> Result<(Self, RowNumbers), DataError> {
        let (rows, mut of_records) = (Cell::new(0), Vec::new());
        let built = Self::build(
            &mut CountedTable { table, rows: &rows },
            (spec, assets),
            (ReadMode::Tolerant, None),
            &mut || of_records.push(rows.get()),
        );
        let (built, _) = built?;
        let mut is_retained = built.is_retained.into_iter().flatten();
        of_records.retain(|_| is_retained.next().unwrap_or(true));
        Ok((built.dataset, RowNumbers { of_records, total: rows.get() }))
    }
}

impl Table for CountedTable<'_> {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let has_row = self.table.next(row)?;
        self.rows.set(self.rows.get() + u64::from(has_row));
        Ok(has_row)
    }

    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::{CsvDialect, CsvTable};

    #[test]
    fn rows_that_are_left_out_keep_their_numbers_and_labelled_blanks_are_counted() {
        let spec = "label = { column = 'y', classes = ['a', 'b', 'c'] }\n\
                    text = { column = 'text', context = 8, tokenizer = { kind = 'bytes' } }";
        let spec: DataSpec = toml::from_str(spec).unwrap();
        let rows = "id,text,y\n1,one,a\n2, ,b\n3,two,\n4,,\n5,three,c\n".as_bytes();
        let mut table = CsvTable::with_dialect(rows, CsvDialect::default(), None).unwrap();
        let (dataset, numbers) =
            Dataset::read_table_numbered(&mut table, &spec, &Assets::none()).unwrap();
        assert_eq!(numbers, RowNumbers { of_records: vec![1, 5], total: 5 });
        assert_eq!(dataset.labelled_blanks(), 1);
    }
}
