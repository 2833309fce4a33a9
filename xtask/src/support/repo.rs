//! Paths of the repository, its `.cache` folder and the user's cache.
//!
//! Large downloads go to the user's cache, which all clones share; the repository holds only links to those downloads.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use tributary_installer::Cache;

/// The repository and the user's cache.
#[derive(Debug, Clone)]
pub struct Repo {
    root: PathBuf,
    cache: Cache,
}

impl Repo {
    /// Finds the repository from cargo's environment or the current folder, and the cache from
    /// `XDG_CACHE_HOME` or `HOME`.
    pub fn locate() -> Result<Self> {
        let start = match env::var_os("CARGO_MANIFEST_DIR") {
            Some(dir) => PathBuf::from(dir),
            None => env::current_dir().context("cannot determine the current folder")?,
        };
        let root = find_root(&start)?;
        Ok(Self { root, cache: Cache::locate()? })
    }

    /// A repository at a given place, for tests.
    #[cfg(test)]
    pub fn at(root: &Path, user_cache: &Path) -> Self {
        Self { root: root.to_owned(), cache: Cache::at(user_cache) }
    }

    /// The repository's root folder.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The link that `.cargo/config.toml` names as `LIBTORCH`.
    pub fn libtorch_link(&self) -> PathBuf {
        self.root.join(".cache").join("libtorch")
    }

    /// The prepared flights data.
    pub fn flights(&self) -> PathBuf {
        self.root.join(".cache").join("data").join(tributary_flights::FOLDER)
    }

    /// The job that the demo runs.
    pub fn demo_job(&self) -> PathBuf {
        self.root.join("simulations/scenarios/demo/flights-trees.toml")
    }

    /// Tributary's folder in the user's cache.
    pub fn cache(&self) -> &Cache {
        &self.cache
    }
}

/// The nearest folder at or above `start` that holds this crate.
fn find_root(start: &Path) -> Result<PathBuf> {
    let holds_xtask = |dir: &&Path| dir.join("xtask").join("Cargo.toml").is_file();
    match start.ancestors().find(holds_xtask) {
        Some(root) => Ok(root.to_owned()),
        None => bail!(
            "{} is not inside the Tributary repository: run `cargo xtask` from a clone",
            start.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn root_is_found_from_below_and_not_from_elsewhere() {
        let dir = tempfile::tempdir().unwrap();
        let crate_dir = dir.path().join("xtask/src");
        fs::create_dir_all(&crate_dir).unwrap();
        assert!(find_root(&crate_dir).is_err());
        fs::write(dir.path().join("xtask/Cargo.toml"), "").unwrap();
        assert_eq!(find_root(&crate_dir).unwrap(), dir.path());
    }
}
