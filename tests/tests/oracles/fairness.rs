//! Compares noiseless fairness metrics with those that fairlearn computes on the pooled data.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;
use std::time::Duration;

use tributary_federation::tables::data::DataDir;
use tributary_scenario_loader::scenario::Scenario;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{python, root};

/// Text replacements in the job of `states.toml`. They turn off the noise, remove the attribution (a job without noise
/// may not request per-agency statistics), and add age groups. With a public split, the test can tell which rows are held out.
const CHANGES: [(&str, &str); 4] = [
    ("[data]\n", "[data]\nsecret_split = false\n"),
    ("mode = \"record\"\nepsilon = 2.0", "mode = \"none\""),
    ("attribution = true\n", ""),
    ("\"male\"] }]\n", "\"male\"] }, { column = \"age\", edges = [30, 50] }]\n"),
];

/// Timeout for a whole simulation.
const TIMEOUT: Duration = Duration::from_secs(300);

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn group_metrics_match_fairlearn() {
    let Some(python) = python::interpreter() else { return };
    let (folder, scenarios) = (tempfile::tempdir().unwrap(), root().join("simulations/scenarios"));
    let mut job = fs::read_to_string(scenarios.join("states-job.toml")).unwrap();
    for (original, replacement) in CHANGES {
        assert!(job.contains(original), "{original}");
        job = job.replacen(original, replacement, 1);
    }
    let [path, out] = ["states.toml", "out"].map(|name| folder.path().join(name));
    fs::copy(scenarios.join("states.toml"), &path).unwrap();
    fs::write(folder.path().join("states-job.toml"), job).unwrap();
    let mut run = Command::new(binaries::path(Program::Simulate));
    run.args(["run", "--trainer", "reference", "--out"]);
    call_within(run.arg(&out).arg(&path), TIMEOUT).ok();

    let spec = Scenario::load(&path).unwrap().job;
    let tables = DataDir::new(out.join("data")).load(&spec.agencies, &spec.data).unwrap();
    let (holdout, mut rows) = (spec.evaluation.unwrap().holdout, "agency,row\n".to_owned());
    for (agency, data) in &tables.silos {
        let held_out = (0..data.len() as u32).filter(|row| data.is_held_out(*row, holdout));
        held_out.for_each(|row| rows += &format!("{agency},{row}\n"));
    }
    let held_out = folder.path().join("held-out.csv");
    fs::write(&held_out, rows).unwrap();
    let mut compare = Command::new(python);
    let stdout = call_within(
        compare.arg(python::folder().join("fairness.py")).arg(out).arg(held_out),
        TIMEOUT,
    )
    .ok();
    // The script compares each metric of the five groups (two by sex and three by age), and each criterion of the
    // fairness gate.
    assert_eq!(stdout.trim_end(), "21 figures, 0 differ");
}
