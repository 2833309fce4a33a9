//! Tests how commands start trainer programs and choose their device, with mocks of those programs.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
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

/// Installs `tributary` beside two shell scripts, as the libtorch and the transformers trainer.
fn install_with_trainers(scripts: [&str; 2]) -> tempfile::TempDir {
    std::fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    std::fs::hard_link(env!("CARGO_BIN_EXE_tributary"), folder.path().join("tributary")).unwrap();
    for (name, script) in [remote::PROGRAM, remote::TRANSFORMERS_PROGRAM].into_iter().zip(scripts) {
        // A file that any thread of this process holds open for writing cannot be executed.
        let mut write = Command::new("sh");
        write.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$1" > "$0" && chmod +x "$0""#]);
        assert!(write.arg(folder.path().join(name)).arg(script).status().unwrap().success());
    }
    folder
}

/// Runs the installed `tributary` with only one variable, and returns all that it printed.
fn call(folder: &Path, line: &str, (name, value): (&str, &str)) -> String {
    let mut command = Command::new(folder.join("tributary"));
    let output = command
        .args(line.split(' '))
        .current_dir(folder)
        .env_clear()
        .env(name, value)
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn libtorch_comes_from_pythons_answer_and_the_drivers_folder_stays_on_the_path() {
    if Path::new("/opt/tributary").exists() {
        return println!("skipped: the libtorch in /opt/tributary takes precedence");
    }
    let python =
        r#"echo '{"version": "2.13", "gpus": 0, "refusal": "no peft", "libtorch": "module"}'"#;
    let folder = install_with_trainers([r#"echo "$LD_LIBRARY_PATH""#, python]);
    std::fs::create_dir(folder.path().join("module")).unwrap();
    std::fs::write(folder.path().join("module/libtorch_cpu.so"), "").unwrap();
    let line = format!("trainer {}", serde_json::to_string(&Compute::default()).unwrap());
    let path = call(folder.path(), &line, ("LD_LIBRARY_PATH", "/driver"));
    assert!(path.ends_with("/module:/driver\n"), "{path}");
}

#[test]
fn every_command_that_runs_a_model_has_the_same_device_setting() {
    let libtorch = r#"echo '{"version": "2.13", "gpus": 0, "problem": "none is allotted"}'"#;
    let folder = install_with_trainers([libtorch, "echo no torch >&2"]);
    let call = |line: &str| call(folder.path(), line, ("TRIBUTARY_DEVICE", "cuda"));
    let commands = "run,demo,sweep,predict,evaluate,privacy audit,job finish,model generate,model adapt,model compare,\
        model tokenizer,node model predict,node model generate,node model adapt,node model compare,node model try";
    for command in commands.split(',') {
        assert!(call(&format!("{command} --help")).contains("TRIBUTARY_DEVICE"), "{command}");
    }
    let refusal = call("privacy audit --job missing.toml");
    assert!(refusal.contains("none is allotted") && refusal.contains("no torch"), "{refusal}");
    assert!(call("privacy audit --job missing.toml --device cpu").contains("missing.toml"));
}
