//! Lists every visible entry of a folder, and judges each by its own path and type. No record is opened here.

use std::collections::HashSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::file_type::FileType;
use super::markup::source_name;
use super::pattern::{Captures, Pattern};
use crate::Format;
use crate::error::DataError;

/// The log of `tributary convert`, which names the documents that have no text.
pub const CONVERSION_LOG: &str = ".conversion.jsonl";

pub(super) const MISMATCH: &str =
    "does not match the folder's pattern: move it away, or change the pattern";
pub(super) const CLOSED_FOLDER: &str =
    "is a folder that cannot be listed, or a link to a folder: put a readable folder in its place";
const LINK: &str =
    "is a symbolic link or a special file: put the file itself, or a hard link, in its place";
const REFUSED: &str = "was refused by the conversion: repeat `tributary convert` to see the remedy";
const REFUSED_MISMATCH: &str = "was refused by the conversion: repeat `tributary convert` to see the remedy. It does not \
    match the folder's pattern either";

/// Whether an entry with this problem is no file that the pattern describes, so that its path does not identify a person.
pub fn is_stray(problem: &str) -> bool {
    [MISMATCH, REFUSED_MISMATCH, LINK, CLOSED_FOLDER].contains(&problem)
}

/// A file, or anything else in a folder that is not a subfolder which can be listed.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    /// The position among all entries in path order, from 1.
    pub(super) number: u64,
    /// The relative path.
    pub(super) path: PathBuf,
    /// That path as text.
    pub(super) name: String,
    pub(super) captures: Captures,
    /// Why the entry is unusable whatever its content, as a phrase that follows its name.
    pub(super) problem: Option<&'static str>,
}

impl Entry {
    fn new(path: PathBuf, problem: Option<&'static str>) -> Self {
        let name = path.to_string_lossy().replace('\\', "/");
        Self { number: 0, path, name, captures: Vec::new(), problem }
    }

    /// Returns the relative path that the file had before any conversion.
    pub(super) fn source_name(&self) -> &str {
        source_name(&self.name)
    }

    pub(super) fn file_type(&self) -> FileType {
        FileType::from_name(self.source_name())
    }

    /// Matches the entry. A converted document matches by its original name, and also a pattern for `.txt` files only.
    pub(super) fn matches(&self, pattern: &Pattern) -> Option<Captures> {
        let source = self.source_name();
        if source != self.name && pattern.ending() == Some("txt") {
            // The document's own extension must not become part of a placeholder.
            return pattern.captures_of_stem(source).or_else(|| pattern.captures(&self.name));
        }
        pattern.captures(source)
    }
}

/// Returns the relative paths of a folder's visible entries.
///
/// # Errors
/// If the folder cannot be listed.
pub fn entry_paths(root: &Path) -> Result<Vec<PathBuf>, DataError> {
    Ok(list(root)?.into_iter().map(|entry| entry.path).collect())
}

/// Returns the entries that the pattern does not exclude, for a folder of this format.
pub(super) fn list_by(
    root: &Path,
    pattern: Option<&Pattern>,
    format: Format,
) -> Result<Vec<Entry>, DataError> {
    let mut entries = list(root)?;
    entries.retain(|entry| !pattern.is_some_and(|pattern| pattern.excludes(entry.source_name())));
    // Scenarios of earlier releases get this pattern, and may have files such as XML as their documents.
    let takes_every_file = pattern.is_some_and(|pattern| pattern.to_string() == "**/*");
    for entry in &mut entries {
        // Raw JSON or a note is a record only if the pattern names its extension. Without a pattern, as in earlier
        // releases, any file can be a text.
        let is_foreign = match (format, pattern.map(Pattern::ending)) {
            (Format::Texts, None) | (_, Some(Some(_))) => false,
            (Format::Texts, _) if takes_every_file => {
                matches!(entry.file_type(), FileType::Table(_))
            }
            (Format::Texts | Format::Images, _) => entry.file_type().may_annotate(format),
            _ => ![FileType::Table(format), FileType::Unknown].contains(&entry.file_type()),
        };
        let captures = pattern.map_or(Some(Vec::new()), |pattern| entry.matches(pattern));
        if is_foreign || captures.is_none() {
            entry.problem = match entry.problem {
                Some(REFUSED) => Some(REFUSED_MISMATCH),
                other => other.or(Some(MISMATCH)),
            };
        }
        entry.captures =
            captures.or_else(|| pattern?.captures_of_stem(entry.source_name())).unwrap_or_default();
    }
    mark_compressed_copies(&mut entries, format);
    Ok(entries)
}

