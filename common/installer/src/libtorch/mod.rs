//! Downloads libtorch 2.13.0 through pip, for `cargo xtask setup` and `tributary get-libtorch`.
//!
//! This module is independent of the repository's layout, and needs no compiler.

mod packages;
mod wheel;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub use self::packages::TORCH;
use self::packages::{CUDA_CUPTI, CUDA_RUNTIME};
use self::wheel::WheelEntry;
use crate::packages::Package;
use crate::{CancelCheck, files, pip};

/// The files taken from each wheel.
const PARTS: [(Package, &[WheelEntry]); 3] = [
    (
        TORCH,
        &[
            WheelEntry::Tree("torch-2.13.0.dist-info/licenses/", "licenses"),
            WheelEntry::File("torch/lib/libtorch_cpu.so", "lib/libtorch_cpu.so"),
            WheelEntry::File("torch/lib/libc10.so", "lib/libc10.so"),
            WheelEntry::File("torch/lib/libgomp.so.1", "lib/libgomp.so.1"),
        ],
    ),
    (CUDA_CUPTI, &[WheelEntry::File("nvidia/cu13/lib/libcupti.so.13", "lib/libcupti.so.13")]),
    (CUDA_RUNTIME, &[WheelEntry::File("nvidia/cu13/lib/libcudart.so.13", "lib/libcudart.so.13")]),
];

/// The headers, which only compiling the trainer needs.
const HEADERS: WheelEntry = WheelEntry::Tree("torch/include/", "include");

/// Extracts the libraries for the CPU from their pinned wheels into `out/lib`, with `out/licenses` and, if asked for,
/// `out/include`. The wheel's own `libtorch.so` is left out, because it depends on the CUDA libraries.
///
/// # Errors
/// If a download fails or has another digest, or a file cannot be written.
pub fn fetch(
    work: &Workspace,
    out: &Path,
    with_headers: bool,
    check_cancelled: CancelCheck,
) -> Result<()> {
    for (package, picks) in &PARTS {
        let download = work.path().join(package.name);
        println!("  downloading {} ({} MB)", package.requirement(), package.bytes / 1_000_000);
        let file = pip::download(package, &download, check_cancelled)?;
        let headers = (with_headers && package.name == TORCH.name).then_some(HEADERS);
        let picks: Vec<_> = picks.iter().copied().chain(headers).collect();
        let bar = pip::bytes_bar("unpacking", 0);
        let count = wheel::unpack(&file, &picks, out, &bar, check_cancelled)?;
        bar.finish_and_clear();
        println!("  verified its SHA-256, extracted {count} files");
        files::remove_folder(&download)?;
    }
    Ok(())
}

/// Names and digests of the wheels that the libtorch folder is made from, one per line.
pub fn stamp() -> String {
    PARTS.iter().map(|(part, _)| format!("{} {}\n", part.sha256, part.requirement())).collect()
}

/// A folder for unfinished work, emptied at the start and removed on drop, whether or not the work succeeded.
#[derive(Debug)]
pub struct Workspace(PathBuf);

impl Workspace {
    /// Creates the folder.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn create(path: &Path) -> Result<Self> {
        if path.exists() {
            fs::remove_dir_all(path)
                .with_context(|| format!("cannot remove {}", path.display()))?;
        }
        fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path.to_owned()))
    }

    /// Returns the folder's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Moves `finished` to `home`. Whatever was there is removed with this workspace.
    ///
    /// # Errors
    /// If either cannot be moved.
    pub fn finish(self, finished: &Path, home: &Path) -> Result<()> {
        self.finish_checked(finished, home, || Ok(()))
    }

    /// As [`Self::finish`], but runs `check` on the new `home`, and puts back what was there unless that succeeds.
    ///
    /// # Errors
    /// If a folder cannot be moved, or the check fails.
    pub fn finish_checked<T>(
        self,
        finished: &Path,
        home: &Path,
        check: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let (replaced, had_copy) = (self.0.join("replaced"), home.exists());
        if had_copy {
            fs::rename(home, &replaced)
                .with_context(|| format!("cannot move {} away", home.display()))?;
        }
        let problem = match files::rename(finished, home).and_then(|()| check()) {
            Ok(value) => return Ok(value),
            Err(problem) => problem,
        };
        let mut undone = if home.exists() { files::rename(home, finished) } else { Ok(()) };
        if had_copy {
            undone = undone.and_then(|()| files::rename(&replaced, home));
            if undone.is_err() {
                // Dropping the workspace would delete the earlier copy.
                std::mem::forget(self);
                let remedy = format!("move {} back to {}", replaced.display(), home.display());
                return Err(problem.context(remedy));
            }
        }
        undone.and(Err(problem))
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("  could not remove {}: {error}", self.0.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_work_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.partial");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("stale"), "").unwrap();
        let work = Workspace::create(&path).unwrap();
        assert!(!path.join("stale").exists());
        drop(work);
        assert!(!path.exists());
    }

    #[test]
    fn the_earlier_copy_is_replaced_only_by_one_that_passes_its_check() {
        let dir = tempfile::tempdir().unwrap();
        let home = dir.path().join("home");
        for (version, passes, kept) in [("1", true, "1"), ("2", false, "1"), ("3", true, "3")] {
            let work = Workspace::create(&dir.path().join("partial")).unwrap();
            let new = work.path().join("new");
            fs::write(&new, version).unwrap();
            let outcome = work.finish_checked(&new, &home, || {
                assert_eq!(fs::read_to_string(&home).unwrap(), version);
                anyhow::ensure!(passes, "it does not load");
                Ok(())
            });
            assert_eq!(outcome.is_ok(), passes);
            assert_eq!(fs::read_to_string(&home).unwrap(), kept);
        }
    }

    #[test]
    fn the_stamp_names_every_part_with_its_digest() {
        let stamp = stamp();
        assert_eq!(stamp.lines().count(), PARTS.len());
        assert!(PARTS.iter().all(|(part, _)| stamp.contains(part.sha256)));
    }
}
