//! Recognises the folder of a table with a transaction log. Only the log says which of its files are current: the others
//! hold earlier versions of the records, including deleted ones. No file is opened here.

use std::fs;
use std::path::{Path, PathBuf};

use super::pattern::Pattern;
use crate::error::DataError;

/// A table with a transaction log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionLog {
    format: LogFormat,
    table: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogFormat {
    Delta,
    Iceberg,
    Hudi,
}

impl TransactionLog {
    /// Finds such a table in a folder, above it, or in a subfolder that is not excluded.
    pub fn find(folder: &Path, pattern: Option<&Pattern>) -> Option<Self> {
        let root = folder.canonicalize().ok().filter(|root| root.is_dir())?;
        if let Some(log) = Self::find_enclosing(&root) {
            return Some(log);
        }
        let is_read = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let relative = path.strip_prefix(&root).unwrap_or(path).to_string_lossy();
            let is_excluded = |pattern: &Pattern| pattern.excludes(&relative);
            !name.starts_with('.') && !pattern.map_or(name.starts_with('_'), is_excluded)
        };
        let mut pending = vec![root.clone()];
        while let Some(parent) = pending.pop() {
            for subfolder in subfolders(&parent).filter(is_read) {
                if let Some(log) = Self::of_table(&subfolder) {
                    return Some(log);
                }
                pending.push(subfolder);
            }
        }
        None
    }

    /// Finds the table that a folder is or lies in, without listing that folder.
    pub fn find_enclosing(folder: &Path) -> Option<Self> {
        folder
            .canonicalize()
            .ok()
            .filter(|root| root.is_dir())?
            .ancestors()
            .find_map(Self::of_table)
    }

    /// Refuses a folder in which [`Self::find`] finds a table.
    pub fn refuse(folder: &Path, pattern: Option<&Pattern>) -> Result<(), DataError> {
        Self::find(folder, pattern).map_or(Ok(()), |log| {
            let (problem, export) = (log.problem(), log.export_advice());
            Err(DataError::Unsupported(format!("{problem}. {export}, and use that folder")))
        })
    }

    /// Says why the table's files must not be read.
    pub fn problem(&self) -> String {
        let name = match self.format {
            LogFormat::Delta => "a Delta Lake",
            LogFormat::Iceberg => "an Iceberg",
            LogFormat::Hudi => "a Hudi",
        };
        format!(
            "{} is {name} table with a transaction log: its files keep deleted records, and repeat the others in every \
             earlier version",
            self.table.display()
        )
    }

    /// Says how to export the current version.
    pub fn export_advice(&self) -> String {
        let reader = match self.format {
            LogFormat::Delta => "format(\"delta\").load(TABLE)",
            LogFormat::Iceberg => "format(\"iceberg\").load(TABLE)",
            LogFormat::Hudi => "format(\"hudi\").load(TABLE)",
        };
        format!(
            "Export the current version as plain Parquet to an empty folder outside the table, for example with \
             `spark.read.{reader}.write.parquet(FOLDER)`"
        )
    }

    fn of_table(table: &Path) -> Option<Self> {
        let format = if table.join("_delta_log").is_dir() {
            LogFormat::Delta
        } else if table.join(".hoodie").is_dir() {
            LogFormat::Hudi
        } else {
            let mut files = fs::read_dir(table.join("metadata")).ok()?.flatten();
            files
                .any(|file| is_iceberg_version(&file.file_name().to_string_lossy()))
                .then_some(LogFormat::Iceberg)?
        };
        Some(Self { format, table: table.to_owned() })
    }
}

/// Lists the subfolders without following links.
fn subfolders(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
}

/// Whether a name is like `v3.metadata.json` or `00003-UUID.gz.metadata.json`. Search indexes describe a document in a
/// file such as `report.pdf.metadata.json` or `visits.metadata.json`, which is no version.
fn is_iceberg_version(name: &str) -> bool {
    let stem = name.trim_end_matches(".gz").strip_suffix(".metadata.json");
    let Some(stem) = stem.map(|stem| stem.trim_end_matches(".gz")) else { return false };
    let number = stem.strip_prefix('v').or_else(|| Some(stem.split_once('-')?.0));
    !stem.contains('.') && number.is_some_and(|number| number.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::super::tests::write;
    use super::*;

    #[test]
    fn the_metadata_of_documents_are_no_log() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "metadata/1.pdf.metadata.json", b"{}");
        write(dir.path(), "metadata/visits.metadata.json", b"{}");
        assert_eq!(TransactionLog::find(dir.path(), None), None);
    }
}
