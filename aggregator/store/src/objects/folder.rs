//! The folder backend of the object store, which keeps each object in a file.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tributary_files::{if_exists, sync_folder};

use super::{Failure, ObjectHash, parse_name};
use crate::failure_cause::FailureCause;

/// Age after which a partially written file is assumed to be left by a killed process.
const ABANDONED_FILE_AGE: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone)]
pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    /// Returns the absolute path, with symbolic links resolved in the part of the path that exists.
    pub(super) fn real_path(&self) -> PathBuf {
        let path = std::path::absolute(&self.0).unwrap_or_else(|_| self.0.clone());
        let resolve = |ancestor: &Path| {
            let rest = path.strip_prefix(ancestor).ok()?;
            Some(ancestor.canonicalize().ok()?.components().chain(rest.components()).collect())
        };
        path.ancestors().find_map(resolve).unwrap_or_else(|| path.clone())
    }

    /// Creates the folder for the objects with this key prefix.
    pub(super) async fn create(&self, prefix: &str) -> Result<(), Failure> {
        self.run_blocking(prefix, create_folder_durably).await
    }

    /// Writes an object into an existing folder.
    pub(super) async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        self.run_blocking(key, move |file| {
            tributary_files::replace(file, &bytes, Some(tributary_files::PRIVATE))?;
            sync_folder(file.parent().unwrap_or(file))
        })
        .await
    }

    /// Reads an object whose expected length is `size`. At most `size + 1` bytes are read, which suffices to detect a
    /// file that has grown.
    pub(super) async fn read(&self, key: &str, size: u64) -> Result<Option<Vec<u8>>, Failure> {
        self.run_blocking(key, move |file| {
            let Some(file) = if_exists(File::open(file))? else { return Ok(None) };
            let mut bytes = Vec::new();
            file.take(size.saturating_add(1)).read_to_end(&mut bytes)?;
            Ok(Some(bytes))
        })
        .await
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), Failure> {
        self.run_blocking(key, |file| if_exists(fs::remove_file(file)).map(drop)).await
    }

    /// Lists the objects, and deletes abandoned temporary files.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<ObjectHash>, Failure> {
        self.run_blocking(prefix, |folder| {
            let mut names = Vec::new();
            for entry in if_exists(fs::read_dir(folder))?.into_iter().flatten() {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                names.extend(parse_name(&name));
                let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
                if name.starts_with('.')
                    && name.ends_with(".tmp")
                    && age() > Some(ABANDONED_FILE_AGE)
                {
                    if_exists(fs::remove_file(entry.path()))?;
                }
            }
            Ok(names)
        })
        .await
    }

    /// Runs a file operation on a blocking thread, because the folder may be a network share.
    async fn run_blocking<T: Send + 'static>(
        &self,
        key: &str,
        operation: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let path = self.0.join(key);
        let result = tokio::task::spawn_blocking(move || operation(&path)).await;
        result.unwrap_or_else(|join_error| Err(io::Error::other(join_error))).map_err(|error| {
            let cause = match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => FailureCause::Full,
                ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                    FailureCause::ReadOnly
                }
                _ => FailureCause::Io,
            };
            (cause, format!("{error}. {}", cause.advice()))
        })
    }
}

/// Creates a folder and its missing ancestors, and syncs each to disk.
pub(super) fn create_folder_durably(folder: &Path) -> io::Result<()> {
    if folder.as_os_str().is_empty() || folder.is_dir() {
        return Ok(());
    }
    let ancestor = folder.parent().unwrap_or(Path::new(""));
    create_folder_durably(ancestor)?;
    tributary_files::create_folder(folder).map_err(io::Error::other)?;
    sync_folder(ancestor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn write_does_not_recreate_an_unmounted_folder() {
        let root = tempfile::tempdir().unwrap();
        let folder = Folder(root.path().join("share"));
        folder.create("state").await.unwrap();
        folder.put("state/first", vec![1]).await.unwrap();

        fs::rename(&folder.0, root.path().join("unmounted")).unwrap();
        assert!(folder.put("state/second", vec![2]).await.is_err());
        assert!(!folder.0.exists());
    }
}
