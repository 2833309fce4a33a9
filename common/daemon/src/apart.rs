//! Work that may hang, kept apart from a daemon: on a thread for which no runtime waits, or as another program.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How often a program is looked at.
const LOOK: Duration = Duration::from_millis(20);

/// Held while work of a name runs. Its thread outlives the task that has started it, and another task may follow.
static RUNS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());

/// Does work on a thread of its own, which ends with this process, once earlier work of the same name has ended.
///
/// # Errors
/// Those of the work, or that there is no thread for it.
pub async fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let turn = {
        let mut runs = RUNS.lock().unwrap_or_else(PoisonError::into_inner);
        runs.entry(name.to_owned()).or_default().clone()
    };
    let alone = turn.lock_owned().await;
    let (tell, ended) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("apart".into()).spawn(move || {
        let done = work();
        drop(alone);
        // Nobody hears it if the daemon stops meanwhile.
        let _ = tell.send(done);
    });
    thread.map_err(|e| format!("it cannot be started: {e}"))?;
    ended.await.unwrap_or_else(|_| Err("nobody knows how it ended".into()))
}

/// Runs a program to its end, but not longer than `patience`. It may read `input`; what it prints is not looked at.
///
/// # Errors
/// How it failed.
pub fn run(command: &mut Command, input: Option<String>, patience: Duration) -> Result<(), String> {
    let status = exit_status(command, input, patience)?;
    if status.success() { Ok(()) } else { Err(format!("it failed ({status})")) }
}

/// Like [`run`], for a caller that tells exit statuses apart.
///
/// # Errors
/// If the program cannot be started, or does not end in time.
pub fn exit_status(
    command: &mut Command,
    input: Option<String>,
    patience: Duration,
) -> Result<ExitStatus, String> {
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    command.stdin(stdin).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|e| format!("it cannot be started: {e}"))?;
    let end = Instant::now() + patience;
    // A program that reads nothing would block whoever fills the pipe.
    let fed = child.stdin.take().zip(input).map(|(mut pipe, input)| {
        std::thread::Builder::new().spawn(move || drop(pipe.write_all(input.as_bytes())))
    });
    let ended = loop {
        if let Some(Err(error)) = &fed {
            break Err(format!("it cannot be given its input: {error}"));
        }
        match child.try_wait() {
            Ok(Some(status)) => return Ok(status),
            Ok(None) if Instant::now() < end => std::thread::sleep(LOOK),
            Ok(None) => break Err(format!("it was ended after {} s", patience.as_secs())),
            Err(error) => break Err(error.to_string()),
        }
    };
    // Nothing of it stays behind.
    let _ = child.kill();
    let _ = child.wait();
    ended
}
