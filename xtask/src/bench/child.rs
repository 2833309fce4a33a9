//! Runs benchmark programs and cleans up their child processes.
//!
//! Each benchmark program has its own process group. Ctrl-C therefore reaches only xtask, which then terminates the
//! whole group: a benchmark's node processes, or Ray's workers, must not stay behind and slow down the next
//! measurement.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tributary_installer::files;

use crate::support::command::{describe, log_tail};
use crate::support::interrupt;

/// Lines of a log that an error shows.
const LOG_TAIL_LINES: usize = 15;
/// How long a benchmark program may take to exit after SIGTERM, before its process group gets SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// Runs a command to its end and returns its standard output. Output goes to `NAME.out` and
/// `NAME.log` (standard error) in `logs`; an error shows the end of the latter.
pub fn run(command: &mut Command, logs: &Path, name: &str, timeout: Duration) -> Result<String> {
    use std::os::unix::process::CommandExt;
    interrupt::check()?;
    let (out, log) = (logs.join(format!("{name}.out")), logs.join(format!("{name}.log")));
    let child = command
        .stdin(Stdio::null())
        .stdout(files::create(&out)?)
        .stderr(files::create(&log)?)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start `{}`", describe(command)))?;
    let mut group = Group { child };
    let deadline = Instant::now() + timeout;
    let failure_message = |why: &str| {
        format!(
            "`{}` {why}. The end of its log, {}",
            describe(command),
            log_tail(&log, LOG_TAIL_LINES)
        )
    };
    let status = loop {
        match group.child.try_wait().context("cannot wait for the benchmark process")? {
            Some(status) => break status,
            None if Instant::now() >= deadline => {
                drop(group);
                bail!(failure_message(&format!("was stopped after {} s", timeout.as_secs())));
            }
            None => interrupt::sleep(POLL)?,
        }
    };
    drop(group);
    if !status.success() {
        bail!(failure_message(&format!("failed ({status})")));
    }
    Ok(String::from_utf8_lossy(&files::read(&out)?).into_owned())
}

/// A process group, ended when dropped.
struct Group {
    child: Child,
}

impl Group {
    /// Signals all processes of the group. Returns `false` if none is left.
    fn signal(&self, signal: Signal) -> bool {
        i32::try_from(self.child.id()).is_ok_and(|id| killpg(Pid::from_raw(id), signal).is_ok())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let deadline = Instant::now() + GRACE;
        if self.signal(Signal::SIGTERM) {
            while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
                std::thread::sleep(POLL);
            }
            // Children may outlive the group leader. A failure to send the signal is ignored: either no process is
            // left, or the remaining ones cannot be killed.
            self.signal(Signal::SIGKILL);
        }
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const LONG_TIMEOUT: Duration = Duration::from_secs(20);

    fn shell(dir: &Path, script: &str, timeout: Duration) -> Result<String> {
        run(Command::new("sh").args(["-c", script]), dir, "cell", timeout)
    }

    /// Returns whether the process exits within five seconds. A zombie that init has yet to reap counts as exited.
    fn exits_soon(pid: i32) -> bool {
        let deadline = Instant::now() + Duration::from_secs(5);
        let state = || fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let gone = || {
            state().rsplit(')').next().is_none_or(|s| matches!(s.trim().get(..1), None | Some("Z")))
        };
        while !gone() && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
        gone()
    }

    #[test]
    fn output_comes_back_and_errors_show_the_log() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(shell(dir.path(), "echo talk >&2; echo yes", LONG_TIMEOUT).unwrap(), "yes\n");
        let error =
            shell(dir.path(), "echo no port >&2; exit 4", LONG_TIMEOUT).unwrap_err().to_string();
        assert!(error.contains("no port") && error.contains("exit status: 4"), "{error}");
        assert!(!error.contains("talk"), "{error}");
    }

    #[test]
    fn hung_program_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let script = "sleep 600 & echo $!; wait";
        let error = shell(dir.path(), script, Duration::from_millis(300)).unwrap_err().to_string();
        assert!(error.contains("was stopped after"), "{error}");
        let pid = fs::read_to_string(dir.path().join("cell.out")).unwrap();
        assert!(exits_soon(pid.trim().parse().unwrap()));
    }

    #[test]
    fn orphaned_child_processes_are_killed() {
        let dir = tempfile::tempdir().unwrap();
        let start = Instant::now();
        let pid = shell(dir.path(), "sleep 600 & echo $!", LONG_TIMEOUT).unwrap();
        assert!(start.elapsed() < LONG_TIMEOUT);
        assert!(exits_soon(pid.trim().parse().unwrap()));
    }
}
