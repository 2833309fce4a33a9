//! Backups of a data directory: a tar file that contains the files and a list of their hashes.
//!
//! Each file is restored atomically, and existing files are never overwritten. This module treats files as opaque
//! bytes, so the caller supplies a consistent copy of the database.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use tributary_files::{FileError, create_new, sync_folder, with_suffix};
use tributary_value::calendar::format_utc;

/// Version of the layout.
const FORMAT: u32 = 1;
/// Name of the list of contents in the archive.
const CONTENTS_FILE: &str = "backup.json";
/// Maximum number of files in a backup.
const MAX_FILES: usize = 16;
/// Maximum size of the list of contents, in bytes.
const MAX_CONTENTS_BYTES: u64 = 1 << 16;
/// Size of the copy buffer, in bytes.
const COPY_BUFFER: usize = 1 << 18;
/// Maximum size in bytes of a file that [`read_file`] loads into memory.
const MAX_SMALL_FILE: u64 = 1 << 28;

/// The list of contents of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contents {
    /// Version of the layout.
    pub format: u32,
    /// Version of the software that created the backup.
    pub software: String,
    /// Creation time, in Unix seconds.
    pub made_at: i64,
    /// Whether the backup includes the secret keys.
    pub keys: bool,
    /// The files by name.
    pub files: BTreeMap<String, FileDigest>,
}

impl Contents {
    /// Formats the creation time for display.
    pub fn date(&self) -> String {
        format_utc(self.made_at)
    }
}

/// The size and hash of a file in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileDigest {
    /// File size in bytes.
    pub bytes: u64,
    /// SHA-256 of the file, in hex.
    pub sha256: String,
}

/// How a restore treats a file that already exists in the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreRule {
    /// The restore fails if the file exists. Used for the state database.
    MustBeAbsent,
    /// The existing file takes precedence over the backup's copy.
    KeepExisting,
    /// The file is required, and an existing one must equal the backup's copy.
    MustMatch,
}

/// A file of a data directory that is backed up and restored.
#[derive(Debug, Clone)]
pub struct BackupPart {
    /// The file's name in the backup.
    pub name: &'static str,
    /// The file's path on disk.
    pub path: PathBuf,
    /// How a restore treats an existing file.
    pub rule: RestoreRule,
    /// Whether the file is secret, and therefore backed up only if the caller asks to include the keys.
    pub secret: bool,
}

/// An error in creating or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A check failed. The message includes the remedy.
    #[error("{0}")]
    Refused(String),
    /// A file system operation failed.
    #[error("{operation}: {problem}")]
    Io {
        /// The operation that failed.
        operation: String,
        /// The underlying error.
        problem: io::Error,
    },
    /// Reading or writing a small file, such as a key, failed.
    #[error(transparent)]
    File(#[from] FileError),
}

/// A private temporary directory next to a new backup, which holds the copy of the state database. It is removed on
/// drop.
#[derive(Debug)]
pub struct StagingFolder(PathBuf);

impl StagingFolder {
    /// Creates the staging directory next to `out`.
    ///
    /// # Errors
    /// If `out` already exists or the directory cannot be created.
    pub fn create_beside(out: &Path) -> Result<Self, ArchiveError> {
        if out.exists() {
            return refuse(format!("{} already exists; nothing was changed", out.display()));
        }
        let Some(name) = out.file_name() else {
            return refuse("--out must name a file".to_owned());
        };
        let path =
            with_suffix(&out.with_file_name(name), &format!(".partial-{}", std::process::id()));
        let mut builder = fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.create(&path).map_err(io_context(|| format!("creating {}", path.display())))?;
        Ok(Self(path))
    }

