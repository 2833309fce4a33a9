//! Compares a folder of converted texts with its documents. The result is exact, so it must never affect a job.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tributary_data::source::{CONVERSION_LOG, entry_paths};
use tributary_process::shell::quoted;

use super::duplicates::file_hash;

/// The folder among the texts in which the converter remembers the metadata of files. It changes when a document is merely
/// touched, so it is no part of a dataset's version.
pub(super) const CONVERSION_CACHE: &str = ".conversion.cache";

/// What the last conversion into a folder has read.
pub struct Conversion {
    documents: PathBuf,
    texts: PathBuf,
    /// Each document's hash by its relative path, both in hexadecimal. The hash is empty if the entry could not be read.
    hashes: BTreeMap<String, String>,
}

impl Conversion {
    /// Reads the log in `texts`, if there is one. The folder's inventory reports a log that cannot be read.
    pub fn find(texts: &Path) -> Option<Self> {
        let documents = Self::find_documents(texts)?;
        let log = std::fs::read_to_string(texts.join(CONVERSION_LOG)).ok()?;
        let entries = log.lines().filter_map(|line| serde_json::from_str::<LogEntry>(line).ok());
        let hashes = entries.map(|entry| (entry.file_hex, entry.file_sha256)).collect();
        Some(Self { documents, texts: texts.to_owned(), hashes })
    }

    /// Returns the folder from which `texts` was converted, if it was.
    pub(crate) fn find_documents(texts: &Path) -> Option<PathBuf> {
        let log = BufReader::new(File::open(texts.join(CONVERSION_LOG)).ok()?);
        let header: serde_json::Value = serde_json::from_str(&log.lines().next()?.ok()?).ok()?;
        Some(PathBuf::from(header.get("folder")?.as_str()?))
    }

    /// Returns the command that repeats the conversion.
    pub fn command(&self) -> String {
        convert_command(&self.documents, &self.texts)
    }

    /// Reads all documents, and describes how they have changed, if they have. The description names no file.
    ///
    /// # Errors
    /// If documents that cannot be read leave the answer open.
    pub fn describe_changes(&self) -> anyhow::Result<Option<String>> {
        let unknown = || {
            format!(
                "the texts may be out of date, because the documents in {} cannot be read",
                self.documents.display()
            )
        };
        let (mut new, mut changed, mut deleted) = (0_usize, 0_usize, self.hashes.len());
        let mut failure = None;
        for path in entry_paths(&self.documents).with_context(unknown)? {
            let Some(logged) = self.logged_hash(&path) else {
                new += 1;
                continue;
            };
            deleted = deleted.saturating_sub(1);
            let file = self.documents.join(path);
            // The conversion follows no link, and opening a named pipe would block.
            let is_file = file.symlink_metadata().is_ok_and(|meta| meta.is_file());
            let current = if is_file { file_hash(&file) } else { Ok(String::new()) };
            match current {
                Ok(hash) => changed += usize::from(hash != *logged),
                Err(_) if logged.is_empty() => {}
                Err(error) => failure = Some(error),
            }
        }
        if new + changed + deleted > 0 {
            return Ok(Some(format!(
                "jobs read texts that are out of date (documents since the conversion: {new} new, {changed} changed, \
                 {deleted} deleted)"
            )));
        }
        if let orphans @ 1.. = self.count_orphans() {
            return Ok(Some(format!(
                "jobs read edited or added texts that have no document ({orphans}). Delete them. The conversion names them"
            )));
        }
        match failure {
            Some(error) => Err(anyhow::Error::new(error).context(unknown())),
            None => Ok(None),
        }
    }

    /// Counts the texts such as `a.pdf.txt` without a document. The conversion deletes only those that it has written.
    fn count_orphans(&self) -> usize {
        let is_orphan = |text: &&PathBuf| {
            let document = text.with_extension("");
            document.extension().is_some()
                && self.logged_hash(&document).or(self.logged_hash(text)).is_none()
        };
        entry_paths(&self.texts).unwrap_or_default().iter().filter(is_orphan).count()
    }

    fn logged_hash(&self, document: &Path) -> Option<&String> {
        self.hashes.get(&hex::encode(document.as_os_str().as_encoded_bytes()))
    }
}

/// Returns the command that converts `documents` into `texts`.
pub fn convert_command(documents: &Path, texts: &Path) -> String {
    format!("tributary node dataset convert {} --out {}", quoted(documents), quoted(texts))
}

/// The fields of the converter's `Entry` that identify a document.
#[derive(serde::Deserialize)]
struct LogEntry {
    file_hex: String,
    file_sha256: String,
}
