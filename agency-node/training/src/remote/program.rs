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

use super::call::{Start, Started, VERSION};
use super::confinement::Confinement;
use super::find::{self, Libtorch};
use super::frame;
use super::queue::Queue;

/// Variables that the program gets from this process, if they are set.
const PASSED: [&str; 6] =
    ["CUDA_VISIBLE_DEVICES", "HOME", "LANG", "NVIDIA_VISIBLE_DEVICES", "TMPDIR", "TZ"];

/// Number of failed calls after which all further calls are refused.
const LOST: u32 = 2;

/// Number of successful calls that resets the failure count. It exceeds the calls of one attempt.
const FORGOTTEN: u32 = 1000;

/// Time limit for the program to load libtorch and probe this machine.
const START: Duration = Duration::from_secs(60);

/// Startup time limit for the transformers trainer, which imports thousands of Python files, often from a network file
/// system.
const PYTHON_START: Duration = Duration::from_secs(600);

/// Time limit for a killed program to exit.
const END: Duration = Duration::from_secs(5);

/// Selects one of the two trainer programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Library {
    /// [`find::PROGRAM`].
    Libtorch,
    /// [`find::TRANSFORMERS_PROGRAM`].
    Transformers {
        /// Which of the visible GPUs it uses, if any.
        gpu: usize,
    },
}

/// The launch settings of a trainer program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Which program it is.
    pub library: Library,
    /// The executable's path; `None` for the one next to the current executable.
    pub path: Option<PathBuf>,
    /// The compute resources that the program may use.
    pub compute: Compute,
    /// The folder of base models.
    pub assets: Option<PathBuf>,
    /// Maximum wait for a response or a progress report.
    pub patience: Duration,
}

impl Program {
    /// Whether there is a program to start.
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
pub struct Running {
    /// A description of the compute device.
    pub device: String,
    /// A description of the sandbox restrictions in effect.
    pub sandbox: String,
    /// The GPUs that the transformers trainer can use.
    pub gpus: usize,
}

/// A pool of processes of one trainer program, by default one. Each process serves one call at a time.
#[derive(Debug)]
pub struct Process {
    program: Program,
    first: Mutex<State>,
    /// The processes other than `first`.
    further: Vec<Mutex<State>>,
    /// Calls that wait for an idle process.
    queue: Queue,
}

#[derive(Debug, Default)]
struct State {
    alive: Option<Alive>,
    /// The number of failed calls, and the reason for the last failure.
    lost: (u32, String),
    /// Number of successful calls since the last failure.
    answers: u32,
}

#[derive(Debug)]
struct Alive {
    /// Absent in tests, whose other end is a thread.
    child: Option<Child>,
    stream: UnixStream,
    /// The program exits when this socket closes, so it never outlives this process.
    _life: Option<UnixStream>,
    says: Running,
}

impl Process {
    /// Creates a pool of one process, which starts with the first call.
    pub fn new(program: Program) -> Self {
        Self { program, first: Mutex::default(), further: Vec::new(), queue: Queue::default() }
    }

    /// Allows up to `count` processes, to serve that many threads concurrently.
    #[must_use]
    pub fn side_by_side(self, count: NonZeroUsize) -> Self {
        Self { further: (1..count.get()).map(|_| Mutex::default()).collect(), ..self }
    }

    /// Uses a connected socket instead of starting a process.
    #[cfg(test)]
    pub(super) fn connected(stream: UnixStream) -> Self {
        let program = Program {
            library: Library::Libtorch,
            path: Some("/no/such/program".into()),
            compute: Compute::default(),
            assets: None,
            patience: Duration::from_secs(60),
        };
        let says = Running::default();
        let alive = Some(Alive { child: None, stream, _life: None, says });
        let first = Mutex::new(State { alive, lost: Default::default(), answers: 0 });
        Self { first, ..Self::new(program) }
    }

    /// Starts the program if necessary, and returns its reported status.
    ///
    /// # Errors
    /// The program cannot start. The message gives the remedy.
    pub fn running(&self) -> Result<Running, String> {
        Ok(self.free().alive(&self.program)?.says.clone())
    }

