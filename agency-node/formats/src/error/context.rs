//! Turns the defects of rows into errors, and attaches the file name to an error.

use std::path::Path;

use crate::error::{DataError, line_prefix};
use crate::{Defect, Row, locate_line};

impl DataError {
    /// Converts a structural defect of a row to an error.
    pub fn from_defect(defect: Defect, line: u64) -> Self {
        match defect {
            Defect::Ragged { expected, found } => Self::Ragged { line, expected, found },
            Defect::Malformed(problem) | Defect::File(problem) => {
                Self::Unreadable { line, problem }
            }
        }
    }

    /// Returns the error that makes the row unreadable, if there is one.
    pub fn from_row(row: &Row) -> Option<Self> {
        let defect = row.defect().map(|defect| Self::from_defect(defect, row.line()));
        defect.or_else(|| (!row.is_utf8()).then(|| Self::not_utf8(row.line())))
    }

    /// Adds the file's path to the error. For a folder, it names the file that holds the faulty record.
    pub fn with_file(self, path: &Path) -> Self {
        if let Self::Io { source, .. } = self {
            return Self::Io { path: path.to_owned(), source };
        }
        self.in_folder(path).unwrap_or(self)
    }

    /// Returns the error with the name of the file in which its row is, if `path` is a folder.
    pub fn in_folder(&self, path: &Path) -> Option<Self> {
        let line = self.line().filter(|_| path.is_dir())?;
        let (file, own_line) = locate_line(path, line)?;
        let text = self.to_string();
        let problem = text.split_once(&line_prefix(line)).map_or(&*text, |(_, rest)| rest);
        Some(Self::Record {
            file,
            problem: own_line.map(line_prefix).unwrap_or_default() + problem,
        })
    }
}
