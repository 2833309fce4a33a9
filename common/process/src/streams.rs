//! Standard input and output in place of files, for which commands take the name `-`. A container without a shell has
//! no other way to receive or hand out a file.

use std::fmt;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;
use tributary_messages::say;
use zeroize::Zeroizing;

/// Whether standard output carries a file.
static IS_OUTPUT_TAKEN: AtomicBool = AtomicBool::new(false);

/// The place to which a command exports files: a path, or standard output, which gets them as a tar archive.
#[derive(Debug)]
pub struct Destination {
    path: PathBuf,
    /// The folder in which the files are collected, and standard output.
    archive: Option<(TempDir, File)>,
}

/// Whether a path stands for standard input or output.
pub fn is_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Opens a file, or standard input for `-`.
///
/// # Errors
/// If the file cannot be opened, or the command has already used standard input for something else.
pub fn open_input(path: &Path) -> io::Result<Box<dyn Read>> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    if !is_stream(path) {
        return Ok(Box::new(File::open(path)?));
    }
    if IS_TAKEN.swap(true, Ordering::Relaxed) {
        return Err(io::Error::other(
            "only one option can read standard input: name a file for the others",
        ));
    }
    Ok(Box::new(io::stdin()))
}

/// Reads a text that may be secret from a file, or from standard input for `-`. `content` says what the text is.
///
/// # Errors
/// As [`open_input`], or if the input is not UTF-8. The message names the content and its source.
pub fn read_input(path: &Path, content: &str) -> io::Result<Zeroizing<String>> {
    open_input(path).and_then(io::read_to_string).map(Zeroizing::new).map_err(|error| {
        let source = if is_stream(path) {
            format!("reading the {content}")
        } else {
            format!("{content} file {}", path.display())
        };
        io::Error::new(error.kind(), format!("{source}: {error}"))
    })
}

/// Returns standard output for a file's content. Whatever the process prints afterwards goes to standard error, so that
/// no message ends up in that file.
///
/// # Errors
/// From the operating system.
pub fn take_output() -> io::Result<File> {
    io::stdout().flush()?;
    let output = io::stdout().as_fd().try_clone_to_owned()?;
    nix::unistd::dup2_stdout(io::stderr())?;
    IS_OUTPUT_TAKEN.store(true, Ordering::Relaxed);
    Ok(output.into())
}

/// Prints what a command has done. After [`take_output`] it becomes a diagnostic, so that standard error stays valid as
/// a stream of JSON events.
pub fn report(text: impl fmt::Display) {
    if IS_OUTPUT_TAKEN.load(Ordering::Relaxed) {
        say!("{text}");
    } else {
        println!("{text}");
    }
}

impl Destination {
    /// Opens the destination `out`. For `-`, [`Self::path`] is an empty temporary folder, or the file `file_name` in it.
    ///
    /// # Errors
    /// If an archive would go to a terminal, or no temporary folder can be created.
    pub fn open(out: &Path, file_name: Option<&str>) -> io::Result<Self> {
        if !is_stream(out) {
            return Ok(Self { path: out.to_owned(), archive: None });
        }
        if io::stdout().is_terminal() {
            return Err(io::Error::other(
                "`--out -` writes a tar archive, which a terminal would garble: add `| tar -x` or `> FILE.tar`, and give \
                 the container no terminal",
            ));
        }
        let folder = tempfile::tempdir()?;
        let path =
            file_name.map_or_else(|| folder.path().to_owned(), |name| folder.path().join(name));
        Ok(Self { path, archive: Some((folder, take_output()?)) })
    }

    /// Returns the file or folder that the command writes.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the archive, if the destination is standard output.
    ///
    /// # Errors
    /// If the output is incomplete.
    pub fn finish(self) -> io::Result<()> {
        let Some((folder, output)) = self.archive else { return Ok(()) };
        write_archive(folder.path(), output).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("the archive on standard output is incomplete: {error}"),
            )
        })
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.archive {
            Some(_) => f.write_str("a tar archive on standard output"),
            None => self.path.display().fmt(f),
        }
    }
}

/// Archives the contents of a folder. The folder itself is no entry, because `tar` would give its owner and mode to the
/// folder into which the user unpacks.
fn write_archive(folder: &Path, output: File) -> io::Result<()> {
    let mut archive = tar::Builder::new(io::BufWriter::new(output));
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            archive.append_dir_all(entry.file_name(), entry.path())?;
        } else {
            archive.append_path_with_name(entry.path(), entry.file_name())?;
        }
    }
    archive.into_inner()?.flush()
}
