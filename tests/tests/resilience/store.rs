//! Tests keeping the aggregator's state (all of its stored data) in PostgreSQL and an object store, with the settings
//! and commands of the guide `docs/central/scale.md`. A running job migrates there, survives a database crash and a
//! modified object, and migrates back with the same evidence.

#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_launcher::{Postgres, S3, free_address};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Aggregator, Federation, SHORT_TIMEOUT};

const PASSWORD: &str = "not-for-any-log";

/// Returns the guide's code blocks in the given language.
fn guide_code_blocks(language: &str) -> Vec<String> {
    let page = tributary_tests::root().join("docs/central/scale.md");
    let page = fs::read_to_string(page).unwrap();
    let begin = format!("```{language}\n");
    page.split(&begin).skip(1).map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

/// Configures the PostgreSQL server to listen on loopback and require TLS and a password, with the guide's role and
/// database. Returns the `[store]` section with which the aggregator connects to it.
fn configure_postgres_per_guide(postgres: &Postgres, dir: &Path) -> String {
    let self_signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let port = free_address().unwrap().port();
    for statement in
        guide_code_blocks("sql")[0].replace("'PASSWORD'", &format!("'{PASSWORD}'")).lines()
    {
        postgres.sql("postgres", statement).unwrap();
    }
    postgres.stop().unwrap();
    let listen = format!("listen_addresses = '127.0.0.1'\nport = {port}\nssl = on\n");
    for (file, text) in [
        ("server.crt", self_signed.cert.pem()),
        ("server.key", self_signed.signing_key.serialize_pem()),
        ("pg_hba.conf", "hostssl all tributary 127.0.0.1/32 scram-sha-256\n".to_owned()),
        ("postgresql.auto.conf", listen),
    ] {
        let file = postgres.path("data").join(file);
        tributary_files::save(&file, text.as_bytes(), true).unwrap();
        Postgres::chown_to_server_user(&file).unwrap();
    }
    postgres.resume().unwrap();
    tributary_files::save(&dir.join("postgres-password"), PASSWORD.as_bytes(), true).unwrap();
    fs::write(dir.join("postgres-ca.pem"), self_signed.cert.pem()).unwrap();
    guide_code_blocks("toml")[0].replace("db.example.gov", &format!("127.0.0.1:{port}"))
}

/// Migrates the aggregator's state to the store that `settings` configures, with the guide's commands. `between` runs
/// while the service is stopped.
fn move_state(aggregator: &mut Aggregator, settings: &str, between: impl Fn(&Aggregator)) {
    let file = aggregator.dir().with_file_name("new.toml");
    fs::write(&file, settings).unwrap();
    let file = file.to_str().unwrap();
    aggregator.call(&["store", "copy", "--to", file]).refused(&["still in service"]);
    for line in guide_code_blocks("sh")[0].replace("/etc/tributary/new.toml", file).lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["sudo", "systemctl", "stop", _] => assert_eq!(aggregator.terminate(), Some(0)),
            ["sudo", "systemctl", "start", _] => {
                between(aggregator);
                aggregator.serve();
            }
            ["tributary", "aggregator", ref command @ ..] => drop(aggregator.call(command).ok()),
            _ => panic!("{line}"),
        }
    }
}

/// Returns the content of every file below a folder, by relative path.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), PathBuf::from(entry.file_name()));
        if path.is_dir() {
            all.extend(
                files(&path)
                    .into_iter()
                    .map(|(relative_path, bytes)| (name.join(relative_path), bytes)),
            );
        } else {
            all.insert(name, fs::read(path).unwrap());
        }
    }
    all
}

/// Exports a job's evidence, and returns the content of its files.
fn evidence(federation: &Federation, job: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let folder = federation.export(job);
    let all = files(&folder);
    fs::remove_dir_all(folder).unwrap();
    all
}

fn remove_sqlite_files(dir: &Path) {
    fs::remove_file(dir.join("aggregator.db")).unwrap();
    for companion_file in ["aggregator.db-wal", "aggregator.db-shm"] {
        _ = fs::remove_file(dir.join(companion_file));
    }
}

/// Waits for two more rounds.
fn wait_for_progress(aggregator: &Aggregator, job: &str) {
    aggregator.wait_for_round(job, aggregator.status(job)["round"].as_u64().unwrap() + 2);
}

