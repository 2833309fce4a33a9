//! Manages a trainer process: starts it on demand, sends it calls, and restarts it once if it dies during a call.
//!
//! The child receives a socket, public files and a few environment variables, but none of this process's secrets. This
//! module is independent of the contents of calls.

use std::io::{self, ErrorKind};
use std::num::NonZeroUsize;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use crate::compute::{Compute, Device, Precision, has_cuda};

use super::call::{Start, StartReply, VERSION};
use super::confinement::Confinement;
use super::find::{self, Libtorch};
use super::frame;
use super::queue::Queue;

/// Environment variables that the trainer inherits from this process, if they are set.
const INHERITED_VARIABLES: [&str; 7] = [
    "CUDA_DEVICE_ORDER",
    "CUDA_VISIBLE_DEVICES",
    "HOME",
    "LANG",
    "NVIDIA_VISIBLE_DEVICES",
    "TMPDIR",
    "TZ",
];

/// Number of failed calls after which all further calls to the same process of the pool are refused. The count survives
/// restarts of that process.
const MAX_FAILED_CALLS: u32 = 2;

/// The failure count is reset after more than this many consecutive successful calls. This value exceeds the number of
/// calls in one attempt of a round.
const FAILURE_RESET_CALLS: u32 = 1000;

/// Time limit for the program to load libtorch and run its warm-up step.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Startup time limit for the transformers trainer, which imports thousands of Python files, often from a network file
/// system.
const PYTHON_START_TIMEOUT: Duration = Duration::from_secs(600);

/// Time limit for a killed program to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Selects one of the two trainer programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Library {
    /// [`find::PROGRAM`].
    Libtorch,
    /// [`find::TRANSFORMERS_PROGRAM`].
    Transformers {
        /// Index of the visible GPU that the trainer uses, if there is a GPU.
        gpu: usize,
    },
}

/// The launch settings of a trainer program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// The trainer program to start.
    pub library: Library,
    /// The executable's path; `None` for the one next to the current executable.
    pub path: Option<PathBuf>,
    /// The compute resources that the program may use.
    pub compute: Compute,
    /// The folder of base models.
    pub assets: Option<PathBuf>,
    /// Maximum time to wait for the trainer's next response or progress report.
    pub timeout: Duration,
}

impl Program {
    /// Returns whether the trainer's executable exists.
    pub fn is_installed(&self) -> bool {
        self.find().is_ok()
    }

    fn find(&self) -> Result<PathBuf, String> {
        match self.library {
            Library::Libtorch => find::program(self.path.as_deref()),
            Library::Transformers { .. } => find::transformers_program(self.path.as_deref()),
        }
    }
}

/// The status that a trainer program reports at startup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrainerStatus {
    /// A description of the compute device.
    pub device: String,
    /// A description of the sandbox restrictions in effect.
    pub sandbox: String,
    /// Number of GPUs that the transformers trainer can use.
    pub gpus: usize,
}

impl TrainerStatus {
    /// Returns what the trainer can do because a part of its sandbox is missing, or `None` if it is fully confined.
    /// Both trainer programs, also those of earlier releases, describe a restriction in these words.
    #[must_use]
    pub fn sandbox_gap(&self) -> Option<&'static str> {
        if !self.sandbox.contains("file access limited to") {
            Some("it can read this node's keys and files, because Landlock is not available")
        } else if !self.sandbox.contains("no network, no other programs") {
            Some("it can use the network and start programs, because seccomp is not available")
        } else {
            None
        }
    }
}

/// A pool of processes that all run the same trainer program. The default pool size is one. Each process serves one
/// call at a time.
#[derive(Debug)]
pub struct ProcessPool {
    program: Program,
    first: Mutex<State>,
    /// The processes other than `first`.
    others: Vec<Mutex<State>>,
    /// Calls that wait for an idle process.
    queue: Queue,
}

#[derive(Debug, Default)]
struct State {
    connection: Option<Connection>,
    /// The number of failed calls, and the reason for the last failure.
    failures: (u32, String),
    /// Number of successful calls since the last failure.
    successes: u32,
}

#[derive(Debug)]
struct Connection {
    /// The child process. It is `None` in tests, where a thread serves the socket.
    child: Option<Child>,
    stream: UnixStream,
    /// The trainer process exits when this socket closes, so it never outlives its parent.
    _liveness: Option<UnixStream>,
    info: TrainerStatus,
}

impl ProcessPool {
    /// Creates a pool of one process, which starts with the first call.
    pub fn new(program: Program) -> Self {
        Self { program, first: Mutex::default(), others: Vec::new(), queue: Queue::default() }
    }

    /// Allows up to `count` processes, to serve that many threads concurrently.
    #[must_use]
    pub fn with_max_processes(self, count: NonZeroUsize) -> Self {
        Self { others: (1..count.get()).map(|_| Mutex::default()).collect(), ..self }
    }

