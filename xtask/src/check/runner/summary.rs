//! The results of a test run, and their report.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::support::ui;

/// Number of slowest tests that are listed at the end.
const SLOWEST_TESTS_SHOWN: usize = 30;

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

    /// Counts the results.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for test in &self.tests {
            match &test.status {
                Status::Passed => totals.passed += 1,
                Status::Failed(_) => totals.failed += 1,
                Status::Skipped(reason) => *totals.skips.entry(reason.clone()).or_default() += 1,
            }
        }
        totals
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
        let totals = self.totals();
        let verdict = if totals.failed == 0 { "ok" } else { "FAILED" };
        format!(
            "{text}\ntest result: {verdict}. {} passed; {} failed; {} ignored; 0 measured; 0 filtered out; finished in \
             {:.2}s",
            totals.passed,
            totals.failed,
            totals.skipped(),
            duration.as_secs_f64()
        )
    }
}

/// The numbers of tests that passed, failed and were skipped.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    passed: usize,
    pub failed: usize,
    /// The number of skipped tests for each reason.
    skips: BTreeMap<String, usize>,
}

impl Totals {
    /// Adds the results of further tests.
    pub fn add(&mut self, other: &Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        for (reason, count) in &other.skips {
            *self.skips.entry(reason.clone()).or_default() += count;
        }
    }

    /// Whether there were tests, and none of them ran.
    pub fn are_all_skipped(&self) -> bool {
        self.passed + self.failed == 0 && self.skipped() > 0
    }

    /// Returns the number of skipped tests.
    pub fn skipped(&self) -> usize {
        self.skips.values().sum()
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (reason, count) in &self.skips {
            writeln!(f, "{count} skipped: {reason}")?;
        }
        write!(
            f,
            "tests: {} passed, {} failed, {} skipped",
            self.passed,
            self.failed,
            self.skipped()
        )
    }
}
