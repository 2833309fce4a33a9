//! Runs tests in parallel batches, and counts those that passed, failed or were skipped.
//!
//! There are more workers than cores, so that a core stays busy while a test sleeps or waits for I/O. No test is ever
//! retried.

mod batch;
mod output;
mod process_tree;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;

use self::batch::Batch;
pub use self::summary::{Summary, Totals};
use super::programs::Test;
use crate::support::interrupt;

/// Maximum number of tests in a batch.
const MAX_BATCH_SIZE: usize = 12;

/// The package of the federation tests, which are end-to-end tests that start whole federations. They run first, each
/// in its own batch.
pub(super) const END_TO_END_PACKAGE: &str = "tributary-tests";

/// Packages with long, compute-bound tests. They run right after the end-to-end tests, so that no long test is left
/// running alone at the end.
const COMPUTE_BOUND_PACKAGES: [&str; 3] = ["tributary", "tributary-simulator", "tributary-torch"];

/// How the tests are run.
pub struct Settings<'a> {
    /// Environment variables of the tests.
    pub variables: &'a [(&'a str, String)],
    /// The time after which a test is killed and counted as failed.
    pub timeout: Duration,
}

/// Runs tests, whether or not they are marked `#[ignore]`. A failing test does not stop the others.
///
/// # Errors
/// If a test program cannot be started, or the user interrupts the run.
pub fn run(tests: &[Test<'_>], settings: &Settings<'_>) -> Result<Summary> {
    let is_short = |test: &Test<'_>| !test.is_ignored && test.program.package != END_TO_END_PACKAGE;
    let groups = tests.chunk_by(|a, b| a.program == b.program && is_short(a) && is_short(b));
    let mut batches = Vec::new();
    for tests in groups.flat_map(|group| group.chunks(MAX_BATCH_SIZE)) {
        batches.push(Batch::new(
            tests[0].program,
            tests.iter().map(|test| test.name.clone()).collect(),
        ));
    }
    batches.sort_by_key(|batch| (!is_federation(batch), !is_compute_bound(batch)));
    // Use `cores + 1` workers, because federation tests often wait. One more thread, not counted in `workers`, runs
    // compute-bound tests while federation tests are queued.
    let workers = 1 + std::thread::available_parallelism().map_or(1, usize::from);
    let (queue, results) = (Mutex::new(VecDeque::from(batches)), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        let strategies = std::iter::repeat_n(VecDeque::pop_front as TakeBatch<'_>, workers);
        for take in strategies.chain([take_compute_bound_batch as TakeBatch<'_>]) {
            let (queue, results) = (&queue, &results);
            scope.spawn(move || {
                loop {
                    let next = take(&mut queue.lock().unwrap_or_else(PoisonError::into_inner));
                    let Some(batch) = next.filter(|_| interrupt::check().is_ok()) else { return };
                    let tests = batch.run(settings);
                    tests.iter().flatten().for_each(|test| println!("{test}"));
                    results.lock().unwrap_or_else(PoisonError::into_inner).push(tests);
                }
            });
        }
    });
    interrupt::check()?;
    let results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    let tests = results.into_iter().collect::<Result<Vec<_>>>()?;
    Ok(Summary::new(tests.into_iter().flatten().collect()))
}

/// The function by which a worker takes its next batch.
type TakeBatch<'a> = fn(&mut VecDeque<Batch<'a>>) -> Option<Batch<'a>>;

/// Takes a compute-bound batch, as long as federation tests are still queued.
fn take_compute_bound_batch<'a>(queue: &mut VecDeque<Batch<'a>>) -> Option<Batch<'a>> {
    queue.front().filter(|batch| is_federation(batch))?;
    queue.remove(queue.iter().position(is_compute_bound)?)
}

fn is_federation(batch: &Batch<'_>) -> bool {
    batch.program.package == END_TO_END_PACKAGE
}

fn is_compute_bound(batch: &Batch<'_>) -> bool {
    COMPUTE_BOUND_PACKAGES.contains(&batch.program.package.as_str())
}
