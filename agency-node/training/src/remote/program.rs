//! Manages a trainer process: starts it on demand, sends it calls, and restarts it once if it dies during a call.
//!
//! The child receives a socket, public files and environment variables, but none of a node's secrets. This
//! module is independent of the contents of calls.

use std::io::{self, ErrorKind};
use std::num::NonZeroUsize;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::compute::{Compute, Device};

use super::call::{Start, StartReply, VERSION};
use super::confinement::Confinement;
use super::environment::{self, command};
use super::find::{self, Libtorch};
use super::frame;
use super::private_paths::{PrivatePaths, Reach, protected_records};
use super::queue::Queue;
use super::runtime::{self, Runtime};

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

/// Time after which a node asks a program again that has failed to report its runtime.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Time limit for a killed program to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for passing on a killed program's last lines. Its own children may keep the pipe open.
const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

/// Selects a trainer program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Library {
    /// [`find::PROGRAM`].
    Libtorch,
    /// A program that forwards calls to libtorch trainers on other machines, which choose their own devices.
    Proxy,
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
    /// A node's data directory and any key outside it, which the sandbox never opens.
    pub secrets: Vec<PathBuf>,
    /// Maximum time to wait for the trainer's next response or progress report.
    pub timeout: Duration,
}

impl Program {
    /// Returns whether the trainer's executable exists.
    pub fn is_installed(&self) -> bool {
        self.find().is_ok()
    }

    /// Returns what the program reports about its PyTorch. Only the first call starts it, which can take seconds.
    ///
    /// # Errors
    /// The program is missing, or cannot train with the installed libraries.
    pub fn runtime(&self) -> Result<Runtime, String> {
        let mut runtime = self.ask()?;
        runtime.refusal.take().map_or(Ok(runtime), Err)
    }

    /// Returns the device on which the program computes. Only a proxy's remains [`Device::Auto`].
    pub fn device(&self) -> Device {
        match self.compute.device {
            Device::Auto if self.library == Library::Proxy => Device::Auto,
            Device::Auto if self.find_gpus().is_ok_and(|runtime| runtime.gpus > 0) => Device::Cuda,
            Device::Auto => Device::Cpu,
            chosen => chosen,
        }
    }

    /// Returns why the program finds no GPU, if it is to look for one.
    pub fn gpu_problem(&self) -> Option<String> {
        if self.compute.device == Device::Cpu {
            return None;
        }
        self.find_gpus().map_or_else(Some, |runtime| runtime.problem)
    }

    /// As [`Self::runtime`], but saves starting the libtorch trainer if it would have no library for GPUs.
    pub(crate) fn find_gpus(&self) -> Result<Runtime, String> {
        let path = self.find()?;
        let has_only_cpu = self.libtorch(&path).is_some_and(|found| found.gpu_library().is_none());
        if has_only_cpu && !find::may_load_other_libraries(&path) {
            return Ok(Runtime {
                problem: Some(Runtime::NO_GPU_SUPPORT.to_owned()),
                ..Runtime::default()
            });
        }
        self.runtime()
    }

    fn ask(&self) -> Result<Runtime, String> {
        if self.library == Library::Proxy {
            return Ok(Runtime::default());
        }
        let path = self.find()?;
        // A simulation keeps the device that it has announced.
        let retry_delay = (!environment::is_inherited()).then_some(RETRY_DELAY);
        let (program, executable) = (self.clone(), path.clone());
        runtime::ask(&path, self.compute.device, self.start_timeout(), retry_delay, move || {
            command(&executable, &program.compute, program.libtorch(&executable).as_ref())
        })
    }

    /// Locates libtorch, if the program at `path` is the libtorch trainer.
    fn libtorch(&self, path: &Path) -> Option<Libtorch> {
        if self.library != Library::Libtorch {
            return None;
        }
        // pip installs both trainers in one folder, and Python also finds a PyTorch from a cluster's module.
        Libtorch::locate(path, || {
            let (library, path) = (
                Library::Transformers { gpu: 0 },
                Some(path.with_file_name(find::TRANSFORMERS_PROGRAM)),
            );
            Self { library, path, ..self.clone() }.ask().ok()?.libtorch
        })
    }

