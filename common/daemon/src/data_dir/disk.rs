//! Checks that a directory is writable, and describes any problem with its remedy.

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tributary_process::shell::quoted;

/// Size of the test file, in bytes. A disk with less free space counts as full, because a database could not keep
/// writing to it.
const PROBE_BYTES: usize = 1 << 20;

/// The space that a node's large files leave free, because the budget ledger may be on the same disk.
pub const RESERVED_BYTES: u64 = 64 << 20;

/// A problem that prevents this process from writing to a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskProblem {
    /// The cause of the problem.
    pub cause: DiskCause,
    folder: PathBuf,
}

/// The reason that a directory is not writable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskCause {
    /// The disk is full or the user's quota is exhausted.
    Full,
    /// The file system is mounted read-only.
    ReadOnly,
    /// This process lacks permission, although another process may have it.
    Denied,
}

impl DiskCause {
    fn from_error_kind(kind: ErrorKind) -> Option<Self> {
        match kind {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Some(Self::Full),
            ErrorKind::ReadOnlyFilesystem => Some(Self::ReadOnly),
            ErrorKind::PermissionDenied => Some(Self::Denied),
            _ => None,
        }
    }
}

/// Returns the space in bytes that this process may still use on the disk of `folder`, without [`RESERVED_BYTES`].
///
/// # Errors
/// If the folder cannot be inspected.
pub fn free_bytes(folder: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(folder)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(RESERVED_BYTES))
}

/// Writes a test file to `folder`, and returns the disk problem that prevented it, if any.
pub fn find_write_problem(folder: &Path) -> Option<DiskProblem> {
    let probe = folder.join(format!(".room-{}", std::process::id()));
    let write_result = std::fs::write(&probe, vec![0_u8; PROBE_BYTES]);
    let _ = std::fs::remove_file(&probe);
    let cause = DiskCause::from_error_kind(write_result.err()?.kind())?;
    Some(DiskProblem { cause, folder: folder.to_owned() })
}

/// Checks that `bytes` more can be written to an open folder's disk without using the space that is reserved for the
/// budget ledger.
///
/// # Errors
/// [`ErrorKind::StorageFull`] if not, or if the free space cannot be read.
pub fn require_room(folder: &File, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(folder)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVED_BYTES.saturating_add(bytes) {
        return Err(io::Error::new(ErrorKind::StorageFull, "its disk is full"));
    }
    Ok(())
}

/// The message for administrators, with the directory and the remedy.
impl fmt::Display for DiskProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (folder, quoted_folder) = (self.folder.display(), quoted(&self.folder));
        match self.cause {
            DiskCause::Full => write!(
                f,
                "there is no space left in {folder}: free some space (`df -h {quoted_folder}` shows the free space)"
            ),
            DiskCause::ReadOnly => write!(
                f,
                "{folder} is on a disk that is mounted read-only: mount it for writing (the system's log says whether \
                 the disk had errors)"
            ),
            DiskCause::Denied => write!(
                f,
                "this user may not write into {folder}: run the command as the user who owns that folder, or change \
                 the folder's owner"
            ),
        }
    }
}

/// The short message for users other than administrators. Callers put it into a sentence that names the daemon, to
/// which "it" and "its" refer.
impl fmt::Display for DiskCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "its disk is full",
            Self::ReadOnly => "its disk is mounted read-only",
            Self::Denied => "it may not write into its folder",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_problem_names_the_folder_and_the_cause() {
        let describe = |folder: &str, kind| {
            let cause = DiskCause::from_error_kind(kind)?;
            Some(DiskProblem { cause, folder: folder.into() }.to_string())
        };
        for (kind, word) in [
            (ErrorKind::StorageFull, "no space left in /var/lib/x"),
            (ErrorKind::ReadOnlyFilesystem, "/var/lib/x is on a disk that is mounted read-only"),
            (ErrorKind::PermissionDenied, "may not write into /var/lib/x"),
        ] {
            assert!(describe("/var/lib/x", kind).unwrap().contains(word), "{kind}");
        }
        assert_eq!(describe("/var/lib/x", ErrorKind::NotFound), None);
        let full = describe("/var/my node", ErrorKind::StorageFull).unwrap();
        assert!(full.contains("`df -h '/var/my node'` shows"), "{full}");
    }

    #[test]
    fn write_probe_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(find_write_problem(dir.path()), None);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
