//! Asks a trainer program, once, what its PyTorch is and which devices it finds.
//!
//! The program answers in a short process of its own, because a sandbox must be entered before a GPU's driver starts
//! threads. That process receives neither a job nor a record.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tributary_messages::say;

use crate::compute::Device;

/// Limit on a program's answer, including the messages of its libraries.
const MAX_OUTPUT_BYTES: u64 = 1 << 20;

/// A program's answer, or why it gave none.
type Answer = Result<Runtime, String>;

/// A program's path, and the device setting with which it was asked.
type Question = (PathBuf, &'static str);

static ANSWERS: Mutex<BTreeMap<Question, Arc<OnceLock<Answer>>>> = Mutex::new(BTreeMap::new());

/// What `PROGRAM runtime` prints, as one line of JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runtime {
    /// PyTorch's version.
    pub version: String,
    /// Number of GPUs that the program can use.
    pub gpus: usize,
    /// Why the program can use no GPU.
    pub problem: Option<String>,
    /// Why the program cannot train at all, although it has PyTorch.
    pub refusal: Option<String>,
    /// The folder with the libtorch of a Python installation.
    pub libtorch: Option<PathBuf>,
    /// The shared libraries that PyTorch and the GPU's driver have loaded.
    #[serde(default)]
    pub libraries: BTreeSet<PathBuf>,
    /// Python's search paths, and the other files and folders in which the trainer's modules really lie.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub modules: BTreeSet<PathBuf>,
}

impl Runtime {
    /// The `problem` of a libtorch that was built for the CPU.
    pub const NO_GPU_SUPPORT: &str = "this libtorch has no GPU support: run `tributary get-libtorch --gpu`, or name another build in LIBTORCH";

    /// The environment variable that repeats the command `runtime`, for a wrapper script that drops its arguments. Its value
    /// is the device.
    pub const VARIABLE: &str = "TRIBUTARY_REPORT_RUNTIME";

    /// Returns the line that a program prints.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns what a sandbox must leave readable. Libraries load their neighbours on first use, so a folder that is meant
    /// for libraries is readable as a whole.
    pub(super) fn readable_paths(&self) -> BTreeSet<PathBuf> {
        let is_for_libraries =
            |folder: &&Path| folder.ends_with("lib") || folder.ends_with("lib64");
        let widen =
            |file: &PathBuf| file.parent().filter(is_for_libraries).unwrap_or(file).to_owned();
        self.libraries.iter().map(widen).chain(self.modules.iter().cloned()).collect()
    }
}

/// Returns the answer of the program at `path`, which `command` starts unless this process has asked it before. With
/// [`Device::Cpu`], the program does not look for a GPU. With a `retry_delay`, a failure lasts only until a later attempt
/// succeeds. Those attempts run in the background, so that a node's engine never waits for them.
pub(super) fn ask(
    path: &Path,
    device: Device,
    timeout: Duration,
    retry_delay: Option<Duration>,
    command: impl Fn() -> Command + Send + 'static,
) -> Answer {
    let (question, path) = ((path.to_owned(), device_argument(device)), path.to_owned());
    let answer = {
        let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(answers.entry(question.clone()).or_default())
    };
    let run = move || ask_again(&path, device, timeout, command());
    let run_first = || {
        let first = run();
        if let Some(delay) = retry_delay.filter(|_| first.is_err()) {
            std::thread::spawn(move || retry_until_answered(question, delay, run));
        }
        first
    };
    answer.get_or_init(run_first).clone()
}

/// As [`ask`], but neither uses nor stores an earlier answer.
pub(super) fn ask_again(
    path: &Path,
    device: Device,
    timeout: Duration,
    mut command: Command,
) -> Answer {
    let device = device_argument(device);
    command.args(["runtime", "--device", device]).env(Runtime::VARIABLE, device);
    let output = read_output(command, timeout).map_err(|error| error.to_string());
    let runtime = output.and_then(|output| parse_output(&output));
    runtime.map_err(|problem| format!("`{} runtime` failed: {problem}", path.display()))
}

fn device_argument(device: Device) -> &'static str {
    if device == Device::Cpu { "cpu" } else { "auto" }
}

