//! Objects as files.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tributary_files::{if_exists, sync_folder};

use super::{Failure, Name, parse_name};
use crate::failure_cause::FailureCause;

/// Age after which a partially written file is assumed to be left by a killed process.
const ABANDONED_FILE_AGE: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone)]
pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    /// The absolute path with links resolved, as far as the folder exists.
    pub(super) fn real_path(&self) -> PathBuf {
        let path = std::path::absolute(&self.0).unwrap_or_else(|_| self.0.clone());
        let resolve = |ancestor: &Path| {
            let rest = path.strip_prefix(ancestor).ok()?;
            Some(ancestor.canonicalize().ok()?.components().chain(rest.components()).collect())
        };
        path.ancestors().find_map(resolve).unwrap_or_else(|| path.clone())
    }

    pub(super) async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        self.run_blocking(key, move |file| {
            let folder = file.parent().unwrap_or(file);
            create(folder)?;
            tributary_files::replace(file, &bytes, Some(0o600))?;
            sync_folder(folder)
        })
        .await
    }

    /// Reads an object, up to `size + 1` bytes.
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
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<Name>, Failure> {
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
        let done = tokio::task::spawn_blocking(move || operation(&path)).await;
        done.unwrap_or_else(|ended| Err(io::Error::other(ended))).map_err(|error| {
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

/// Makes a folder, and those above it, durably.
fn create(folder: &Path) -> io::Result<()> {
    if folder.as_os_str().is_empty() || folder.is_dir() {
        return Ok(());
    }
    let ancestor = folder.parent().unwrap_or(Path::new(""));
    create(ancestor)?;
    tributary_files::create_folder(folder).map_err(io::Error::other)?;
    sync_folder(ancestor)
}
