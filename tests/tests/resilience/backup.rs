//! Tests of restoring backups. A training job continues after a restore of the aggregator, of a node that has its whole
//! budget ledger, or of both. No differentially private release is ever repeated.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{Outcome, call};
use tributary_tests::{Aggregator, Federation, SHORT_TIMEOUT};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// The smallest roster for a job without dropouts.
const MIN_AGENCIES: [&str; 3] = ["north", "east", "south"];

/// Enough rounds that a job is still running after a few restores.
const ROUNDS: u32 = 60;

/// Deletes the aggregator's database and restores a backup. Returns the command's output.
fn restore(aggregator: &Aggregator, file: &Path) -> String {
    for name in ["aggregator.db", "aggregator.db-wal", "aggregator.db-shm"] {
        let path = aggregator.dir().join(name);
        if path.exists() {
            fs::remove_file(path).unwrap();
        }
    }
    aggregator.call(&["backup", "restore", file.to_str().unwrap()]).ok()
}

/// Restores the aggregator from a backup while it runs, as after the loss of its database.
fn crash_and_restore(federation: &mut Federation, file: &Path) {
    federation.aggregator.kill();
    restore(&federation.aggregator, file);
    federation.aggregator.serve();
}

/// Waits until a job has certified three more rounds.
fn wait_for_progress(federation: &Federation, job: &str) {
    let round = federation.aggregator.status(job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(job, round + 3);
}

/// Runs `verify` on a folder of evidence.
fn verify(evidence: &Path) -> Outcome {
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(evidence))
}

/// Asserts that every ledger records every round of the only job, has paid for no training round twice, and has no
/// reservation left.
fn expect_each_round_paid_once(federation: &Federation) {
    for node in &federation.nodes {
        node.settled_budget("toy");
        let entries = node.ledger_entries();
        let charges = entries.iter().map(|entry| &entry.body["charge"]);
        let paid = charges.filter(|charge| charge["kind"] == "training" && charge["empty"] != true);
        let paid: Vec<_> = paid.map(|charge| charge["round"].as_u64().unwrap()).collect();
        assert!(paid.is_sorted_by(|a, b| a < b), "{}: {paid:?}", node.agency());
        let rounds: BTreeSet<_> = node.charges().into_iter().map(|(_, round, _)| round).collect();
        assert!((0..=u64::from(ROUNDS)).all(|round| rounds.contains(&round)), "{rounds:?}");
    }
}

fn backup(federation: &Federation, name: &str, extra_arguments: &[&str]) -> std::path::PathBuf {
    let file = federation.root().join(name);
    let mut args = vec!["backup", "create", "--out", file.to_str().unwrap()];
    args.extend(extra_arguments);
    federation.aggregator.call(&args).ok();
    file
}

#[test]
fn job_resumes_after_restoring_an_up_to_date_backup() {
    let mut federation = Federation::start(&MIN_AGENCIES);
    let job = federation.aggregator.submit(&federation.job(25));
    federation.aggregator.wait_for_round(&job, 5);
    federation.aggregator.kill();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    let file = backup(&federation, "newest.tar", &[]);
    // `backup restore` refuses to overwrite an existing database. After checking that, simulate the loss of the disk:
    // only the backup and a separate copy of the keys remain.
    let over_existing = federation.aggregator.call(&["backup", "restore", file.to_str().unwrap()]);
    over_existing.refused(&[
        "aggregator.db already exists",
        "nothing was changed",
        "move that file",
    ]);
    let keys = federation.root().join("safe");
    fs::create_dir(&keys).unwrap();
    for name in ["ca-key.pem", "signing-key.hex"] {
        fs::copy(federation.aggregator.dir().join(name), keys.join(name)).unwrap();
    }
    fs::remove_dir_all(federation.aggregator.dir()).unwrap();
    let args = ["backup", "restore", file.to_str().unwrap()];
    let words = ["signing-key.hex, ca-key.pem", "--keys", "Nothing was changed"];
    federation.aggregator.call(&args).refused(&words);
    let with_keys = [&args[..], &["--keys", keys.to_str().unwrap()]].concat();
    let output = federation.aggregator.call(&with_keys).ok();
    // The job has one statistics round and 25 training rounds.
    assert!(output.contains(&format!("{job} was at round {round} of 26")), "{output}");

    federation.aggregator.serve();
    federation.aggregator.wait_until_done(&job);
    let evidence = federation.evidence(&job);
    assert_eq!(evidence.rounds.len(), 26);
    expect_no_double_charge(&federation);
}