    /// Returns the restrictions of the program at `path`, which follow from its runtime.
    pub(super) fn confinement(&self, path: &Path, device: Device) -> Confinement {
        let uses_gpu = device == Device::Cuda;
        let runtime = match self.library {
            // This trainer cannot start without its modules. A stored failure may be outdated, or concern only the GPU.
            Library::Transformers { .. } => self.runtime().or_else(|_| {
                let command = command(path, &self.compute, None);
                runtime::ask_again(path, device, self.start_timeout(), command)
            }),
            // On the CPU, the libtorch trainer has loaded all its libraries when it enters the sandbox.
            Library::Libtorch if !uses_gpu => Ok(Runtime::default()),
            Library::Libtorch | Library::Proxy => self.runtime(),
        };
        let (secrets, records) = (self.secrets.clone(), protected_records());
        let private = PrivatePaths::new(&secrets, &records);
        let is_simulation = environment::is_inherited();
        Confinement { is_simulation, secrets, records, ..Confinement::new(uses_gpu) }
            .opening(runtime.unwrap_or_default().readable_paths(), &private)
    }

    fn start_timeout(&self) -> Duration {
        match self.library {
            Library::Libtorch | Library::Proxy => START_TIMEOUT.min(self.timeout),
            Library::Transformers { .. } => PYTHON_START_TIMEOUT,
        }
    }

