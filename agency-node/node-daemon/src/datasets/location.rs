//! The path of a dataset, which is stored with its symbolic links and resolved once for each reading.
//!
//! A link may name another export tomorrow, and Kubernetes replaces the folder behind a ConfigMap's links. This module looks only
//! at names and metadata, so nothing that it decides depends on a record.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

/// Places whose links mean something else to each process, and so cannot be stored.
const PER_PROCESS: [&str; 3] = ["/dev/fd", "/dev/stdin", "/proc"];

/// Returns the path to store for an existing file or folder: absolute, and with its links unresolved.
///
/// # Errors
/// If nothing is at that path.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    let real = path.canonicalize()?;
    if PER_PROCESS.iter().any(|place| path.starts_with(place)) {
        return Ok(real);
    }
    // The kernel resolves the links to the working directory, whereas the shell remembers them.
    let as_in_shell = std::env::var_os("PWD").map(PathBuf::from);
    let as_in_shell = as_in_shell.filter(|pwd| pwd.is_absolute() && is_same(pwd, Path::new(".")));
    let mut stored = PathBuf::new();
    for component in std::path::absolute(as_in_shell.unwrap_or_default().join(path))?.components() {
        // A folder that the path only passes through may be deleted later.
        if component == Component::ParentDir && stored.file_name().is_some() && !stored.is_symlink()
        {
            stored.pop();
        } else {
            stored.push(component);
        }
    }
    Ok(stored)
}

/// Returns the path to which the links lead now. A path that has no link, or leads nowhere, is returned as it is.
pub fn resolve(path: &Path) -> PathBuf {
    let target = has_link(path).then(|| path.canonicalize().ok());
    target.flatten().unwrap_or_else(|| path.to_owned())
}

/// Whether the path is a link, or passes through one.
pub fn has_link(path: &Path) -> bool {
    links(path).next().is_some()
}

/// Returns the path and the folders above it that are links.
pub(super) fn links(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().filter(|ancestor| ancestor.is_symlink())
}

/// Whether two paths are equal, or lead to the same file or folder now.
pub fn is_same(a: &Path, b: &Path) -> bool {
    let identify = |path: &Path| path.metadata().ok().map(|meta| (meta.dev(), meta.ino()));
    a == b || identify(a).is_some_and(|file| identify(b) == Some(file))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_stored_path_keeps_its_links_and_drops_detours() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        std::fs::create_dir_all(at("exports/january")).unwrap();
        std::fs::write(at("exports/t.csv"), "x").unwrap();
        symlink("exports/january", at("latest")).unwrap();
        for (given, stored) in [
            ("./latest/", "latest"),
            ("exports/january/../../latest", "latest"),
            ("latest/../t.csv", "latest/../t.csv"),
        ] {
            assert_eq!(absolute(&at(given)).unwrap().as_os_str(), at(stored).as_os_str());
        }
        assert_eq!(resolve(&at("latest/../t.csv")), at("exports/t.csv"));
        assert!(is_same(&at("latest"), &at("exports/january")));
        assert!(!is_same(&at("latest"), &at("exports")) && !is_same(&at("a"), &at("b")));
        assert!(absolute(&at("absent")).is_err());
        assert!(absolute(Path::new("Cargo.toml")).unwrap().is_absolute());
    }
}
