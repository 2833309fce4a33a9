//! SHA-256 of files, in hex.

use std::path::Path;

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};

use crate::files;

/// SHA-256 of a file as 64 lower-case hex digits.
pub fn sha256_file(path: &Path) -> Result<String> {
    let (mut file, mut hasher) = (files::open(path)?, Sha256::new());
    std::io::copy(&mut file, &mut hasher).with_context(|| files::failure_context("read", path))?;
    Ok(format!("{:x}", hasher.finalize()))
}

/// SHA-256 of bytes as 64 lower-case hex digits.
pub fn sha256_bytes(bytes: &[u8]) -> String {
    format!("{:x}", Sha256::digest(bytes))
}

/// Returns whether the file exists and has this SHA-256.
pub fn has_digest(path: &Path, sha256: &str) -> bool {
    sha256_file(path).is_ok_and(|found| found == sha256)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// FIPS 180-2, example B.1.
    const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn known_answer() {
        assert_eq!(sha256_bytes(b"abc"), ABC);
    }

    #[test]
    fn large_file_has_the_same_hash_as_its_bytes_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("big");
        let bytes: Vec<u8> = (0..(1_usize << 20) + 17).map(|i| (i % 251) as u8).collect();
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(sha256_file(&path).unwrap(), sha256_bytes(&bytes));
        assert!(sha256_file(&dir.path().join("absent")).is_err());
    }
}
