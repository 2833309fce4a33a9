//! Names and writes *local objects*, which are files beside an SQLite database that has no object store.
//!
//! A local object is not named by its content. Its name is never used twice, so it can be deleted as soon as it is
//! superseded, and the bytes that a round has already hashed are not hashed again. The name has the length of a SHA-256
//! hash, and so is stored in the same column:
//!
//! ```text
//! tag (12 bytes) | random (16 bytes) | CRC-32 of the content (4 bytes)
//! ```

use std::io::{self, Write as _};
use std::path::Path;

use tributary_daemon::database::files;

use super::ObjectHash;
use super::folder::create_folder_durably;

/// The start of every name. Finding bytes whose SHA-256 begins like this takes 2^96 attempts.
const TAG: &[u8; 12] = b"local object";

pub(crate) fn is_local(name: &ObjectHash) -> bool {
    name.starts_with(TAG)
}

/// Whether `bytes` are the content of the local object with this name.
pub(super) fn matches(name: &ObjectHash, bytes: &[u8]) -> bool {
    name.ends_with(&crc32fast::hash(bytes).to_be_bytes())
}

/// Writes and syncs a new local object, and returns its name. The caller must still sync the folder.
pub(crate) fn create(folder: &Path, bytes: &[u8]) -> io::Result<ObjectHash> {
    let mut name = ObjectHash::default();
    name[..12].copy_from_slice(TAG);
    aws_lc_rs::rand::fill(&mut name[12..28])
        .map_err(|_| io::Error::other("the random number generator failed"))?;
    name[28..].copy_from_slice(&crc32fast::hash(bytes).to_be_bytes());
    create_folder_durably(folder)?;
    files::create(&folder.join(hex::encode(name)), |file| file.write_all(bytes))?;
    Ok(name)
}
