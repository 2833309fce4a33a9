//! Starts, monitors and stops the child processes of a run, which use this program's executable.
//!
//! Each child exits when the pipe on its standard input closes, so none is left running even if this process is killed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context as _, Result, bail};
use tributary_launcher::AGGREGATOR_ALLOCATOR;
use tributary_launcher::command::tail;

/// Lines of a failed process's standard error that are shown.
const TAIL_LINES: usize = 8;
/// Maximum number of failed processes whose standard error is shown.
const MAX_SHOWN_FAILURES: usize = 3;
/// Time to wait for further failures, because the first one observed may be a consequence of another process's failure.
const FAILURE_GRACE_PERIOD: std::time::Duration = std::time::Duration::from_millis(500);

/// Child processes, which are killed when this value is dropped.
pub struct Children {
    program: PathBuf,
    dir: PathBuf,
    processes: Vec<ChildProcess>,
}

/// The name and exit status of a failed process.
type Failure = (String, ExitStatus);

struct ChildProcess {
    name: String,
    child: Child,
    status: Option<ExitStatus>,
}

impl Children {
    /// Creates an empty set of processes for the run in `dir`.
    ///
    /// # Errors
    /// If this program cannot find its own file.
    pub fn new(dir: &Path) -> Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's executable")?;
        Ok(Self { program, dir: dir.to_owned(), processes: Vec::new() })
    }

    /// Starts a process of this program.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(&mut self, name: &str, arguments: &[String]) -> Result<()> {
        let file = |kind: &str| {
            let path = self.dir.join(format!("{name}.{kind}"));
            File::create(&path).with_context(|| format!("cannot create {}", path.display()))
        };
        let child = Command::new(&self.program)
            .envs((name == "aggregator").then_some(AGGREGATOR_ALLOCATOR))
            .args(arguments)
            .arg("--dir")
            .arg(&self.dir)
            .stdin(Stdio::piped())
            .stdout(file("out")?)
            .stderr(file("err")?)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        self.processes.push(ChildProcess { name: name.to_owned(), child, status: None });
        Ok(())
    }

    /// Returns whether any process is still running.
    ///
    /// # Errors
    /// If processes have failed. The error names them and includes the end of their standard error.
    pub fn poll_running(&mut self) -> Result<bool> {
        let first_failures = self.poll_failures()?;
        if first_failures.is_empty() {
            return Ok(self.processes.iter().any(|process| process.status.is_none()));
        }
        std::thread::sleep(FAILURE_GRACE_PERIOD);
        let later_failures: Vec<_> = self
            .poll_failures()?
            .into_iter()
            .filter(|failure| !first_failures.contains(failure))
            .collect();
        let mut text = format!("a process failed\n{}", self.format_failures(&first_failures));
        if !later_failures.is_empty() {
            text = format!("{text}\nlater failures\n{}", self.format_failures(&later_failures));
        }
        bail!(text)
    }

    /// Returns the standard output of a process.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn output(&self, name: &str) -> Result<String> {
        let path = self.dir.join(format!("{name}.out"));
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Returns the failed processes, likely causes first: processes killed by a signal before those that exited, and
    /// within each of these groups, nodes before the aggregator.
    fn poll_failures(&mut self) -> Result<Vec<Failure>> {
        let mut failed = Vec::new();
        for process in self.processes.iter_mut().rev() {
            if process.status.is_none() {
                process.status = process.child.try_wait().context("cannot poll a child process")?;
            }
            if let Some(status) = process.status.filter(|status| !status.success()) {
                failed.push((process.name.clone(), status));
            }
        }
        failed.sort_by_key(|(_, status)| status.code().is_some());
        Ok(failed)
    }

    /// Lists the failed processes, with the end of standard error for the first few.
    fn format_failures(&self, failed: &[Failure]) -> String {
        let mut text = String::new();
        for (position, (name, status)) in failed.iter().enumerate() {
            text += &format!("{name}: {status}\n");
            if position < MAX_SHOWN_FAILURES {
                let stderr = fs::read(self.dir.join(format!("{name}.err"))).unwrap_or_default();
                let stderr = String::from_utf8_lossy(&stderr);
                text += &tail(&stderr, TAIL_LINES);
                text.push('\n');
            }
        }
        text
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may already have exited.
            let _ = process.child.kill();
        }
        for process in &mut self.processes {
            let _ = process.child.wait();
        }
    }
}
