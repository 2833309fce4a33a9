//! A child process whose output goes to a log file, and which is killed on drop.

use std::fs::{self, OpenOptions};
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::{describe, log_tail};
use crate::interrupt;

/// Number of log lines included in an error.
const LOG_TAIL_LINES: usize = 15;

/// Polling intervals when waiting for an exit and for a condition, respectively.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(20)];

/// A running process.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    /// Length of the log when the process started.
    log_offset: u64,
}

impl Process {
    /// Starts a command and appends its output to `log`. `name` identifies it in errors.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Result<Self> {
        Self::start(name, command, log, None)
    }

    /// Like [`Process::spawn`], but can redirect standard output.
    fn start(name: &str, command: &mut Command, log: &Path, out: Option<Stdio>) -> Result<Self> {
        interrupt::check()?;
        let open = || -> io::Result<_> {
            let file = OpenOptions::new().create(true).append(true).open(log)?;
            Ok((file.metadata()?.len(), file.try_clone()?, file))
        };
        let (log_offset, stdout_file, file) =
            open().with_context(|| format!("cannot write {}", log.display()))?;
        // Ctrl-C reaches the whole process group. A separate group lets this program stop its children in order.
        if interrupt::is_installed() {
            command.process_group(0);
        }
        command.stdin(Stdio::null()).stdout(out.unwrap_or_else(|| stdout_file.into())).stderr(file);
        let child =
            command.spawn().with_context(|| format!("cannot start `{}`", describe(command)))?;
        Ok(Self { name: name.to_owned(), child, log: log.to_owned(), log_offset })
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the log output since the process started.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        let new_bytes = bytes.get(self.log_offset as usize..).unwrap_or_default();
        String::from_utf8_lossy(new_bytes).into_owned()
    }

    /// Returns the exit status, or `None` if the process is running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        // `try_wait` does not fail, because no other code reaps this child.
        self.child.try_wait().unwrap_or_default()
    }

    /// Checks that the process is still running.
    ///
    /// # Errors
    /// If it has exited. The error includes the end of its log.
    pub fn expect_running(&mut self) -> Result<()> {
        match self.exit_status() {
            None => Ok(()),
            Some(status) => Err(self.failure(&format!("ended too early ({status})"))),
        }
    }

    /// Waits until `condition` holds. In the error, `what` completes the sentence "it did not ...".
    ///
    /// # Errors
    /// If the timeout expires or the process exits first.
    pub fn wait_until(
        &mut self,
        what: &str,
        timeout: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<()> {
        let start = Instant::now();
        while !condition(self) {
            self.expect_running()?;
            if start.elapsed() >= timeout {
                return Err(self.failure(&format!("did not {what} within {} s", timeout.as_secs())));
            }
            interrupt::sleep(POLL_INTERVALS[1])?;
        }
        Ok(())
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.exit_status() {
                return Ok(status);
            }
            if start.elapsed() >= timeout {
                return Err(self.failure(&format!("did not end within {} s", timeout.as_secs())));
            }
            interrupt::sleep(POLL_INTERVALS[0])?;
        }
    }

    /// Sends a signal to the process.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.expect_running()?;
        let id = i32::try_from(self.id()).context("process id out of range")?;
        kill(Pid::from_raw(id), signal)
            .with_context(|| format!("cannot send {signal} to {}", self.name))
    }

    /// Kills the process with SIGKILL, so that it cannot clean up.
    ///
    /// # Errors
    /// If it had ended by itself before.
    pub fn kill(mut self) -> Result<()> {
        self.signal(Signal::SIGKILL)?;
        self.child.wait().with_context(|| format!("cannot wait for {}", self.name)).map(drop)
    }

    /// Waits for a clean exit after the caller has sent SIGTERM.
    ///
    /// # Errors
    /// If the timeout expires or the exit code is not 0.
    pub fn expect_clean_exit(mut self, timeout: Duration) -> Result<()> {
        let status = self.wait(timeout)?;
        if status.success() {
            return Ok(());
        }
        Err(self.failure(&format!("did not exit cleanly after SIGTERM ({status})")))
    }

    /// Builds an error whose message is the process's name followed by `what`, with the end of its log.
    pub fn failure(&self, what: &str) -> anyhow::Error {
        anyhow!("{} {what}. The end of its log, {}", self.name, log_tail(&self.log, LOG_TAIL_LINES))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Ignore failures: the process has already exited or cannot be killed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The exit status and output of a finished command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit status.
    pub status: ExitStatus,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
    process: Process,
}

