//! Tests of restoring backups. A restored aggregator resumes its job if nothing was lost, and waits for an operator to
//! restore the newest database if the agencies are at a later round. A node is restored with or without its newest
//! budget ledger. No differentially private release is ever repeated.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use tributary_tests::{Aggregator, Federation, SHORT_TIMEOUT};

const AGENCIES: [&str; 5] = ["north", "east", "south", "west", "isle"];

/// The smallest roster for a job without dropouts.
const MIN_AGENCIES: [&str; 3] = ["north", "east", "south"];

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

/// Saves the aggregator's current database in a separate folder.
fn save_database(federation: &Federation) -> std::path::PathBuf {
    let folder = federation.root().join("newest");
    fs::create_dir(&folder).unwrap();
    for name in ["aggregator.db", "aggregator.db-wal", "aggregator.db-shm"] {
        let path = federation.aggregator.dir().join(name);
        if path.exists() {
            fs::copy(path, folder.join(name)).unwrap();
        }
    }
    folder
}

/// Replaces the aggregator's database by the copy that `save_database` made.
fn reinstate_database(federation: &Federation, folder: &Path) {
    for name in ["aggregator.db", "aggregator.db-wal", "aggregator.db-shm"] {
        let (from, to) = (folder.join(name), federation.aggregator.dir().join(name));
        if to.exists() {
            fs::remove_file(&to).unwrap();
        }
        if from.exists() {
            fs::copy(from, to).unwrap();
        }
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
fn stale_aggregator_backup_pauses_the_job_without_repeating_a_release() {
    let mut federation = Federation::start(&MIN_AGENCIES);
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 4);
    // Take a backup while all daemons run.
    let file = backup(&federation, "older.tar", &["--with-keys"]);
    let backup_round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, backup_round + 4);
    federation.aggregator.kill();
    let charges_before: Vec<_> = federation.nodes.iter().map(|node| node.charges()).collect();
    let newest = save_database(&federation);

    let output = restore(&federation.aggregator, &file);
    // " at 20" matches the start of the year in the backup's timestamp.
    for words in [" at 20", "In that case it waits", "or cancel the job"] {
        assert!(output.contains(words), "{output}");
    }
    federation.aggregator.serve();
    let is_paused = |s: &serde_json::Value| {
        s["step"].as_str().is_some_and(|step| step.contains("restored from a backup"))
    };
    federation.aggregator.wait_until(&job, "paused", SHORT_TIMEOUT, is_paused);
    let status = federation.aggregator.status(&job);
    let reason = status["step"].as_str().unwrap();
    for words in [
        "released twice",
        "restore the newest aggregator.db",
        "submit it again",
        "Agencies that are ahead:",
    ] {
        assert!(reason.contains(words), "{reason}");
    }
    // No agency has sent another vector.
    for (node, charges_before) in federation.nodes.iter().zip(&charges_before) {
        assert_eq!(node.charges(), *charges_before, "{}", node.agency());
    }
    // With the newest database restored, the job resumes where it stopped.
    federation.aggregator.kill();
    reinstate_database(&federation, &newest);
    federation.aggregator.serve();
    federation.aggregator.wait_for_round(&job, backup_round + 8);
    expect_no_double_charge(&federation);

    // If the newest database is lost, the operator cancels the job, which frees the agencies for the next one.
    federation.aggregator.kill();
    restore(&federation.aggregator, &file);
    federation.aggregator.serve();
    federation.aggregator.wait_until(&job, "paused", SHORT_TIMEOUT, is_paused);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_failed(&job);
    for node in &federation.nodes {
        node.settled_budget("toy");
    }
    let next = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&next);
    // The agencies hold the aggregator's signed checkpoint, which proves that the job log was once longer.
    let evidence = federation.export(&job);
    let checkpoint_check =
        federation.nodes[0].call(&["job", "checkpoints", "--evidence", evidence.to_str().unwrap()]);
    let output = checkpoint_check.refused(&["the aggregator signed"]);
    assert!(output.contains("truncated") || output.contains("rewritten"), "{output}");
    let complete_evidence = federation.export(&next);
    // There is one checkpoint for each of the three rounds (one for statistics and two for training) and one for the
    // end of the job. Poll for them, because the aggregator records the end before the agencies learn of it.
    let deadline = Instant::now() + SHORT_TIMEOUT;
    loop {
        let args = ["job", "checkpoints", "--evidence", complete_evidence.to_str().unwrap()];
        let output = federation.nodes[0].call(&args).ok();
        if output.contains("matches all 4 checkpoints") {
            break;
        }
        assert!(Instant::now() < deadline, "{output}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn node_restored_with_its_newest_ledger_repeats_no_release() {
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(400));
    federation.aggregator.wait_for_round(&job, 3);
    let path_in_root = |name: &str| federation.root().join(name).to_str().unwrap().to_owned();
    let (file, ledger_export, lost) =
        (path_in_root("isle.tar"), path_in_root("book.jsonl"), path_in_root("lost"));
    // Take a backup while the node runs.
    let isle = federation.node("isle");
    isle.call(&["backup", "create", "--with-keys", "--out", &file]).ok();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 4);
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
    assert_eq!(isle.charges(), charges_before);
    isle.serve();
    isle.wait_for_session();
    // The other agencies continue, and this node sends nothing more for that job.
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 5);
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
        let status = std::process::Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap();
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
    isle.process().wait_for_log("restored from an older backup", SHORT_TIMEOUT);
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
