//! Runs a shortened `cargo xtask demo`: five airlines as agencies, the built-in trainer, and one node that is killed
//! and restarted. The test is skipped unless the flights data have been prepared.
//!
//! The test checks that the demo succeeds, that all result files are complete, and that no process is left running.
//! Only the full demo checks model quality.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;
use tributary_launcher::processes_mentioning;
use tributary_model_files::export::read_with_description;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{Evidence, Process, SHORT_TIMEOUT};

/// Enough rounds for a node to be killed, drop out and rejoin.
const ROUNDS: u64 = 60;
const AGENCIES: [&str; 5] = ["ua", "b6", "ev", "dl", "aa"];

/// Timeout for the run, including the training of the baselines.
const TIMEOUT: Duration = Duration::from_secs(1200);

#[test]
fn demo_survives_a_killed_node_and_writes_verifiable_results() {
    let root = tributary_tests::root();
    let data = root.join(".cache/data/flights-v1");
    if !data.join("MANIFEST").is_file() {
        println!(
            "skipped: no flights data in {}; `cargo xtask setup` downloads it",
            data.display()
        );
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("demo");
    let mut demo = Command::new(binaries::path(Program::Xtask));
    demo.current_dir(&root).args(["demo", "--trainer", "reference"]);
    demo.arg("--binaries").arg(binaries::folder());
    demo.args(["--rounds", &ROUNDS.to_string(), "--agencies", "5", "--out"]).arg(&out);
    let stdout = call_within(&mut demo, TIMEOUT).ok();
    // The demo reports that the killed node has rejoined.
    assert!(stdout.contains("; it took part in the last round"), "{stdout}");
    assert!(stdout.contains("the full demo's targets do not apply"), "{stdout}");

    assert_eq!(processes_mentioning(&out), Vec::<String>::new(), "processes were left running");
    assert!(!out.join("nodes").exists(), "keys and databases must be removed");

    let text = fs::read_to_string(out.join("summary.json")).unwrap();
    let summary: Value = serde_json::from_str(&text).unwrap();
    check_summary(&summary);

    // The exported evidence verifies on its own and agrees with the summary.
    let evidence = Evidence::read(&out.join("run"));
    // One statistics round precedes the training rounds.
    assert_eq!(evidence.rounds.len() as u64, ROUNDS + 1);
    for (round, summary_survivors) in
        evidence.rounds.iter().zip(summary["survivors"].as_array().unwrap())
    {
        assert_eq!(
            serde_json::to_value(&round.survivors).unwrap(),
            *summary_survivors,
            "round {}",
            round.round
        );
    }
    let dropouts: BTreeSet<_> =
        AGENCIES.iter().filter(|a| !evidence.rounds_without(a).is_empty()).collect();
    assert_eq!(dropouts.len(), 1, "only the killed node may drop out: {dropouts:?}");
    let (_, parameters) = read_with_description(&out.join("model.safetensors")).unwrap();
    assert_eq!(parameters, evidence.state.parameters);
    let statement = fs::read_to_string(out.join("privacy-statement.json")).unwrap();
    assert!(serde_json::from_str::<Value>(&statement).unwrap().is_object());

    // The report is self-contained: it loads no external script, style or image.
    let report = fs::read_to_string(out.join("report.html")).unwrap();
    assert!(report.contains("<svg") && report.contains("</html>"));
    for external_reference in ["src=\"http", "href=\"http", "url(http", "@import"] {
        assert!(
            !report.contains(external_reference),
            "the report loads something: {external_reference}"
        );
    }
    assert!(fs::read_to_string(out.join("rounds.jsonl")).unwrap().lines().count() as u64 > ROUNDS);

    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.args(["verify", "--run"]).arg(out.join("run"))).ok();
}

/// The federation started by `--open` runs until SIGINT, and then leaves no processes, keys or databases behind.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn demo_open_serves_a_federation_until_interrupted() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("demo");
    let script = "exec tributary demo --open --rounds 1 --out \"$OUT\"";
    let Some(mut demo) = crate::docs::readme::newcomer_shell(folder.path(), script) else { return };
    demo.env("OUT", &out);
    // Do not open a real browser.
    demo.env("BROWSER", "true").env_remove("DISPLAY");
    let mut demo = Process::spawn("the demo", &mut demo, &folder.path().join("log"));
    demo.wait_for_log("data steward  http://127.0.0.1:", TIMEOUT);
    assert!(out.join("report.html").is_file() && out.join("portal").is_dir());
    demo.signal(Signal::SIGINT).unwrap();
    assert_eq!(demo.wait(SHORT_TIMEOUT).unwrap().code(), Some(0), "{}", demo.log());
    assert_eq!(processes_mentioning(&out), Vec::<String>::new(), "processes were left running");
    assert!(!out.join("portal").exists(), "keys and databases must be removed");
}

fn check_summary(summary: &Value) {
    assert_eq!(summary["agencies"], serde_json::json!(AGENCIES));
    assert_eq!(
        summary["rounds"].as_u64(),
        Some(ROUNDS + 1),
        "the count must include the statistics round"
    );
    assert_eq!(summary["survivors"].as_array().unwrap().len() as u64, ROUNDS + 1);
    for key in ["test_auc", "test_accuracy", "pooled_test_auc"] {
        let value = summary[key].as_f64().unwrap();
        assert!((0.0..=1.0).contains(&value), "{key} is {value}");
    }
    let silos = summary["silo_test_auc"].as_object().unwrap();
    assert_eq!(silos.keys().map(String::as_str).collect::<BTreeSet<_>>(), AGENCIES.into());
    let epsilon = summary["epsilon"].as_f64().unwrap();
    assert!(epsilon > 0.0 && epsilon <= 2.0, "epsilon {epsilon}");
    assert!(summary["delta"].as_f64().unwrap() <= 1e-6);
    assert_eq!(summary["mode"], "record");
    // Each boosting round uploads sums only for that round's trees, far fewer values than the whole ensemble has
    // parameters.
    let bytes = summary["bytes_up_per_parameter"].as_f64().unwrap();
    assert!(bytes > 0.0 && bytes < 1.0, "{bytes} bytes per parameter");
    assert_eq!(summary["calibration"]["means"][0]["is_biased"], false);
    let seconds = summary["seconds"].as_object().unwrap();
    for phase in ["enrol", "train", "total"] {
        assert!(seconds.get(phase).and_then(Value::as_f64).is_some_and(|s| s > 0.0), "{seconds:?}");
    }
}
