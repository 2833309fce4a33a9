//! File system operations, with errors that name the path.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the error context for a failed action on a path.
pub fn failure_context(action: &str, path: &Path) -> String {
    format!("cannot {action} {}", path.display())
}

/// Opens a file to read.
pub fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| failure_context("open", path))
}

/// Creates or truncates a file.
pub fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| failure_context("write", path))
}

/// A file's bytes.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| failure_context("read", path))
}

/// A file's text.
pub fn read_text(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| failure_context("read", path))
}

/// Writes a file, overwriting any existing contents.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, content).with_context(|| failure_context("write", path))
}

/// Renames a file or folder.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).with_context(|| failure_context("create", to))
}

/// Creates a folder and its parents.
pub fn make_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| failure_context("create", path))
}

/// Removes a folder and its contents, if it exists.
pub fn remove_folder(path: &Path) -> Result<()> {
    if !path.exists() {
        return Ok(());
    }
    fs::remove_dir_all(path).with_context(|| failure_context("remove", path))
}

/// Every file in a folder and below it, in the order of their paths.
pub fn list_recursively(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| failure_context("read", folder))? {
        let entry = entry.with_context(|| failure_context("read", folder))?;
        // A symbolic link to a folder is listed as a file and is not followed.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        found.extend(if is_folder { list_recursively(&entry.path())? } else { vec![entry.path()] });
    }
    found.sort();
    Ok(found)
}

/// Returns the total size of the files below a folder. Files that disappear meanwhile count as 0.
pub fn size_below(folder: &Path) -> Result<u64> {
    Ok(list_recursively(folder)?
        .iter()
        .map(|file| file.metadata().map_or(0, |metadata| metadata.len()))
        .sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_add_up_over_folders() {
        let dir = tempfile::tempdir().unwrap();
        make_folder(&dir.path().join("sub")).unwrap();
        write(&dir.path().join("a"), [0; 10]).unwrap();
        write(&dir.path().join("sub/b"), [0; 7]).unwrap();
        assert_eq!(size_below(dir.path()).unwrap(), 17);
        assert!(size_below(&dir.path().join("absent")).unwrap_err().to_string().contains("absent"));
    }
}