    fn find(&self) -> Result<PathBuf, String> {
        match self.library {
            Library::Libtorch | Library::Proxy => find::program(self.path.as_deref()),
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
    /// The device of the first start. Restarts keep it, because a job's trial covers only that device's batches.
    device: OnceLock<Device>,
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
    /// The thread that passes on the process's standard error, if the caller has asked for events.
    relay: Option<JoinHandle<()>>,
    info: TrainerStatus,
    reach: Reach,
}

impl ProcessPool {
    /// Creates a pool of one process, which starts with the first call.
    pub fn new(program: Program) -> Self {
        Self {
            program,
            device: OnceLock::new(),
            first: Mutex::default(),
            others: Vec::new(),
            queue: Queue::default(),
        }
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
            secrets: Vec::new(),
            timeout: Duration::from_secs(60),
        };
        let (info, reach) = Default::default();
        let connection =
            Some(Connection { child: None, stream, _liveness: None, relay: None, info, reach });
        let first = Mutex::new(State { connection, failures: Default::default(), successes: 0 });
        Self { first, ..Self::new(program) }
    }

    /// Starts the program if necessary, and returns its reported status.
    ///
    /// # Errors
    /// The program cannot start. The message gives the remedy.
    pub fn ensure_running(&self) -> Result<TrainerStatus, String> {
        Ok(self.lock_idle().connect(&self.program, self.device())?.info.clone())
    }

    /// Performs a call. `exchange` sends the request and reads the response; it receives the process's socket and an
    /// optional override of the thread count. Returns `None` if the process dies and the caller `may_retry`, which is safe
    /// because calls are self-contained.
    pub(super) fn call<T>(
        &self,
        may_retry: bool,
        exchange: impl FnOnce(&mut UnixStream, Option<NonZeroUsize>) -> io::Result<T>,
    ) -> Result<Option<T>, String> {
        let _permit = self.queue.enter(1 + self.others.len());
        let mut state = self.lock_idle();
        if state.failures.0 >= MAX_FAILED_CALLS {
            let reason = &state.failures.1;
            return Err(format!(
                "{reason}. This happened {MAX_FAILED_CALLS} times: this node has stopped training the job"
            ));
        }
        let threads = super::thread_override();
        let connection = state.connect(&self.program, self.device())?;
        let error = match exchange(&mut connection.stream, threads) {
            Ok(answer) => {
                state.successes = state.successes.saturating_add(1);
                if state.successes > FAILURE_RESET_CALLS {
                    state.failures.0 = 0;
                }
                return Ok(Some(answer));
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
            return Ok(None);
        }
        let reason = format!("the trainer program {reason}");
        (state.failures, state.successes) = ((state.failures.0 + 1, reason.clone()), 0);
        Err(reason)
    }

    /// Returns the first process's ID, if it is running.
    pub fn id(&self) -> Option<u32> {
        let state = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        state.connection.as_ref().and_then(|connection| connection.child.as_ref()).map(Child::id)
    }

    fn device(&self) -> Device {
        *self.device.get_or_init(|| self.program.device())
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
    fn connect(&mut self, program: &Program, device: Device) -> Result<&mut Connection, String> {
        let sees_records =
            |running: &mut Connection| running.reach.includes_any(&protected_records());
        if let Some(running) = self.connection.take_if(sees_records) {
            running.terminate();
        }
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::start(program, device)?,
        };
        Ok(self.connection.insert(connection))
    }
}

impl Connection {
    fn start(program: &Program, device: Device) -> Result<Self, String> {
        let path = program.find()?;
        let gpu = if let Library::Transformers { gpu } = program.library { gpu } else { 0 };
        let compute = Compute { device, ..program.compute };
        let (libtorch, confinement) = (program.libtorch(&path), program.confinement(&path, device));
        let reach = Reach::new(&confinement.readable, &confinement.records);
        let failed = |error: io::Error| format!("cannot start {}: {error}", path.display());
        let (mut stream, child_stream) = UnixStream::pair().map_err(failed)?;
        let (liveness, child_liveness) = UnixStream::pair().map_err(failed)?;
        let mut command = command(&path, &compute, libtorch.as_ref());
        command.stdin(OwnedFd::from(child_stream)).stdout(OwnedFd::from(child_liveness));
        let relay = tributary_messages::events::relay(&mut command, "trainer").map_err(failed)?;
        let child = command.spawn().map_err(failed)?;
        // `command` still holds the child's socket ends. While they are open, the child's exit cannot be detected.
        drop(command);
        let assets = program.assets.clone();
        let start = Start { version: VERSION, compute, assets, confinement, gpu };
        let set_timeouts = |stream: &UnixStream, time| {
            stream.set_read_timeout(Some(time)).and_then(|()| stream.set_write_timeout(Some(time)))
        };
        let answer = set_timeouts(&stream, program.start_timeout())
            .and_then(|()| frame::write(&mut stream, &start, &[]))
            .and_then(|()| frame::read::<StartReply>(&mut stream))
            .and_then(|answer| answer.ok_or_else(|| ErrorKind::UnexpectedEof.into()))
            .and_then(|answer| set_timeouts(&stream, program.timeout).map(|()| answer));
        let info = TrainerStatus::default();
        let connection =
            Self { child: Some(child), stream, _liveness: Some(liveness), relay, info, reach };
        match answer {
            Ok(StartReply::Ready { mut device, sandbox, gpus }) => {
                if let Some(problem) =
                    program.gpu_problem().filter(|_| compute.device == Device::Cpu)
                {
                    device = format!("{device} ({problem})");
                }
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
        while self.relay.as_ref().is_some_and(|relay| !relay.is_finished())
            && killed.elapsed() < RELAY_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(2));
        }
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
    environment::inherit_environment();
    let program = Program {
        library: Library::Libtorch,
        path: None,
        compute: *compute,
        assets: None,
        secrets: Vec::new(),
        timeout: START_TIMEOUT,
    };
    let compute = Compute { device: program.device(), ..*compute };
    let error = command(&path, &compute, program.libtorch(&path).as_ref()).exec();
    format!("cannot start {}: {error}", path.display())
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
