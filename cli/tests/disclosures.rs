//! Tests that a run's files disclose that the model was trained in a simulation and that the bounds of its features
//! were derived from the table's data.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs the program in `folder`. Returns its error output if it fails.
fn simulate(folder: &Path, arguments: &str) -> Result<(), String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.current_dir(folder).args(arguments.split(' ')).output().unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

#[test]
fn simulation_and_table_bounds_are_disclosed_and_verified() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let rows: String =
        (0..600).map(|at| format!("{},{}\n", 20 + at % 61, at * 7 % 10 / 7)).collect();
    fs::write(folder.join("t.csv"), format!("age,y\n{rows}")).unwrap();
    simulate(folder, "new t.csv --target y --family trees --out job").unwrap();
    simulate(folder, "run job/scenario.toml --out run --rounds 3 --no-comparisons").unwrap();
    let read = |name: &str| fs::read(folder.join("run").join(name)).unwrap();
    let file_contains =
        |name: &str, words: &str| String::from_utf8_lossy(&read(name)).contains(words);
    for name in [
        "privacy-statement.json",
        "model-card.md",
        "model-card.json",
        "report.html",
        "xgboost.json",
    ] {
        assert!(file_contains(name, "not covered by epsilon"), "{name}");
    }
    assert!(
        file_contains("model.safetensors", "protects nobody")
            && file_contains("xgboost.json", "protects nobody")
    );
    simulate(folder, "verify --run run").unwrap();

    // Verification fails if the metadata key that marks the model as simulated is altered.
    let mut model = read("model.safetensors");
    let key = b"tributary.simulation";
    let at = model.windows(key.len()).position(|bytes| bytes == key).unwrap();
    model[at] = b'T';
    fs::write(folder.join("run/model.safetensors"), model).unwrap();
    assert!(simulate(folder, "verify --run run").unwrap_err().contains("tributary.simulation"));
}
