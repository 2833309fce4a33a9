//! Runs the Python package's tests that need PyTorch, in the environment that `cargo xtask check-hf` installs.

use std::path::Path;

use tributary_tests::python;

fn run(scripts: &[&str]) {
    match std::env::var_os("TRIBUTARY_HF_PYTHON") {
        Some(interpreter) => python::run_package_tests(Path::new(&interpreter), scripts),
        None => println!("skipped: `cargo xtask check-hf` runs this"),
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn named_algorithms_match_pytorch_and_flower() {
    run(&["experiments/test_algorithms.py", "experiments/test_pytorch_inputs.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn ordinary_pytorch_matches_plain_loops() {
    run(&["experiments/test_pytorch_figures.py", "experiments/test_ordinary_pytorch.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn cross_silo_experiments_match_plain_loops() {
    run(&[
        "experiments/test_sweep_cells.py",
        "experiments/test_recent_methods.py",
        "experiments/test_flamby.py",
    ]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn custom_model_guide_produces_a_learning_curve() {
    run(&["test_own_model.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn exported_networks_compute_what_pytorch_computes() {
    run(&[
        "test_export.py",
        "test_export_base.py",
        "test_export_jobs.py",
        "test_export_refusals.py",
    ]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn own_losses_train_as_in_pytorch() {
    run(&["scientific/test_export_losses.py", "scientific/test_export_updates.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn exports_are_checked_against_the_unmodified_module() {
    run(&["scientific/test_export_check.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn library_models_run_as_shipped() {
    run(&["scientific/test_library_models.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn local_runs_start_from_a_modules_own_tensors() {
    run(&["scientific/test_tensor_file.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn simulations_report_what_networks_learned() {
    run(&["scientific/test_export_runs.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_transformers_trainer_agrees_with_peft() {
    run(&["tuning/test_transformers_trainer.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_transformers_trainer_runs_the_example_of_the_guide() {
    run(&["tuning/test_guide.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn gradients_agree_in_batches_and_with_64_bit_floats() {
    run(&["tuning/test_gradients.py", "tuning/test_batches.py", "tuning/test_library_versions.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn tuned_models_agree_with_transformers() {
    run(&["tuning/test_tuning.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn tuned_models_generate_alike_when_merged() {
    run(&["tuning/test_merged.py", "tuning/test_generation.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn tuned_models_depend_on_the_seed_and_not_on_the_folder_of_the_base() {
    run(&["tuning/test_seeds.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn tuned_models_pool_as_their_encoders_were_published() {
    run(&["tuning/test_encoders.py"]);
}

#[test]
#[ignore = "slow: it needs the oldest and the newest PyTorch"]
fn both_ends_of_the_range_of_pytorch_train_models() {
    let Some(interpreters) = std::env::var_os("TRIBUTARY_RANGE_PYTHONS") else {
        return println!("skipped: `cargo xtask test --part versions` runs this");
    };
    if tributary_federation::trainers::trainer_is_built() {
        for interpreter in std::env::split_paths(&interpreters) {
            python::run_package_tests(&interpreter, &["tuning/test_own_pytorch.py"]);
        }
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_language_demo_runs() {
    run(&["tuning/test_demo.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn every_verb_works_or_refuses_by_name_for_networks() {
    run(&["scientific/test_network_verbs.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn on_a_stand_in_device_declared_passes_bound_the_memory() {
    run(&["tuning/device/test_passes.py"]);
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn on_a_stand_in_device_no_failure_depends_on_a_record() {
    if tributary_federation::trainers::trainer_is_built() {
        run(&["tuning/device/test_twins.py"]);
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn on_a_stand_in_device_every_local_command_uses_one_process() {
    if tributary_federation::trainers::trainer_is_built() {
        run(&["tuning/device/test_commands.py"]);
    }
}