    /// The folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Writes the backup, verifies it and renames it to `out`. `state` is the path of the database copy that is
    /// archived in place of the part with [`RestoreRule::MustBeAbsent`], `keys` selects whether secret parts are
    /// included, and `now` is in Unix seconds.
    ///
    /// # Errors
    /// If a file cannot be read or written. No backup is created in that case.
    pub fn finish(
        self,
        out: &Path,
        parts: &[BackupPart],
        state: &Path,
        (keys, now): (bool, i64),
    ) -> Result<Contents, ArchiveError> {
        let mut contents = Contents {
            format: FORMAT,
            software: env!("CARGO_PKG_VERSION").to_owned(),
            made_at: now,
            keys,
            files: BTreeMap::new(),
        };
        let mut files = Vec::new();
        for part in parts.iter().filter(|part| keys || !part.secret) {
            let path: &Path =
                if part.rule == RestoreRule::MustBeAbsent { state } else { &part.path };
            if part.rule == RestoreRule::KeepExisting && !path.exists() {
                continue;
            }
            contents.files.insert(part.name.to_owned(), digest_file(path)?);
            files.push((part.name, path));
        }
        let temporary_path = self.0.join("backup.tar");
        let write_context = || format!("writing {}; is the disk full?", temporary_path.display());
        write(&temporary_path, &contents, &files).map_err(io_context(write_context))?;
        // Verify the archive before giving it its final name.
        if verify(&temporary_path)? != contents {
            return refuse(
                "the backup failed verification: the data read back differ from the data written"
                    .to_owned(),
            );
        }
        let create_context = || format!("creating {}", out.display());
        fs::rename(&temporary_path, out).map_err(io_context(create_context))?;
        sync_folder(out.parent().unwrap_or(Path::new(""))).map_err(io_context(create_context))?;
        Ok(contents)
    }
}

