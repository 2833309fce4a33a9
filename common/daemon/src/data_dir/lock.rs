//! A lock file that one process holds for its lifetime, and that contains a description of that process.
//!
//! The holder takes two locks, which Linux keeps apart on a local disk. Cluster file systems such as GPFS share only record locks
//! (`fcntl`) between machines, and programs of earlier releases look only at `flock`.

use std::fs::{File, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::Path;
use std::time::Duration;

/// Delay between attempts to acquire the lock. Retries are needed because another process that calls `read_holder`
/// takes the lock briefly.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum number of bytes of the holder's description that `read_holder` reads.
const MAX_HOLDER_BYTES: u64 = 4096;

/// The lock, held until it is dropped or the process ends.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

impl Lock {
    /// Tries up to `tries` times to acquire the lock, and writes `holder`, the description of this process, to the
    /// file. Returns `None` if another process holds the lock.
    ///
    /// # Errors
    /// From the file system.
    pub fn acquire(path: &Path, tries: u32, holder: &[u8]) -> io::Result<Option<Self>> {
        let mut file = tributary_files::open_private(path)?;
        for tries_left in (0..tries).rev() {
            if try_both_locks(&file)? {
                break;
            }
            if tries_left == 0 {
                return Ok(None);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        file.set_len(0)?;
        file.rewind()?;
        file.write_all(holder)?;
        Ok(Some(Self { _file: file }))
    }
}

/// Returns the holder's description, or `None` if the lock is free. The description is empty if it has not been written
/// yet, and on systems where a locked file cannot be read.
///
/// # Errors
/// From the file system.
pub fn read_holder(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = tributary_files::if_exists(File::open(path))? else { return Ok(None) };
    // Use a shared lock, so that concurrent readers do not mistake each other for the holder.
    let is_held = record_lock::is_taken(&file)? || !is_granted(file.try_lock_shared())?;
    Ok(is_held.then(|| read_description(file)))
}

/// Returns the description of the last holder, whether or not it still holds the lock. It is empty if it cannot be read.
pub fn read_last_holder(path: &Path) -> Vec<u8> {
    File::open(path).map(read_description).unwrap_or_default()
}

fn read_description(file: File) -> Vec<u8> {
    let mut text = Vec::new();
    let read = file.take(MAX_HOLDER_BYTES).read_to_end(&mut text);
    if read.is_ok() { text } else { Vec::new() }
}

/// Takes both locks or neither. They use one descriptor, because NFS turns `flock` into a record lock of that descriptor.
fn try_both_locks(file: &File) -> io::Result<bool> {
    if !is_granted(file.try_lock())? {
        return Ok(false);
    }
    let is_locked = record_lock::try_take(file)?;
    if !is_locked {
        file.unlock()?;
    }
    Ok(is_locked)
}

fn is_granted(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Open file description locks. Unlike classic record locks, they last when the process closes another descriptor of the file.
#[cfg(target_os = "linux")]
mod record_lock {
    use std::fs::File;
    use std::io;

    use nix::errno::Errno;
    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc;

    /// The errors of a kernel or file system without such locks. `flock` alone then decides.
    const UNSUPPORTED: [Errno; 3] = [Errno::EINVAL, Errno::ENOSYS, Errno::EOPNOTSUPP];

    pub(super) fn try_take(file: &File) -> io::Result<bool> {
        match fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_WRLCK))) {
            Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
            Err(error) if !UNSUPPORTED.contains(&error) => Err(error.into()),
            _ => Ok(true),
        }
    }

    pub(super) fn is_taken(file: &File) -> io::Result<bool> {
        let mut lock = whole_file(libc::F_RDLCK);
        match fcntl(file, FcntlArg::F_OFD_GETLK(&mut lock)) {
            Ok(_) => Ok(libc::c_int::from(lock.l_type) != libc::F_UNLCK),
            Err(error) if UNSUPPORTED.contains(&error) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn whole_file(kind: libc::c_int) -> libc::flock {
        let (l_type, l_whence) = (kind as libc::c_short, libc::SEEK_SET as libc::c_short);
        libc::flock { l_type, l_whence, l_start: 0, l_len: 0, l_pid: 0 }
    }
}

/// Other systems keep one table for both kinds of lock.
#[cfg(not(target_os = "linux"))]
mod record_lock {
    use std::fs::File;
    use std::io;

    pub(super) fn try_take(_file: &File) -> io::Result<bool> {
        Ok(true)
    }

    pub(super) fn is_taken(_file: &File) -> io::Result<bool> {
        Ok(false)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_holder_has_both_locks_even_after_it_has_read_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let _lock = Lock::acquire(&path, 1, b"daemon").unwrap().unwrap();
        assert_eq!(read_holder(&path).unwrap().unwrap(), b"daemon");
        let other = tributary_files::open_private(&path).unwrap();
        assert!(!is_granted(other.try_lock()).unwrap());
        assert!(!record_lock::try_take(&other).unwrap());
    }

    /// An earlier release has only `flock`, and of a holder on another machine only the record lock may be visible.
    #[test]
    fn either_lock_alone_excludes_a_second_holder() {
        let flock: fn(&File) -> io::Result<bool> = |file| is_granted(file.try_lock());
        for take in [flock, record_lock::try_take] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("lock");
            let mut first = tributary_files::open_private(&path).unwrap();
            assert!(take(&first).unwrap());
            first.write_all(b"first").unwrap();
            assert!(Lock::acquire(&path, 2, b"second").unwrap().is_none());
            assert_eq!(read_holder(&path).unwrap().unwrap(), b"first");
        }
    }
}