#[test]
#[ignore = "slow: restores the aggregator four times"]
fn job_continues_from_any_backup_of_the_aggregator_without_repeating_a_release() {
    let mut federation = Federation::start(&MIN_AGENCIES);
    federation.node("south").terminate();
    let text = federation.job(ROUNDS).to_toml() + "\n[evaluation]\nholdout = 0.2\n";
    let job = federation.aggregator.try_submit(&text).last_line();
    let queued = backup(&federation, "queued.tar", &[]);
    federation.node("south").serve();
    federation.aggregator.wait_for_round(&job, 4);
    let running = backup(&federation, "running.tar", &[]);
    for file in [&running, &queued] {
        wait_for_progress(&federation, &job);
        let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
        crash_and_restore(&mut federation, file);
        federation.aggregator.wait_for_round(&job, round + 1);
    }
    federation.aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    expect_each_round_paid_once(&federation);
    let evidence = federation.export(&job);
    assert!(verify(&evidence).ok().contains("restored    rounds 0 to "));
    let check = ["job", "checkpoints", "--evidence", evidence.to_str().unwrap()];
    assert!(federation.nodes[0].call(&check).ok().contains("a restore of the aggregator has lost"));
    fs::remove_dir_all(evidence).unwrap();

    // The job has ended at the nodes, which return its last state and the sum of its evaluation.
    let export_model = |federation: &Federation, name: &str| {
        let out = federation.root().join(name);
        federation
            .aggregator
            .call(&["model", "release", &job, "--out", out.to_str().unwrap()])
            .ok();
        fs::read(out.join("model.safetensors")).unwrap()
    };
    let model = export_model(&federation, "before");
    crash_and_restore(&mut federation, &running);
    federation.aggregator.wait_until_done(&job);
    assert!(export_model(&federation, "after") == model);
    let evidence = federation.export(&job);
    verify(&evidence).ok();
    let state = evidence.join(format!("sums/{ROUNDS:04}.bin"));
    let mut bytes = fs::read(&state).unwrap();
    bytes[24] ^= 1;
    fs::write(&state, bytes).unwrap();
    verify(&evidence).refused(&["lost rounds", "different state"]);

    // A job that the backup does not know ends, and frees its reservations.
    let unknown = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&unknown, 2);
    crash_and_restore(&mut federation, &running);
    for node in &federation.nodes {
        node.settled_budget("toy");
    }
    expect_no_double_charge(&federation);
}

#[test]
fn node_restored_with_its_newest_ledger_repeats_no_release() {
    let mut federation = Federation::enrolled(&MIN_AGENCIES);
    let root = federation.root().to_owned();
    let path = |name: &str| root.join(name).to_str().unwrap().to_owned();
    let back_up_south = |federation: &Federation, name: &str| {
        federation.nodes[2].call(&["backup", "create", "--with-keys", "--out", &path(name)]).ok();
    };
    let lose_and_restore_south = |federation: &mut Federation, name: &str| {
        let south = federation.node("south");
        south.kill();
        let (dir, lost) = (south.dir().to_owned(), root.join(format!("lost-{name}")));
        fs::rename(&dir, &lost).unwrap();
        let output = south.call(&["backup", "restore", &path(name)]).ok();
        fs::copy(lost.join("toy.csv"), dir.join("toy.csv")).unwrap();
        south.serve();
        output
    };
    federation.nodes[2].call(&["budget", "copy", &path("copy")]).ok();
    back_up_south(&federation, "before.tar");
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(ROUNDS));
    federation.aggregator.wait_for_round(&job, 3);
    back_up_south(&federation, "during.tar");
    let central = backup(&federation, "central.tar", &[]);
    wait_for_progress(&federation, &job);
    // The job needs all three agencies, so any progress shows that the restored one takes part.
    let output = lose_and_restore_south(&mut federation, "during.tar");
    assert!(output.contains("continues with new keys"), "{output}");
    wait_for_progress(&federation, &job);

    // Both are restored together, the node from a backup that is older than the job.
    federation.aggregator.kill();
    let output = lose_and_restore_south(&mut federation, "before.tar");
    assert!(output.contains("is newer than the backup"), "{output}");
    restore(&federation.aggregator, &central);
    federation.aggregator.serve();
    federation.aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    verify(&federation.export(&job)).ok();
    expect_each_round_paid_once(&federation);
    expect_no_double_charge(&federation);
}

