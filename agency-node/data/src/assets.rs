//! Lookup of public files (tokenizers and base models) that a job identifies by SHA-256.
//!
//! The files are in one folder and are matched by content, regardless of name or format. Nothing is ever downloaded.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// The folder of public files, if one is configured.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assets(Option<PathBuf>);

/// An error locating or reading a public file.
#[derive(Debug, thiserror::Error)]
pub enum AssetError {
    /// No asset folder is configured.
    #[error(
        "the job needs the {what} with SHA-256 {sha256}, but no folder of public files is configured"
    )]
    NoFolder {
        /// The kind of file, such as a tokenizer.
        what: &'static str,
        /// The hash, hex.
        sha256: String,
    },
    /// No file of the folder has this content.
    #[error(
        "no file in {folder} is the {what} with SHA-256 {sha256}: copy the {what} into that folder"
    )]
    Missing {
        /// The kind of file, such as a tokenizer.
        what: &'static str,
        /// The hash, hex.
        sha256: String,
        /// The folder.
        folder: PathBuf,
    },
    /// The file system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl Assets {
    /// Uses the files in `folder`, which is not accessed until the first lookup.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self(Some(folder.into()))
    }

    /// Returns an empty set of public files.
    pub fn none() -> Self {
        Self(None)
    }

    /// Returns the configured folder, if any.
    pub fn folder(&self) -> Option<&Path> {
        self.0.as_deref()
    }

    /// Finds the file with this SHA-256 (64 lower-case hex digits). `what` describes the file in errors.
    ///
    /// # Errors
    /// [`AssetError`].
    pub fn find(&self, what: &'static str, sha256: &str) -> Result<PathBuf, AssetError> {
        let owned_hash = || sha256.to_owned();
        let Some(folder) = &self.0 else {
            return Err(AssetError::NoFolder { what, sha256: owned_hash() });
        };
        let to_io_error = |source| AssetError::Io { path: folder.clone(), source };
        let mut paths = Vec::new();
        let entries = match std::fs::read_dir(folder) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            entries => Some(entries.map_err(to_io_error)?),
        };
        for entry in entries.into_iter().flatten() {
            let path = entry.map_err(to_io_error)?.path();
            match path.metadata() {
                Ok(file) if file.is_file() => paths.push((file.len(), path)),
                _ => {}
            }
        }
        // Hash small files first, so that a tokenizer is found without reading the base model.
        paths.sort();
        let mut read_error = None;
        for (_, path) in paths {
            match cached_sha256(&path) {
                Ok(found) if found == sha256 => return Ok(path),
                Ok(_) => {}
                // Another file may still match.
                Err(error) => read_error = Some(error),
            }
        }
        if let Some(error) = read_error {
            return Err(error);
        }
        Err(AssetError::Missing { what, sha256: owned_hash(), folder: folder.clone() })
    }
}

/// A cached [`file_sha256`], keyed by path, length and modification time. Hashing a base model takes seconds, and every
/// trainer looks up its base model by hash.
fn cached_sha256(path: &Path) -> Result<String, AssetError> {
    static HASH_CACHE: Mutex<BTreeMap<(PathBuf, u64, SystemTime), String>> =
        Mutex::new(BTreeMap::new());
    let to_io_error = |source| AssetError::Io { path: path.to_owned(), source };
    let metadata = path.metadata().map_err(to_io_error)?;
    let key = (path.to_owned(), metadata.len(), metadata.modified().map_err(to_io_error)?);
    let lock_cache = || HASH_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(sha256) = lock_cache().get(&key) {
        return Ok(sha256.clone());
    }
    let sha256 = file_sha256(path)?;
    lock_cache().insert(key, sha256.clone());
    Ok(sha256)
}

/// SHA-256 of a file, hex.
///
/// # Errors
/// [`AssetError::Io`].
pub fn file_sha256(path: &Path) -> Result<String, AssetError> {
    let to_io_error = |source| AssetError::Io { path: path.to_owned(), source };
    let mut file = File::open(path).map_err(to_io_error)?;
    let mut context = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256);
    let mut buffer = vec![0; 1 << 16];
    loop {
        let read = file.read(&mut buffer).map_err(to_io_error)?;
        if read == 0 {
            break;
        }
        context.update(&buffer[..read]);
    }
    Ok(context.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asset_is_found_by_hash_and_missing_asset_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a"), b"x").unwrap();
        std::fs::write(folder.path().join("any name"), b"abc").unwrap();
        let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let assets = Assets::new(folder.path());
        assert_eq!(assets.find("tokenizer", abc).unwrap(), folder.path().join("any name"));
        let other = "00".repeat(32);
        let error = assets.find("tokenizer", &other).unwrap_err().to_string();
        assert!(error.contains(&other) && error.contains("into that folder"), "{error}");
        let none = Assets::none().find("base model", abc).unwrap_err().to_string();
        assert!(none.contains("no folder of public files is configured"), "{none}");
        let gone = Assets::new(folder.path().join("gone")).find("tokenizer", abc);
        assert!(matches!(gone, Err(AssetError::Missing { .. })));
    }
}