    /// Performs a call, and retries once if the process dies. Calls are self-contained, so a retry is safe.
    pub(super) fn ask<T>(
        &self,
        exchange: impl Fn(&mut UnixStream, Option<NonZeroUsize>) -> io::Result<T>,
    ) -> Result<T, String> {
        let _turn = self.queue.enter(1 + self.further.len());
        let mut state = self.free();
        if state.lost.0 >= LOST {
            let why = &state.lost.1;
            return Err(format!(
                "{why}. This happened {LOST} times: this node has stopped training the job"
            ));
        }
        let threads = super::threads();
        let mut again = true;
        loop {
            let alive = state.alive(&self.program)?;
            let error = match exchange(&mut alive.stream, threads) {
                Ok(answer) => {
                    state.answers = state.answers.saturating_add(1);
                    if state.answers > FORGOTTEN {
                        state.lost.0 = 0;
                    }
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let hung = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
            let status = state.alive.take().and_then(Alive::end);
            let why = match hung {
                true => format!("gave no answer within {} s", self.program.patience.as_secs()),
                false => ended(status, &error),
            };
            if again && !hung {
                again = false;
                continue;
            }
            let why = format!("the trainer program {why}");
            (state.lost, state.answers) = ((state.lost.0 + 1, why.clone()), 0);
            return Err(why);
        }
    }

    /// Returns the first process's ID, if it is running.
    pub fn id(&self) -> Option<u32> {
        let state = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        state.alive.as_ref().and_then(|alive| alive.child.as_ref()).map(Child::id)
    }

    /// Locks an idle process, or waits for the first one if all are busy.
    fn free(&self) -> MutexGuard<'_, State> {
        let all = std::iter::once(&self.first).chain(&self.further);
        let free = all.filter_map(|state| match state.try_lock() {
            Ok(state) => Some(state),
            Err(TryLockError::Poisoned(state)) => Some(state.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        });
        { free }.next().unwrap_or_else(|| self.first.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl State {
    fn alive(&mut self, program: &Program) -> Result<&mut Alive, String> {
        let alive = match self.alive.take() {
            Some(alive) => alive,
            None => Alive::start(program)?,
        };
        Ok(self.alive.insert(alive))
    }
}

impl Alive {
    fn start(program: &Program) -> Result<Self, String> {
        let path = program.find()?;
        let (libtorch, gpu, limit) = match program.library {
            Library::Libtorch => (Libtorch::of(&path), 0, START.min(program.patience)),
            // PyTorch finds its own libraries.
            Library::Transformers { gpu } => (None, gpu, PYTHON_START),
        };
        let failed = |error: io::Error| format!("cannot start {}: {error}", path.display());
        let (mut stream, theirs) = UnixStream::pair().map_err(failed)?;
        let (life, end) = UnixStream::pair().map_err(failed)?;
        let mut command = command(&path, &program.compute, libtorch.as_ref());
        if program.library != Library::Libtorch {
            // Kubernetes' device plugins name the folder of the GPU's driver there.
            command.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
        }
        command.stdin(OwnedFd::from(theirs)).stdout(OwnedFd::from(end)).stderr(Stdio::inherit());
        let child = command.spawn().map_err(failed)?;
        // `command` still holds the child's socket ends. While they are open, the child's exit cannot be detected.
        drop(command);
        let (compute, assets) = (program.compute, program.assets.clone());
        let confinement = Confinement::new(has_cuda(compute.device));
        let start = Start { version: VERSION, compute, assets, confinement, gpu };
        let wait = |stream: &UnixStream, time| {
            stream.set_read_timeout(Some(time)).and_then(|()| stream.set_write_timeout(Some(time)))
        };
        let answer = wait(&stream, limit)
            .and_then(|()| frame::write(&mut stream, &start, &[]))
            .and_then(|()| frame::read::<Started>(&mut stream))
            .and_then(|answer| answer.ok_or_else(|| ErrorKind::UnexpectedEof.into()))
            .and_then(|answer| wait(&stream, program.patience).map(|()| answer));
        let says = Running::default();
        let alive = Self { child: Some(child), stream, _life: Some(life), says };
        match answer {
            Ok(Started::Ready { device, sandbox, gpus }) => {
                Ok(Self { says: Running { device, sandbox, gpus }, ..alive })
            }
            Ok(Started::Failed(problem)) => {
                alive.end();
                Err(format!("{}: {problem}", path.display()))
            }
            Err(error) => {
                let status = alive.end();
                // The dynamic linker exits with 127 when a library is missing.
                Err(match status.and_then(|status| status.code()) {
                    Some(127) if program.library == Library::Libtorch => {
                        find::missing(libtorch.as_ref())
                    }
                    _ => format!("{} {}", path.display(), ended(status, &error)),
                })
            }
        }
    }

    /// Kills the process and returns its exit status, which is the original one if it was already exiting. A background
    /// thread reaps a process that hangs in the kernel.
    fn end(mut self) -> Option<ExitStatus> {
        let mut child = self.child.take()?;
        let _ = child.kill();
        let killed = Instant::now();
        while killed.elapsed() < END {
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
        self.alive.take().map(Alive::end);
    }
}

/// Replaces this process with the trainer program, in the environment that [`Process`] would give it. This serves
/// callers on other machines. Standard input and output must be the program's sockets. Returns only on failure, with
/// the error message.
pub fn replace_this(compute: &Compute) -> String {
    let path = match find::program(None) {
        Ok(path) => path,
        Err(problem) => return problem,
    };
    let error = command(&path, compute, Libtorch::of(&path).as_ref()).exec();
    format!("cannot start {}: {error}", path.display())
}

/// Builds the command with a cleared environment, so that no password or key is inherited.
fn command(path: &Path, compute: &Compute, libtorch: Option<&Libtorch>) -> Command {
    let mut command = Command::new(path);
    command.env_clear().env("OMP_NUM_THREADS", "1");
    for name in PASSED {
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
        // No symbol of the program names the CUDA part, so the dynamic linker must load it explicitly.
        if let Some(cuda) = libtorch.cuda.as_ref().filter(|_| compute.device != Device::Cpu) {
            command.env("LD_PRELOAD", cuda);
        }
    }
    command
}

/// Describes a process failure as a phrase that follows the program's name. The exit status is used only if the process
/// closed the socket, because otherwise it was killed here.
fn ended(status: Option<ExitStatus>, error: &io::Error) -> String {
    use ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
    match error.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => {}
        TimedOut | WouldBlock => return "gave no answer in time".into(),
        _ => return format!("gave an invalid answer: {error}"),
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
        Some((Some(signal), _)) => format!("died of signal {signal}"),
        Some((_, Some(code))) => format!("ended with status {code}"),
        _ => format!("disconnected: {error}"),
    }
}
