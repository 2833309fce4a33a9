//! Tests of the transformers trainer's startup before it imports PyTorch. They need only a Python interpreter.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::{Confinement, Library, ProcessPool, Program};
use crate::Compute;

fn python_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../python").canonicalize().unwrap()
}

/// Returns the real interpreter's path, because `python3` may be a wrapper script.
fn python() -> Option<String> {
    let found = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output();
    if found.is_err() {
        println!("skipped: there is no python3");
    }
    Some(String::from_utf8(found.ok()?.stdout).unwrap().trim().to_owned())
}

#[test]
#[cfg(target_os = "linux")]
fn sandbox_allows_only_base_models_libraries_and_devices() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("assets")).unwrap();
    for file in ["assets/base", "key", "device"] {
        std::fs::write(folder.path().join(file), "x").unwrap();
    }
    let mut confinement = Confinement::new(true);
    confinement.devices.push(folder.path().join("device"));
    let mut command = Command::new(python);
    command
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/confined.py"))
        .arg(folder.path());
    command.env("PYTHONPATH", python_folder().join("src")).env("OMP_NUM_THREADS", "1");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(json!(confinement).to_string().as_bytes()).unwrap();
    // In the script's report, `calls` and `files` are true if system calls and file access are restricted. `tried` is
    // the number of actions that the script attempted in the sandbox, and `possible` lists those that succeeded.
    // `tests/confined.py` defines the actions.
    let found: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!((&found["calls"], &found["tried"]), (&json!(true), &json!(16)));
    let possible = found["possible"].as_array().unwrap();
    if found["files"] == true {
        assert_eq!(*possible, ["base", "device", "import"]);
    } else {
        println!("skipped in part: this kernel has no Landlock");
        for action in ["mode", "metadata", "socket", "thread's socket", "program", "signal"] {
            assert!(!possible.contains(&json!(action)), "{action}");
        }
    }
}

#[test]
fn missing_python_packages_are_named_with_the_command_that_installs_them() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("trainer");
    // `-S` hides every installed package.
    let source = python_folder().join("src");
    let script = format!(
        "#!/bin/sh\nPYTHONPATH='{}' exec '{python}' -B -S -m tributary.transformers_trainer\n",
        source.display()
    );
    // Write the script from a child process, because a file that any thread of this process holds open for writing
    // cannot be executed.
    assert!(
        Command::new("sh")
            .args(["-c", "printf %s \"$1\" > \"$0\""])
            .arg(&path)
            .arg(script)
            .status()
            .unwrap()
            .success()
    );
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
    let (library, compute) = (Library::Transformers { gpu: 0 }, Compute::default());
    let program = Program {
        library,
        path: Some(path),
        compute,
        assets: None,
        timeout: Duration::from_secs(60),
    };
    let problem = ProcessPool::new(program).ensure_running().unwrap_err();
    assert!(problem.contains("torch, transformers, peft"), "{problem}");
    assert!(problem.contains("pip install \"tributary-federated[transformers]\""), "{problem}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_runtime_is_reported_by_pytorch_unless_the_answer_is_certain() {
    let Some(python) = python() else { return };
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/runtime.py");
    let output = Command::new(python).arg("-B").arg(script).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
