//! Reads one file of a folder. This module does not interpret its content.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Maximum file size in bytes.
pub(super) const MAX_FILE_BYTES: u64 = 64 << 20;

/// Returns a file's bytes, or the problem as a phrase that follows its name.
pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, &'static str> {
    if fs::metadata(path).is_ok_and(|meta| meta.len() > MAX_FILE_BYTES) {
        return Err("is larger than 64 MiB");
    }
    fs::read(path).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => "cannot be read: permission denied",
        _ => "cannot be read",
    })
}
