//! The trainer program as a process: started when work comes, asked, started once more if it dies.
//!
//! It gets a socket, public files and a few variables of the environment; nothing of what this process holds.
//! Knows no call and no network.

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

/// Calls that are lost before no more is tried.
const LOST: u32 = 2;

/// Answers after which earlier losses are forgotten: more than one attempt asks for.
const FORGOTTEN: u32 = 1000;

/// Longest time for the program to load libtorch and to look at this machine.
const START: Duration = Duration::from_secs(60);

/// The same for the transformers trainer, which imports thousands of Python files, often from a network file system.
const PYTHON_START: Duration = Duration::from_secs(600);

/// Longest time to wait for the end of a program that was killed.
const END: Duration = Duration::from_secs(5);

/// Which of the two trainer programs is meant.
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

/// What a trainer program is started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Which program it is.
    pub library: Library,
    /// Its file; `None` for the one beside the running program.
    pub path: Option<PathBuf>,
    /// What it may use of this machine.
    pub compute: Compute,
    /// The folder of base models.
    pub assets: Option<PathBuf>,
    /// Longest time without an answer or a report of progress.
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

/// What a running program said about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Running {
    /// What it computes on.
    pub device: String,
    /// What it has given up.
    pub sandbox: String,
    /// The GPUs that the transformers trainer can use.
    pub gpus: usize,
}

/// Processes of one program, each of which answers one call after the other. One, if nothing else is said.
#[derive(Debug)]
pub struct Process {
    program: Program,
    first: Mutex<State>,
    /// Those that work beside it.
    further: Vec<Mutex<State>>,
    /// Calls that wait for one of them.
    queue: Queue,
}

#[derive(Debug, Default)]
struct State {
    alive: Option<Alive>,
    /// Calls that were lost, and why the last one was.
    lost: (u32, String),
    /// Answers since then.
    answers: u32,
}

#[derive(Debug)]
struct Alive {
    /// Absent in tests, whose other end is a thread.
    child: Option<Child>,
    stream: UnixStream,
    /// While this end is open the program stays; it sees at once when this process is gone.
    _life: Option<UnixStream>,
    says: Running,
}

impl Process {
    /// Of a program that is started with the first call.
    pub fn new(program: Program) -> Self {
        Self { program, first: Mutex::default(), further: Vec::new(), queue: Queue::default() }
    }

    /// The same with up to so many processes at a time, for as many threads that ask.
    #[must_use]
    pub fn side_by_side(self, count: NonZeroUsize) -> Self {
        Self { further: (1..count.get()).map(|_| Mutex::default()).collect(), ..self }
    }

    /// With the other end of a socket in the place of a process.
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

    /// Starts it if it does not run, and says what it computes on.
    ///
    /// # Errors
    /// Why it cannot work, and what to do.
    pub fn running(&self) -> Result<Running, String> {
        Ok(self.free().alive(&self.program)?.says.clone())
    }

    /// Has a call made: once more if the process dies over it, since a call carries all that its answer
    /// depends on.
    pub(super) fn ask<T>(
        &self,
        exchange: impl Fn(&mut UnixStream, Option<NonZeroUsize>) -> io::Result<T>,
    ) -> Result<T, String> {
        let _turn = self.queue.enter(1 + self.further.len());
        let mut state = self.free();
        if state.lost.0 >= LOST {
            let why = &state.lost.1;
            return Err(format!(
                "{why}. That was so {LOST} times: this job is not trained here any more"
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

    /// The process's number while it runs.
    pub fn id(&self) -> Option<u32> {
        let state = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        state.alive.as_ref().and_then(|alive| alive.child.as_ref()).map(Child::id)
    }

    /// The first that nobody asks anything; one that is busy if all are.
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
        // Its ends of the sockets are still open in here: with them it could never be seen to have ended.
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
                // What the dynamic linker leaves with when a library is missing.
                Err(match status.and_then(|status| status.code()) {
                    Some(127) if program.library == Library::Libtorch => {
                        find::missing(libtorch.as_ref())
                    }
                    _ => format!("{} {}", path.display(), ended(status, &error)),
                })
            }
        }
    }

    /// Ends it and says how it ended; one that was dying already keeps its own reason. One that hangs in the kernel
    /// is left to a thread.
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

/// Puts the program beside this one in this process's own place, as [`Process`] starts it; standard input and output have
/// to be its sockets. For callers on other machines. Comes back only with what was wrong.
pub fn replace_this(compute: &Compute) -> String {
    let path = match find::program(None) {
        Ok(path) => path,
        Err(problem) => return problem,
    };
    let error = command(&path, compute, Libtorch::of(&path).as_ref()).exec();
    format!("cannot start {}: {error}", path.display())
}

/// The program with an environment of its own: no password or key that this process was given that way.
fn command(path: &Path, compute: &Compute, libtorch: Option<&Libtorch>) -> Command {
    let mut command = Command::new(path);
    command.env_clear().env("OMP_NUM_THREADS", "1");
    for name in PASSED {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
    if compute.precision == Precision::Full {
        // NVIDIA's libraries would compute products of f32 with 10 bits of mantissa where they may.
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

/// How a process ended, as what follows its name. One that did not end by itself was killed here.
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
            "gave up (signal 6), as it does when memory is refused: lower `microbatch` in \
             node.toml or the job, or give this machine more memory"
                .into()
        }
        Some((Some(signal), _)) => format!("died of signal {signal}"),
        Some((_, Some(code))) => format!("ended with status {code}"),
        _ => format!("broke off: {error}"),
    }
}
