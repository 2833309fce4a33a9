//! Tests of signed model releases: the output of verification, and acceptance by each format's reference validator.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tributary_daemon::keys::release_key::ReleaseKey;
use tributary_evidence::replay::Replay;
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds;
use tributary_job::manifest::release_key_digest;
use tributary_model_files::provenance::{MODEL, SIGNED_KEY, release_files};
use tributary_results::{card, lineage};
use tributary_scenario_loader::scenario::Scenario;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{python, root};

/// Timeout for a simulation of the toy job.
const TIMEOUT: Duration = Duration::from_secs(600);

fn simulate(arguments: &[&str]) -> Command {
    let mut command = Command::new(binaries::path(Program::Simulate));
    command.args(arguments);
    command
}

#[test]
fn verify_prints_the_lineage_or_the_defects_of_a_release() {
    let golden = root().join("proto/model-files/tests/release");
    let printed = call(simulate(&["verify"]).arg(&golden)).ok();
    assert!(
        printed.contains("nih/flights") && printed.ends_with("All checks passed.\n"),
        "{printed}"
    );

    let folder = tempfile::tempdir().unwrap();
    for file in fs::read_dir(&golden).unwrap().flatten() {
        fs::copy(file.path(), folder.path().join(file.file_name())).unwrap();
    }
    fs::write(folder.path().join("model-card.md"), "# The best model\n").unwrap();
    fs::remove_file(folder.path().join("bom.cdx.json")).unwrap();
    let outcome = call(simulate(&["verify"]).arg(folder.path()));
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    for line in ["bom.cdx.json: missing", "model-card.md: changed since it was signed"] {
        assert!(
            outcome.stdout.lines().any(|printed| printed == line),
            "{line}: {}",
            outcome.stdout
        );
    }
    outcome.refused(&["NOT VERIFIED"]);
    let empty = tempfile::tempdir().unwrap();
    call(simulate(&["verify"]).arg(empty.path())).refused(&["manifest.json is missing"]);
}

/// Uses the formats' reference validators, whose dependencies take minutes to install.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn reference_validators_accept_a_release() {
    let Some(python) = python::interpreter() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (out, release) = (folder.path().join("toy"), folder.path().join("release"));
    let scenario = root().join("simulations/scenarios/toy.toml");
    let mut run = simulate(&["run", "--trainer", "reference", "--protocol", "full", "--out"]);
    call_within(run.arg(&out).arg(&scenario), TIMEOUT).ok();

    let run = RunDir::find(&out).unwrap();
    let replayed = Replay::verify(&run).unwrap();
    let key = ReleaseKey::load_or_create(&folder.path().join("release-key.pem")).unwrap();
    let signer = (key.public_pem(), |message: &[u8]| key.sign(message));
    let seed = Scenario::load(&scenario).unwrap().seed;
    let aggregator = rounds::identity(seed, "aggregator").unwrap();
    let signature = hex::encode(aggregator.sign(&release_key_digest(&signer.0).0));
    let signed_key = json!({"key": signer.0, "signature": signature}).to_string();
    let files = release_files(
        &lineage::build(&run, &replayed, None).unwrap(),
        &card::build(&replayed).unwrap(),
        vec![
            (MODEL.to_owned(), fs::read(out.join(MODEL)).unwrap()),
            (SIGNED_KEY.to_owned(), signed_key.into_bytes()),
        ],
        &signer,
        "2026-12-21T10:00:00Z",
    );
    fs::create_dir(&release).unwrap();
    for (name, content) in files.unwrap() {
        fs::write(release.join(name), content).unwrap();
    }
    call(simulate(&["verify"]).arg(&release).arg("--evidence").arg(&out)).ok();
    for release in [release, root().join("proto/model-files/tests/release")] {
        let mut check = Command::new(&python);
        call_within(check.arg(python::folder().join("release.py")).arg(release), TIMEOUT).ok();
    }
}
