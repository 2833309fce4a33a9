//! Runs the Python package's tests and the example notebook against this test run's `simulate`.
//!
//! Where a file of tests is slow, a regular test runs a few of its cases by name.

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
#[ignore = "slow: tries every verb on every kind of model"]
fn every_verb_works_or_refuses_by_name_for_models_of_tables() {
    run_python_tests(&["scientific/test_model_verbs.py"]);
}

#[test]
fn fit_and_sweep_take_an_experiment_as_arguments() {
    run_python_tests(&["experiments/test_arguments.py"]);
}

#[test]
fn strategies_and_callbacks_run_in_the_callers_process() {
    run_python_tests(&["experiments/test_strategies.py"]);
}

#[test]
fn results_have_the_index_and_the_label_types_of_their_table() {
    run_python_tests(&["scientific/test_result_frames.py"]);
}

#[test]
fn time_spans_mean_the_same_in_frames_and_in_parquet_files() {
    run_python_tests(&["scientific/test_timedeltas.py"]);
}

#[test]
fn every_spelling_of_a_list_of_codes_gives_the_same_results() {
    // The test starts its daemons with this command, which it finds beside the simulator.
    binaries::path(Program::Tributary);
    run_python_tests(&["scientific/test_code_lists.py"]);
}

#[test]
fn the_standalone_script_predicts_as_the_command_does_or_refuses() {
    // The test finds this command beside the simulator.
    binaries::path(Program::Tributary);
    run_python_tests(&["scientific/test_words_script.py"]);
}

#[test]
fn python_runs_simulations_and_sweeps() {
    run_python_tests(&[
        "test_run.py",
        "test_sweep.Sweeps.test_each_run_is_a_line_and_means_have_intervals",
        "test_fitting.Fitting.test_the_guide_prints_the_output_it_shows",
    ]);
}

#[test]
#[ignore = "slow: runs many simulations"]
fn python_fits_predicts_and_sweeps_with_all_options() {
    let scripts =
        ["test_sweep.py", "test_predictions.py", "test_fitting.py", "scientific/test_coding.py"];
    run_python_tests(&scripts);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn shap_explains_released_trees() {
    run_python_tests(&["test_xgboost.py"]);
}

#[test]
fn fit_takes_the_tables_of_other_libraries() {
    run_python_tests(&["test_frames.Tables.test_every_kind_of_table_gives_the_same_model"]);
}

#[test]
#[ignore = "slow: fits a model for each kind of column"]
fn fit_keeps_the_meaning_of_every_kind_of_column() {
    run_python_tests(&["test_frames.py"]);
}

#[test]
fn arrays_are_read_as_numpy_and_arrow_wrote_them() {
    run_python_tests(&["scientific/test_arrays.py"]);
}

#[test]
#[ignore = "slow: compares many files with pandas"]
fn archives_workbooks_and_fixed_width_text_are_read_as_by_pandas() {
    run_python_tests(&["test_files.py"]);
}

#[test]
#[ignore = "slow: compares many files with pyreadstat"]
fn files_of_sas_stata_and_spss_are_converted_as_pyreadstat_reads_them() {
    run_python_tests(&["conversion/test_convert.py"]);
}

#[test]
fn documents_are_converted_to_the_text_that_their_readers_see() {
    run_python_tests(&["conversion/test_readers.py"]);
}

#[test]
#[ignore = "slow: converts many documents and folders"]
fn conversion_keeps_layouts_and_numbers_and_follows_a_folder() {
    run_python_tests(&["conversion/test_layout.py", "conversion/test_numbers.py"]);
    run_python_tests(&["conversion/test_folders.py"]);
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn documents_that_libreoffice_saves_keep_their_numbers() {
    run_python_tests(&["conversion/test_libreoffice.py"]);
}

/// A sample of `benchmarks/public_tables`, which fails if it misses a target.
#[test]
#[ignore = "slow: analyses 16 tables"]
fn statistics_of_public_tables_are_those_of_pandas_and_statsmodels() {
    let Some(python) = python::interpreter() else { return };
    let simulate = binaries::path(Program::Simulate);
    let mut command = Command::new(python);
    command.args(["-m", "benchmarks.public_tables", "--tables", "16"]).current_dir(root());
    call_within(command.arg(simulate.parent().unwrap()), TIMEOUT).ok();
}

#[test]
#[ignore = "slow: tunes regressions in scikit-learn"]
fn training_alone_matches_the_tuned_regression_of_scikit_learn() {
    run_python_tests(&["scientific/test_alone.py"]);
}

#[test]
fn an_estimator_is_fitted_in_a_pipeline() {
    run_python_tests(&[
        "test_estimators.Estimators.test_sites_and_persons_reach_the_job_through_a_pipeline",
    ]);
}

#[test]
#[ignore = "slow: scikit-learn's checks fit many models"]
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
#[ignore = "slow: runs many simulations"]
fn the_example_notebook_runs() {
    run_python_tests(&["test_notebook.py"]);
}

/// Runs tests of the Python package from its sources.
fn run_python_tests(scripts: &[&str]) {
    let Some(python) = python::interpreter() else { return };
    python::run_package_tests(&python, scripts);
}