    /// Uses a connected socket instead of starting a process.
    #[cfg(test)]
    pub(super) fn connected(stream: UnixStream) -> Self {
        let program = Program {
            library: Library::Libtorch,
            path: Some("/no/such/program".into()),
            compute: Compute::default(),
            assets: None,
            timeout: Duration::from_secs(60),
        };
        let info = TrainerStatus::default();
        let connection = Some(Connection { child: None, stream, _liveness: None, info });
        let first = Mutex::new(State { connection, failures: Default::default(), successes: 0 });
        Self { first, ..Self::new(program) }
    }

    /// Starts the program if necessary, and returns its reported status.
    ///
    /// # Errors
    /// The program cannot start. The message gives the remedy.
    pub fn ensure_running(&self) -> Result<TrainerStatus, String> {
        Ok(self.lock_idle().connect(&self.program)?.info.clone())
    }

    /// Performs a call, and retries once if the process dies. `exchange` sends the request and reads the response; it
    /// receives the process's socket and an optional override of the thread count. Calls are self-contained, so a retry
    /// is safe.
    pub(super) fn call<T>(
        &self,
        exchange: impl Fn(&mut UnixStream, Option<NonZeroUsize>) -> io::Result<T>,
    ) -> Result<T, String> {
        let _permit = self.queue.enter(1 + self.others.len());
        let mut state = self.lock_idle();
        if state.failures.0 >= MAX_FAILED_CALLS {
            let reason = &state.failures.1;
            return Err(format!(
                "{reason}. This happened {MAX_FAILED_CALLS} times: this node has stopped training the job"
            ));
        }
        let threads = super::thread_override();
        let mut may_retry = true;
        loop {
            let connection = state.connect(&self.program)?;
            let error = match exchange(&mut connection.stream, threads) {
                Ok(answer) => {
                    state.successes = state.successes.saturating_add(1);
                    if state.successes > FAILURE_RESET_CALLS {
                        state.failures.0 = 0;
                    }
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let hung = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
            let status = state.connection.take().and_then(Connection::terminate);
            let reason = if hung {
                format!("did not respond within {} s", self.program.timeout.as_secs())
            } else {
                describe_failure(status, &error)
            };
            if may_retry && !hung {
                may_retry = false;
                continue;
            }
            let reason = format!("the trainer program {reason}");
            (state.failures, state.successes) = ((state.failures.0 + 1, reason.clone()), 0);
            return Err(reason);
        }
    }

    /// Returns the first process's ID, if it is running.
    pub fn id(&self) -> Option<u32> {
        let state = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        state.connection.as_ref().and_then(|connection| connection.child.as_ref()).map(Child::id)
    }

    /// Locks an idle process, or waits for the pool's first process (`self.first`) if all are busy.
    fn lock_idle(&self) -> MutexGuard<'_, State> {
        let all = std::iter::once(&self.first).chain(&self.others);
        let free = all.filter_map(|state| match state.try_lock() {
            Ok(state) => Some(state),
            Err(TryLockError::Poisoned(state)) => Some(state.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        });
        { free }.next().unwrap_or_else(|| self.first.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl State {
    fn connect(&mut self, program: &Program) -> Result<&mut Connection, String> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::start(program)?,
        };
        Ok(self.connection.insert(connection))
    }
}

impl Connection {
    fn start(program: &Program) -> Result<Self, String> {
        let path = program.find()?;
        let (libtorch, gpu, start_timeout) = match program.library {
            Library::Libtorch => (Libtorch::locate(&path), 0, START_TIMEOUT.min(program.timeout)),
            // PyTorch finds its own libraries.
            Library::Transformers { gpu } => (None, gpu, PYTHON_START_TIMEOUT),
        };
        let failed = |error: io::Error| format!("cannot start {}: {error}", path.display());
        let (mut stream, child_stream) = UnixStream::pair().map_err(failed)?;
        let (liveness, child_liveness) = UnixStream::pair().map_err(failed)?;
        let mut command = command(&path, &program.compute, libtorch.as_ref());
        if program.library != Library::Libtorch {
            // Pass on `LD_LIBRARY_PATH`, where Kubernetes device plugins list the GPU driver's folder.
            command.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
        }
        command
            .stdin(OwnedFd::from(child_stream))
            .stdout(OwnedFd::from(child_liveness))
            .stderr(Stdio::inherit());
        let child = command.spawn().map_err(failed)?;
        // `command` still holds the child's socket ends. While they are open, the child's exit cannot be detected.
        drop(command);
        let (compute, assets) = (program.compute, program.assets.clone());
        let confinement = Confinement::new(has_cuda(compute.device));
        let start = Start { version: VERSION, compute, assets, confinement, gpu };
        let set_timeouts = |stream: &UnixStream, time| {
            stream.set_read_timeout(Some(time)).and_then(|()| stream.set_write_timeout(Some(time)))
        };
        let answer = set_timeouts(&stream, start_timeout)
            .and_then(|()| frame::write(&mut stream, &start, &[]))
            .and_then(|()| frame::read::<StartReply>(&mut stream))
            .and_then(|answer| answer.ok_or_else(|| ErrorKind::UnexpectedEof.into()))
            .and_then(|answer| set_timeouts(&stream, program.timeout).map(|()| answer));
        let info = TrainerStatus::default();
        let connection = Self { child: Some(child), stream, _liveness: Some(liveness), info };
        match answer {
            Ok(StartReply::Ready { device, sandbox, gpus }) => {
                Ok(Self { info: TrainerStatus { device, sandbox, gpus }, ..connection })
            }
            Ok(StartReply::Failed(problem)) => {
                connection.terminate();
                Err(format!("{}: {problem}", path.display()))
            }
            Err(error) => {
                let status = connection.terminate();
                // The dynamic linker exits with 127 when a library is missing.
                Err(match status.and_then(|status| status.code()) {
                    Some(127) if program.library == Library::Libtorch => {
                        find::missing_libtorch_message(libtorch.as_ref())
                    }
                    _ => format!("{} {}", path.display(), describe_failure(status, &error)),
                })
            }
        }
    }

    /// Kills the process and returns its exit status. A process that was already exiting keeps its own status. If the
    /// process has not exited within `EXIT_TIMEOUT`, returns `None` and lets a background thread reap it.
    fn terminate(mut self) -> Option<ExitStatus> {
        let mut child = self.child.take()?;
        let _ = child.kill();
        let killed = Instant::now();
        while killed.elapsed() < EXIT_TIMEOUT {
            match child.try_wait() {
                Ok(None) => std::thread::sleep(Duration::from_millis(2)),
                ended => return ended.ok().flatten(),
            }
        }
        std::thread::spawn(move || child.wait());
        None
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.connection.take().map(Connection::terminate);
    }
}

/// Replaces this process with the trainer program, in the environment that [`ProcessPool`] would give it.
/// `tributary trainer` uses this to provide a trainer to a caller on another machine. Standard input and output must be
/// the program's sockets. Returns only on failure, with the error message.
pub fn exec_trainer(compute: &Compute) -> String {
    let path = match find::program(None) {
        Ok(path) => path,
        Err(problem) => return problem,
    };
    let error = command(&path, compute, Libtorch::locate(&path).as_ref()).exec();
    format!("cannot start {}: {error}", path.display())
}

/// Builds the command with a cleared environment, so that no password or key is inherited.
fn command(path: &Path, compute: &Compute, libtorch: Option<&Libtorch>) -> Command {
    let mut command = Command::new(path);
    command.env_clear().env("OMP_NUM_THREADS", "1");
    // By default, glibc returns a microbatch's memory to the system, and takes a page fault for each page of the next one.
    command.env("MALLOC_MMAP_THRESHOLD_", "33554432").env("MALLOC_TRIM_THRESHOLD_", "134217728");
    for name in INHERITED_VARIABLES {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
    if compute.precision == Precision::Full {
        // Otherwise NVIDIA's libraries may use TF32, with a 10-bit mantissa, for f32 products.
        command.env("NVIDIA_TF32_OVERRIDE", "0");
    }
    if let Some(libtorch) = libtorch {
        command.env("LD_LIBRARY_PATH", &libtorch.folder);
        // The program references no symbol of the CUDA library, so that library must be preloaded.
        if let Some(cuda) = libtorch.cuda.as_ref().filter(|_| compute.device != Device::Cpu) {
            command.env("LD_PRELOAD", cuda);
        }
    }
    command
}

/// Describes a process failure as a phrase that follows the program's name. The exit status is used only if the process
/// closed the socket, because otherwise the status only shows that `Connection::terminate` killed the process.
fn describe_failure(status: Option<ExitStatus>, error: &io::Error) -> String {
    use ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
    match error.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => {}
        TimedOut | WouldBlock => return "did not respond in time".into(),
        _ => return format!("sent an invalid response: {error}"),
    }
    match status.map(|status| (status.signal(), status.code())) {
        Some((Some(9), _)) => {
            "was killed, most likely because memory ran out: lower `microbatch` or `precision` in \
             node.toml, or give this machine more memory"
                .into()
        }
        Some((Some(6), _)) => {
            "aborted (signal 6), as it does when memory allocation fails: lower `microbatch` in node.toml or the \
             job, or give this machine more memory"
                .into()
        }
        Some((Some(signal), _)) => format!("was terminated by signal {signal}"),
        Some((_, Some(code))) => format!("exited with status {code}"),
        _ => format!("disconnected: {error}"),
    }
}
