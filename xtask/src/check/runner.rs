//! Runs tests in parallel batches and reports the slowest tests.
//!
//! Each batch uses one thread, so the time between two output lines is the duration of one test. There are more workers
//! than cores, so that a core stays busy while a test sleeps or waits for I/O.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::programs::Program;
use crate::support::interrupt;
use crate::support::ui;

/// Maximum number of tests in a batch.
const MAX_BATCH_SIZE: usize = 12;

/// The package of the federation tests, which are end-to-end tests that start whole federations. They run first, each
/// in its own batch.
pub(super) const END_TO_END_PACKAGE: &str = "tributary-tests";

/// Packages with long, compute-bound tests. They run right after the end-to-end tests, so that no long test is left
/// running alone at the end.
const COMPUTE_BOUND_PACKAGES: [&str; 3] = ["simulate", "tributary-simulator", "tributary-torch"];

/// Number of slowest tests that are listed at the end.
const SLOWEST_TESTS_SHOWN: usize = 15;

/// A batch of tests from one program.
struct Batch<'a> {
    program: &'a Program,
    tests: Vec<String>,
}

/// The result and duration of one test.
#[derive(Debug, PartialEq, Eq)]
struct TestTiming {
    duration: Duration,
    name: String,
    passed: bool,
}

/// The result of a batch.
#[derive(Default)]
struct BatchResult {
    timings: Vec<TestTiming>,
    ignored: usize,
    /// The batch's output, if a test failed.
    failure_output: Option<String>,
}

/// The accumulated results of all batches.
#[derive(Default)]
struct Outcome {
    timings: Vec<TestTiming>,
    ignored: usize,
    /// The output of each failed batch.
    failed: Vec<String>,
    first_error: Option<anyhow::Error>,
}

/// Runs the tests that `includes` selects by package and test name, with `variables` in their environment. Returns the
/// number that passed.
///
/// # Errors
/// If any test fails. All tests still run, and the error contains the output of the failed batches.
pub fn run(
    programs: &[Program],
    variables: &[(&str, &str)],
    includes: &dyn Fn(&str, &str) -> bool,
) -> Result<usize> {
    let mut batches = Vec::new();
    for program in programs {
        let batch_size = if program.package == END_TO_END_PACKAGE { 1 } else { MAX_BATCH_SIZE };
        let mut tests = program.tests()?;
        tests.retain(|test| includes(&program.package, test));
        batches
            .extend(tests.chunks(batch_size).map(|tests| Batch { program, tests: tests.to_vec() }));
    }
    batches.sort_by_key(|batch| (!batch.is_federation(), !batch.is_compute_bound()));
    // Use `cores + 1` workers, because federation tests often wait. One more thread, not counted in `workers`, runs
    // compute-bound tests while federation tests are queued.
    let workers = 1 + std::thread::available_parallelism().map_or(1, usize::from);
    let (queue, outcome) = (Mutex::new(VecDeque::from(batches)), Mutex::new(Outcome::default()));
    let start = Instant::now();
    std::thread::scope(|scope| {
        let strategies = std::iter::repeat_n(VecDeque::pop_front as TakeBatch<'_>, workers);
        for take in strategies.chain([take_compute_bound_batch as TakeBatch<'_>]) {
            let (queue, outcome) = (&queue, &outcome);
            scope.spawn(move || {
                loop {
                    let next = take(&mut queue.lock().unwrap_or_else(PoisonError::into_inner));
                    let Some(batch) = next.filter(|_| interrupt::check().is_ok()) else { return };
                    let batch_result = batch.run(variables);
                    outcome.lock().unwrap_or_else(PoisonError::into_inner).add_batch(batch_result);
                }
            });
        }
    });
    interrupt::check()?;
    let mut outcome = outcome.into_inner().unwrap_or_else(PoisonError::into_inner);
    if let Some(error) = outcome.first_error {
        return Err(error);
    }
    outcome.timings.sort_by_key(|test| std::cmp::Reverse(test.duration));
    println!("\n{} tests; the longest:", outcome.timings.len());
    for TestTiming { duration, name, .. } in outcome.timings.iter().take(SLOWEST_TESTS_SHOWN) {
        println!("  {:>10}  {name}", ui::format_duration(*duration));
    }
    println!("\n{}", outcome.result(start.elapsed()));
    if !outcome.failed.is_empty() {
        bail!("tests failed\n{}", outcome.failed.join("\n"));
    }
    Ok(outcome.timings.len())
}

/// The function by which a worker takes its next batch.
type TakeBatch<'a> = fn(&mut VecDeque<Batch<'a>>) -> Option<Batch<'a>>;

/// Takes a compute-bound batch, as long as federation tests are still queued.
fn take_compute_bound_batch<'a>(queue: &mut VecDeque<Batch<'a>>) -> Option<Batch<'a>> {
    queue.front().filter(|batch| batch.is_federation())?;
    queue.remove(queue.iter().position(Batch::is_compute_bound)?)
}

impl Outcome {
    /// Formats the totals as libtest's summary line, for tools that parse test output.
    fn result(&self, duration: Duration) -> String {
        let failed = self.timings.iter().filter(|test| !test.passed).count();
        format!(
            "test result: {}. {} passed; {failed} failed; {} ignored; 0 measured; 0 filtered out; finished in {:.2}s",
            if self.failed.is_empty() { "ok" } else { "FAILED" },
            self.timings.len() - failed,
            self.ignored,
            duration.as_secs_f64()
        )
    }

