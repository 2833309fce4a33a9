//! Measures disk space, so that a run refuses to start instead of failing halfway on a full disk.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::suites::Part;

/// The size in gigabytes of the build, the Python packages and libtorch.
const BUILD_GIGABYTES: f64 = 7.0;

/// The space in gigabytes for the tests' temporary files.
const SCRATCH_GIGABYTES: f64 = 2.0;

/// The size of the folder `target`, and the free space on its disk, in gigabytes.
pub(super) struct Space {
    used: f64,
    free: f64,
}

impl Space {
    pub(super) fn measure(root: &Path) -> Result<Self> {
        let target = root.join("target/.");
        Ok(Self {
            used: measure_folder(&target)?,
            free: gigabytes(Command::new("df").arg("-Pk").arg(&target), 3)?,
        })
    }

    /// Checks that there is room for the rest of the build and for `extra` gigabytes.
    pub(super) fn require(&self, extra: f64) -> Result<()> {
        let needed = (BUILD_GIGABYTES - self.used).max(0.0) + SCRATCH_GIGABYTES + extra;
        ensure!(
            self.free >= needed,
            "this run needs {needed:.1} GB of free disk space ({self}): free some, or run one part at a time with --part"
        );
        Ok(())
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "target/ uses {:.1} GB, and {:.1} GB are free", self.used, self.free)
    }
}

/// Returns the gigabytes that parts need besides the build: what their kept folders still lack, and the temporary files
/// of the largest part.
pub(super) fn needed_by(root: &Path, parts: &[&Part]) -> Result<f64> {
    let kept: BTreeMap<_, _> = parts.iter().flat_map(|part| &part.keeps).collect();
    let mut needed = f64::from(parts.iter().map(|part| part.gigabytes).max().unwrap_or(0));
    for (name, &size) in kept {
        let folder = root.join("target").join(name).join(".");
        let present = if folder.is_dir() { measure_folder(&folder)? } else { 0.0 };
        needed += (f64::from(size) - present).max(0.0);
    }
    Ok(needed)
}

fn measure_folder(folder: &Path) -> Result<f64> {
    gigabytes(Command::new("du").arg("-sk").arg(folder), 0)
}

/// Converts the kibibytes in a column of a command's last line. The exit status is ignored, because `du` fails if a
/// single file is unreadable.
fn gigabytes(command: &mut Command, column: usize) -> Result<f64> {
    let output = command.output().context("cannot measure the disk space")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let field = text.lines().last().and_then(|line| line.split_whitespace().nth(column));
    let kibibytes = field.and_then(|field| field.parse::<f64>().ok());
    Ok(kibibytes.with_context(|| format!("cannot read the disk space from {text:?}"))? * 1024.0
        / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_folder_counts_once_and_temporary_files_do_not_add_up() {
        let parse = |sizes: &str| -> Part {
            toml::from_str(&format!("name = 'a'\nsuite = 'all'\nabout = ''\n{sizes}")).unwrap()
        };
        let first = parse("keeps = { shared = 6 }\ngigabytes = 2");
        let second = parse("keeps = { shared = 6, own = 1 }\ngigabytes = 3");
        let root = tempfile::tempdir().unwrap();
        let needed = needed_by(root.path(), &[&first, &second]).unwrap();
        assert!((needed - 10.0).abs() < 1e-9, "{needed}");
    }

    #[test]
    fn an_existing_build_lowers_the_space_that_a_run_needs() {
        let free = SCRATCH_GIGABYTES + 1.0;
        assert!(
            Space { used: 0.0, free }.require(0.0).unwrap_err().to_string().contains("free some")
        );
        assert!(Space { used: 100.0, free }.require(1.0).is_ok());
        assert!(Space { used: 100.0, free }.require(2.0).is_err());
    }
}
