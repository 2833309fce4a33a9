//! Uses git to find the files that differ from a base revision.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::support::command::capture;

/// Default base revisions. The first one that exists is used.
const DEFAULT_BASES: [&str; 2] = ["origin/main", "main"];

/// The changes in a working tree.
#[derive(Debug)]
pub(super) struct Changes {
    /// The revision with which the working tree is compared.
    pub(super) base: String,
    /// Files that were added, changed or removed since the merge base of `HEAD` and `base`, including uncommitted
    /// changes. Paths are relative to the repository's root.
    pub(super) files: Vec<PathBuf>,
}

impl Changes {
    /// Compares the working tree in `root` with the merge base of `HEAD` and `base`.
    pub(super) fn since(root: &Path, base: Option<&str>) -> Result<Self> {
        let candidates = base.map_or(DEFAULT_BASES.to_vec(), |base| vec![base]);
        let merge_base = |base: &&str| {
            let commit = git(root, &["merge-base", "HEAD", "--end-of-options", base]).ok()?;
            Some(((*base).to_owned(), commit))
        };
        let (base, commit) = candidates.iter().find_map(merge_base).with_context(|| {
            format!(
                "git finds no commit that HEAD shares with {}: specify the base revision with --base",
                candidates.join(" or ")
            )
        })?;
        // Disable rename detection, because moving a file also changes the crate that it came from.
        let tracked =
            git(root, &["diff", "--name-only", "--no-renames", "-z", commit.trim(), "--"])?;
        let untracked = git(root, &["ls-files", "--others", "--exclude-standard", "-z"])?;
        Ok(Self { base, files: paths(&tracked).chain(paths(&untracked)).collect() })
    }

    /// Returns the Rust files that mention a changed non-Rust file, such as a sample job that they include or read. The
    /// search matches only the file name, so it errs towards false positives.
    pub(super) fn readers(&self, root: &Path) -> Result<Vec<PathBuf>> {
        let data =
            self.files.iter().filter(|file| file.extension().is_none_or(|kind| kind != "rs"));
        let names = data.filter_map(|file| file.file_name()?.to_str());
        let names: BTreeSet<&str> = names.filter(|name| *name != "Cargo.toml").collect();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let mut search = Command::new("git");
        search.current_dir(root).args(["grep", "--untracked", "-l", "-z", "-F"]);
        // Match the name only at the end of a string literal, to skip comments that merely mention a file.
        search.args(names.into_iter().flat_map(|name| ["-e".to_owned(), format!("{name}\"")]));
        let output = search.args(["--", "*.rs"]).output().context("cannot start git")?;
        // Status 1 means that nothing matches.
        let problem = String::from_utf8_lossy(&output.stderr);
        ensure!(matches!(output.status.code(), Some(0 | 1)), "`git grep` failed: {problem}");
        Ok(paths(&String::from_utf8_lossy(&output.stdout)).collect())
    }
}

fn git(root: &Path, arguments: &[&str]) -> Result<String> {
    capture(Command::new("git").args(arguments).current_dir(root))
}

fn paths(listing: &str) -> impl Iterator<Item = PathBuf> {
    listing.split_terminator('\0').map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_uncommitted_and_new_files_count_and_later_commits_of_the_base_do_not() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        let run = |line: &str| drop(git(root, &line.split(' ').collect::<Vec<_>>()).unwrap());
        let write = |name: &str, text: &str| std::fs::write(root.join(name), text).unwrap();
        let commit = || {
            run("add --all");
            run(
                "-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -m change",
            );
        };
        run("init --initial-branch main");
        write("reader.rs", "include_str!(\"job.toml\");");
        write("mention.rs", "// See job.toml.");
        write("moved.rs", "fn moved() {}");
        write("job.toml", "");
        commit();
        run("branch work");
        write("later.rs", "");
        commit();
        run("switch work");
        run("mv moved.rs renamed.rs");
        commit();
        write("job.toml", "rounds = 1");
        write("new \u{e4}.rs", "");

        let changes = Changes::since(root, None).unwrap();
        let expected = ["job.toml", "moved.rs", "renamed.rs", "new \u{e4}.rs"].map(PathBuf::from);
        assert_eq!((changes.base.as_str(), &changes.files[..]), ("main", &expected[..]));
        assert_eq!(changes.readers(root).unwrap(), [PathBuf::from("reader.rs")]);
        assert_eq!(Changes::since(root, Some("HEAD")).unwrap().files.len(), 2);
        let error = Changes::since(root, Some("nowhere")).unwrap_err().to_string();
        assert!(error.contains("nowhere") && error.contains("--base"), "{error}");
    }
}
