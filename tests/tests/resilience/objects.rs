//! Tests that an object store is bound to its database, that a lost object affects only its job, and that archived jobs
//! keep their evidence and lineage.

#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_launcher::Postgres;
use tributary_model_files::provenance::sha256;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Aggregator, Federation, Outcome};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// Runs an aggregator command whose arguments are separated by spaces. `@` is replaced by the parent of the data
/// directory.
fn run(aggregator: &Aggregator, line: &str) -> Outcome {
    let root = aggregator.dir().parent().unwrap().to_str().unwrap();
    let words: Vec<String> = line.split(' ').map(|word| word.replace('@', root)).collect();
    aggregator.call(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Writes a copy of the settings to `new.toml` beside the data directory, with `objects` as the object store's folder,
/// or without an object store.
fn settings_with(aggregator: &Aggregator, objects: Option<&str>) -> PathBuf {
    let text = fs::read_to_string(aggregator.dir().join("aggregator.toml")).unwrap();
    let store = objects.map(|folder| format!("\n[store]\nobjects = '{folder}'\n"));
    let file = aggregator.dir().with_file_name("new.toml");
    let other_settings = text.split("\n[store]").next().unwrap();
    fs::write(&file, format!("{other_settings}{}", store.unwrap_or_default())).unwrap();
    file
}

fn use_objects(aggregator: &Aggregator, objects: Option<&str>) {
    fs::rename(settings_with(aggregator, objects), aggregator.dir().join("aggregator.toml"))
        .unwrap();
}

/// Returns the path of the stored object that has the same content as the file `content`. Objects are named by their
/// SHA-256.
fn find_object(data_dir: &Path, content: &Path) -> PathBuf {
    let folders = fs::read_dir(data_dir.join("objects")).unwrap().map(|e| e.unwrap().path());
    let name = sha256(&fs::read(content).unwrap());
    folders.map(|folder| folder.join(&name)).find(|file| file.is_file()).unwrap()
}

/// Unpacks the objects of a backup as `docs/reference/aggregator/storage.md` describes, and returns the scratch data
/// directory that has them.
fn unpack_objects(aggregator: &Aggregator, backup: &str) -> PathBuf {
    let scratch = aggregator.dir().with_file_name("scratch");
    fs::create_dir(&scratch).unwrap();
    fs::rename(settings_with(aggregator, None), scratch.join("aggregator.toml")).unwrap();
    let command = |words: [&str; 2]| {
        let mut command = Command::new(binaries::path(Program::Aggregator));
        command.args(words).arg("--data-dir").arg(&scratch);
        command
    };
    let backup = aggregator.dir().with_file_name(backup);
    call(command(["backup", "restore"]).arg(backup).arg("--keys").arg(aggregator.dir())).ok();
    let settings = settings_with(aggregator, Some("objects"));
    call(command(["store", "copy"]).arg("--to").arg(settings)).ok();
    scratch
}

#[test]
fn state_is_bound_to_its_object_store_and_survives_a_lost_object() {
    let mut federation = Federation::start(&AGENCIES);
    let [damaged, intact] = [2, 1].map(|rounds| {
        let job = federation.aggregator.submit(&federation.job(rounds));
        federation.aggregator.wait_until_done(&job);
        federation.wait_for_delivery(&job);
        job
    });
    let sum = federation.export(&damaged).join("sums/0001.bin");
    let aggregator = &mut federation.aggregator;
    aggregator.terminate();
    settings_with(aggregator, Some("objects"));
    // The old database file is kept with the suffix `.moved-1`.
    expect_words("copy", &run(aggregator, "store copy --to @/new.toml").ok(), &["db.moved-1"]);

    for (objects, words) in [(None, "`objects` is not set"), (Some("typo"), "does not belong")] {
        use_objects(aggregator, objects);
        for command in ["check-config", "serve", "store check", "backup create --out @/no.tar"] {
            run(aggregator, command).refused(&[if command.starts_with("backup") {
                "objects"
            } else {
                words
            }]);
        }
    }
    assert!(!aggregator.dir().join("typo").exists());
    use_objects(aggregator, Some("objects"));
    run(aggregator, "store check").ok();
    let log = run(aggregator, "audit export").ok();
    expect_words("the audit log", &log, &["state-copy-started", "state-copied"]);

    aggregator.serve();
    run(aggregator, "backup create --out @/earlier.tar").ok();
    for job in [&damaged, &intact] {
        run(aggregator, &format!("job export {job} --out @/earlier/{job}")).ok();
    }
    aggregator.terminate();
    let lost = find_object(aggregator.dir(), &sum);
    fs::remove_file(&lost).unwrap();
    aggregator.serve();
    aggregator.wait_until(
        &damaged,
        "marked as having a lost object",
        tributary_tests::SHORT_TIMEOUT,
        |status| status["lost_objects"][0] == "sum of round 1",
    );
    expect_words("status", &run(aggregator, "status").ok(), &[&format!("{damaged} has 1 lost")]);
    let checked = run(aggregator, "store check");
    assert!(!checked.stderr.contains("job cancel"), "{}", checked.stderr);
    checked.refused(&["1 object is lost", "--allow-incomplete"]);
    run(aggregator, &format!("job export {damaged} --out @/part")).refused(&["store check"]);
    let backup_outcome = run(aggregator, "backup create --out @/backup.tar");
    expect_words(
        "backup",
        &backup_outcome.stderr,
        &["lacks 1 lost object of", &damaged, "Keep the earlier"],
    );
    backup_outcome.ok();
    fs::copy(find_object(&unpack_objects(aggregator, "earlier.tar"), &sum), &lost).unwrap();
    run(aggregator, "store check").ok();
    fs::remove_file(&lost).unwrap();

    // An existing archive is never replaced if it contains evidence that the aggregator's state lacks.
    let root = aggregator.dir().parent().unwrap().to_owned();
    run(aggregator, &format!("job archive {damaged} --out @/earlier --allow-incomplete"))
        .refused(&["has complete evidence"]);
    let log = root.join(format!("earlier/{intact}/rounds.jsonl"));
    let extended_log = fs::read_to_string(&log).unwrap() + "{}\n";
    fs::write(&log, &extended_log).unwrap();
    run(aggregator, &format!("job archive {intact} --out @/earlier")).refused(&["job log lacks"]);
    assert_eq!(fs::read_to_string(&log).unwrap(), extended_log);

    let archive = format!("job archive {damaged} --out @/archive");
    run(aggregator, &archive).refused(&["is missing", "--allow-incomplete"]);
    let output = run(aggregator, &format!("{archive} --allow-incomplete")).ok();
    expect_words("archive", &output, &["INCOMPLETE"]);
    // The archive includes the final model, which is intact but cannot be recomputed from the remaining sums.
    let last_state = root.join(format!("archive/{damaged}/last-state"));
    find_object(aggregator.dir(), &last_state.join("state.bin"));
    assert!(last_state.join("certificate.bin").is_file());
    run(aggregator, "store check").ok();
    run(aggregator, &format!("job unarchive {damaged}")).refused(&["incomplete"]);
    federation.evidence(&intact);

    // The whole object store is lost.
    let aggregator = &mut federation.aggregator;
    run(aggregator, "store adopt").refused(&["still in service"]);
    aggregator.terminate();
    fs::remove_dir_all(aggregator.dir().join("objects")).unwrap();
    run(aggregator, "serve").refused(&["marker file is missing", "store adopt"]);
    run(aggregator, "store adopt").ok();
    run(aggregator, "check-config").ok();
    assert_eq!(aggregator.status(&intact)["lost_objects"][0], "model");
    let export = format!("model export {intact} --out @/model.safetensors");
    run(aggregator, &export).refused(&["is lost: ask an operator to run", "store check`"]);

    // Once the rounds' sums are restored, the commands that `store check` suggests rebuild the model.
    let mut folders = fs::read_dir(aggregator.dir().join("objects")).unwrap();
    // Find the folder that holds this aggregator's objects. The other folder, `probe`, is used only to test access to
    // the store.
    let folder = folders.find(|e| e.as_ref().unwrap().file_name() != "probe");
    let folder = folder.unwrap().unwrap().path();
    for sum in fs::read_dir(root.join(format!("earlier/{intact}/sums"))).unwrap() {
        let bytes = fs::read(sum.unwrap().path()).unwrap();
        fs::write(folder.join(sha256(&bytes)), &bytes).unwrap();
    }
    let unarchive = format!("job unarchive {intact}");
    run(aggregator, "store check").refused(&["without loss", &unarchive]);
    run(aggregator, &format!("job archive {intact} --out @/archive")).ok();
    run(aggregator, &unarchive).ok();
    run(aggregator, "store check").ok();
    run(aggregator, &export).ok();
}

#[test]
#[ignore = "slow: archives jobs and restores a backup"]
fn archives_keep_lineage_and_a_restore_reports_dropped_audit_events() {
    let mut federation = Federation::start(&AGENCIES);
    let (aggregator, root) = (&federation.aggregator, federation.root().to_owned());
    let first = aggregator.submit(&federation.job(2));
    aggregator.wait_until_done(&first);
    fs::create_dir(root.join("backups")).unwrap();
    run(aggregator, "backup create --out @/backups/1.tar --base @/backups").ok();
    fs::write(root.join("next.toml"), federation.job(1).to_toml()).unwrap();
    let next = run(aggregator, &format!("job submit @/next.toml --from-job {first}")).last_line();
    aggregator.wait_until_done(&next);
    // The lineage lists each delivery to an agency, so it changes until the last one.
    federation.wait_for_delivery(&first);
    federation.wait_for_delivery(&next);
    let export = format!("model export {next} --out @/model.safetensors");
    run(aggregator, &export).ok();
    let model = fs::read(root.join("model.safetensors")).unwrap();
    let lineages = |aggregator: &Aggregator| {
        [format!("lineage {next} --json"), "lineage --dataset north/toy --json".to_owned()]
            .map(|line| run(aggregator, &line).ok())
    };
    let before = lineages(aggregator);

    // Pruning keeps the model and the evidence of a later stage. The archive then has the only copy of the sums.
    let export_first = || {
        run(aggregator, &format!("model export {first} --out @/first.safetensors")).ok();
        fs::read(root.join("first.safetensors")).unwrap()
    };
    let first_model = export_first();
    run(aggregator, &format!("job prune {first}")).refused(&["--out"]);
    for (options, output) in
        [("--plan", "1 job would"), ("--out @/archive", "1 job pruned"), ("--discard", "0 jobs")]
    {
        expect_words(
            "prune",
            &run(aggregator, &format!("job prune {first} {options}")).ok(),
            &[output],
        );
    }
    assert!(export_first() == first_model);
    run(aggregator, &format!("job export {first} --out @/part")).refused(&["were pruned"]);
    federation.evidence(&next);
    assert_eq!(lineages(aggregator)[0], before[0]);
    let before = lineages(aggregator);

    run(aggregator, &format!("job archive {first} --out @/archive"))
        .refused(&["starting point of", &next]);
    for (options, output) in
        [("30", "0 jobs archived"), ("0 --dry-run", "2 jobs would be"), ("0", "2 jobs archived")]
    {
        let line = format!("job archive --out @/archive --older-than {options}");
        expect_words("archive", &run(aggregator, &line).ok(), &[output]);
    }
    for job in [&first, &next] {
        let mut verify = Command::new(binaries::path(Program::Simulate));
        call(verify.arg("verify").arg(root.join("archive").join(job))).ok();
    }
    assert_eq!(lineages(aggregator), before);
    assert!(aggregator.status(&next)["archived_at"].is_string());
    run(aggregator, &export).refused(&["was archived", "job unarchive"]);
    run(aggregator, &format!("job submit @/next.toml --from-job {next}")).refused(&["archived"]);
    let output = run(aggregator, "backup create --out @/backups/2.tar --base @/backups").ok();
    expect_words("backup", &output, &["incremental", "1.tar"]);

    // If an incremental backup is copied without its base, verification uses the base at its original path and warns
    // about that.
    fs::create_dir(root.join("copy")).unwrap();
    for (from, to, is_complete) in [("2.tar", "2.tar", false), ("1.tar", "renamed.tar", true)] {
        fs::copy(root.join("backups").join(from), root.join("copy").join(to)).unwrap();
        let mut verify = Command::new(binaries::path(Program::Aggregator));
        let verified = call(verify.args(["backup", "verify"]).arg(root.join("copy/2.tar")));
        let has_warning = verified.stderr.contains("1.tar is outside the folder");
        assert_eq!(has_warning, !is_complete, "{}", verified.stderr);
        verified.ok();
    }

    run(aggregator, "node revoke south").ok();
    federation.aggregator.terminate();
    let aggregator = &federation.aggregator;
    fs::write(root.join("audit.jsonl"), run(aggregator, "audit export").ok()).unwrap();
    for suffix in ["", "-wal", "-shm"] {
        _ = fs::remove_file(aggregator.dir().join(format!("aggregator.db{suffix}")));
    }
    run(aggregator, "backup restore @/backups/2.tar").ok();
    let verified = run(aggregator, "audit verify @/audit.jsonl");
    expect_words("audit verify", &verified.stdout, &["revoked", "south"]);
    verified.refused(&["the restore dropped", "--accept-restores"]);
    run(aggregator, "audit verify @/audit.jsonl --accept-restores").ok();

    run(aggregator, &format!("job unarchive {next}")).refused(&["be restored first"]);
    let other = format!("job unarchive {first} --from @/archive/{next}");
    run(aggregator, &other).refused(&["not the archived evidence"]);
    fs::rename(root.join("archive"), root.join("tape")).unwrap();
    for job in [&first, &next] {
        run(aggregator, &format!("job unarchive {job} --from @/tape")).ok();
    }
    assert_eq!(lineages(aggregator), before);
    run(aggregator, &export).ok();
    assert!(fs::read(root.join("model.safetensors")).unwrap() == model);
    run(aggregator, &format!("job archive {next} --out @/tape")).ok();
}

#[test]
fn a_process_whose_settings_differ_from_its_cluster_is_refused() {
    let Some(postgres) = Postgres::start().unwrap() else { return };
    let root = tempfile::tempdir().unwrap();
    let (programs, logs) = (binaries::folder(), root.path().join("logs"));
    let extra_settings =
        format!("objects = '{}/right'\n[timeouts]\nstep_seconds = 30\n", root.path().display());
    let folders = (root.path(), logs.as_path());
    let federation =
        tributary_launcher::Federation::cluster(&programs, folders, postgres, (1, &extra_settings));
    let mut federation = federation.unwrap();
    let other = &federation.aggregator;
    let file = other.dir().join("aggregator.toml");
    let settings = fs::read_to_string(&file).unwrap();
    let try_with = |old: &str, new: &str, command: &str| {
        fs::write(&file, settings.replace(old, new)).unwrap();
        call(&mut other.command(&[command]))
    };
    try_with("/right", "/right/", "check-config").ok();
    try_with("/right", "/wrong", "serve").refused(&["does not belong to this state"]);
    let expected_words = ["timeouts.step_seconds", "stop all processes"];
    try_with("= 30", "= 31", "check-config").refused(&expected_words);
    // The next check is slow: `serve` first waits for the other process's lease to expire, in case that process was
    // killed.
    if tributary_tests::tries_all_cases() {
        try_with("= 30", "= 31", "serve").refused(&expected_words);
    }
    federation.stop().unwrap();
}
