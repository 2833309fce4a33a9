//! Tests of the transformers trainer's startup before it imports PyTorch. They need only a Python interpreter.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::{Library, ProcessPool, Program};
use crate::compute::{Compute, Device};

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

/// Returns a transformers trainer in `folder` that runs this line of shell with the package's sources.
fn trainer(folder: &Path, line: &str) -> (Program, PathBuf) {
    let (path, source) = (folder.join("trainer"), python_folder().join("src"));
    let script = format!("#!/bin/sh\nPYTHONPATH='{}' exec {line}\n", source.display());
    // Write the script from a child process, because a file that any thread of this process holds open for writing
    // cannot be executed.
    let mut write = Command::new("sh");
    write.args(["-c", r#"printf %s "$1" > "$0" && chmod +x "$0""#]).arg(&path).arg(script);
    assert!(write.status().unwrap().success());
    let program = Program {
        library: Library::Transformers { gpu: 0 },
        path: Some(path.clone()),
        compute: Compute::default(),
        assets: None,
        secrets: vec![folder.join("node")],
        timeout: Duration::from_secs(60),
    };
    (program, path)
}

#[test]
#[cfg(target_os = "linux")]
fn sandbox_allows_only_base_models_libraries_and_devices() {
    let Some(python) = python() else { return };
    let folder = tempfile::tempdir().unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/confined.py");
    let line =
        format!(r#"'{python}' -B '{}' '{}' "$@""#, script.display(), folder.path().display());
    let (program, path) = trainer(folder.path(), &line);
    assert!(Command::new(&path).arg("make").status().unwrap().success());
    let mut confinement = program.confinement(&path, Device::Cuda);
    let private = ["", "home", "node/key"].map(|name| folder.path().join(name).canonicalize());
    assert_eq!(confinement.withheld, private.map(Result::unwrap));
    confinement.devices.push(folder.path().join("device"));
    let mut command = Command::new(&path);
    command.env("OMP_NUM_THREADS", "1");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(json!(confinement).to_string().as_bytes()).unwrap();
    // In the script's report, `calls` and `files` are true if system calls and file access are restricted. `tried` is
    // the number of actions that the script attempted in the sandbox, and `possible` lists those that succeeded.
    // `tests/confined.py` defines the actions.
    let found: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!((&found["calls"], &found["tried"]), (&json!(true), &json!(20)));
    assert_eq!(found["absent"], json!(["broken"]));
    let possible = found["possible"].as_array().unwrap();
    if found["files"] == true {
        assert_eq!(*possible, ["base", "device", "import", "linked packages"]);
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
    // `-S` hides every installed package.
    let line = format!("'{python}' -B -S -m tributary.transformers_trainer");
    let (program, _) = trainer(folder.path(), &line);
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