impl Drop for StagingFolder {
    fn drop(&mut self) {
        // A failure is harmless, because the next backup uses another staging directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Restores a backup into a directory that has no state database. If the backup does not contain the secret files, they
/// are copied from the directory `keys`. Existing secret files are kept.
///
/// # Errors
/// If the backup is damaged or conflicts with existing files. Nothing is changed in that case.
pub fn restore(
    file: &Path,
    dir: &Path,
    parts: &[BackupPart],
    keys: Option<&Path>,
) -> Result<Contents, ArchiveError> {
    restore_with_state(file, dir, parts, keys, None)
}

/// As [`restore`]. If `state` is given, that file is moved into the place of the part with
/// [`RestoreRule::MustBeAbsent`], which the backup then need not contain. `state` must be on the same file system as
/// `dir`.
///
/// # Errors
/// As [`restore`].
pub fn restore_with_state(
    file: &Path,
    dir: &Path,
    parts: &[BackupPart],
    keys: Option<&Path>,
    state: Option<&Path>,
) -> Result<Contents, ArchiveError> {
    let contents = verify(file)?;
    let (mut keys_to_copy, mut missing) = (Vec::new(), Vec::new());
    for part in parts {
        // Look for SQLite's side files too, because SQLite would apply a journal left by a killed process to the
        // restored database.
        let has_side_file = |suffix| {
            part.rule == RestoreRule::MustBeAbsent && with_suffix(&part.path, suffix).exists()
        };
        let stored = contents.files.get(part.name);
        let exists = part.path.exists() || has_side_file("-wal") || has_side_file("-journal");
        let path = part.path.display();
        match part.rule {
            RestoreRule::MustBeAbsent if exists => {
                return refuse(format!(
                    "{path} already exists: nothing was changed. Stop the service, move that file (with its -wal, \
                     -shm and -journal files) away, and keep it"
                ));
            }
            RestoreRule::MustBeAbsent if state.is_some() => {}
            RestoreRule::MustBeAbsent if stored.is_none() => {
                return refuse(format!(
                    "backup {} contains no {}: it is from another program. Nothing was changed",
                    file.display(),
                    part.name
                ));
            }
            RestoreRule::MustMatch if exists => match stored {
                Some(stored) if digest_file(&part.path)? != *stored => {
                    return refuse(format!(
                        "{path} already exists and differs from the backup: nothing was changed. Restore into an \
                         empty directory, or move that file away if it is not needed"
                    ));
                }
                _ => {}
            },
            _ if exists || stored.is_some() => {}
            _ => match keys.map(|folder| folder.join(part.name)).filter(|key| key.exists()) {
                Some(key) => keys_to_copy.push((&part.path, tributary_files::read_secret(&key)?)),
                None if part.rule == RestoreRule::MustMatch => missing.push(part.name),
                None => {}
            },
        }
    }
    if !missing.is_empty() {
        return refuse(format!(
            "the backup was made without keys, so these files are missing: {}. Copy these key files into {}, or name \
             their folder with --keys. Nothing was changed",
            missing.join(", "),
            dir.display()
        ));
    }
    tributary_files::create_folder(dir)?;
    if let Some((state, part)) =
        state.zip(parts.iter().find(|part| part.rule == RestoreRule::MustBeAbsent))
    {
        let move_context = || format!("creating {}", part.path.display());
        fs::rename(state, &part.path).map_err(io_context(move_context))?;
    }
    extract(file, dir, parts)?;
    // Write the keys last, because their presence marks the directory as complete.
    for (path, text) in keys_to_copy {
        tributary_files::save(path, text.as_bytes(), true)?;
    }
    Ok(contents)
}

/// Extracts each part's file unless its destination exists. Each file is written atomically on its own.
fn extract(file: &Path, dir: &Path, parts: &[BackupPart]) -> Result<(), ArchiveError> {
    let read_context = || format!("reading {}", file.display());
    let mut archive = tar::Archive::new(File::open(file).map_err(io_context(read_context))?);
    for entry in archive.entries_with_seek().map_err(io_context(read_context))? {
        let mut entry = entry.map_err(io_context(read_context))?;
        let name = entry.path().map_err(io_context(read_context))?.to_string_lossy().into_owned();
        let Some(part) = parts.iter().find(|part| part.name == name && !part.path.exists()) else {
            continue;
        };
        let temporary_path = with_suffix(&part.path, ".restored");
        // Remove any file left by an interrupted restore.
        let _ = fs::remove_file(&temporary_path);
        let write_context = || format!("writing {}; is the disk full?", temporary_path.display());
        write_atomically(&mut entry, &temporary_path, &part.path)
            .map_err(io_context(write_context))?;
    }
    sync_folder(dir).map_err(io_context(|| format!("writing {}", dir.display())))
}

fn write_atomically(from: &mut impl Read, temporary_path: &Path, path: &Path) -> io::Result<()> {
    let mut out = create_new(temporary_path, tributary_files::PRIVATE)?;
    io::copy(&mut io::BufReader::with_capacity(COPY_BUFFER, from), &mut out)?;
    out.sync_all()?;
    fs::rename(temporary_path, path)
}

/// Checks every hash in a backup and returns its list of contents.
///
/// # Errors
/// If the file cannot be read, is damaged, or has a layout version other than `FORMAT`.
pub fn verify(path: &Path) -> Result<Contents, ArchiveError> {
    let mut found = BTreeMap::new();
    let contents = visit(path, |name, entry| {
        let is_new = found.insert(name.to_owned(), digest_stream(entry)?).is_none();
        if is_new { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
    })?;
    if contents.files == found { Ok(contents) } else { Err(damaged_error(path)) }
}

/// Returns a backup's list of contents, and the bytes of one small file if the backup has it. The other files are
/// skipped, so the checks cover only this file's hash, the number of files, and that no file is truncated.
///
/// # Errors
/// As [`verify`].
pub fn read_file(path: &Path, name: &str) -> Result<(Contents, Option<Vec<u8>>), ArchiveError> {
    let (mut bytes, mut count) = (None, 0);
    let contents = visit(path, |found, entry| {
        count += 1;
        if found == name {
            entry.take(MAX_SMALL_FILE).read_to_end(bytes.insert(Vec::new()))?;
        }
        Ok(())
    })?;
    let found = bytes.as_deref().map(digest_stream).transpose().map_err(|_| damaged_error(path))?;
    if count != contents.files.len() || found.as_ref() != contents.files.get(name) {
        return Err(damaged_error(path));
    }
    Ok((contents, bytes))
}

/// Checks every hash of a backup, and writes one of its files to a path that does not exist yet.
///
/// # Errors
/// As [`verify`], and if the backup lacks the file or `to` cannot be written.
pub fn unpack_file(file: &Path, name: &'static str, to: &Path) -> Result<(), ArchiveError> {
    if !verify(file)?.files.contains_key(name) {
        return refuse(format!("backup {} contains no {name}", file.display()));
    }
    let part =
        BackupPart { name, path: to.to_owned(), rule: RestoreRule::MustBeAbsent, secret: false };
    extract(file, to.parent().unwrap_or(Path::new("")), &[part])
}

/// Reads a backup's list of contents and passes every other file to `on_file`, which need not read it.
fn visit(
    path: &Path,
    mut on_file: impl FnMut(&str, &mut dyn Read) -> io::Result<()>,
) -> Result<Contents, ArchiveError> {
    let open_context = || format!("backup {}", path.display());
    let opened = File::open(path).map_err(io_context(open_context))?;
    let length = opened.metadata().map_err(io_context(open_context))?.len();
    let mut archive = tar::Archive::new(opened);
    let mut contents = None;
    for (number, entry) in archive.entries_with_seek().map_err(|_| damaged_error(path))?.enumerate()
    {
        let mut entry = entry.map_err(|_| damaged_error(path))?;
        let name = entry.path().map_err(|_| damaged_error(path))?.to_string_lossy().into_owned();
        let is_cut_off = entry.raw_file_position().saturating_add(entry.size()) > length;
        if number > MAX_FILES || is_cut_off || (contents.is_none() && name != CONTENTS_FILE) {
            return Err(damaged_error(path));
        }
        if contents.is_some() {
            on_file(&name, &mut entry).map_err(|_| damaged_error(path))?;
            continue;
        }
        let list: Contents = serde_json::from_reader((&mut entry).take(MAX_CONTENTS_BYTES))
            .map_err(|_| damaged_error(path))?;
        if list.format != FORMAT {
            return refuse(format!(
                "backup {} has format {}, but this software reads {FORMAT}: use the version that made it ({})",
                path.display(),
                list.format,
                list.software
            ));
        }
        contents = Some(list);
    }
    contents.ok_or_else(|| damaged_error(path))
}

fn damaged_error(path: &Path) -> ArchiveError {
    ArchiveError::Refused(format!(
        "{} is damaged or not a backup; use another backup",
        path.display()
    ))
}

fn write(path: &Path, contents: &Contents, files: &[(&str, &Path)]) -> io::Result<()> {
    let mut tar = tar::Builder::new(io::BufWriter::with_capacity(
        COPY_BUFFER,
        create_new(path, tributary_files::PRIVATE)?,
    ));
    let list = serde_json::to_vec_pretty(contents)?;
    let mut append = |name: &str, bytes: u64, from: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes);
        header.set_mode(0o600);
        header.set_mtime(u64::try_from(contents.made_at).unwrap_or(0));
        tar.append_data(&mut header, name, from)
    };
    append(CONTENTS_FILE, list.len() as u64, &mut list.as_slice())?;
    for (name, path) in files {
        let file = File::open(path)?;
        append(name, file.metadata()?.len(), &mut io::BufReader::with_capacity(COPY_BUFFER, file))?;
    }
    let mut file = tar.into_inner()?;
    file.flush()?;
    file.get_ref().sync_all()
}

fn digest_file(path: &Path) -> Result<FileDigest, ArchiveError> {
    let digest = File::open(path).and_then(digest_stream);
    digest.map_err(io_context(|| format!("reading {}", path.display())))
}

/// Computes the length and hash of a stream, one chunk at a time.
fn digest_stream(mut from: impl Read) -> io::Result<FileDigest> {
    let (mut context, mut bytes) = (Context::new(&SHA256), 0_u64);
    let mut piece = Zeroizing::new(vec![0; 1 << 16]);
    loop {
        let length = from.read(&mut piece)?;
        if length == 0 {
            return Ok(FileDigest { bytes, sha256: hex::encode(context.finish()) });
        }
        bytes += length as u64;
        context.update(piece.get(..length).unwrap_or_default());
    }
}

fn refuse<T>(why: String) -> Result<T, ArchiveError> {
    Err(ArchiveError::Refused(why))
}

fn io_context(what: impl FnOnce() -> String) -> impl FnOnce(io::Error) -> ArchiveError {
    move |problem| ArchiveError::Io { operation: what(), problem }
}
