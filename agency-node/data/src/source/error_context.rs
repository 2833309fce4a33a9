//! Attaches the file name to an error.

use std::path::Path;

use super::{parquet_parts, record_file_name};
use crate::error::{DataError, line_prefix};

impl DataError {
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
