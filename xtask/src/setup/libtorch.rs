//! Selects the libtorch installation and maintains the repository's symbolic link to it.
//!
//! A libtorch that the user names in `LIBTORCH`, or named there at an earlier set-up, takes precedence. Otherwise
//! libtorch is assembled in the user's cache (see [`assemble`]).

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use tributary_installer::libtorch::{TORCH, stamp};

use super::assemble::{self, STAMP};
use crate::support::repo::Repo;

/// The result of searching for libtorch.
#[derive(Debug, PartialEq, Eq)]
pub enum Installation {
    /// The user's own installation, named by `LIBTORCH` now or at an earlier set-up.
    UserProvided(PathBuf),
    /// Assembled in the user's cache by an earlier `cargo xtask setup`.
    Cached(PathBuf),
    /// libtorch is missing and has to be assembled.
    Missing,
}

/// Looks for libtorch and changes nothing. Fails if `LIBTORCH` names something unusable, or if libtorch is missing and
/// cannot be fetched automatically on this platform.
pub fn find(repo: &Repo) -> Result<Installation> {
    if let Some(user_path) = user_libtorch(env::var_os("LIBTORCH").map(PathBuf::from), repo)? {
        return Ok(Installation::UserProvided(user_path));
    }
    if let Some(user_path) = linked_earlier(repo) {
        return Ok(Installation::UserProvided(user_path));
    }
    let home = home(repo);
    if fs::read_to_string(home.join(STAMP)).is_ok_and(|text| text == stamp()) {
        return Ok(Installation::Cached(home));
    }
    if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return Ok(Installation::Missing);
    }
    bail!(
        "libtorch can be fetched automatically on x86-64 Linux only: set LIBTORCH to an unpacked \
         libtorch {} (the folder that holds lib and include), or test with --no-torch",
        TORCH.version
    )
}

/// Assembles libtorch if it is missing and points the repository's link at it.
pub fn ensure(repo: &Repo, found: Installation) -> Result<()> {
    let home = match found {
        Installation::UserProvided(path) => {
            println!(
                "  libtorch: {} (user-provided; unset LIBTORCH and remove {} to download libtorch instead)",
                path.display(),
                repo.libtorch_link().display()
            );
            path
        }
        Installation::Cached(path) => {
            println!("  libtorch: {} (ready)", path.display());
            path
        }
        Installation::Missing => {
            let lock = repo.cache().lock()?;
            // Another `cargo xtask setup` may have assembled libtorch while this process waited for the cache lock.
            if !matches!(find(repo)?, Installation::Cached(_)) {
                assemble::make(&home(repo), &repo.cache().path().join("libtorch.partial"))?;
            }
            drop(lock);
            home(repo)
        }
    };
    link(&repo.libtorch_link(), &home)
}

/// Returns the cache folder of the automatically installed libtorch.
fn home(repo: &Repo) -> PathBuf {
    repo.cache().path().join(format!("libtorch-{}-cpu", TORCH.version))
}

/// The user's libtorch, if `LIBTORCH` names one. Cargo sets `LIBTORCH` to the repository's own
/// link where the user has not set it; that is not the user's choice.
fn user_libtorch(variable: Option<PathBuf>, repo: &Repo) -> Result<Option<PathBuf>> {
    let Some(path) = variable.filter(|p| !p.as_os_str().is_empty() && !is_repo_link(p, repo))
    else {
        return Ok(None);
    };
    if !is_usable(&path) {
        bail!(
            "LIBTORCH is set to {} but that folder does not hold include and lib/libtorch.so (or \
             .dylib): correct it, or unset LIBTORCH to let set-up fetch one",
            path.display()
        );
    }
    let full = path.canonicalize().with_context(|| format!("cannot resolve {}", path.display()))?;
    Ok(Some(full))
}

/// Returns the target of the repository's link if the user named that target in `LIBTORCH` at an earlier set-up. This
/// is assumed of any usable libtorch that `cargo xtask setup` did not assemble.
fn linked_earlier(repo: &Repo) -> Option<PathBuf> {
    let target = fs::read_link(repo.libtorch_link()).ok()?;
    (is_usable(&target) && target != home(repo) && !target.join(STAMP).exists()).then_some(target)
}

