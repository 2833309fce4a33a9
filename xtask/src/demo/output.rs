//! The results folder: cleared before a run, but only if an earlier demo made it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use tributary_installer::files;

/// Marks a folder as the demo's own.
const MARKER: &str = ".tributary-demo";

/// The results folder.
#[derive(Debug)]
pub struct Output(PathBuf);

impl Output {
    /// Creates the folder, or empties it if an earlier demo created it. Any other non-empty folder causes an error and
    /// is left unchanged.
    pub fn prepare(root: &Path) -> Result<Self> {
        let has_entries = || fs::read_dir(root).map(|mut entries| entries.next().is_some());
        if root.exists()
            && has_entries().with_context(|| format!("{} is not a folder", root.display()))?
        {
            if !root.join(MARKER).is_file() {
                bail!(
                    "{} is not empty and is not from an earlier demo: name another --out, or empty it yourself",
                    root.display()
                );
            }
            files::remove_folder(root)?;
        }
        let out = Self(root.to_owned());
        files::make_folder(&out.logs())?;
        out.write(MARKER, "Made by `cargo xtask demo`, which may delete this folder.\n")?;
        // Use the canonical path, so that it is valid in every process regardless of its working directory.
        let canonical_root =
            root.canonicalize().with_context(|| format!("cannot resolve {}", root.display()))?;
        Ok(Self(canonical_root))
    }

    /// The folder itself.
    pub fn root(&self) -> &Path {
        &self.0
    }

    /// Returns the path of an entry in the results folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The folder for the processes' logs.
    pub fn logs(&self) -> PathBuf {
        self.0.join("logs")
    }

    /// Writes a text file.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path(name);
        files::write(&path, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_folder_that_an_earlier_demo_created_is_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("demo");
        let out = Output::prepare(&root).unwrap();
        out.write("summary.json", "{}").unwrap();
        let again = Output::prepare(&root).unwrap();
        assert!(!again.path("summary.json").exists());
        assert!(again.logs().is_dir());

        let mine = dir.path().join("mine");
        fs::create_dir(&mine).unwrap();
        fs::write(mine.join("thesis"), "").unwrap();
        assert!(Output::prepare(&mine).unwrap_err().to_string().contains("--out"));
        assert!(mine.join("thesis").exists());
    }
}
