//! Tests of a full or read-only disk and of damaged or partly written files at the aggregator. Each fault is reported
//! with its remedy, and the job resumes after the repair. One job's storage failure does not affect other jobs.

use std::fs;
use std::process::Command;
use std::time::Instant;

use tributary_tests::{Aggregator, Federation, Job, SHORT_TIMEOUT, eventually, python};

use super::storage::{MODEL_IN_FILES, SMALL_MODEL};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

#[test]
fn aggregator_pauses_on_a_full_disk_and_resumes_automatically() {
    fill_the_disk_of_the_aggregator(SMALL_MODEL);
}

#[test]
fn aggregator_with_states_in_files_pauses_on_a_full_disk_and_resumes_automatically() {
    fill_the_disk_of_the_aggregator(MODEL_IN_FILES);
}

fn fill_the_disk_of_the_aggregator(hidden: &str) {
    let mut federation = Federation::enrolled(&AGENCIES);
    let Some(disk) = super::storage::SmallDisk::mount(&federation.root().join("small")) else {
        println!("skipped: mounting a small file system needs root");
        return;
    };
    // The aggregator's state moves to the small disk.
    assert_eq!(federation.aggregator.terminate(), Some(0));
    let (dir, small_disk_dir) =
        (federation.aggregator.dir().to_owned(), disk.path().join("aggregator"));
    let copied = Command::new("cp").arg("-a").arg(&dir).arg(&small_disk_dir).status().unwrap();
    assert!(copied.success());
    fs::remove_dir_all(&dir).unwrap();
    std::os::unix::fs::symlink(&small_disk_dir, &dir).unwrap();
    let metrics_address = crate::observe::unused_address();
    let config = dir.join("aggregator.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, format!("metrics = \"{metrics_address}\"\n{text}")).unwrap();
    federation.aggregator.serve();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&Job { hidden: hidden.into(), ..federation.job(200) });
    federation.aggregator.wait_for_round(&job, 2);

    let wait_for_pause = |aggregator: &mut Aggregator, pause_count: usize| {
        let deadline = Instant::now() + SHORT_TIMEOUT;
        loop {
            let log = aggregator.process().log();
            if log.matches("All jobs pause").count() >= pause_count {
                return log;
            }
            assert!(Instant::now() < deadline, "{log}");
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    };
    disk.fill();
    let log = wait_for_pause(&mut federation.aggregator, 1);
    let database_location = format!("state database in {}", dir.display());
    assert!(log.contains(&database_location) && log.contains("Free disk space"), "{log}");
    assert!(
        !log.contains("backup"),
        "a full disk must not lead to advice to restore a backup: {log}"
    );
    // `/readyz`, `/metrics`, the `status` command and the job's status all report the storage failure, and no agency is
    // blamed.
    let (status, page) = crate::observe::get(metrics_address, "/readyz");
    // The first write to fail may be that of SQLite or of a file.
    let names_cause = page.contains("disk is full") || page.contains("No space left");
    assert!(status.contains("503") && names_cause, "{status} {page}");
    let (_, page) = crate::observe::get(metrics_address, "/metrics");
    assert!(page.contains("\ntributary_aggregator_state_writable 0\n"), "{page}");
    federation.aggregator.call(&["status"]).refused(&["no space left in", "df -h"]);
    let status = federation.aggregator.status(&job);
    let step = status["step"].as_str().unwrap();
    assert!(step.contains("the aggregator cannot write its state, its disk is full"), "{status}");
    for field in ["waiting_for", "missing"] {
        assert_eq!(status[field], serde_json::json!([]), "{status}");
    }
    disk.free_space();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 3);
    // The aggregator can be stopped while it waits for disk space, and then exits with an error status.
    disk.fill();
    wait_for_pause(&mut federation.aggregator, 2);
    assert_eq!(federation.aggregator.terminate(), Some(1));
    disk.free_space();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.serve();
    federation.aggregator.wait_for_round(&job, round + 3);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    let has_end_reason =
        |s: &serde_json::Value| s["reason"].as_str().is_some_and(|r| !r.is_empty());
    federation.aggregator.wait_until(&job, "over", SHORT_TIMEOUT, has_end_reason);
    let evidence = federation.evidence(&job);
    assert!(evidence.rounds.len() as u64 >= round + 3, "no certified round may be lost");
}

