//! Detects registered files that hold the same records: the same file, a copy, or overlapping rows.
//!
//! The results are for the node's administrator and stay at the agency. A copy whose cells or columns were changed, by
//! editing or by a new export, may go undetected, so the agency's staff must still check for themselves whether two
//! tables contain the same people.

use std::collections::{HashMap, HashSet};
use std::fs::{File, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use aws_lc_rs::digest;
use tributary_data::DataError;
use tributary_data::source::{JsonLines, Row};

use crate::datasets::records::Records;
use crate::state::storage::DatasetRow;

/// Minimum fraction of the smaller table's rows that two tables must share to count as overlapping.
pub const OVERLAP_THRESHOLD: f64 = 0.1;

/// The way in which a file duplicates a registered one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateKind {
    /// The same path.
    Path,
    /// Another path to the same file (a hard link).
    Link,
    /// A byte-for-byte copy of the registered file's current content, or of its content at registration.
    Copy,
}

impl std::fmt::Display for DuplicateKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Path => "is already registered",
            Self::Link => "is another path to a file that is already registered",
            Self::Copy => "is a copy of a file that is already registered",
        })
    }
}

/// Returns the SHA-256 of a file's bytes, in hex. For a folder, it hashes the names and hashes of all entries,
/// recursively.
///
/// # Errors
/// Fails if a file or folder cannot be read.
pub fn content_hash(path: &Path) -> io::Result<String> {
    content_hash_by(path, &mut |file, _| file_hash(file))
}

/// Like `content_hash`, but calls `hash_file` for each file, which may use a cache. The callback receives the metadata
/// from before the file is read.
///
/// # Errors
/// Fails if `path` itself cannot be read. An unreadable entry of a folder is hashed by its name alone, because it may
/// be one record, which must not decide whether the node answers.
pub fn content_hash_by(
    path: &Path,
    hash_file: &mut dyn FnMut(&Path, &Metadata) -> io::Result<String>,
) -> io::Result<String> {
    let meta = std::fs::metadata(path)?;
    if meta.is_dir() {
        let entries: io::Result<Vec<_>> = std::fs::read_dir(path)?.collect();
        let mut entries = entries?;
        entries.sort_by_key(std::fs::DirEntry::file_name);
        let mut context = digest::Context::new(&digest::SHA256);
        // Skip symbolic links: they may form a cycle, and dataset readers do not follow them either.
        for entry in entries.iter().filter(|e| e.file_type().is_ok_and(|kind| !kind.is_symlink())) {
            let name = entry.file_name();
            // Opening a named pipe would block.
            let has_content = entry.file_type().is_ok_and(|kind| kind.is_file() || kind.is_dir());
            let hash =
                has_content.then(|| content_hash_by(&entry.path(), hash_file).ok()).flatten();
            let hash = hash.unwrap_or_else(|| "unreadable".to_owned());
            context.update(format!("{}\0{hash}\n", name.to_string_lossy()).as_bytes());
        }
        return Ok(hex::encode(context.finish()));
    }
    hash_file(path, &meta)
}

/// SHA-256 of a file's bytes, hex.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn file_hash(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut context = digest::Context::new(&digest::SHA256);
    let mut buffer = vec![0; 1 << 16];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex::encode(context.finish())),
            read => context.update(buffer.get(..read).unwrap_or_default()),
        }
    }
}

/// Returns every registered dataset whose file is the one at `path` or a copy of it. `content` is that file's
/// `content_hash`. A registered file that cannot be read any more is compared by the hash that was stored at
/// registration.
pub fn duplicates_of<'a>(
    path: &Path,
    content: &str,
    registered: &'a [DatasetRow],
) -> Vec<(&'a DatasetRow, DuplicateKind)> {
    duplicates_by(path, content, registered, &mut |registered_path| {
        content_hash(registered_path).ok()
    })
}

