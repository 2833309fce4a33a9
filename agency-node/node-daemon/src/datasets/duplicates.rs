//! Detects registered files that hold the same records: the same file, or a copy.
//!
//! The results are for the node's administrator and stay at the agency. A copy whose cells or columns were changed, by
//! editing or by a new export, may go undetected, so the agency's staff must still check for themselves whether two
//! tables contain the same people.

use std::collections::HashSet;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::path::Path;

use aws_lc_rs::digest;

use super::location;
use crate::state::storage::{DatasetRow, Source};

/// The way in which a file duplicates a registered one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateKind {
    /// The same path.
    Path,
    /// Another path to the same file (a hard or symbolic link).
    Link,
    /// A byte-for-byte copy of the registered records, as they are now or were at registration.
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

/// The hashes by which a copy of a file or folder is recognised. For a file, they are equal.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Content {
    /// The [`content_hash`]. Earlier releases stored it at registration.
    pub whole: String,
    /// The hash of the files that hold records, without their names. A conversion's log, for example, differs in every copy.
    pub records: String,
}

impl Content {
    /// Reads each file once.
    ///
    /// # Errors
    /// As [`content_hash`].
    pub fn read(path: &Path, source: &Source) -> io::Result<Self> {
        let path = &location::resolve(path);
        let files = source.records(path).map(|records| records.files()).unwrap_or_default();
        let (files, mut hashes) = (HashSet::<_>::from_iter(files), Vec::new());
        let whole = content_hash_by(path, &mut |file, _| {
            let hash = file_hash(file)?;
            hashes.extend(files.contains(file).then(|| hash.clone()));
            Ok(hash)
        })?;
        hashes.sort_unstable();
        let records = match hashes.as_slice() {
            [] => whole.clone(),
            [only] => only.clone(),
            _ => hex::encode(digest::digest(&digest::SHA256, hashes.concat().as_bytes())),
        };
        Ok(Self { whole, records })
    }

    /// Whether both have the same files, or the same records.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        self.whole == other.whole || self.records == other.records
    }

    /// Whether a dataset had this content at its registration.
    pub fn was_registered_as(&self, row: &DatasetRow) -> bool {
        row.content.as_ref().is_some_and(|stored| [&self.whole, &self.records].contains(&stored))
    }
}

/// Returns the SHA-256 of a file's bytes, in hex. For a folder, it hashes the names and hashes of all entries,
/// recursively.
///
/// # Errors
/// Fails if a file or folder cannot be read.
pub fn content_hash(path: &Path) -> io::Result<String> {
    content_hash_by(&location::resolve(path), &mut |file, _| file_hash(file))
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
        entries.retain(|entry| entry.file_name() != super::converted::CONVERSION_CACHE);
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

/// Returns every registered dataset whose file is the one at `path` or a copy of it. `content` is that file's.
/// A registered file that cannot be read any more is compared by the hash that was stored at
/// registration.
pub fn duplicates_of<'a>(
    path: &Path,
    content: &Content,
    registered: &'a [DatasetRow],
) -> Vec<(&'a DatasetRow, DuplicateKind)> {
    let metadata = std::fs::metadata(path).ok();
    let duplicate_kind_of = |row: &DatasetRow| {
        let registered_path = Path::new(&row.path);
        if registered_path == path {
            return Some(DuplicateKind::Path);
        }
        if location::is_same(registered_path, path) {
            return Some(DuplicateKind::Link);
        }
        let both_metadata = metadata.as_ref().zip(std::fs::metadata(registered_path).ok());
        let sizes_differ =
            both_metadata.is_some_and(|(a, b)| a.is_file() && b.is_file() && a.len() != b.len());
        let copy = content.was_registered_as(row)
            || (!sizes_differ
                && Content::read(registered_path, &row.source)
                    .is_ok_and(|now| content.is_copy_of(&now)));
        copy.then_some(DuplicateKind::Copy)
    };
    registered.iter().filter_map(|row| Some((row, duplicate_kind_of(row)?))).collect()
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
            let content = Content::read(&path(name), &Source::default()).unwrap();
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
    fn a_copied_folder_is_recognised_by_the_files_that_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let mapping = Some("file.pattern = '*.html !README'".to_owned());
        let source = Source { kind: "texts".into(), mapping, ..Source::default() };
        let make = |name: &str, text: &str| {
            let folder = dir.path().join(name);
            std::fs::create_dir(&folder).unwrap();
            let own = format!("{name}.html.txt");
            for (file, text) in
                [("a.html.txt", "A"), (&own, text), (".conversion.jsonl", name), ("README", name)]
            {
                std::fs::write(folder.join(file), text).unwrap();
            }
            (Content::read(&folder, &source).unwrap(), folder)
        };
        let ((first, path), copy, other) = (make("one", "B"), make("two", "B"), make("3", "C"));
        let is_copy = |(content, folder): &(Content, std::path::PathBuf), stored: &str| {
            let (name, path) = ("one".into(), path.to_str().unwrap().into());
            let (stored, source) = (Some(stored.to_owned()), source.clone());
            let row = DatasetRow { name, path, declared_records: 1, content: stored, source };
            !duplicates_of(folder, content, &[row]).is_empty()
        };
        assert!(is_copy(&copy, &first.whole) && !is_copy(&other, &first.whole));
        let moved = dir.path().join("moved");
        std::fs::rename(&path, &moved).unwrap();
        assert!(is_copy(&copy, &first.records) && !is_copy(&other, &first.records));
        assert!(is_copy(&(first.clone(), moved), &first.whole));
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
}
