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

/// The most levels of subfolders that are searched for code.
const MAX_CODE_DEPTH: usize = 4;

/// Closes a dataset's file or folder to this process's trainer programs. One that could read it is restarted before its next call.
pub fn protect_records(path: &Path) {
    RECORDS.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned());
}

pub(super) fn protected_records() -> Vec<PathBuf> {
    RECORDS.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
}

/// What a running trainer can read. Its sandbox is fixed, whereas a dataset's link may later lead elsewhere.
#[derive(Debug, Default)]
pub(super) struct Reach {
    /// The real paths that the sandbox has opened.
    readable: Vec<PathBuf>,
    /// The records that existed at its start, and so are closed.
    closed: BTreeSet<PathBuf>,
}

impl Reach {
    pub(super) fn new(readable: &[PathBuf], records: &[PathBuf]) -> Self {
        Self {
            readable: readable.iter().flat_map(std::fs::canonicalize).collect(),
            closed: records.iter().filter(|path| path.exists()).cloned().collect(),
        }
    }

    /// Whether the trainer can read any of these records, which a new sandbox would close.
    pub(super) fn includes_any(&self, records: &[PathBuf]) -> bool {
        records
            .iter()
            .filter(|path| !self.closed.contains(*path))
            .any(|path| self.readable.iter().any(|open| path.starts_with(open)) && path.exists())
    }
}

/// The real paths of what a trainer must not read.
#[derive(Debug, Clone)]
pub struct PrivatePaths {
    homes: Vec<PathBuf>,
    secrets: Vec<PathBuf>,
    /// Datasets, and the folders to which the data directory links. Code may lie beside them.
    records: Vec<PathBuf>,
    /// The folders that hold a dataset's links and their targets, where its next export is likely to appear.
    export_folders: Vec<PathBuf>,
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
        let mut below = self.records.iter().chain(&self.export_folders);
        self.is_closed(&path) || below.any(|records| records.starts_with(&path))
    }

    /// Returns what may be opened in place of a folder that is private only because records lie below it: its other folders,
    /// and its modules and libraries. Near a linked dataset, a folder without code stays closed, because it may hold an export.
    pub(super) fn code_beside_records(&self, folder: &Path) -> Vec<PathBuf> {
        let folder = folder.canonicalize().ok().filter(|folder| !self.is_closed(folder));
        let Some(folder) = folder else { return Vec::new() };
        let has_exports = self.export_folders.iter().any(|exports| exports.starts_with(&folder));
        let mut code = Vec::new();
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
            // A rule for a link would open its target, and a path that is not UTF-8 cannot be sent to a trainer.
            if kind.is_symlink() || path.to_str().is_none() {
                continue;
            }
            if self.is_exposed_by(&path) {
                code.extend(self.code_beside_records(&path));
            } else if is_code(&path)
                || (kind.is_dir() && (!has_exports || holds_code(&path, MAX_CODE_DEPTH)))
            {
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
            export_folders: records.iter().flat_map(|path| find_export_folders(path)).collect(),
        }
    }
}

/// Returns the real folders of a path's links and of their targets, even if a target does not exist yet.
fn find_export_folders(path: &Path) -> Vec<PathBuf> {
    let mut folders = Vec::new();
    for link in path.ancestors() {
        let (Ok(target), Some(parent)) = (link.read_link(), link.parent()) else { continue };
        folders.extend(parent.canonicalize());
        folders
            .extend(parent.join(target).ancestors().skip(1).find_map(|at| at.canonicalize().ok()));
    }
    folders
}

/// Whether a folder is a package's metadata, or has code within `depth` levels.
fn holds_code(folder: &Path, depth: usize) -> bool {
    let has_code = |entry: std::fs::DirEntry| {
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        is_code(&entry.path()) || (is_folder && depth > 1 && holds_code(&entry.path(), depth - 1))
    };
    folder.extension().is_some_and(|ending| ending == "dist-info" || ending == "egg-info")
        || std::fs::read_dir(folder).into_iter().flatten().flatten().any(has_code)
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

    #[test]
    fn the_present_and_the_likely_targets_of_a_link_stay_closed() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        for folder in ["study/january", "study/february", "study/peft/tuners", "later", "other"] {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        for file in ["study/january/t.csv", "study/peft/tuners/lora.py", "other/t.csv"] {
            std::fs::write(at(file), "x").unwrap();
        }
        symlink(at("study/january/t.csv"), at("latest.csv")).unwrap();
        symlink("later/march/t.csv", at("dangling.csv")).unwrap();
        let mut records = vec![at("latest.csv"), at("dangling.csv")];
        let private = PrivatePaths::with_homes([], &[], &records);
        for path in ["study", "study/january", "later"] {
            assert!(private.is_exposed_by(&at(path)), "{path}");
        }
        assert_eq!(private.code_beside_records(&at("study")), [at("study/peft")]);

        // The link comes to lead into a folder that a running trainer can read.
        let running = Reach::new(&[at("other"), at("study/peft")], &records);
        records.extend([at("study/january/t.csv"), at("other/absent.csv")]);
        assert!(!running.includes_any(&records));
        records.push(at("other/t.csv"));
        assert!(running.includes_any(&records));
        assert!(PrivatePaths::with_homes([], &[], &records).is_exposed_by(&at("other")));
        assert!(!Reach::new(&[at("other")], &records).includes_any(&records));
    }
}
