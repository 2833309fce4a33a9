//! The parts common to the aggregator and node wrappers: a program, a data directory and log files.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::process::{Process, call};

/// A daemon controlled through its command line.
#[derive(Debug)]
pub struct Daemon {
    /// The name used in error messages.
    name: String,
    program: PathBuf,
    /// The command-line option that passes `dir`: `--data-dir` or `--identity`.
    option: &'static str,
    dir: PathBuf,
    log: PathBuf,
}

impl Daemon {
    /// Creates a wrapper. In `logs`, the service writes to `{log_name}.log` and other commands to `{log_name}-cli.log`.
    pub(crate) fn new(
        name: &str,
        program: &Path,
        dir: PathBuf,
        logs: &Path,
        log_name: &str,
    ) -> Self {
        let log = logs.join(format!("{log_name}.log"));
        let (name, program) = (name.to_owned(), program.to_owned());
        Self { name, program, option: "--data-dir", dir, log }
    }

    /// Returns a wrapper for the same program as a remote client, with an identity in `dir` instead of a data
    /// directory.
    pub(crate) fn with_identity(&self, name: &str, dir: PathBuf, log_name: &str) -> Self {
        let (program, log) =
            (self.program.clone(), self.log.with_file_name(format!("{log_name}.log")));
        Self { name: name.to_owned(), program, option: "--identity", dir, log }
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Builds a command that operates on the data directory.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(args).arg(self.option).arg(&self.dir);
        // Unset these variables, because they may point to the data directories of the user's own daemons.
        command.env_remove("TRIBUTARY_AGGREGATOR_DIR").env_remove("TRIBUTARY_NODE_DIR");
        // The log is text, even if this program writes events.
        command.env_remove("TRIBUTARY_EVENTS");
        command
    }

    /// Runs a command on the data directory; returns what it wrote to standard output.
    ///
    /// # Errors
    /// If the command fails. The error includes the end of its log.
    pub fn call(&self, args: &[&str]) -> Result<String> {
        self.call_logged(&mut self.command(args))
    }

    /// Like [`Daemon::call`], but returns only the last non-empty line, where commands print the identifier, token or
    /// link that they created.
    pub fn call_for_id(&self, args: &[&str]) -> Result<String> {
        let output = self.call(args)?;
        let line = output.lines().rev().map(str::trim).find(|line| !line.is_empty());
        line.map(str::to_owned)
            .with_context(|| format!("`{}` printed no identifier", args.join(" ")))
    }

    /// Like [`Daemon::call`], but adds `--json` and parses the output.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let output = self.call(&[args, &["--json"]].concat())?;
        serde_json::from_str(&output).with_context(|| format!("invalid JSON: {}", output.trim()))
    }

    /// Runs the program without appending `--data-dir` or `--identity`, and returns its standard output.
    pub(crate) fn call_without_dir(&self, args: &[&str]) -> Result<String> {
        self.call_logged(Command::new(&self.program).args(args))
    }

    /// Starts a long-running command without waiting until it is ready.
    pub fn start(&self, command: &mut Command) -> Result<Process> {
        Process::spawn(&self.name, command, &self.log)
    }

    /// Starts an additional long-running command with its own log.
    pub(crate) fn start_auxiliary(&self, label: &str, args: &[&str]) -> Result<Process> {
        let log = self.auxiliary_log_path(label);
        Process::spawn(&format!("the {label} of {}", self.name), &mut self.command(args), &log)
    }

    /// Returns the path of an additional log next to the daemon's.
    fn auxiliary_log_path(&self, label: &str) -> PathBuf {
        let log_name = self.log.file_stem().unwrap_or_default().to_string_lossy();
        self.log.with_file_name(format!("{log_name}-{label}.log"))
    }

    fn call_logged(&self, command: &mut Command) -> Result<String> {
        call(command, &self.auxiliary_log_path("cli"))
    }
}

/// Writes a file that only this user can read.
///
/// # Errors
/// If it cannot be written.
pub(crate) fn write_secret(path: &Path, text: &str) -> Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Applies `(from, to)` text replacements to a configuration file.
///
/// # Errors
/// If a `from` text does not occur in the file, or the file cannot be read or written.
pub fn edit_config(path: &Path, changes: &[(&str, &str)]) -> Result<()> {
    let error_context = || format!("configuring {}", path.display());
    let mut text = fs::read_to_string(path).with_context(error_context)?;
    for (from, to) in changes {
        ensure!(text.contains(from), "{} has no {from:?} to change", path.display());
        text = text.replace(from, to);
    }
    fs::write(path, text).with_context(error_context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_changed_as_a_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.toml");
        fs::write(&path, "a = 1\nb = 2\n").unwrap();
        let error =
            edit_config(&path, &[("a = 1", "a = 3"), ("c = ", "")]).unwrap_err().to_string();
        assert!(error.contains("no \"c = \" to change"), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), "a = 1\nb = 2\n");
        edit_config(&path, &[("a = 1", "a = 3"), ("b = 2", "b = 4")]).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "a = 3\nb = 4\n");
    }
}