#[test]
fn running_job_migrates_to_postgresql_and_back_despite_failures() {
    let Some(postgres) = Postgres::start().unwrap() else { return };
    let mut federation = Federation::start(&["north", "east", "south"]);
    let (dir, root) = (federation.aggregator.dir().to_owned(), federation.root().to_owned());
    let first = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&first);
    let before = evidence(&federation, &first);
    let job = federation.aggregator.submit(&federation.job(900));
    federation.aggregator.wait_for_round(&job, 1);

    let sqlite_settings = fs::read_to_string(dir.join("aggregator.toml")).unwrap();
    let postgres_settings = format!(
        "{sqlite_settings}\n{}objects = 'objects'\n",
        configure_postgres_per_guide(&postgres, &dir)
    );
    let modify_objects = |change: fn(&mut Vec<u8>)| {
        for (name, mut bytes) in files(&dir.join("objects")) {
            change(&mut bytes);
            fs::write(dir.join("objects").join(name), bytes).unwrap();
        }
    };
    move_state(&mut federation.aggregator, &postgres_settings, |aggregator| {
        let again = ["store", "copy", "--to", &format!("{}/aggregator.toml", dir.display())];
        aggregator.call(&again).refused(&["PostgreSQL database tributary", "not empty"]);
        // Removing `[store]` from the settings does not make the aggregator silently use the outdated SQLite database
        // again.
        fs::write(dir.join("aggregator.toml"), &sqlite_settings).unwrap();
        for command in [&["serve"][..], &["job", "list"]] {
            aggregator.call(command).refused(&["has moved to PostgreSQL", "store reopen"]);
        }
        aggregator.call(&["store", "reopen"]).ok();
        assert!(aggregator.call(&["audit", "export"]).ok().contains("state-reopened"));
        aggregator.call(&["job", "list"]).ok();
        fs::write(dir.join("aggregator.toml"), &postgres_settings).unwrap();
        remove_sqlite_files(&dir);
        modify_objects(|bytes| bytes.push(0));
    });
    // Modified objects are rejected, and the job waits until they are restored.
    let aggregator = &mut federation.aggregator;
    aggregator
        .process()
        .wait_for_log("was changed: its SHA-256 hash does not match its name", SHORT_TIMEOUT);
    let backup = format!("{}/backup.tar", root.display());
    aggregator.call(&["store", "check"]).refused(&["objects are lost", "Restore them"]);
    assert_eq!(aggregator.status(&job)["state"], "training");
    modify_objects(|bytes| bytes.truncate(bytes.len() - 1));
    wait_for_progress(aggregator, &job);
    let status = aggregator.call(&["status"]).ok();
    assert!(
        status.contains("PostgreSQL database tributary") && status.contains("objects"),
        "{status}"
    );

    postgres.stop().unwrap();
    aggregator.process().wait_for_log("PostgreSQL database tributary", SHORT_TIMEOUT);
    aggregator
        .call(&["check-config"])
        .refused(&["PostgreSQL database tributary", "Start the database server"]);
    postgres.resume().unwrap();
    wait_for_progress(aggregator, &job);
    aggregator.call(&["backup", "create", "--out", &backup]).ok();
    assert!(evidence(&federation, &first) == before);
    check_wrong_credentials_are_refused(&federation, &postgres_settings);

    move_state(&mut federation.aggregator, &sqlite_settings, |_| {});
    federation.aggregator.cancel_after_progress(&job);
    federation.evidence(&job);
    assert!(evidence(&federation, &first) == before);
    federation.aggregator.call(&["audit", "verify"]).ok();
    federation.aggregator.terminate();
    assert!(!fs::read_to_string(root.join("aggregator.log")).unwrap().contains(PASSWORD));

    // A backup is restored into the configured store, but never over existing state.
    remove_sqlite_files(&dir);
    fs::write(dir.join("aggregator.toml"), &postgres_settings).unwrap();
    federation.aggregator.call(&["backup", "restore", &backup]).refused(&["not empty"]);
    let Some(other) = Postgres::shared().unwrap() else { return };
    let empty_database_settings =
        format!("{sqlite_settings}\n[store]\ndatabase = '{}'\n", other.new_database().unwrap());
    fs::write(dir.join("aggregator.toml"), empty_database_settings).unwrap();
    federation.aggregator.call(&["serve"]).refused(&["holds no state"]);
    federation.aggregator.call(&["backup", "restore", &backup]).ok();
    assert!(!dir.join("aggregator.db").exists() && evidence(&federation, &first) == before);

    // A restore was killed after it had filled the server. Only the same backup finishes it.
    let mut verify = Command::new(binaries::path(Program::Aggregator));
    let verified = call(verify.args(["backup", "verify", &backup])).ok();
    let (made_at, _) = verified.split_once("  ").unwrap();
    let repeat_after = |date: &str| {
        let marker = format!(
            "`backup restore` did not finish, and has begun to fill the database server from the backup of {date}\n"
        );
        fs::write(dir.join("restore.pending"), marker).unwrap();
        federation.aggregator.call(&["backup", "restore", &backup])
    };
    repeat_after("another day").refused(&["name that backup"]);
    federation.aggregator.call(&["audit", "verify"]).refused(&["did not finish"]);
    repeat_after(made_at).ok();
    federation.aggregator.call(&["audit", "verify"]).ok();
}

