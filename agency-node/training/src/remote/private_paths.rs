//! The places that no sandbox opens, wherever a trainer's libraries lie: home folders, and a node's data, keys and records.
//!
//! This module only compares paths, and is independent of the trainer programs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Entries by which the home folder of another user is recognised, wherever a site keeps it.
const HOME_ENTRIES: [&str; 3] = [".ssh", ".bashrc", ".profile"];

/// The names of folders for libraries. A service's home is its data directory, so pip may install there.
const LIBRARY_FOLDERS: [&str; 3] = ["lib", "lib64", "site-packages"];

static RECORDS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Closes a dataset's file or folder to all trainer programs that this process starts from now on.
pub fn protect_records(path: &Path) {
    RECORDS.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned());
}

pub(super) fn protected_records() -> Vec<PathBuf> {
    RECORDS.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
}

/// The real paths of what a trainer must not read.
#[derive(Debug, Clone)]
pub struct PrivatePaths {
    homes: Vec<PathBuf>,
    secrets: Vec<PathBuf>,
    /// Datasets, and the folders to which the data directory links. Code may lie beside them.
    records: Vec<PathBuf>,
}

impl PrivatePaths {
    /// Covers home folders, `secrets`, which are a node's data directory and any key outside it, and the datasets at `records`.
    pub fn new(secrets: &[PathBuf], records: &[PathBuf]) -> Self {
        let homes = std::env::home_dir().into_iter().chain(["/root", "/home"].map(PathBuf::from));
        Self::with_homes(homes, secrets, records)
    }

    /// Whether opening `path` would open a home folder as a whole, a secret or records. A library within a home folder is fine.
    pub fn is_exposed_by(&self, path: &Path) -> bool {
        let Ok(path) = path.canonicalize() else { return false };
        self.is_closed(&path) || self.records.iter().any(|records| records.starts_with(&path))
    }

    /// Returns what may be opened in place of a folder that is private only because records lie below it: its other folders,
    /// and its modules and libraries.
    pub(super) fn code_beside_records(&self, folder: &Path) -> Vec<PathBuf> {
        let folder = folder.canonicalize().ok().filter(|folder| !self.is_closed(folder));
        let mut code = Vec::new();
        for entry in folder.into_iter().flat_map(std::fs::read_dir).flatten().flatten() {
            let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
            // A rule for a link would open its target, and a path that is not UTF-8 cannot be sent to a trainer.
            if kind.is_symlink() || path.to_str().is_none() {
                continue;
            }
            if self.is_exposed_by(&path) {
                code.extend(self.code_beside_records(&path));
            } else if kind.is_dir() || is_code(&path) {
                code.push(path);
            }
        }
        code
    }

    /// Whether no part of the real path `path` is opened.
    fn is_closed(&self, path: &Path) -> bool {
        let is_home = path.parent() == Some(Path::new("/home"))
            || HOME_ENTRIES.iter().any(|entry| path.join(entry).exists());
        let is_library = |inner: &Path| {
            inner.iter().any(|part| LIBRARY_FOLDERS.iter().any(|folder| part == *folder))
        };
        let is_within = |secret: &PathBuf| path.strip_prefix(secret).is_ok_and(|p| !is_library(p));
        is_home
            || self.homes.iter().chain(&self.secrets).any(|private| private.starts_with(path))
            || self.secrets.iter().chain(&self.records).any(is_within)
    }

    fn with_homes(
        homes: impl IntoIterator<Item = PathBuf>,
        secrets: &[PathBuf],
        records: &[PathBuf],
    ) -> Self {
        // A key in the data directory may be a link to a mounted secret, and a folder a link to another disk.
        let entries = secrets.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let (files, others): (Vec<_>, Vec<_>) =
            entries.map(|entry| entry.path()).partition(|path| path.is_file());
        let links = others.into_iter().filter(|path| path.is_symlink() && !is_public_link(path));
        let secrets = secrets.iter().cloned().chain(files);
        Self {
            homes: homes.into_iter().flat_map(std::fs::canonicalize).collect(),
            secrets: secrets.flat_map(std::fs::canonicalize).collect(),
            records: records.iter().cloned().chain(links).flat_map(std::fs::canonicalize).collect(),
        }
    }
}

/// Whether a link in the data directory leads to base models, to libraries, or to no folder at all.
fn is_public_link(link: &Path) -> bool {
    let is_library = |path: &Path| LIBRARY_FOLDERS.iter().any(|folder| path.ends_with(folder));
    !link.is_dir()
        || link.ends_with("assets")
        || is_library(link)
        || link.canonicalize().is_ok_and(|target| is_library(&target))
}

/// Whether a file has the name of a Python module or a shared library.
fn is_code(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    [".py", ".pyc", ".so"].iter().any(|end| name.ends_with(end)) || name.contains(".so.")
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
            PrivatePaths::with_homes([at("users/ada")], &[at("srv/node"), at("pki/node.key")], &[]);
        let homes = ["users/ada", "users", "alias", "users/ada/src/..", "people/bob", "/"];
        let data = ["srv", "srv/node", "srv/node/node.db", "srv/node/prepared"];
        for path in [&homes[..], &data, &["mount", "pki", "pki/node.key"]].concat() {
            assert!(private.is_exposed_by(&at(path)), "{path}");
        }
        for path in open {
            assert!(!private.is_exposed_by(&at(path)), "{path}");
        }
    }

    #[test]
    fn records_and_linked_folders_stay_closed_and_the_code_beside_them_does_not() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        for folder in ["node", "models", "study/data", "study/releases", "study/peft"] {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        for file in ["study/data/stays.csv", "study/data/older.csv", "study/tool.py", "node/key"] {
            std::fs::write(at(file), "x").unwrap();
        }
        symlink(at("study/releases"), at("node/releases")).unwrap();
        symlink(at("models"), at("node/assets")).unwrap();
        symlink(at("models"), at("study/link")).unwrap();
        protect_records(&at("study/data/stays.csv"));
        let private = PrivatePaths::new(&[at("node")], &protected_records());
        for path in ["study", "study/data", "study/data/stays.csv", "study/releases"] {
            assert!(private.is_exposed_by(&at(path)), "{path}");
        }
        assert!(!private.is_exposed_by(&at("models")));
        let mut code = private.code_beside_records(&at("study"));
        code.sort();
        assert_eq!(code, [at("study/peft"), at("study/tool.py")]);
        assert!(private.code_beside_records(&at("")).is_empty());
    }
}
