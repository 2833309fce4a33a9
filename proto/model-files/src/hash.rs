//! The hash by which jobs and provenance documents name a file.

use aws_lc_rs::digest::{SHA256, digest};

/// Returns the hex SHA-256 digest, which identifies a file in all documents.
#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
