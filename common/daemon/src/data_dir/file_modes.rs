//! Permissions and ownership of the files in a data directory.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// The permissions and owner of a file, or of the directory itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilePermissions {
    /// The file's path.
    pub path: PathBuf,
    /// The permission bits.
    pub mode: u32,
    /// User ID of the file's owner.
    pub user: u32,
    /// User ID of the data directory's owner.
    pub directory_owner: u32,
}

/// Creates a data directory that only its owner can access, regardless of the umask. Parent directories get default
/// permissions, and an existing directory is left unchanged.
///
/// # Errors
/// From the file system.
pub fn create_private_dir(dir: &Path) -> anyhow::Result<()> {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    let made = parent.map_or(Ok(()), std::fs::create_dir_all).map_err(anyhow::Error::from);
    made.and_then(|()| Ok(tributary_files::create_folder(dir)?))
        .with_context(|| format!("creating {}", dir.display()))
}

/// Returns a warning if other users can read or modify a key file. Such a key is still used, because another program
/// may control the file's permissions.
pub fn exposed_key_warning(path: &Path) -> Option<String> {
    let error = tributary_files::read_secret(path).err()?;
    matches!(error, tributary_files::FileError::Exposed { .. }).then(|| error.to_string())
}

/// Returns the permissions of `dir`, its entries and `extra_files`. The list is empty on systems without file modes.
///
/// # Errors
/// If the directory cannot be read.
pub fn list_permissions(
    dir: &Path,
    extra_files: &[PathBuf],
) -> anyhow::Result<Vec<FilePermissions>> {
    let error_context = || format!("inspecting {}", dir.display());
    let mut paths = [&[dir.to_owned()], extra_files].concat();
    for entry in dir.read_dir().with_context(error_context)? {
        paths.push(entry?.path());
    }
    paths.sort();
    paths.dedup();
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, PermissionsExt};
        let owner = dir.metadata().with_context(error_context)?.uid();
        // Skip files that have disappeared: SQLite removes its `-wal` and `-shm` files when the last connection closes.
        let found = paths.into_iter().filter_map(|path| {
            let metadata = path.metadata().ok()?;
            let (mode, user) = (metadata.permissions().mode() & 0o777, metadata.uid());
            Some(FilePermissions { path, mode, user, directory_owner: owner })
        });
        Ok(found.collect())
    }
    #[cfg(not(unix))]
    Ok(Vec::new())
}