/// Checks that a second aggregator cannot use the database with the wrong CA certificate for PostgreSQL, a wrong
/// database password, another federation's keys, or no signing key.
fn check_wrong_credentials_are_refused(federation: &Federation, settings: &str) {
    let (original_dir, other_root) =
        (federation.aggregator.dir(), federation.root().join("stranger"));
    fs::create_dir(&other_root).unwrap();
    let other_aggregator = Aggregator::init(&other_root);
    let (dir, check) = (other_aggregator.dir(), ["check-config"]);
    fs::write(dir.join("aggregator.toml"), settings).unwrap();
    let unrelated = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(dir.join("postgres-ca.pem"), unrelated.cert.pem()).unwrap();
    tributary_files::save(&dir.join("postgres-password"), b"hunter2", true).unwrap();
    for (words, file_to_restore) in [
        ("certificate", "postgres-ca.pem"),
        ("password authentication failed", "postgres-password"),
    ] {
        assert!(
            !other_aggregator.call(&check).refused(&[words, "under [store]"]).contains("hunter2")
        );
        fs::copy(original_dir.join(file_to_restore), dir.join(file_to_restore)).unwrap();
    }
    for command in ["check-config", "serve"] {
        other_aggregator.call(&[command]).refused(&["the state of another federation"]);
    }
    // A rejected `init` does not leave an initialised directory behind.
    let file = other_root.join("settings.toml");
    fs::rename(dir.join("aggregator.toml"), &file).unwrap();
    fs::remove_file(dir.join("ca-key.pem")).unwrap();
    other_aggregator
        .call(&["init", "--settings", file.to_str().unwrap()])
        .refused(&["another federation"]);
    assert!(!dir.join("aggregator.toml").exists());
    fs::rename(&file, dir.join("aggregator.toml")).unwrap();
    fs::copy(original_dir.join("ca-key.pem"), dir.join("ca-key.pem")).unwrap();
    fs::remove_file(dir.join("signing-key.hex")).unwrap();
    other_aggregator.call(&["serve"]).refused(&["signing-key.hex"]);
}

#[test]
#[ignore = "slow: it needs an S3 server"]
fn a_job_trains_with_its_models_in_a_bucket() {
    let Some(server) = S3::start().unwrap() else { return };
    let objects =
        guide_code_blocks("toml")[1].replace("https://s3.example.gov", &server.endpoint());
    let mut federation = Federation::configured(&["north", "east", "south"], |dir, text| {
        let key =
            format!("aws_access_key_id = {}\naws_secret_access_key = {}\n", S3::KEY, S3::SECRET);
        tributary_files::save(&dir.join("s3-credentials"), key.as_bytes(), true).unwrap();
        Some(format!("{text}\n[store]\n{objects}"))
    });
    federation.serve_nodes();
    federation.aggregator.call(&["check-config"]).ok();
    let job = federation.aggregator.submit(&federation.job(3));
    federation.aggregator.wait_until_done(&job);
    federation.evidence(&job);
    let backup = format!("{}/backup.tar", federation.root().display());
    federation.aggregator.call(&["backup", "create", "--out", &backup]).ok();
    federation.aggregator.call(&["store", "check"]).ok();
    let file = federation.aggregator.dir().join("aggregator.toml");
    let settings = fs::read_to_string(&file).unwrap();
    // A misspelt prefix names a different object store.
    fs::write(&file, settings.replace("tributary/federation", "tributary/federaton")).unwrap();
    federation.aggregator.call(&["serve"]).refused(&["does not belong to this state"]);
    fs::write(&file, settings).unwrap();
    drop(server);
    let out = format!("{}/again", federation.root().display());
    let export = ["job", "export", &job, "--out", &out];
    federation.aggregator.call(&export).refused(&["try again later"]);
    federation
        .aggregator
        .process()
        .wait_for_log("object store s3://tributary/federation", SHORT_TIMEOUT);
}

#[test]
fn bucket_without_credentials_is_refused_before_any_request() {
    let root = tempfile::tempdir().unwrap();
    let aggregator = Aggregator::init(root.path());
    let endpoint = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (file, address) =
        (aggregator.dir().join("aggregator.toml"), endpoint.local_addr().unwrap());
    let store =
        format!("[store]\nobjects = 's3://tributary'\nobjects_endpoint = 'http://{address}'\n");
    fs::write(&file, format!("{}\n{store}", fs::read_to_string(&file).unwrap())).unwrap();
    let call = |command: &[&str]| {
        let mut command = aggregator.command(command);
        call(command.env_remove("AWS_ACCESS_KEY_ID"))
    };
    for command in ["serve", "check-config"] {
        call(&[command]).refused(&["no credentials for the bucket", "objects_credentials_file"]);
    }
    // Commands that read no object work without the object store.
    call(&["job", "list"]).ok();
    endpoint.set_nonblocking(true).unwrap();
    assert!(endpoint.accept().is_err());
}
