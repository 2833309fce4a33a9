//! Tests `tributary trainer`, which starts the trainer program on a worker of a compute cluster that runs simulations.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tributary_training::{Compute, remote};

#[test]
fn worker_trainer_inherits_the_environment_like_a_local_one() {
    std::fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // `simulate` looks for the trainer program next to its own executable. The mock trainer prints its environment.
    let [simulate, program] = ["simulate", remote::PROGRAM].map(|name| folder.path().join(name));
    std::fs::hard_link(env!("CARGO_BIN_EXE_simulate"), &simulate).unwrap();
    std::fs::write(&program, "#!/bin/sh\nenv\n").unwrap();
    std::fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let compute = serde_json::to_string(&Compute::default()).unwrap();
    let mut command = Command::new(&simulate);
    let output =
        command.args(["trainer", &compute]).env("LOADEDMODULES", "torch").output().unwrap();
    let environment = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let has = |line: &str| environment.lines().any(|variable| variable == line);
    assert!(has("OMP_NUM_THREADS=1") && has("NVIDIA_TF32_OVERRIDE=0"), "{environment}");
    assert!(has("LOADEDMODULES=torch"), "{environment}");
}
