//! Keeps work that may hang from blocking the daemon, by running it on a detached thread or in a child process with a
//! timeout.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Interval between checks of whether a child process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One lock for each `name` passed to `run_on_thread`, held while work with that name runs. A thread can outlive the
/// task that started it, so a later task must wait for that thread.
static LOCKS_BY_NAME: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> =
    Mutex::new(BTreeMap::new());

/// Runs `work` on a detached thread, after earlier work with the same name has finished.
///
/// # Errors
/// If the work fails or the thread cannot be started.
pub async fn run_on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let lock = {
        let mut locks = LOCKS_BY_NAME.lock().unwrap_or_else(PoisonError::into_inner);
        locks.entry(name.to_owned()).or_default().clone()
    };
    let guard = lock.lock_owned().await;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("detached".into()).spawn(move || {
        let result = work();
        drop(guard);
        // The receiver is gone if the daemon has stopped in the meantime.
        let _ = sender.send(result);
    });
    thread.map_err(|e| format!("the worker thread cannot be started: {e}"))?;
    receiver.await.unwrap_or_else(|_| Err("the worker thread ended without a result".into()))
}

/// Runs a program with `input` on standard input, and kills it after `timeout`. Its output is discarded.
///
/// # Errors
/// If the program cannot be started, times out or exits with a failure status.
pub fn run_program(
    command: &mut Command,
    input: Option<String>,
    timeout: Duration,
) -> Result<(), String> {
    let status = exit_status(command, input, timeout)?;
    if status.success() { Ok(()) } else { Err(format!("the program failed ({status})")) }
}

/// Like [`run_program`], but returns the exit status.
///
/// # Errors
/// If the program cannot be started, or does not end in time.
pub fn exit_status(
    command: &mut Command,
    input: Option<String>,
    timeout: Duration,
) -> Result<ExitStatus, String> {
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    command.stdin(stdin).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|e| format!("the program cannot be started: {e}"))?;
    let deadline = Instant::now() + timeout;
    // Write from another thread, because a full pipe blocks if the program does not read it.
    let input_writer = child.stdin.take().zip(input).map(|(mut pipe, input)| {
        std::thread::Builder::new().spawn(move || drop(pipe.write_all(input.as_bytes())))
    });
    let failure = loop {
        if let Some(Err(error)) = &input_writer {
            break Err(format!("cannot write to the program's standard input: {error}"));
        }
        match child.try_wait() {
            Ok(Some(status)) => return Ok(status),
            Ok(None) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            Ok(None) => break Err(format!("the program was killed after {} s", timeout.as_secs())),
            Err(error) => break Err(error.to_string()),
        }
    };
    // Kill and reap the child, so that no process is left behind.
    let _ = child.kill();
    let _ = child.wait();
    failure
}