/// Like `duplicates_of`, with a callback that supplies the registered datasets' hashes.
fn duplicates_by<'a>(
    path: &Path,
    content: &str,
    registered: &'a [DatasetRow],
    hash: &mut dyn FnMut(&Path) -> Option<String>,
) -> Vec<(&'a DatasetRow, DuplicateKind)> {
    let metadata = std::fs::metadata(path).ok();
    let mut duplicate_kind_of = |row: &DatasetRow| {
        let registered_path = Path::new(&row.path);
        if registered_path == path {
            return Some(DuplicateKind::Path);
        }
        let both_metadata = metadata.as_ref().zip(std::fs::metadata(registered_path).ok());
        if both_metadata.as_ref().is_some_and(|(a, b)| (a.dev(), a.ino()) == (b.dev(), b.ino())) {
            return Some(DuplicateKind::Link);
        }
        let sizes_differ =
            both_metadata.is_some_and(|(a, b)| a.is_file() && b.is_file() && a.len() != b.len());
        let copy = row.content.as_deref() == Some(content)
            || (!sizes_differ
                && hash(registered_path).is_some_and(|current_hash| current_hash == content));
        copy.then_some(DuplicateKind::Copy)
    };
    registered.iter().filter_map(|row| Some((row, duplicate_kind_of(row)?))).collect()
}

/// Returns the pairs of registered datasets that are now duplicates, except those that `allowed` permits.
pub fn conflicts(
    registered: &[DatasetRow],
    allowed: impl Fn(&str, &str) -> bool,
) -> Vec<(&str, &str, DuplicateKind)> {
    conflicts_by(registered, allowed, |path| content_hash(path).ok())
}

/// Like `conflicts`, with a callback `read` that returns a path's content hash. It is called at most once per path.
fn conflicts_by(
    registered: &[DatasetRow],
    allowed: impl Fn(&str, &str) -> bool,
    mut read: impl FnMut(&Path) -> Option<String>,
) -> Vec<(&str, &str, DuplicateKind)> {
    let (mut found, mut hashes) = (Vec::new(), HashMap::new());
    let mut hash =
        |path: &Path| hashes.entry(path.to_owned()).or_insert_with(|| read(path)).clone();
    for (i, row) in registered.iter().enumerate() {
        let (path, others) = (Path::new(&row.path), registered.get(i + 1..).unwrap_or_default());
        let Some(content) = (!others.is_empty()).then(|| hash(path)).flatten() else { continue };
        for (other, duplicate_kind) in duplicates_by(path, &content, others, &mut hash) {
            if !allowed(&row.name, &other.name) {
                found.push((row.name.as_str(), other.name.as_str(), duplicate_kind));
            }
        }
    }
    found
}

/// Returns the fraction of the smaller table's distinct rows that the other table also contains. Rows are compared by
/// their cells, regardless of file format and of row and column order. JSON lines are compared as text, and only with
/// other JSON lines. Unrelated tables with few columns can have equal rows by chance.
///
/// # Errors
/// Fails if a table cannot be read.
pub fn overlap_fraction_of_rows(a: &Records, b: &Records) -> Result<f64, DataError> {
    let (a, b) = (row_hashes(a)?, row_hashes(b)?);
    let smaller = a.len().min(b.len());
    let common = a.intersection(&b).count();
    Ok(if smaller == 0 { 0.0 } else { common as f64 / smaller as f64 })
}

/// Hashes of a table's rows as they are, before the dataset's mapping of columns and values is applied.
fn row_hashes(records: &Records) -> Result<HashSet<u64>, DataError> {
    let mut table = records.open()?;
    let Some(mut columns) = table.names() else {
        let path = records.path();
        let mut found = HashSet::new();
        for file in records.unpacked() {
            found.extend(
                line_hashes(file?.bytes)
                    .map_err(|source| DataError::Io { path: path.to_owned(), source })?,
            );
        }
        return Ok(found);
    };
    columns.sort();
    columns.dedup();
    table.select(&columns)?;
    let (mut row, mut scratch, mut found) = (Row::default(), Vec::new(), HashSet::new());
    while table.next(&mut row)? {
        let mut hasher = DefaultHasher::new();
        for (at, column) in columns.iter().enumerate() {
            column.hash(&mut hasher);
            row.list(at).unwrap_or(row.cell(at).text(&mut scratch)).hash(&mut hasher);
        }
        found.insert(hasher.finish());
    }
    Ok(found)
}