#[test]
fn node_restored_without_proof_of_its_last_charge_leaves_the_job() {
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 3);
    let path_in_root = |name: &str| federation.root().join(name).to_str().unwrap().to_owned();
    let (file, ledger_export, lost) =
        (path_in_root("isle.tar"), path_in_root("book.jsonl"), path_in_root("lost"));
    federation.node("isle").call(&["backup", "create", "--with-keys", "--out", &file]).ok();
    wait_for_progress(&federation, &job);
    let isle = federation.node("isle");
    isle.kill();
    fs::write(&ledger_export, isle.call(&["budget", "export"]).ok()).unwrap();
    let (charges_before, dir) = (isle.charges(), isle.dir().to_owned());
    // The machine is lost, including the stored head of the budget ledger.
    fs::rename(&dir, &lost).unwrap();
    let restore = ["backup", "restore", &file];
    isle.call(&restore).refused(&["--book", "--write-off", "Nothing was changed"]);
    assert!(!dir.exists());
    let output = isle.call(&[&restore[..], &["--book", &ledger_export]].concat()).ok();
    assert!(output.contains("the job in progress was ended here"), "{output}");
    assert!(output.contains(" at 20"), "the output must give the backup's date: {output}");
    fs::copy(Path::new(&lost).join("toy.csv"), dir.join("toy.csv")).unwrap();
    isle.serve();
    isle.wait_for_session();
    // The other agencies continue, and this node sends nothing more for that job.
    wait_for_progress(&federation, &job);
    assert_eq!(federation.node("isle").charges(), charges_before);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    let next = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&next);
    assert!(
        federation.node("isle").charges().len() > charges_before.len(),
        "the restored node must take part in the next job"
    );
    expect_no_double_charge(&federation);
}

#[test]
fn node_detects_its_rollback_from_the_certificate_and_releases_nothing() {
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 3);
    federation.node("isle").kill();
    let dir = federation.node("isle").dir().to_owned();
    let copy = federation.root().join("yesterday");
    let cp = |from: &Path, to: &Path| {
        let status = Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap();
        assert!(status.success());
    };
    cp(&dir, &copy);
    federation.node("isle").serve();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    let has_rejoined = |s: &serde_json::Value| {
        s["survivors_last"].as_array().unwrap().len() == 5 && s["round"].as_u64() > Some(round + 3)
    };
    federation.aggregator.wait_until(&job, "with isle again", SHORT_TIMEOUT, has_rejoined);
    // Stop the aggregator while `isle` is a survivor of the newest round. Shut down cleanly, because a killed
    // aggregator might not have stored the head of the agency's budget ledger.
    federation.aggregator.terminate();
    assert_eq!(federation.aggregator.status(&job)["survivors_last"].as_array().unwrap().len(), 5);
    federation.node("isle").kill();
    fs::remove_dir_all(&dir).unwrap();
    cp(&copy, &dir);
    let charges_before = federation.node("isle").charges();
    // The others stay away until `isle` is back, because their next round would replace the newest sum.
    let others = AGENCIES.into_iter().filter(|agency| *agency != "isle");
    others.clone().for_each(|agency| federation.node(agency).kill());
    federation.node("isle").serve();
    federation.aggregator.serve();
    // The aggregator has seen a longer budget ledger. Even if the operator accepts the restored ledger as complete,
    // the node detects the rollback: the newest sum includes its vector, for which that ledger has no charge.
    let isle = federation.node("isle");
    isle.process().wait_for_log("has seen a budget ledger of this agency with", SHORT_TIMEOUT);
    isle.terminate();
    // The key `_book` describes the budget ledger itself, not a dataset.
    let head = isle.budget("_book")["head"].as_str().unwrap().to_owned();
    isle.call(&["budget", "recover", "--accept-head", &head]).ok();
    isle.serve();
    others.for_each(|agency| federation.node(agency).serve());
    federation.node("isle").process().wait_for_log("restored from an older backup", SHORT_TIMEOUT);
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 5);
    assert_eq!(
        federation.node("isle").charges(),
        charges_before,
        "the rolled-back node charged a further attempt"
    );
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
}

/// Asserts that no budget ledger has two charges for one attempt.
fn expect_no_double_charge(federation: &Federation) {
    for node in &federation.nodes {
        let charges = node.charges();
        let distinct: BTreeSet<_> = charges.iter().collect();
        assert!(!charges.is_empty());
        assert_eq!(distinct.len(), charges.len(), "{}: {charges:?}", node.agency());
    }
}
