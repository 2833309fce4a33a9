//! Runs a few tests of one program in one process, and kills a test that exceeds the timeout.
//!
//! The process uses one thread, so the time between two result lines is the duration of one test.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::Settings;
use super::output::{captured_output, parse_result_line, skip_reason};
use super::process_tree::kill_with_descendants;
use super::summary::{Status, TestResult};
use crate::check::programs::Program;
use crate::support::{interrupt, ui};

/// Tests already occupy every core, so the thread pools of numerical libraries must not spin while they wait.
const THREAD_VARIABLES: [(&str, &str); 2] =
    [("OMP_WAIT_POLICY", "PASSIVE"), ("OPENBLAS_NUM_THREADS", "1")];

/// Tests of one program.
pub(super) struct Batch<'a> {
    pub(super) program: &'a Program,
    tests: Vec<String>,
}

/// What one process did.
#[derive(Default)]
struct Transcript {
    /// Everything that the process printed.
    text: String,
    /// The tests that printed a result. Their statuses do not yet reflect their captured output.
    finished: Vec<TestResult>,
    /// Why the process did not end in the usual way, if it did not.
    abnormal_end: Option<String>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(program: &'a Program, tests: Vec<String>) -> Self {
        Self { program, tests }
    }

    /// Returns exactly one result for each test.
    pub(super) fn run(&self, settings: &Settings<'_>) -> Result<Vec<TestResult>> {
        let transcript = self.execute(settings)?;
        interrupt::check()?;
        self.interpret(transcript, settings)
    }

    fn interpret(
        &self,
        transcript: Transcript,
        settings: &Settings<'_>,
    ) -> Result<Vec<TestResult>> {
        let Transcript { text, mut finished, abnormal_end } = transcript;
        let Some(cause) = abnormal_end else {
            for result in &mut finished {
                let output = captured_output(&text, &result.name);
                match (&result.status, skip_reason(output)) {
                    (Status::Failed(_), _) => result.status = Status::Failed(output.to_owned()),
                    (Status::Passed, Some(reason)) => result.status = Status::Skipped(reason),
                    _ => {}
                }
            }
            return Ok(finished);
        };
        // Tests run in alphabetical order, so the first one without a result is the one that was running. If all have
        // a result, the process failed while it exited, and the last test takes the blame.
        let mut names = self.tests.clone();
        names.sort();
        let is_unfinished = |name: &String| finished.iter().all(|result| result.name != *name);
        let culprit = names.iter().position(is_unfinished).unwrap_or(names.len() - 1);
        let status = Status::Failed(format!("{cause}\n{text}"));
        let mut results = vec![self.result(&names.remove(culprit), status, Duration::ZERO)];
        // libtest prints captured output only at its end. Tests that had passed run again to show whether they were
        // skipped, but a failure stands.
        results.extend(finished.into_iter().filter(|result| {
            matches!(result.status, Status::Failed(_)) && names.contains(&result.name)
        }));
        names.retain(|name| results.iter().all(|result| result.name != *name));
        if !names.is_empty() {
            results.extend(Self { tests: names, ..*self }.run(settings)?);
        }
        Ok(results)
    }

    fn execute(&self, settings: &Settings<'_>) -> Result<Transcript> {
        let mut command = self.program.command();
        command.args(["--test-threads=1", "--show-output", "--exact"]).args(&self.tests);
        command.arg("--include-ignored");
        command
            .envs(THREAD_VARIABLES)
            .envs(settings.variables.iter().cloned())
            .stdin(Stdio::null());
        // Merge both streams, because a crash is reported on standard error.
        let (reader, writer) = std::io::pipe().context("cannot create a pipe")?;
        command.stdout(writer.try_clone().context("cannot duplicate a pipe")?).stderr(writer);
        let package = &self.program.package;
        let mut child =
            command.spawn().with_context(|| format!("cannot start {package}'s tests"))?;
        // Close the pipe's write ends that `command` still holds in this process, or reading would never finish.
        drop(command);
        let mut transcript = self.read(&lines_in_background(reader), settings.timeout);
        if transcript.abnormal_end.is_some() {
            kill_with_descendants(child.id()).context("cannot stop a test that timed out")?;
        }
        let status = child.wait().context("waiting for tests")?;
        let has_failure =
            transcript.finished.iter().any(|result| matches!(result.status, Status::Failed(_)));
        let is_complete = transcript.finished.len() == self.tests.len();
        if transcript.abnormal_end.is_none() && !(is_complete && status.success() != has_failure) {
            transcript.abnormal_end = Some(format!("the test program ended abnormally ({status})"));
        }
        Ok(transcript)
    }

    /// Collects the output until it ends, or until one test has taken longer than `timeout`.
    fn read(&self, lines: &Receiver<String>, timeout: Duration) -> Transcript {
        let (mut transcript, mut test_start) = (Transcript::default(), Instant::now());
        let mut running = None;
        loop {
            let line = match lines.recv_timeout(timeout.saturating_sub(test_start.elapsed())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => return transcript,
                Err(RecvTimeoutError::Timeout) => {
                    let limit = ui::format_duration(timeout);
                    transcript.abnormal_end = Some(format!("timed out after {limit}"));
                    return transcript;
                }
            };
            if let Some((name, status)) = parse_result_line(&line, &mut running) {
                // A test may start another test program, whose results are not this batch's.
                let is_new = transcript.finished.iter().all(|result| result.name != name);
                if is_new && self.tests.contains(&name) {
                    transcript.finished.push(self.result(&name, status, test_start.elapsed()));
                    test_start = Instant::now();
                }
            }
            transcript.text.push_str(&line);
            transcript.text.push('\n');
        }
    }

    fn result(&self, name: &str, status: Status, duration: Duration) -> TestResult {
        TestResult {
            package: self.program.package.clone(),
            name: name.to_owned(),
            status,
            duration,
        }
    }
}

/// Reads lines in a detached thread, which may outlive a killed test if one of its child processes keeps the pipe open.
fn lines_in_background(reader: std::io::PipeReader) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                return;
            }
        }
    });
    receiver
}
