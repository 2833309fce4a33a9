//! The results of a test run, and their report.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

use crate::support::ui;

/// Number of slowest tests that are listed at the end.
const SLOWEST_TESTS_SHOWN: usize = 15;

/// How a test ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Status {
    Passed,
    /// The test failed, crashed or timed out, with this output.
    Failed(String),
    /// The test did not run, or left out a part of its checks, for this reason.
    Skipped(String),
}

/// The result of one test.
#[derive(Debug)]
pub(super) struct TestResult {
    pub package: String,
    pub name: String,
    pub status: Status,
    pub duration: Duration,
}

impl fmt::Display for TestResult {
    /// Formats the result as libtest does, for tools that parse test output.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { package, name, status, duration } = self;
        let seconds = duration.as_secs_f64();
        match status {
            Status::Passed => write!(f, "test {package} {name} ... ok <{seconds:.3}s>"),
            Status::Failed(_) => write!(f, "test {package} {name} ... FAILED <{seconds:.3}s>"),
            Status::Skipped(reason) => write!(f, "test {package} {name} ... ignored, {reason}"),
        }
    }
}

/// The results of all tests, slowest first.
#[derive(Debug)]
pub struct Summary {
    pub(super) tests: Vec<TestResult>,
}

impl Summary {
    pub(super) fn new(mut tests: Vec<TestResult>) -> Self {
        tests.sort_by_key(|test| std::cmp::Reverse(test.duration));
        Self { tests }
    }

    /// Returns the number of tests that failed.
    pub fn failed(&self) -> usize {
        self.count(|status| matches!(status, Status::Failed(_)))
    }

    /// Formats the totals as `N passed, N failed, N skipped`.
    pub fn totals(&self) -> String {
        format!("{} passed, {} failed, {} skipped", self.passed(), self.failed(), self.skipped())
    }

    /// Formats the slowest tests, the output of those that failed, and libtest's summary line.
    pub fn details(&self, duration: Duration) -> String {
        let mut text = "The longest tests:\n".to_owned();
        for TestResult { package, name, duration, .. } in
            self.tests.iter().take(SLOWEST_TESTS_SHOWN)
        {
            _ = writeln!(text, "  {:>10}  {package} {name}", ui::format_duration(*duration));
        }
        for TestResult { package, name, status, .. } in &self.tests {
            if let Status::Failed(output) = status {
                _ = writeln!(text, "\n== FAILED: {package} {name}\n{output}");
            }
        }
        let verdict = if self.failed() == 0 { "ok" } else { "FAILED" };
        format!(
            "{text}\ntest result: {verdict}. {} passed; {} failed; {} ignored; 0 measured; 0 filtered out; finished in \
             {:.2}s",
            self.passed(),
            self.failed(),
            self.skipped(),
            duration.as_secs_f64()
        )
    }

    /// Formats each reason for skipping with the number of tests that it applies to, most frequent first.
    pub fn skip_reasons(&self) -> Vec<String> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for test in &self.tests {
            if let Status::Skipped(reason) = &test.status {
                *counts.entry(reason).or_default() += 1;
            }
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        counts.into_iter().map(|(reason, count)| format!("{count:5}  {reason}")).collect()
    }

    fn passed(&self) -> usize {
        self.count(|status| *status == Status::Passed)
    }

    fn skipped(&self) -> usize {
        self.count(|status| matches!(status, Status::Skipped(_)))
    }

    fn count(&self, is_counted: fn(&Status) -> bool) -> usize {
        self.tests.iter().filter(|test| is_counted(&test.status)).count()
    }
}
