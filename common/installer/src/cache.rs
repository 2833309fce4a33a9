//! Tributary's folder in the user's cache: downloads that all clones of the repository and all installations share.

use std::env;
use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::digest::has_digest;
use crate::files;

/// The download cache. Its folder need not exist yet.
#[derive(Debug, Clone)]
pub struct Cache(PathBuf);

impl Cache {
    /// Locates the cache at `${XDG_CACHE_HOME:-~/.cache}/tributary`.
    ///
    /// # Errors
    /// If neither `XDG_CACHE_HOME` nor `HOME` is set to an absolute path.
    pub fn locate() -> Result<Self> {
        resolve_cache_folder(env::var_os("XDG_CACHE_HOME"), env::var_os("HOME")).map(Self)
    }

    /// Creates a cache in the given folder.
    pub fn at(folder: &Path) -> Self {
        Self(folder.to_owned())
    }

    /// Returns the path of the cache folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Locks the cache, waiting while another process holds the lock. Dropping the returned file releases the lock.
    ///
    /// # Errors
    /// If the folder cannot be created or locked.
    pub fn lock(&self) -> Result<File> {
        files::make_folder(&self.0)?;
        let path = self.0.join("lock");
        let file = files::create(&path)?;
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {
                println!("  another setup is running; waiting for it to finish");
            }
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("cannot lock {}", path.display()));
            }
        }
        file.lock().with_context(|| format!("cannot lock {}", path.display()))?;
        Ok(file)
    }

    /// Returns the cached file with this name and SHA-256. If it is missing, `fetch` creates it in an empty working
    /// folder. The caller must hold the lock.
    ///
    /// # Errors
    /// If `fetch` fails, or its file has another digest.
    pub fn fetch_pinned(
        &self,
        (name, sha256): (&str, &str),
        fetch: impl FnOnce(&Path) -> Result<PathBuf>,
    ) -> Result<PathBuf> {
        let (cached, work_dir) = (self.0.join(name), self.0.join(format!("{name}.partial")));
        if !has_digest(&cached, sha256) {
            files::remove_folder(&work_dir)?;
            files::make_folder(&work_dir)?;
            let fetched = fetch(&work_dir)?;
            ensure!(
                has_digest(&fetched, sha256),
                "{name} does not have the pinned SHA-256 {sha256}"
            );
            files::rename(&fetched, &cached)?;
            files::remove_folder(&work_dir)?;
        }
        Ok(cached)
    }
}

/// Returns the cache folder for the given values of `XDG_CACHE_HOME` and `HOME`. A relative path is ignored, as the XDG
/// specification requires.
fn resolve_cache_folder(xdg: Option<OsString>, home: Option<OsString>) -> Result<PathBuf> {
    let xdg = xdg.map(PathBuf::from).filter(|p| p.is_absolute());
    let home = home.map(PathBuf::from).filter(|p| p.is_absolute());
    match (xdg, home) {
        (Some(cache), _) => Ok(cache.join("tributary")),
        (None, Some(home)) => Ok(home.join(".cache").join("tributary")),
        (None, None) => bail!("neither HOME nor XDG_CACHE_HOME is set: set one to a full path"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_follows_xdg_then_home() {
        let path = |text: &str| Some(OsString::from(text));
        assert_eq!(
            resolve_cache_folder(path("/x"), path("/h")).unwrap(),
            Path::new("/x/tributary")
        );
        assert_eq!(
            resolve_cache_folder(None, path("/h")).unwrap(),
            Path::new("/h/.cache/tributary")
        );
        assert_eq!(
            resolve_cache_folder(path("x"), path("/h")).unwrap(),
            Path::new("/h/.cache/tributary")
        );
        assert!(resolve_cache_folder(None, None).is_err());
    }

    #[test]
    fn the_lock_is_held_until_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::at(&dir.path().join("cache"));
        let held = cache.lock().unwrap();
        let second = File::open(cache.path().join("lock")).unwrap();
        assert!(matches!(second.try_lock(), Err(TryLockError::WouldBlock)));
        drop(held);
        assert!(second.try_lock().is_ok());
    }

    #[test]
    fn only_the_pinned_file_is_kept_and_it_is_fetched_once() {
        let dir = tempfile::tempdir().unwrap();
        let (cache, digest) = (Cache::at(dir.path()), crate::digest::sha256_bytes(b"right"));
        let get = |content: &str| {
            let fetch = |work_dir: &Path| {
                files::write(&work_dir.join("x"), content).map(|()| work_dir.join("x"))
            };
            cache.fetch_pinned(("file", &digest), fetch)
        };
        assert!(get("wrong").unwrap_err().to_string().contains("pinned SHA-256"));
        // The call after `get("right")` finds the cached file, so it never fetches the wrong content.
        assert_eq!(get("right").unwrap(), get("wrong").unwrap());
        assert_eq!(files::list_recursively(dir.path()).unwrap(), [dir.path().join("file")]);
    }
}