/// Marks a table's part such as `a.csv.gz` if `a.csv` is read too. Registered patterns rely on this; a proposed one excludes
/// such twins.
fn mark_compressed_copies(entries: &mut [Entry], format: Format) {
    let is_part =
        |entry: &Entry| entry.problem.is_none() && entry.file_type() == FileType::Table(format);
    let parts: HashSet<PathBuf> =
        entries.iter().filter(|entry| is_part(entry)).map(|entry| entry.path.clone()).collect();
    for entry in entries {
        if is_part(entry) && parts.contains(&entry.path.with_extension("")) {
            entry.problem =
                Some("is named like a compressed copy of another part: remove or rename it");
        }
    }
}

/// Returns all entries in path order, with the documents that a conversion into this folder has refused.
pub(super) fn list(root: &Path) -> Result<Vec<Entry>, DataError> {
    let (mut entries, mut folders) = (Vec::new(), Vec::new());
    list_folder(root, Path::new(""), &mut entries, &mut folders)
        .map_err(|source| DataError::Io { path: root.to_owned(), source })?;
    while let Some(folder) = folders.pop() {
        if list_folder(root, &folder, &mut entries, &mut folders).is_err() {
            entries.push(Entry::new(folder, Some(CLOSED_FOLDER)));
        }
    }
    entries.extend(list_refused(root));
    entries.sort_by(|a, b| a.path.cmp(&b.path));
    // A text that the agency has supplied stands for its refused document. The sort is stable, so that text comes first.
    entries.dedup_by(|later, first| later.path == first.path);
    entries.iter_mut().zip(1..).for_each(|(entry, number)| entry.number = number);
    Ok(entries)
}

/// Links are never followed: they may leave the folder or repeat a record, and a dataset's version does not cover them.
fn list_folder(
    root: &Path,
    folder: &Path,
    entries: &mut Vec<Entry>,
    folders: &mut Vec<PathBuf>,
) -> io::Result<()> {
    for entry in fs::read_dir(root.join(folder))? {
        let entry = entry?;
        // The type is unknown if the file has just been deleted.
        let (name, Ok(kind)) = (entry.file_name(), entry.file_type()) else { continue };
        let lower = name.to_string_lossy().to_lowercase();
        if lower.starts_with('.')
            || lower.starts_with("~$")
            || ["desktop.ini", "thumbs.db"].contains(&lower.as_str())
        {
            continue;
        }
        let path = folder.join(name);
        if kind.is_dir() {
            folders.push(path);
        } else if kind.is_file() {
            entries.push(Entry::new(path, None));
        } else {
            entries.push(Entry::new(
                path,
                Some(if entry.path().is_dir() { CLOSED_FOLDER } else { LINK }),
            ));
        }
    }
    Ok(())
}

/// Returns an entry for each refused document, under the name that its text would have.
fn list_refused(root: &Path) -> Vec<Entry> {
    let log = match fs::read(root.join(CONVERSION_LOG)) {
        Ok(log) => log,
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Err(_) => {
            let problem =
                "cannot be read, so refused documents are not counted: check its permissions";
            return vec![Entry::new(CONVERSION_LOG.into(), Some(problem))];
        }
    };
    let parse = |line: &str| {
        // Python writes the bytes of a name that is not UTF-8 as lone surrogates, which serde rejects.
        let line: serde_json::Value = serde_json::from_str(line)
            .or_else(|_| serde_json::from_str(&line.replace("\\ud", "\\u0")))
            .ok()?;
        let (file, problem) = (line.get("file")?.as_str()?, line.get("problem")?.as_str()?);
        let text = format!("{file}.txt");
        let name = if source_name(&text) == file { text.as_str() } else { file };
        let cause = if line.get("is_folder") == Some(&serde_json::Value::Bool(true)) {
            CLOSED_FOLDER
        } else {
            REFUSED
        };
        (!problem.is_empty()).then(|| Entry::new(name.into(), Some(cause)))
    };
    String::from_utf8_lossy(&log).lines().filter_map(parse).collect()
}
