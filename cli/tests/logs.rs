//! Tests that `SIMULATE_LOG` filters from earlier releases still work: the simulator's `tracing` targets keep their
//! names when code moves between crates.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::Path;
use std::process::Command;

/// Returns the standard error output of a short run in which one agency's node crashes.
fn run_and_capture_log(protocol: &str, filter: Option<&str>) -> String {
    let dir = tempfile::tempdir().unwrap();
    let job = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulations/scenarios/toy-job.toml");
    std::fs::copy(job, dir.path().join("job.toml")).unwrap();
    let scenario = format!(
        "job = \"job.toml\"\nseed = 1\nrounds = 2\nprotocol = \"{protocol}\"\n\
         synthetic = {{ agencies = 5, records = 100, features = 4, seed = 7 }}\n\
         faults = [{{ agency = \"west\", from_round = 1 }}]\n"
    );
    std::fs::write(dir.path().join("toy.toml"), scenario).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    command.current_dir(&dir).args(["run", "toy.toml", "--out", "out", "--no-comparisons"]);
    command.args(["--trainer", "reference"]).env_remove("SIMULATE_LOG");
    let output = command.envs(filter.map(|filter| ("SIMULATE_LOG", filter))).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn log_filters_of_earlier_releases_still_select_lines() {
    let logs_crash =
        |text: String| text.lines().any(|l| l.contains("INFO") && l.contains("node crashes"));
    // This filter selects the crash message only in runs with `protocol = "full"`.
    let protocol_filter = "tributary_simulations::federation::protocol=info";
    assert!(logs_crash(run_and_capture_log("sums", Some("tributary_simulations=info"))));
    assert!(logs_crash(run_and_capture_log("full", Some(protocol_filter))));
    assert!(!logs_crash(run_and_capture_log("sums", Some(protocol_filter))));
    assert!(!logs_crash(run_and_capture_log("sums", None)));
}
