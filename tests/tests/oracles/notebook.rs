//! Runs the Python package's tests and the example notebook against this test run's `simulate`.
//!
//! By default, notebook cells run sequentially in plain Python. With `TRIBUTARY_ALL` they run in a Jupyter kernel,
//! with all their rounds and seeds.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::process::Command;
use std::time::Duration;

use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{python, root};

/// Timeout for a few short simulations on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn every_verb_works_or_refuses_by_name_for_models_of_tables() {
    run_python_tests(&["scientific/test_model_verbs.py"]);
}

#[test]
fn python_runs_simulations_and_sweeps() {
    let scripts = [
        "test_run.py",
        "test_sweep.py",
        "test_predictions.py",
        "test_fitting.py",
        "scientific/test_coding.py",
    ];
    run_python_tests(&scripts);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn shap_explains_released_trees() {
    run_python_tests(&["test_xgboost.py"]);
}

#[test]
fn fit_takes_the_tables_of_other_libraries() {
    run_python_tests(&["test_frames.py"]);
}

#[test]
fn arrays_are_read_as_numpy_and_arrow_wrote_them() {
    run_python_tests(&["scientific/test_arrays.py"]);
}

#[test]
fn archives_workbooks_and_fixed_width_text_are_read_as_by_pandas() {
    run_python_tests(&["test_files.py"]);
}

#[test]
fn files_of_sas_stata_and_spss_are_converted_as_pyreadstat_reads_them() {
    run_python_tests(&["test_convert.py"]);
}

#[test]
fn documents_are_converted_to_the_text_that_their_readers_see() {
    run_python_tests(&["conversion/test_readers.py", "conversion/test_layout.py"]);
    run_python_tests(&["conversion/test_numbers.py", "conversion/test_folders.py"]);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn documents_that_libreoffice_saves_keep_their_numbers() {
    run_python_tests(&["conversion/test_libreoffice.py"]);
}

/// A sample of `benchmarks/public_tables`, which fails if it misses a target.
#[test]
fn statistics_of_public_tables_are_those_of_pandas_and_statsmodels() {
    let Some(python) = python::interpreter() else { return };
    let simulate = binaries::path(Program::Simulate);
    let mut command = Command::new(python);
    command.args(["-m", "benchmarks.public_tables", "--tables", "16"]).current_dir(root());
    call_within(command.arg(simulate.parent().unwrap()), TIMEOUT).ok();
}

#[test]
fn training_alone_matches_the_tuned_regression_of_scikit_learn() {
    run_python_tests(&["scientific/test_alone.py"]);
}

#[test]
fn estimators_conform_to_the_scikit_learn_api() {
    run_python_tests(&["test_estimators.py"]);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn dask_cluster_trains_the_same_model_as_one_machine() {
    if trainer_is_built() {
        run_python_tests(&["test_cluster.py"]);
    }
}

#[test]
fn the_example_notebook_runs() {
    run_python_tests(&["test_notebook.py"]);
}

/// Runs tests of the Python package from its sources.
fn run_python_tests(scripts: &[&str]) {
    let Some(python) = python::interpreter() else { return };
    python::run_package_tests(&python, scripts);
}