/// Hashes of a JSON file's records.
fn line_hashes(bytes: impl Read) -> io::Result<HashSet<u64>> {
    let (mut records, mut found) = (JsonLines::new(bytes), HashSet::new());
    while let Some(record) = records.next_record()? {
        let mut hasher = DefaultHasher::new();
        record.hash(&mut hasher);
        found.insert(hasher.finish());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_links_and_copies_of_current_or_original_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
        write("a.csv", "x\n1\n");
        let row = DatasetRow {
            name: "a".into(),
            path: path("a.csv").to_str().unwrap().into(),
            declared_records: 1,
            content: Some(content_hash(&path("a.csv")).unwrap()),
            source: Default::default(),
        };
        let registered = [row];
        let kind_of = |name: &str| {
            let content = content_hash(&path(name)).unwrap();
            duplicates_of(&path(name), &content, &registered)
                .first()
                .map(|(_, duplicate_kind)| *duplicate_kind)
        };
        std::fs::hard_link(path("a.csv"), path("link.csv")).unwrap();
        std::fs::copy(path("a.csv"), path("copy.csv")).unwrap();
        write("other.csv", "x\n2\n");
        assert_eq!(kind_of("a.csv"), Some(DuplicateKind::Path));
        assert_eq!(kind_of("link.csv"), Some(DuplicateKind::Link));
        assert_eq!(kind_of("copy.csv"), Some(DuplicateKind::Copy));
        assert_eq!(kind_of("other.csv"), None);
        // The registered file has changed. Both its original and its current content are recognised.
        write("a.csv", "x\n2\n");
        assert_eq!(kind_of("copy.csv"), Some(DuplicateKind::Copy));
        assert_eq!(kind_of("other.csv"), Some(DuplicateKind::Copy));
        std::fs::remove_file(path("a.csv")).unwrap();
        assert_eq!(kind_of("copy.csv"), Some(DuplicateKind::Copy));
        assert_eq!(kind_of("other.csv"), None);
    }

    #[test]
    fn files_that_became_copies_after_registration_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let row = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            let content = content_hash(&path).ok();
            let path = path.to_str().unwrap().into();
            let source = Default::default();
            DatasetRow { name: name.into(), path, declared_records: 1, content, source }
        };
        let registered = [row("a", "x\n1\n"), row("b", "x\n2\n"), row("c", "x\n3\n")];
        assert_eq!(conflicts(&registered, |_, _| false), []);
        std::fs::copy(&registered[2].path, &registered[0].path).unwrap();
        assert_eq!(conflicts(&registered, |_, _| false), [("a", "c", DuplicateKind::Copy)]);
        assert_eq!(conflicts(&registered, |a, b| (a, b) == ("a", "c")), []);
        // Each file is hashed at most once. The last is not hashed, because its size differs from all others.
        let (more, mut read) = ([&registered[..], &[row("d", "x\n44\n")]].concat(), 0);
        let counting_hash = |path: &Path| {
            read += 1;
            content_hash(path).ok()
        };
        assert_eq!(conflicts_by(&more, |_, _| false, counting_hash).len(), 1);
        assert_eq!(read, 3);
    }

    #[test]
    fn folder_hash_depends_on_file_names_and_contents() {
        let dir = tempfile::tempdir().unwrap();
        let make = |name: &str, text: &str| {
            let folder = dir.path().join(name);
            std::fs::create_dir_all(folder.join("x")).unwrap();
            std::fs::write(folder.join("x/a.txt"), text).unwrap();
            content_hash(&folder).unwrap()
        };
        let first = make("one", "1");
        assert_eq!(make("two", "1"), first);
        assert_ne!(make("two", "2"), first);
        std::fs::rename(dir.path().join("one/x/a.txt"), dir.path().join("one/x/b.txt")).unwrap();
        assert_ne!(content_hash(&dir.path().join("one")).unwrap(), first);
    }

    #[test]
    fn overlap_ignores_the_order_of_rows_and_columns() {
        let dir = tempfile::tempdir().unwrap();
        let table = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            Records::new(path, crate::datasets::records::Kind::File, None).unwrap()
        };
        let a = table("a", "x,y\n1,2\n3,4\n5,6\n7,8\n");
        let b = table("b", "x,y\r\n7,8\r\n3,4\r\n\r\n");
        let c = table("c", "y,x\n9,9\n4,3\n");
        let d = table("d.jsonl", "{\"x\":1}\n{\"x\":2}\n");
        let e = table("e.jsonl", "{\"x\":2}\n");
        assert_eq!(overlap_fraction_of_rows(&a, &b).unwrap(), 1.0);
        assert_eq!(overlap_fraction_of_rows(&a, &c).unwrap(), 0.5, "columns in another order");
        assert_eq!(overlap_fraction_of_rows(&d, &e).unwrap(), 1.0);
        assert_eq!(overlap_fraction_of_rows(&d, &a).unwrap(), 0.0);
        assert_eq!(overlap_fraction_of_rows(&a, &table("empty", "x,y\n")).unwrap(), 0.0);
    }
}