/// Runs a command to its end. Its standard error is appended to `log`.
///
/// # Errors
/// If it cannot start, or does not end in time.
pub fn run(command: &mut Command, log: &Path, timeout: Duration) -> Result<CommandOutput> {
    let mut process = Process::start(&describe(command), command, log, Some(Stdio::piped()))?;
    let mut pipe = process.child.stdout.take().context("no pipe to the command")?;
    let reader = thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).map(|_| bytes)
    });
    let status = process.wait(timeout)?;
    let bytes = reader
        .join()
        .map_err(|_| anyhow!("the thread that reads the command's output panicked"))??;
    let stdout = String::from_utf8_lossy(&bytes).into_owned();
    Ok(CommandOutput { status, stdout, stderr: process.log(), process })
}

/// Runs a command without a timeout and returns its standard output. Standard error is appended to `log`.
///
/// # Errors
/// If the command fails. The error includes the end of `log`.
pub fn call(command: &mut Command, log: &Path) -> Result<String> {
    let output = run(command, log, Duration::MAX)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(output.process.failure(&format!("failed ({})", output.status)))
}

/// Returns the command lines of this machine's running processes that contain the path `folder`, to detect leftover
/// processes. The list is empty on systems other than Linux.
pub fn processes_mentioning(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let lines = entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
    let lines = lines.map(|line| String::from_utf8_lossy(&line).replace('\0', " "));
    lines.filter(|line| line.contains(&*folder.to_string_lossy())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    /// Starts a process that runs `action` on SIGTERM, and waits until its handler is installed.
    fn spawn_with_sigterm_action(log: &Path, action: &str) -> Process {
        let script = format!("trap '{action}' TERM; echo ready; while :; do sleep 0.02; done");
        let mut process = Process::spawn("child", &mut shell(&script), log).unwrap();
        process
            .wait_until("report readiness", TIMEOUT, |process| process.log().contains("ready"))
            .unwrap();
        process
    }

    fn process_exists(id: u32) -> bool {
        kill(Pid::from_raw(id as i32), None).is_ok()
    }

    #[test]
    fn unclean_exit_error_names_the_process_and_quotes_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        // Each case is (shell code that runs on SIGTERM, timeout, expected text in the error). An empty action ignores
        // the signal.
        for (action, timeout, expected) in [
            ("exit 0", TIMEOUT, None),
            ("echo disk full; exit 7", TIMEOUT, Some("disk full")),
            ("", Duration::from_millis(200), Some("did not end")),
        ] {
            let mut process = spawn_with_sigterm_action(&log, action);
            let id = process.id();
            process.signal(Signal::SIGTERM).unwrap();
            let error = process.expect_clean_exit(timeout).err().map(|error| error.to_string());
            assert_eq!(error.is_some(), expected.is_some(), "{error:?}");
            let error_mentions =
                |words: &str| error.is_some_and(|e| e.contains(words) && e.contains("child"));
            assert!(expected.is_none_or(error_mentions), "{expected:?}");
            assert!(!process_exists(id), "the process is still running");
        }
    }

    #[test]
    fn dropping_and_killing_leave_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let stop_methods: [fn(Process); 2] = [drop, |process| process.kill().unwrap()];
        for stop in stop_methods {
            let process = spawn_with_sigterm_action(&dir.path().join("log"), "");
            let id = process.id();
            assert!(process_exists(id));
            stop(process);
            assert!(!process_exists(id));
        }
    }

    #[test]
    fn wait_until_fails_if_the_process_exits() {
        let dir = tempfile::tempdir().unwrap();
        let mut command = shell("echo no certificate >&2; exit 2");
        let mut process = Process::spawn("child", &mut command, &dir.path().join("log")).unwrap();
        let error = process.wait_until("listen", TIMEOUT, |_| false).unwrap_err().to_string();
        assert!(error.contains("ended too early") && error.contains("no certificate"), "{error}");
        assert!(process.kill().is_err(), "killing a process that has already exited must fail");
    }

    #[test]
    fn commands_return_stdout_or_an_error_with_stderr() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        assert_eq!(call(&mut shell("echo note >&2; echo token-1"), &log).unwrap(), "token-1\n");
        let output = run(&mut shell("echo port in use >&2; exit 1"), &log, TIMEOUT).unwrap();
        assert_eq!((output.status.code(), output.stderr.as_str()), (Some(1), "port in use\n"));
        let error = call(&mut shell("echo disk full >&2; exit 1"), &log).unwrap_err().to_string();
        assert!(error.contains("disk full") && error.contains("sh -c"), "{error}");
        let slow = run(&mut shell("exec sleep 600"), &log, Duration::from_millis(100));
        assert!(slow.unwrap_err().to_string().contains("did not end within"));
    }
}
