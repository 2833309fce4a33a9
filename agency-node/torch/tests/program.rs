//! Tests of the real trainer program: its results, its sandbox, and recovery when it exits.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tributary_job::family::{Cnn, ImageShape, ModelSpec};
use tributary_training::remote::{Network, ProcessPool, Program, RemoteTrainer, Runtime};
use tributary_training::{Batch, Compute, Rows, Trainer};

const PROGRAM: &str = env!("CARGO_BIN_EXE_tributary-trainer");

fn process(path: &Path) -> Arc<ProcessPool> {
    Arc::new(ProcessPool::new(Program {
        library: tributary_training::remote::Library::Libtorch,
        path: Some(path.to_owned()),
        compute: Compute::default(),
        assets: None,
        secrets: Vec::new(),
        timeout: Duration::from_secs(300),
    }))
}

/// Returns a small CNN for square greyscale images, and its number of inputs.
fn model(side: u32) -> (ModelSpec, usize) {
    let image = ImageShape { height: side, width: side, channels: 1 };
    let model = Cnn { image, channels: vec![4], kernel: 3, pool: 2, microbatch: 32 };
    (ModelSpec::Cnn(model), (side * side) as usize)
}

/// Returns images with arbitrary, deterministic pixels between -1 and 1, and alternating binary labels.
fn images(count: usize, inputs: usize) -> (Vec<f32>, Vec<f32>) {
    let value = |i: usize| ((i as f32 * 0.618).fract() - 0.5) * 2.0;
    ((0..count * inputs).map(value).collect(), (0..count).map(|i| (i % 2) as f32).collect())
}

#[test]
fn reports_its_runtime_without_arguments() {
    let output = Command::new(PROGRAM).env(Runtime::VARIABLE, "cpu").output().unwrap();
    assert!(serde_json::from_slice::<Runtime>(&output.stdout).is_ok(), "{output:?}");
}

#[test]
fn passes_the_conformance_suite() {
    let process = process(Path::new(PROGRAM));
    let (small, inputs) = model(6);
    tributary_conformance::suite_with_separate_unit_path(
        &|model, inputs, outputs| {
            Box::new(RemoteTrainer::open(process.clone(), model, inputs, outputs).unwrap())
        },
        &[(small, inputs, 1)],
    );
    let running = process.ensure_running().unwrap();
    assert!(running.device.contains("CPU"), "{running:?}");
    assert!(running.sandbox.contains("no network"), "{running:?}");
}

#[test]
fn killed_process_is_restarted_and_gives_identical_results() {
    let process = process(Path::new(PROGRAM));
    let (model, inputs) = model(28);
    let mut trainer = RemoteTrainer::open(process.clone(), &model, inputs, 1).unwrap();
    let parameters = vec![0.05; trainer.dimension()];
    let (values, labels) = images(4000, inputs);
    let batch = Batch::new(Rows::new(&values, inputs).unwrap(), &labels).unwrap();
    let expected = trainer.clipped_gradient_sum(&parameters, &batch, 1.0).unwrap();
    let first_pid = process.id().unwrap();
    let killer = thread::spawn(move || {
        thread::sleep(Duration::from_millis(100));
        Command::new("kill").args(["-9", &first_pid.to_string()]).status().unwrap()
    });
    let found = trainer.clipped_gradient_sum(&parameters, &batch, 1.0).unwrap();
    assert!(killer.join().unwrap().success());
    assert_eq!(found, expected);
    assert_ne!(
        process.id().unwrap(),
        first_pid,
        "the trainer process must have been killed and restarted during the call"
    );
}

/// Returns a shell wrapper that runs `script` before the trainer program.
fn wrapper_script(folder: &Path, script: &str) -> PathBuf {
    let path = folder.join("trainer.sh");
    std::fs::write(&path, format!("#!/bin/sh\n{script}\nexec {PROGRAM}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Kibibytes of address space: enough for libtorch and not for much more.
const ADDRESS_SPACE_KIB: u32 = 800_000;

#[test]
fn out_of_memory_fails_the_call_and_twice_in_a_row_stops_the_job() {
    let folder = tempfile::tempdir().unwrap();
    let process =
        process(&wrapper_script(folder.path(), &format!("ulimit -v {ADDRESS_SPACE_KIB}")));
    let (model, inputs) = model(28);
    let mut trainer = RemoteTrainer::open(process.clone(), &model, inputs, 1).unwrap();
    let parameters = vec![0.05; trainer.dimension()];
    let (values, labels) = images(100_000, inputs);
    let huge_batch = Batch::new(Rows::new(&values, inputs).unwrap(), &labels).unwrap();
    let tiny_batch =
        Batch::new(Rows::new(&values[..inputs], inputs).unwrap(), &labels[..1]).unwrap();
    let mut sum = |batch| trainer.gradient_sum(&parameters, batch).map_err(|e| e.to_string());
    let error = sum(&huge_batch).unwrap_err();
    assert!(error.contains("memory"), "{error}");
    // A successful call resets the count of consecutive failures.
    sum(&tiny_batch).unwrap();
    sum(&huge_batch).unwrap_err();
    sum(&huge_batch).unwrap_err();
    let refused = sum(&tiny_batch).unwrap_err();
    assert!(refused.contains("has stopped training the job"), "{refused}");
    assert_eq!(process.id(), None);
}

#[test]
fn start_failures_report_their_cause() {
    let folder = tempfile::tempdir().unwrap();
    // The dynamic loader exits with status 127 if a shared library is missing.
    let missing = process(&wrapper_script(folder.path(), "exit 127")).ensure_running().unwrap_err();
    assert!(missing.contains("tributary get-libtorch"), "{missing}");
    let other = process(&wrapper_script(folder.path(), "exit 3")).ensure_running().unwrap_err();
    assert!(other.contains("exited with status 3"), "{other}");
    let direct_run = Command::new(PROGRAM).output().unwrap();
    let stderr = String::from_utf8_lossy(&direct_run.stderr).into_owned();
    assert!(
        !direct_run.status.success() && stderr.contains("not meant to be run by hand"),
        "{stderr}"
    );
}

/// Sends a frame whose arrays hold `zeros` zeros, and returns the header of the first response.
fn exchange(stream: &mut UnixStream, header: &Value, zeros: usize) -> Value {
    let header = header.to_string().into_bytes();
    let mut length = (header.len() as u32).to_ne_bytes();
    stream.write_all(&[length.to_vec(), header, vec![0; 4 * zeros]].concat()).unwrap();
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_ne_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    serde_json::from_slice(&response).unwrap()
}

#[test]
fn training_and_evaluation_report_progress_before_their_answer() {
    let (model, inputs) = model(6);
    let parameters = model.parameters(inputs, 1).unwrap() as usize;
    let network = Network { model, inputs, outputs: 1, adapters: None };
    for method in [json!({"Clipped": {"clip_norm": 1.0}}), json!("Predict")] {
        let (mut stream, input) = UnixStream::pair().unwrap();
        let (_liveness, output) = UnixStream::pair().unwrap();
        let mut child = Command::new(PROGRAM)
            .stdin(OwnedFd::from(input))
            .stdout(OwnedFd::from(output))
            .spawn()
            .unwrap();
        let started =
            exchange(&mut stream, &json!({"version": 7, "compute": Compute::default()}), 0);
        let call = json!({"network": network, "method": method, "writes_cache": false,
            "parameters": parameters, "values": inputs, "width": inputs, "labels": 1});
        let first = exchange(&mut stream, &call, parameters + inputs + 1);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(first, "Progress", "{method} after {started}");
    }
}
