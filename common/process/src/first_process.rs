//! The duties of process 1, which a program has when it is a container's command.
//!
//! Linux drops a signal to process 1 unless that process handles it, and makes it the parent of all orphans. The program
//! therefore starts itself again as an ordinary process, and only passes on signals and collects ended processes.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tributary_messages::error;

/// The signals that end a command, or that a daemon handles.
const FORWARDED: [Signal; 4] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGQUIT];

/// In process 1, runs this program as a child process, and returns its exit code. In any other process, returns `None`.
/// Call this function before starting a thread.
pub fn supervise_if_first_process() -> Option<ExitCode> {
    // Without /proc the program cannot find itself, and has to run as process 1.
    let program = (std::process::id() == 1).then(std::env::current_exe)?.ok()?;
    Some(supervise(Command::new(program)).map(ExitCode::from).unwrap_or_else(|error| {
        error!("failed", "cannot run the command below process 1: {error}").emit();
        ExitCode::FAILURE
    }))
}

fn supervise(mut command: Command) -> io::Result<u8> {
    let mut arguments = std::env::args_os();
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    let child = Pid::from_raw(command.spawn()?.id().cast_signed());
    // The signals are blocked only now, because a child process inherits the mask.
    let signals = SigSet::from_iter(FORWARDED.into_iter().chain([Signal::SIGCHLD]));
    signals.thread_block()?;
    let pending = SignalFd::new(&signals)?;
    loop {
        if let Some(code) = collect_ended(child)? {
            return Ok(code);
        }
        // A positive code marks a signal from the kernel. The terminal sends its Ctrl-C to the child too, and a daemon
        // would take a second one for a request to stop at once.
        if let Some(received) = pending.read_signal()?.filter(|received| received.ssi_code <= 0) {
            kill(child, Signal::try_from(received.ssi_signo.cast_signed())?)?;
        }
    }
}

/// Collects the processes that have ended. If `child` is among them, returns its exit code as a shell reports it.
fn collect_ended(child: Pid) -> io::Result<Option<u8>> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG))? {
            WaitStatus::StillAlive => return Ok(None),
            WaitStatus::Exited(pid, code) if pid == child => return Ok(Some(code as u8)),
            WaitStatus::Signaled(pid, signal, _) if pid == child => {
                return Ok(Some(128 + signal as u8));
            }
            _ => {}
        }
    }
}
