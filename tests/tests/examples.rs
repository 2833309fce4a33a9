//! Runs the scripts in `examples/` and the guide to experiments, in the environment that `cargo xtask check-hf` installs.

use std::path::Path;

use tributary_tests::binaries::{self, Program};
use tributary_tests::python;

fn run(script: &str) {
    let Some(interpreter) = std::env::var_os("TRIBUTARY_HF_PYTHON") else {
        return println!("skipped: `cargo xtask check-hf` runs this");
    };
    if tributary_federation::trainers::trainer_is_built() {
        // The guide starts its daemons with this command, which it finds beside the simulator.
        binaries::path(Program::Tributary);
        python::run_package_tests(Path::new(&interpreter), &[script]);
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn every_example_runs_at_a_reduced_size() {
    run("experiments/test_examples.py");
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_examples_train_at_daemons_tune_a_language_model_and_serve_a_model() {
    run("experiments/test_workflow_examples.py");
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_guide_leads_from_one_call_to_three_real_daemons() {
    run("experiments/test_guide.py");
}
