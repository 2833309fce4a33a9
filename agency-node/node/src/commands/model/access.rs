//! Checks that a command can read and write the user's files before it starts to compute.
//!
//! An installed node's commands run as the service's user, who usually cannot access the caller's folders.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use tempfile::NamedTempFile;
use tributary_process::{describe_account, streams};

use crate::commands::support::context::CommandContext;
use crate::datasets::records::Kind;
use crate::state::storage::DatasetRow;

/// The table that a command reads.
pub(super) enum Table {
    Named(PathBuf),
    /// A copy of standard input, which only this user can read. Some formats cannot be read as a stream.
    Piped(NamedTempFile),
}

impl Table {
    /// Returns the table that the user has `given`, or else the dataset's.
    pub(super) fn open(given: Option<&Path>, dataset: &DatasetRow) -> anyhow::Result<Self> {
        let registered = Path::new(&dataset.path);
        let path = given.unwrap_or(registered);
        if !streams::is_stream(path) {
            let remedy = "let that user read it, or name `-` and redirect the input";
            return check_readable(path, remedy).map(|()| Self::Named(path.to_owned()));
        }
        // The ending of the name may determine the format.
        let is_database = Kind::parse(&dataset.source.kind) == Ok(Kind::Postgres);
        let target = crate::datasets::location::resolve(registered);
        let named = if target.extension().is_some() { &target } else { registered };
        let name = named.file_name().filter(|_| !is_database);
        let suffix = format!("-{}", name.map_or("table.csv".into(), |name| name.to_string_lossy()));
        let copy = tempfile::Builder::new().prefix("standard-input-").suffix(&suffix).tempfile();
        let mut copy = copy.context("cannot create a temporary file")?;
        io::copy(&mut streams::open_input(path)?, &mut copy)
            .context("cannot copy standard input")?;
        Ok(Self::Piped(copy))
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Named(path) => path,
            Self::Piped(file) => file.path(),
        }
    }
}

/// Refuses to read the files of a withdrawn dataset, as the table that the user has `given`, as the default table of
/// `dataset`, or among the `others`.
pub(super) async fn check_not_withdrawn(
    context: &CommandContext,
    (given, dataset): (Option<&Path>, &DatasetRow),
    others: &[&Path],
) -> anyhow::Result<()> {
    let withdrawn = context.storage.withdrawn().await?;
    let paths: Vec<&Path> = given.into_iter().chain(others.iter().copied()).collect();
    for row in context.datasets.iter().filter(|row| withdrawn.contains_key(&row.name)) {
        let is_read = (given.is_none() && row.name == dataset.name) || has_files_among(row, &paths);
        ensure!(
            !is_read,
            "{} has been withdrawn, so {} is not read any more: name other data",
            row.name,
            row.path
        );
    }
    Ok(())
}

/// Whether one of `paths` is a dataset's file or folder, lies in it or contains it.
pub(super) fn has_files_among(dataset: &DatasetRow, paths: &[&Path]) -> bool {
    let resolve = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let registered = resolve(Path::new(&dataset.path));
    let mut paths = paths.iter().copied().map(resolve);
    paths.any(|path| path.starts_with(&registered) || registered.starts_with(&path))
}

/// Checks that a file or folder can be opened. `remedy` is the advice if this user lacks the permission.
pub(super) fn check_readable(path: &Path, remedy: &str) -> anyhow::Result<()> {
    File::open(path).map(drop).map_err(|error| explain(error, ("read", path), remedy))
}

/// Checks that a file can be replaced or created. `remedy` is the advice if this user lacks the permission.
pub(super) fn check_writable(path: &Path, remedy: &str) -> anyhow::Result<()> {
    let tried = if path.is_file() {
        File::options().append(true).open(path).map(drop)
    } else if path.exists() {
        // Opening a pipe to try it would end its reader.
        Ok(())
    } else {
        try_writing_below(path)
    };
    tried.map_err(|error| explain(error, ("write", path), remedy))
}

/// Checks that files can be created in a folder, which need not exist yet, or beside a file.
pub(super) fn check_writable_folder(path: &Path) -> anyhow::Result<()> {
    let remedy = "name a place where that user can write, such as /var/tmp";
    try_writing_below(path).map_err(|error| explain(error, ("write", path), remedy))
}

/// Tries to create a file in the nearest folder that exists, from `path` upwards.
fn try_writing_below(path: &Path) -> io::Result<()> {
    let folder = path.ancestors().find(|folder| folder.is_dir());
    tempfile::tempfile_in(folder.unwrap_or(Path::new("."))).map(drop)
}

fn explain(error: io::Error, (action, path): (&str, &Path), remedy: &str) -> anyhow::Error {
    let path = path.display();
    if error.kind() == ErrorKind::PermissionDenied {
        let account = describe_account();
        return anyhow!("this command runs as {account}, who cannot {action} {path}: {remedy}");
    }
    anyhow::Error::new(error).context(format!("cannot {action} {path}"))
}
