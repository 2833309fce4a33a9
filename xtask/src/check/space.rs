//! Measures disk space, so that a run refuses to start instead of failing halfway on a full disk.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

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
            used: gigabytes(Command::new("du").arg("-sk").arg(&target), 0)?,
            free: gigabytes(Command::new("df").arg("-Pk").arg(&target), 3)?,
        })
    }

    /// Checks that there is room for the rest of the build and for `extra` gigabytes.
    pub(super) fn require(&self, extra: u32) -> Result<()> {
        let needed = (BUILD_GIGABYTES - self.used).max(0.0) + SCRATCH_GIGABYTES + f64::from(extra);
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
    fn an_existing_build_lowers_the_space_that_a_run_needs() {
        let free = SCRATCH_GIGABYTES + 1.0;
        assert!(
            Space { used: 0.0, free }.require(0).unwrap_err().to_string().contains("free some")
        );
        assert!(Space { used: 100.0, free }.require(1).is_ok());
        assert!(Space { used: 100.0, free }.require(2).is_err());
    }
}
