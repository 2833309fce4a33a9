//! A child process that a test starts. Its methods panic instead of returning errors.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;

/// A running daemon, which is killed when dropped.
#[derive(Debug)]
pub struct Process(pub(crate) tributary_launcher::Process);

impl Deref for Process {
    type Target = tributary_launcher::Process;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Process {
    /// Starts a command; everything it writes is appended to `log`.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Self {
        Self(tributary_launcher::Process::spawn(name, command, log).unwrap())
    }

    /// Waits until the log contains `words`.
    #[track_caller]
    pub fn wait_for_log(&mut self, words: &str, within: Duration) {
        let what = format!("say {words:?}");
        self.0.wait_until(&what, within, |process| process.log().contains(words)).unwrap();
    }

    /// Waits until the log contains `words` after the byte position `offset`, which is an earlier result of
    /// [`Self::log_len`].
    #[track_caller]
    pub fn wait_for_more_log(&mut self, offset: usize, words: &str, within: Duration) {
        let what = format!("say {words:?} once more");
        let has_words = |log: &str| log.get(offset..).is_some_and(|more| more.contains(words));
        self.0.wait_until(&what, within, |process| has_words(&process.log())).unwrap();
    }

    /// Returns the current length of the log in bytes.
    pub fn log_len(&self) -> usize {
        self.0.log().len()
    }

    /// Sends SIGTERM and returns the exit code, which is 0 after a clean shutdown.
    pub fn terminate(mut self, within: Duration) -> Option<i32> {
        // Ignore a failure to send the signal: the process has then already exited, and its exit code is still
        // available.
        let _ = self.0.signal(Signal::SIGTERM);
        self.0.wait(within).unwrap().code()
    }

    /// Suspends the process with SIGSTOP. Its connections stay open.
    pub fn freeze(&mut self) {
        self.0.signal(Signal::SIGSTOP).unwrap();
    }

    /// Returns the resident memory in KiB.
    pub fn resident_kib(&self) -> u64 {
        memory(&self.id().to_string(), "VmRSS:").expect("the process's status in /proc") / 1024
    }
}

/// Reads a memory figure of a process (a PID or `self`) from `/proc`, in bytes. `what` is `VmRSS:` for the resident
/// memory, or `VmHWM:` for its peak.
pub fn memory(process: &str, what: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(what))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Returns the CPU time of a process in seconds. It is the sum of fields 14 (`utime`) and 15 (`stime`) of
/// proc_pid_stat(5), which count ticks of 10 ms.
pub fn processor_time(process: &str) -> Option<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // Skip the process name, which is the only field that may contain spaces.
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
    fields.map(|ticks| Some(ticks.parse::<f64>().ok()? / 100.0)).sum()
}