#[test]
fn states_in_files_survive_kills_and_superseded_files_are_deleted() {
    let mut federation = Federation::start(&["north", "east", "south", "west"]);
    let job = Job { hidden: MODEL_IN_FILES.into(), ..federation.job(200) };
    let job = federation.aggregator.submit(&job);
    federation.aggregator.wait_for_round(&job, 2);
    federation.nodes[0].kill();
    federation.nodes[0].serve();
    federation.aggregator.kill();
    federation.aggregator.serve();
    let round = federation.aggregator.status(&job)["round"].as_u64().unwrap();
    federation.aggregator.wait_for_round(&job, round + 3);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    federation.aggregator.wait_until_over(&job);
    // The check reads every object that the database refers to. The few files that the kill interrupted stay for a day.
    eventually("the superseded files are deleted", SHORT_TIMEOUT, || {
        let mut folders = fs::read_dir(federation.aggregator.dir().join("local-objects")).unwrap();
        let objects = fs::read_dir(folders.next().unwrap().unwrap().path()).unwrap().count();
        let check = federation.aggregator.call(&["store", "check"]).ok();
        let referenced: usize = check.split(' ').next().unwrap().parse().unwrap();
        if objects <= referenced + 3 { Ok(()) } else { Err(format!("{objects} files: {check}")) }
    });
    for node in &federation.nodes {
        eventually("one state file remains", SHORT_TIMEOUT, || {
            let names = fs::read_dir(node.dir()).unwrap().map(|entry| entry.unwrap().file_name());
            let count =
                names.filter(|name| name.to_string_lossy().starts_with("node.db-state-")).count();
            if count == 1 { Ok(()) } else { Err(format!("{count} files")) }
        });
    }
}

/// A database trigger simulates a write failure that affects only one job.
#[test]
fn storage_failure_of_one_job_fails_only_that_job() {
    let Some(python) = python::interpreter() else {
        return;
    };
    let mut federation = Federation::start(&AGENCIES);
    let job = federation.aggregator.submit(&federation.job(200));
    federation.aggregator.wait_for_round(&job, 2);
    let trigger = format!(
        "CREATE TRIGGER t BEFORE INSERT ON published_sum WHEN NEW.job = '{job}' \
         BEGIN SELECT RAISE(ABORT, 'not this one'); END"
    );
    let script = "import sqlite3, sys\n\
                  sqlite3.connect(sys.argv[1], timeout=30, isolation_level=None).execute(sys.argv[2])";
    let file = federation.aggregator.dir().join("aggregator.db");
    let exit_status =
        Command::new(python).args(["-c", script]).arg(file).arg(trigger).status().unwrap();
    assert!(exit_status.success());
    let reason = federation.aggregator.wait_until_failed(&job);
    assert!(reason.contains("cannot be stored") && reason.contains("not this one"), "{reason}");
    // The agencies can run the next job, and the aggregator has kept running.
    let next = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&next);
    assert!(federation.aggregator.process().exit_status().is_none());
}

#[test]
fn damaged_aggregator_files_are_reported_and_left_unchanged() {
    let root = tempfile::tempdir().unwrap();
    let aggregator = Aggregator::init(root.path());
    let file = aggregator.dir().join("aggregator.db");
    let intact = fs::read(&file).unwrap();
    let mut overwritten = intact.clone();
    overwritten[..4096].fill(0x5a);
    fs::write(&file, &overwritten).unwrap();
    aggregator.call(&["serve"]).refused(&[
        "aggregator.db",
        "file is not a database",
        "backup restore",
    ]);
    aggregator.call(&["job", "list"]).refused(&["file is not a database"]);
    assert_eq!(fs::read(&file).unwrap(), overwritten, "the damaged file must stay unchanged");
    fs::write(&file, &intact).unwrap();

    let config = aggregator.dir().join("aggregator.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, &text[..text.len() / 3]).unwrap();
    let message = aggregator.call(&["serve"]).refused(&["aggregator.toml"]);
    assert!(message.contains("missing field") || message.contains("expected"), "{message}");
    fs::write(&config, &text).unwrap();

    let key = aggregator.dir().join("signing-key.hex");
    let secret = fs::read_to_string(&key).unwrap();
    fs::write(&key, &secret[..20]).unwrap();
    let message = aggregator.call(&["serve"]).refused(&["signing-key.hex"]);
    assert!(!message.contains(&secret[..20]), "the error message leaks the secret: {message}");
    fs::write(&key, &secret).unwrap();
    aggregator.call(&["check-config"]).ok();
}

#[test]
fn read_only_file_system_is_reported() {
    let root = tempfile::tempdir().unwrap();
    let Some(disk) = super::storage::SmallDisk::mount(&root.path().join("disk")) else {
        println!("skipped: mounting a small file system needs root");
        return;
    };
    let aggregator = Aggregator::init(disk.path());
    disk.set_read_only(true);
    let message = aggregator.call(&["serve"]).refused(&["state database"]);
    assert!(message.contains("Read-only file system"), "{message}");
    assert!(message.contains("fix the permissions"), "{message}");
    disk.set_read_only(false);
    aggregator.call(&["job", "list"]).ok();
}