/// Repeats a question at doubling intervals, and replaces its stored failure with the answer.
fn retry_until_answered(question: Question, mut delay: Duration, run: impl Fn() -> Answer) {
    let runtime = loop {
        std::thread::sleep(delay);
        if let Ok(runtime) = run() {
            break runtime;
        }
        delay = delay.saturating_mul(2);
    };
    let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    answers.insert(question, Arc::new(OnceLock::from(Answer::Ok(runtime))));
}

/// Runs a command, and returns its standard output and standard error together.
fn read_output(mut command: Command, timeout: Duration) -> io::Result<String> {
    let (reader, writer) = UnixStream::pair()?;
    reader.set_read_timeout(Some(timeout))?;
    command
        .stdin(Stdio::null())
        .stdout(OwnedFd::from(writer.try_clone()?))
        .stderr(OwnedFd::from(writer));
    let mut child = command.spawn()?;
    // `command` still holds the writing end, which must be closed for the output to end.
    drop(command);
    let mut output = Vec::new();
    let read = reader.take(MAX_OUTPUT_BYTES).read_to_end(&mut output);
    let _ = child.kill();
    if read.is_err() {
        // A process that hangs in a driver may not even end when it is killed.
        std::thread::spawn(move || child.wait());
        return Err(io::Error::other("it did not respond in time"));
    }
    child.wait()?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Finds the answer, and passes on the other lines, such as a driver's warnings. Without an answer, the last line is the error.
fn parse_output(output: &str) -> Answer {
    let parse = |line: &str| serde_json::from_str::<Runtime>(line).ok();
    let Some(runtime) = output.lines().find_map(parse) else {
        return Err(output.lines().next_back().unwrap_or("it printed nothing").to_owned());
    };
    output.lines().filter(|line| parse(line).is_none()).for_each(|line| say!("{line}"));
    Ok(runtime)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask_script(name: &str, seconds: f64, script: &'static str) -> Answer {
        ask(Path::new(name), Device::Auto, Duration::from_secs_f64(seconds), None, move || {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            command
        })
    }

    #[test]
    fn a_program_is_asked_once() {
        let script = r#"echo warning >&2; echo '{"version": "2.13", "gpus": 2}'"#;
        assert_eq!(ask_script("once", 600.0, script).unwrap().gpus, 2);
        assert_eq!(ask_script("once", 600.0, "exit 1").unwrap().gpus, 2);
    }

    #[test]
    fn a_program_that_fails_or_hangs_gives_an_error() {
        let failed = ask_script("fails", 600.0, "echo first; echo reason >&2; exit 1");
        assert_eq!(failed.unwrap_err(), "`fails runtime` failed: reason");
        assert!(ask_script("hangs", 0.01, "exec sleep 600").unwrap_err().contains("in time"));
    }

    #[test]
    fn a_later_answer_replaces_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        let (file, delay) = (folder.path().join("answer"), Duration::from_millis(10));
        let ask_file = || {
            let source = file.clone();
            ask(&file, Device::Auto, Duration::from_secs(600), Some(delay), move || {
                let mut command = Command::new("sh");
                command.args(["-c", r#"cat "$0""#]).arg(&source);
                command
            })
        };
        assert!(ask_file().is_err());
        std::fs::write(&file, r#"{"version": "2.13", "gpus": 2}"#).unwrap();
        let later = (0..60_000).find_map(|_| {
            std::thread::sleep(delay);
            ask_file().ok()
        });
        assert_eq!(later.unwrap().gpus, 2);
    }

    #[test]
    fn the_environment_repeats_the_question() {
        let script = r#"printf '{"version": "%s", "gpus": 0}' "$TRIBUTARY_REPORT_RUNTIME""#;
        assert_eq!(ask_script("wrapper", 600.0, script).unwrap().version, "auto");
    }

    #[test]
    fn only_folders_of_libraries_become_readable() {
        let libraries = ["/sw/rocm/lib/libhip.so", "/home/ada/driver.so"].map(PathBuf::from).into();
        let readable = Runtime { libraries, ..Runtime::default() }.readable_paths();
        assert_eq!(
            readable,
            BTreeSet::from(["/sw/rocm/lib", "/home/ada/driver.so"].map(PathBuf::from))
        );
    }
}