/// Whether a path is the repository's own link, however it is spelled.
fn is_repo_link(path: &Path, repo: &Repo) -> bool {
    let link = repo.libtorch_link();
    let folder = |path: &Path| path.parent().and_then(|parent| parent.canonicalize().ok());
    *path == link
        || (path.file_name() == link.file_name()
            && folder(path).is_some_and(|dir| folder(&link) == Some(dir)))
}

fn is_usable(path: &Path) -> bool {
    let libraries = ["libtorch.so", "libtorch.dylib"];
    let has_library = |library: &&str| path.join("lib").join(library).is_file();
    path.join("include").is_dir() && libraries.iter().any(has_library)
}

/// Makes `link` a symbolic link to `target`. An existing link is replaced, but a real folder is not.
fn link(link: &Path, target: &Path) -> Result<()> {
    if fs::read_link(link).is_ok_and(|old| old == target) {
        return Ok(());
    }
    if let Some(parent) = link.parent() {
        fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    match fs::symlink_metadata(link) {
        Ok(meta) if !meta.is_symlink() => bail!(
            "{} is not a link: remove it, so that set-up can point it at {}",
            link.display(),
            target.display()
        ),
        _ => {}
    }
    // Replace the link atomically, so that a running build never finds it missing.
    let temporary_link = link.with_extension("new");
    let _ = fs::remove_file(&temporary_link);
    std::os::unix::fs::symlink(target, &temporary_link)
        .and_then(|()| fs::rename(&temporary_link, link))
        .with_context(|| format!("cannot link {} to {}", link.display(), target.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repo(dir: &Path) -> Repo {
        Repo::at(&dir.join("repo"), &dir.join("cache"))
    }

    #[test]
    fn libtorch_variable_set_by_cargo_is_not_a_user_installation() {
        let dir = tempfile::tempdir().unwrap();
        let repo = repo(dir.path());
        assert_eq!(user_libtorch(None, &repo).unwrap(), None);
        assert_eq!(user_libtorch(Some(PathBuf::new()), &repo).unwrap(), None);
        assert_eq!(user_libtorch(Some(repo.libtorch_link()), &repo).unwrap(), None);
    }

    #[test]
    fn user_libtorch_needs_headers_and_the_library() {
        let dir = tempfile::tempdir().unwrap();
        let user_path = dir.path().join("own");
        fs::create_dir_all(user_path.join("include")).unwrap();
        fs::create_dir_all(user_path.join("lib")).unwrap();
        let error =
            user_libtorch(Some(user_path.clone()), &repo(dir.path())).unwrap_err().to_string();
        assert!(error.contains("unset LIBTORCH"), "{error}");
        fs::write(user_path.join("lib/libtorch.so"), "").unwrap();
        let found = user_libtorch(Some(user_path.clone()), &repo(dir.path())).unwrap();
        assert_eq!(found, Some(user_path.canonicalize().unwrap()));
    }

    #[test]
    fn linked_user_libtorch_is_distinguished_from_an_assembled_one() {
        let dir = tempfile::tempdir().unwrap();
        let repo = repo(dir.path());
        assert_eq!(linked_earlier(&repo), None);
        let user_path = dir.path().join("own");
        fs::create_dir_all(user_path.join("include")).unwrap();
        fs::create_dir_all(user_path.join("lib")).unwrap();
        fs::write(user_path.join("lib/libtorch.so"), "").unwrap();
        link(&repo.libtorch_link(), &user_path).unwrap();
        assert_eq!(linked_earlier(&repo), Some(user_path.clone()));
        // A differently spelled path to the repository's link is still recognised as that link.
        let alternative_path = repo.root().join(".cache/../.cache/libtorch");
        assert_eq!(user_libtorch(Some(alternative_path), &repo).unwrap(), None);
        fs::write(user_path.join(STAMP), stamp()).unwrap();
        assert_eq!(linked_earlier(&repo), None);
        fs::remove_dir_all(&user_path).unwrap();
        assert_eq!(linked_earlier(&repo), None);
    }

    #[test]
    fn link_can_be_retargeted_but_never_replaces_a_folder() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        let place = dir.path().join("repo").join("libtorch");
        link(&place, &a).unwrap();
        assert_eq!(fs::read_link(&place).unwrap(), a);
        link(&place, &b).unwrap();
        assert_eq!(fs::read_link(&place).unwrap(), b);
        fs::remove_file(&place).unwrap();
        fs::create_dir(&place).unwrap();
        assert!(link(&place, &a).is_err());
        assert!(place.is_dir());
    }
}
