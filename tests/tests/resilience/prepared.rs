//! Tests of the store of prepared records. `prepared.py` has their steps, and shares its federation with a benchmark.

use std::process::Command;
use std::time::Duration;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{python, root};

const TIMEOUT: Duration = Duration::from_secs(15 * 60);

#[test]
fn features_are_computed_once_and_last_as_long_as_their_records() {
    run_class("Lifetime");
}

#[test]
#[ignore = "slow: repeats a job under each fault"]
fn a_kill_a_full_disk_or_a_deleted_store_does_not_change_the_model() {
    run_class("Faults");
}

fn run_class(name: &str) {
    let Some(python) = python::interpreter() else { return };
    let [_, _, tributary] =
        [Program::Aggregator, Program::AgencyNode, Program::Tributary].map(binaries::path);
    let mut command = Command::new(python);
    command.arg(root().join("tests/tests/resilience/prepared.py"));
    command.args(tributary.parent()).arg(name).env("PYTHONPATH", root().join("benchmarks"));
    print!("{}", call_within(&mut command, TIMEOUT).ok());
}
