//! Records at which commit each part has passed, so that `cargo xtask test --all` can resume.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use tributary_installer::files;

use super::runner::Totals;
use crate::support::command::capture;

/// The last result of each part that has passed.
pub(super) struct Record {
    path: PathBuf,
    passes: BTreeMap<String, Pass>,
}

/// A run of a part without failures.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Pass {
    pub commit: String,
    pub totals: Totals,
}

impl fmt::Display for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "passed at {}, {} skipped", self.commit, self.totals.skipped())
    }
}

impl Record {
    pub(super) fn load(root: &Path) -> Result<Self> {
        files::make_folder(&root.join("target"))?;
        let path = root.join("target/passed-parts.json");
        Ok(Self { passes: read_passes(&path)?, path })
    }

    pub(super) fn pass(&self, part: &str) -> Option<&Pass> {
        self.passes.get(part)
    }

    /// Stores a part's result. `None` is a failure, which removes any earlier pass. So does a run that skipped every test.
    pub(super) fn store(&mut self, part: &str, pass: Option<Pass>) -> Result<()> {
        // Another run may have finished a part since this one began.
        self.passes = read_passes(&self.path)?;
        match pass.filter(|pass| !pass.totals.are_all_skipped()) {
            Some(pass) => self.passes.insert(part.to_owned(), pass),
            None => self.passes.remove(part),
        };
        files::write(&self.path, serde_json::to_string_pretty(&self.passes)?)
    }
}

/// Returns the commit that is checked out, unless the working tree differs from it or is not a git checkout.
pub(super) fn clean_commit(root: &Path) -> Option<String> {
    let git =
        |arguments: &[&str]| capture(Command::new("git").args(arguments).current_dir(root)).ok();
    git(&["status", "--porcelain", "--untracked-files=normal"]).filter(String::is_empty)?;
    Some(git(&["rev-parse", "--short=12", "HEAD"])?.trim().to_owned())
}

fn read_passes(path: &Path) -> Result<BTreeMap<String, Pass>> {
    let text = if path.exists() { files::read_text(path)? } else { "{}".to_owned() };
    serde_json::from_str(&text).with_context(|| format!("{} is damaged: delete it", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_kept_until_the_part_fails() {
        let folder = tempfile::tempdir().unwrap();
        let load = || Record::load(folder.path()).unwrap();
        // Both runs begin before either has stored its result.
        for (part, mut record) in [("core", load()), ("web", load())] {
            record
                .store(part, Some(Pass { commit: "abc".into(), totals: Totals::default() }))
                .unwrap();
        }
        load().store("web", None).unwrap();
        assert_eq!(load().pass("core").unwrap().commit, "abc");
        assert!(load().pass("web").is_none());
    }

    #[test]
    fn a_part_whose_tests_were_all_skipped_has_not_passed() {
        let folder = tempfile::tempdir().unwrap();
        let mut record = Record::load(folder.path()).unwrap();
        for (passed, is_recorded) in [(1, true), (0, false)] {
            let totals = serde_json::json!({ "passed": passed, "failed": 0, "skips": { "R": 2 } });
            let totals = serde_json::from_value(totals).unwrap();
            record.store("oracles", Some(Pass { commit: "abc".into(), totals })).unwrap();
            assert_eq!(record.pass("oracles").is_some(), is_recorded);
        }
    }

    #[test]
    fn only_an_unchanged_checkout_has_a_commit() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        assert_eq!(clean_commit(root), None);
        let commit = "-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit --allow-empty -m a";
        for line in ["init", commit] {
            capture(Command::new("git").args(line.split(' ')).current_dir(root)).unwrap();
        }
        assert!(clean_commit(root).is_some());
        files::write(&root.join("new.rs"), "").unwrap();
        assert_eq!(clean_commit(root), None);
    }
}
