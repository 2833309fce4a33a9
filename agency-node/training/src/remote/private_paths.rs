//! The places that no sandbox opens, wherever a trainer's libraries lie: home folders, and a node's data and keys.
//!
//! This module only compares paths, and is independent of the trainer programs.

use std::path::{Path, PathBuf};

/// Entries by which the home folder of another user is recognised, wherever a site keeps it.
const HOME_ENTRIES: [&str; 3] = [".ssh", ".bashrc", ".profile"];

/// The names of folders for libraries. A service's home is its data directory, so pip may install there.
const LIBRARY_FOLDERS: [&str; 3] = ["lib", "lib64", "site-packages"];

/// The real paths of what a trainer must not read.
#[derive(Debug, Clone)]
pub struct PrivatePaths {
    homes: Vec<PathBuf>,
    secrets: Vec<PathBuf>,
}

impl PrivatePaths {
    /// Covers home folders and `secrets`, which are a node's data directory and any key outside it.
    pub fn new(secrets: &[PathBuf]) -> Self {
        let homes = std::env::home_dir().into_iter().chain(["/root", "/home"].map(PathBuf::from));
        Self::with_homes(homes, secrets)
    }

    /// Whether opening `path` would open a home folder as a whole, or a secret. A library within a home folder is fine.
    pub fn is_exposed_by(&self, path: &Path) -> bool {
        let Ok(path) = path.canonicalize() else { return false };
        let is_home = path.parent() == Some(Path::new("/home"))
            || HOME_ENTRIES.iter().any(|entry| path.join(entry).exists());
        let is_library = |inner: &Path| {
            inner.iter().any(|part| LIBRARY_FOLDERS.iter().any(|folder| part == *folder))
        };
        let is_within = |secret: &PathBuf| path.strip_prefix(secret).is_ok_and(|p| !is_library(p));
        is_home
            || self.homes.iter().chain(&self.secrets).any(|private| private.starts_with(&path))
            || self.secrets.iter().any(is_within)
    }

    fn with_homes(homes: impl IntoIterator<Item = PathBuf>, secrets: &[PathBuf]) -> Self {
        // A key in the data directory may be a link to a mounted secret.
        let entries = secrets.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let files = entries.map(|entry| entry.path()).filter(|path| path.is_file());
        let secrets = secrets.iter().cloned().chain(files);
        Self {
            homes: homes.into_iter().flat_map(std::fs::canonicalize).collect(),
            secrets: secrets.flat_map(std::fs::canonicalize).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn homes_data_and_keys_stay_closed_under_any_name() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().join(path);
        let open = ["users/ada/src/peft", "srv/node/.local/lib/python3", "srv/software"];
        for folder in open.iter().chain(&["people/bob/.ssh", "srv/node/prepared", "mount", "pki"]) {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        for file in ["srv/node/node.db", "mount/signing-key", "pki/node.key"] {
            std::fs::write(at(file), "x").unwrap();
        }
        symlink(at("mount/signing-key"), at("srv/node/signing-key")).unwrap();
        symlink(at("users/ada"), at("alias")).unwrap();
        let private =
            PrivatePaths::with_homes([at("users/ada")], &[at("srv/node"), at("pki/node.key")]);
        let homes = ["users/ada", "users", "alias", "users/ada/src/..", "people/bob", "/"];
        let data = ["srv", "srv/node", "srv/node/node.db", "srv/node/prepared"];
        for path in [&homes[..], &data, &["mount", "pki", "pki/node.key"]].concat() {
            assert!(private.is_exposed_by(&at(path)), "{path}");
        }
        for path in open {
            assert!(!private.is_exposed_by(&at(path)), "{path}");
        }
    }
}
