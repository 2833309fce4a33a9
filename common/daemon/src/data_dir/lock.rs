//! A lock file that one process holds for its lifetime, and that contains a description of that process.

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
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if tries_left == 0 => return Ok(None),
                Err(TryLockError::WouldBlock) => std::thread::sleep(RETRY_INTERVAL),
                Err(TryLockError::Error(error)) => return Err(error),
            }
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
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::WouldBlock) => {
            let mut text = Vec::new();
            let read = file.take(MAX_HOLDER_BYTES).read_to_end(&mut text);
            Ok(Some(if read.is_ok() { text } else { Vec::new() }))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}