    fn add_batch(&mut self, batch_result: Result<BatchResult>) {
        match batch_result {
            Ok(batch_result) => {
                self.timings.extend(batch_result.timings);
                self.ignored += batch_result.ignored;
                self.failed.extend(batch_result.failure_output);
            }
            Err(error) => self.first_error = self.first_error.take().or(Some(error)),
        }
    }
}

impl Batch<'_> {
    fn is_federation(&self) -> bool {
        self.program.package == END_TO_END_PACKAGE
    }

    fn is_compute_bound(&self) -> bool {
        COMPUTE_BOUND_PACKAGES.contains(&self.program.package.as_str())
    }

    fn run(&self, variables: &[(&str, &str)]) -> Result<BatchResult> {
        let Program { package, .. } = self.program;
        let mut command = self.program.command();
        command.args(["--test-threads=1", "--exact"]).args(&self.tests);
        command.envs(variables.iter().copied()).stdin(Stdio::null()).stdout(Stdio::piped());
        // Merge both streams, because a crash is reported on standard error.
        let (reader, writer) = std::io::pipe().context("cannot create a pipe")?;
        command.stdout(writer.try_clone().context("cannot duplicate a pipe")?).stderr(writer);
        let mut child =
            command.spawn().with_context(|| format!("cannot start {package}'s tests"))?;
        // Close the pipe's write ends that `command` still holds in this process, or reading would never finish.
        drop(command);
        let (mut batch_result, mut text, mut last) =
            (BatchResult::default(), String::new(), Instant::now());
        for line in BufReader::new(reader).split(b'\n') {
            let line = line.context("reading the tests' output")?;
            let line = String::from_utf8_lossy(&line).into_owned();
            if let Some((name, result)) = parse_result_line(&line) {
                let duration = last.elapsed();
                last = Instant::now();
                if result == "ignored" {
                    batch_result.ignored += 1;
                } else {
                    println!("test {package} {name} ... {result} <{:.3}s>", duration.as_secs_f64());
                    let name = format!("{package} {name}");
                    batch_result.timings.push(TestTiming {
                        duration,
                        name,
                        passed: result == "ok",
                    });
                }
            }
            text.push_str(&line);
            text.push('\n');
        }
        let success = child.wait().context("waiting for tests")?.success();
        batch_result.failure_output = (!success).then(|| format!("== {package}\n{text}"));
        Ok(batch_result)
    }
}

/// Parses a test's name and result from an output line of a test program.
fn parse_result_line(line: &str) -> Option<(&str, &str)> {
    let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    // An ignored test's result is followed by its reason.
    let result = result.split([',', ' ']).next()?;
    ["ok", "FAILED", "ignored"].contains(&result).then_some((name, result))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_lines_are_distinguished_from_other_output() {
        assert_eq!(parse_result_line("test a::b ... ok"), Some(("a::b", "ok")));
        assert_eq!(parse_result_line("test a::b - should panic ... ok").unwrap().1, "ok");
        assert_eq!(parse_result_line("test a ... FAILED"), Some(("a", "FAILED")));
        assert_eq!(parse_result_line("test a ... ignored, minutes"), Some(("a", "ignored")));
        for other in ["running 3 tests", "test result: ok. 3 passed", "a ... ok", ""] {
            assert_eq!(parse_result_line(other), None, "{other}");
        }
    }

    #[test]
    fn extra_thread_takes_compute_bound_batches_only_while_federation_tests_are_queued() {
        let programs =
            [END_TO_END_PACKAGE, "simulate", "simulate", "tributary-transport"].map(|package| {
                Program { package: package.into(), path: "p".into(), folder: "f".into() }
            });
        let batches = || programs.iter().map(|program| Batch { program, tests: Vec::new() });
        let taken = |mut queue: VecDeque<_>| {
            std::iter::from_fn(|| take_compute_bound_batch(&mut queue)).count()
        };
        assert_eq!([taken(batches().collect()), taken(batches().skip(1).collect())], [2, 0]);
    }

    fn program(script: &str) -> (tempfile::TempDir, Program) {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tests.sh");
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        let program = Program { package: "p".into(), path, folder: folder.path().to_owned() };
        (folder, program)
    }

    #[test]
    fn failures_and_crashes_are_reported_with_their_output() {
        let list = "if [ \"$1\" = --list ]; then echo 'a: test'; exit; fi";
        let (_folder, good) = program(&format!("{list}\necho 'test a ... ok'"));
        let good = [good];
        assert_eq!(run(&good, &[], &|_, _| true).unwrap(), 1);
        assert_eq!(run(&good, &[], &|_, test| test != "a").unwrap(), 0);
        for (rest, expected) in [
            ("echo 'test a ... FAILED'; echo $WHY; exit 101", "because"),
            ("echo 'out of memory' >&2; kill -9 $$", "out of memory"),
        ] {
            let bad = program(&format!("{list}\n{rest}"));
            let error = run(&[bad.1], &[("WHY", "because")], &|_, _| true).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
