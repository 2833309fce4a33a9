//! Keeps the store from using the last space of its disk, which the budget ledger may need.
//!
//! The free space that a file system reports usually ignores quotas. The reserve is therefore also claimed with a file, which is
//! deleted at once.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use rand_core::RngCore as _;
use tributary_daemon::data_dir::disk;
use tributary_dp::SecretRng;

/// The space that must be free.
const RESERVE_BYTES: usize = disk::RESERVED_BYTES as usize;

/// The bytes that are written between two checks of the reported space.
const BYTES_PER_CHECK: usize = 4 << 20;

/// The checks for each claim. Under a quota, about half of the reserve thus remains.
const CHECKS_PER_CLAIM: usize = RESERVE_BYTES / 2 / BYTES_PER_CHECK;

/// Watches the space beside one file that is being written.
pub(super) struct Reserve {
    folder: PathBuf,
    /// The open folder, whose disk can be inspected even after the folder has been deleted.
    handle: File,
    claim: fn(&Path, usize) -> io::Result<()>,
    checks: usize,
    unchecked_bytes: usize,
}

impl Reserve {
    pub(super) fn new(folder: &Path) -> io::Result<Self> {
        let handle = File::open(folder)?;
        Ok(Self { folder: folder.to_owned(), handle, claim, checks: 0, unchecked_bytes: 0 })
    }

    /// Counts written bytes, and checks the reserve when that is due.
    pub(super) fn add(&mut self, bytes: usize) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < BYTES_PER_CHECK { Ok(()) } else { self.check() }
    }

    /// Fails if the reserve is not available.
    pub(super) fn check(&mut self) -> io::Result<()> {
        disk::require_room(&self.handle, 0)?;
        let is_claim_due = self.checks.is_multiple_of(CHECKS_PER_CLAIM);
        (self.checks, self.unchecked_bytes) = (self.checks + 1, 0);
        if !is_claim_due {
            return Ok(());
        }
        match (self.claim)(&self.folder, RESERVE_BYTES).map_err(|error| error.kind()) {
            Err(kind @ (ErrorKind::StorageFull | ErrorKind::QuotaExceeded)) => Err(io::Error::new(
                kind,
                "its disk is full, or the quota of the node's user is used up",
            )),
            // Other errors say nothing about space. For example, the folder may be deleted at any time.
            _ => Ok(()),
        }
    }
}

/// Takes this much space in a folder, and releases it.
fn claim(folder: &Path, bytes: usize) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(folder)?;
    #[cfg(target_os = "linux")]
    match rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes as u64) {
        Err(rustix::io::Errno::OPNOTSUPP) => {}
        result => return Ok(result?),
    }
    // Zeros would take no space on a file system that compresses.
    let mut block = vec![0; 1 << 20];
    SecretRng::from_os().map_err(io::Error::other)?.fill_bytes(&mut block);
    for _ in 0..bytes.div_ceil(block.len()) {
        file.write_all(&block)?;
    }
    // NFS reports a quota only when the data reach the server.
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_that_the_free_space_omits_stops_the_store_within_half_of_the_reserve() {
        let folder = tempfile::tempdir().unwrap();
        let mut reserve = Reserve::new(folder.path()).unwrap();
        reserve.check().unwrap();
        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
        reserve.claim = |_, _| Err(ErrorKind::QuotaExceeded.into());
        assert_eq!((1..=64).find(|_| reserve.add(1 << 20).is_err()), Some(32));
    }
}
