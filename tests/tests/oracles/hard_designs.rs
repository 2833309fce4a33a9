//! Runs a seeded sample of the benchmark of hard designs, which compares noisy regressions with its own exact fits.

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::python;

use super::SCRIPT_TIMEOUT;

/// The numbers of designs that have every trait and every family between them. Release 0.4.0 misses the targets on them.
const SAMPLE: [&str; 7] = ["12", "16", "17", "25", "31", "54", "56"];

#[test]
fn no_term_of_a_hard_design_is_far_from_the_exact_fit_without_a_warning() {
    run_benchmark("benchmarks.hard_designs", &SAMPLE);
}

#[test]
#[ignore = "slow: it runs two designs of each feature"]
fn no_feature_of_a_study_is_far_from_the_exact_result_without_a_warning() {
    run_benchmark("benchmarks.hard_designs.features", &["0", "3"]);
}

#[test]
#[ignore = "slow: it runs one design of each kind"]
fn textbook_and_misspecified_models_are_fitted() {
    run_benchmark("benchmarks.hard_designs.textbook", &["0", "1", "2", "3", "4", "5", "6"]);
}

fn run_benchmark(module: &str, designs: &[&str]) {
    let Some(python) = python::interpreter() else { return };
    let simulate = binaries::path(Program::Simulate);
    let mut command = Command::new(python);
    command.current_dir(tributary_tests::root()).env("OMP_NUM_THREADS", "1");
    command.args(["-m", module]).args(simulate.parent());
    let outcome =
        call_within(command.args(["--epsilon", "4", "--only"]).args(designs), SCRIPT_TIMEOUT);
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.stdout, outcome.stderr);
}
