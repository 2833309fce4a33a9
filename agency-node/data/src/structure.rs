//! Structural validation of a table, independent of any job.
//!
//! The checks run when a dataset is registered. They are strict, and their errors give line numbers.

use std::path::Path;

use tributary_job::plan::MAX_RECORDS_PER_NODE;

use crate::error::DataError;
use crate::source::{self, Defect, ReadOptions, Row, Table};

/// Checks that a file has a UTF-8 header and from 1 to [`MAX_RECORDS_PER_NODE`] rows, all readable. A row is unreadable
/// if its number of cells differs from the header's or, in a JSON file, if it is not an object. Returns the number of
/// rows.
///
/// # Errors
/// [`DataError`], which must not leave the agency.
pub fn check_structure(path: &Path) -> Result<u64, DataError> {
    let mut table = source::open(path, ReadOptions::from_path(path))?;
    check_table(table.as_mut(), 0).map_err(|error| error.with_file(path))
}

/// Like [`check_structure`], for any table. Rows that a mapping filters out are not counted. The row limit is lifted if
/// `declared`, the dataset's declared record count, exceeds that limit: such a dataset cannot be trained on, and
/// queries read all its rows.
///
/// # Errors
/// [`DataError`], which must not leave the agency.
pub fn check_table(table: &mut dyn Table, declared: u64) -> Result<u64, DataError> {
    count_valid_rows(table, row_limit(declared))
}

/// Like [`check_table`], for a table whose rows have already been read and counted.
///
/// # Errors
/// As [`check_table`].
pub fn check_counted(table: &dyn Table, rows: u64, declared: u64) -> Result<u64, DataError> {
    check_names(table)?;
    check_count(rows, row_limit(declared))
}

fn row_limit(declared: u64) -> u64 {
    if declared > MAX_RECORDS_PER_NODE { u64::MAX } else { MAX_RECORDS_PER_NODE }
}

fn check_names(table: &dyn Table) -> Result<(), DataError> {
    let names = table.names().unwrap_or_default();
    if names.iter().any(|name| name.contains(char::REPLACEMENT_CHARACTER)) {
        Err(DataError::Malformed(
            "line 1: the header is not UTF-8: save the file as UTF-8, or set its encoding in the [file] section of a \
             mapping"
                .into(),
        ))
    } else {
        Ok(())
    }
}

fn check_count(rows: u64, limit: u64) -> Result<u64, DataError> {
    match rows {
        0 => Err(DataError::Empty),
        rows if rows > limit => {
            Err(DataError::TooManyRows { limit: usize::try_from(limit).unwrap_or(usize::MAX) })
        }
        rows => Ok(rows),
    }
}

fn count_valid_rows(table: &mut dyn Table, limit: u64) -> Result<u64, DataError> {
    check_names(table)?;
    table.select(&[])?;
    let (mut row, mut rows) = (Row::default(), 0);
    while table.next(&mut row)? {
        match row.defect() {
            None => rows = check_count(rows + 1, limit)?,
            // The folder's inventory reports it.
            Some(Defect::File(_)) => {}
            Some(defect) => return Err(DataError::from_defect(defect, row.line())),
        }
    }
    check_count(rows, limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::CsvTable;

    #[test]
    fn valid_table_is_counted_and_malformed_table_is_rejected() {
        let check = |text: &[u8]| count_valid_rows(&mut CsvTable::new(text, b',')?, 3);
        assert_eq!(check(b"a,b\n1,\xff\n\n2,\n").unwrap(), 2);
        assert!(matches!(check(b""), Err(DataError::Empty)));
        assert!(matches!(check(b"a,b\n"), Err(DataError::Empty)));
        let ragged = check(b"a,b\n1,2\n1\n");
        assert!(matches!(ragged, Err(DataError::Ragged { line: 3, expected: 2, found: 1 })));
        let encoding_error = check(b"a,\xff\n1,2\n").unwrap_err();
        assert!(matches!(encoding_error, DataError::Malformed(_)), "{encoding_error}");
        assert!(encoding_error.to_string().contains("set its encoding"), "{encoding_error}");
        let many = check(b"a\n1\n2\n3\n4\n").unwrap_err();
        assert!(many.to_string().contains("more than 3 rows"), "{many}");
        let counted = |text: &[u8], rows| check_counted(&CsvTable::new(text, b',')?, rows, 0);
        assert_eq!(counted(b"a\n", 7).unwrap(), 7);
        assert!(matches!(counted(b"a\n", 0), Err(DataError::Empty)));
        assert!(matches!(counted(b"a,\xff\n1,2\n", 1), Err(DataError::Malformed(_))));
        let over_limit = MAX_RECORDS_PER_NODE + 1;
        assert!(matches!(counted(b"a\n", over_limit), Err(DataError::TooManyRows { .. })));
        let check_with_declared_count =
            |rows| check_counted(&CsvTable::new(&b"a\n"[..], b',')?, over_limit, rows);
        assert!(
            check_with_declared_count(over_limit).is_ok()
                && check_with_declared_count(over_limit - 1).is_err()
        );
    }

    #[test]
    fn missing_file_error_includes_the_path() {
        let error = check_structure(Path::new("none.csv")).unwrap_err();
        assert!(error.to_string().starts_with("none.csv: "), "{error}");
    }
}
