//! Turns the defects of rows into errors, and attaches the file name to an error.

use std::path::Path;

use super::{Defect, Row, parquet_parts, record_file_name};
use crate::error::{DataError, line_prefix};

impl DataError {
    /// Converts a structural defect of a row to an error.
    pub(crate) fn from_defect(defect: Defect, line: u64) -> Self {
        match defect {
            Defect::Ragged { expected, found } => Self::Ragged { line, expected, found },
            Defect::Malformed(problem) => Self::Unreadable { line, problem },
        }
    }

    /// Returns the error that makes the row unreadable, if there is one.
    pub fn from_row(row: &Row) -> Option<Self> {
        let defect = row.defect().map(|defect| Self::from_defect(defect, row.line()));
        defect.or_else(|| (!row.is_utf8()).then(|| Self::not_utf8(row.line())))
    }

    /// Adds the file's path to the error. For a folder with one record per file, the line number is replaced by the
    /// name of the file that holds the faulty record.
    pub fn with_file(self, path: &Path) -> Self {
        if let Self::Io { source, .. } = self {
            return Self::Io { path: path.to_owned(), source };
        }
        let has_file_per_record = || path.is_dir() && parquet_parts(path).is_empty();
        let Some(line) = self.line().filter(|_| has_file_per_record()) else { return self };
        let Some(file) = record_file_name(path, line) else { return self };
        let text = self.to_string();
        let problem = text.split_once(&line_prefix(line)).map_or(&*text, |(_, rest)| rest);
        Self::Record { file, problem: problem.to_owned() }
    }
}
