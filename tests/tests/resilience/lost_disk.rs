//! A node that copies its budget ledger loses its disk, or its copy, while a federation answers queries.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use serde_json::Value;
use tributary_launcher::S3;
use tributary_tests::call::call;
use tributary_tests::root;

use crate::identity::remedies::ThreeAgencies;

/// Runs a new query until it is answered.
fn ask(federation: &ThreeAgencies, limit: u32) {
    federation.wait_until(&format!(
        "tributary query --identity ada 'SELECT COUNT(*) FROM visits WHERE x < {limit}'"
    ));
}

/// Returns the epsilon that the node a has spent, after checking that nothing is written off.
fn spent(federation: &ThreeAgencies) -> f64 {
    let shown = federation.fixture.run("tributary node budget show --json --data-dir a").ok();
    let budget = &serde_json::from_str::<Value>(&shown).unwrap()["visits"];
    assert_eq!(budget["written_off"], false);
    budget["spent"].as_f64().unwrap()
}

#[test]
fn old_backup_and_the_copy_restore_every_charge_and_a_stale_copy_answers_nothing() {
    let federation = ThreeAgencies::new("--ledger-copy copy");
    let run = |line: &str| federation.fixture.run(line);
    run("tributary node backup create --with-keys --out backup.tar --data-dir a").ok();
    let [a, _b, _c] = ["a", "b", "c"].map(|agency| federation.start(agency));
    ask(&federation, 1);
    run("cp -a copy stale").ok();

    // While the copy is away, the node charges and answers nothing. It resumes by itself.
    let before = spent(&federation);
    run("mv copy away").ok();
    let query = federation
        .fixture
        .spawn("query", "tributary query --identity ada 'SELECT COUNT(*) FROM visits'");
    federation.wait_until("tributary node health --data-dir a 2>&1 | grep -q 'is not there'");
    assert!(federation.fixture.failed_checks("node", "a").contains("ledger-copy"));
    assert_eq!(spent(&federation), before);
    drop(query);
    run("mv away copy").ok();
    ask(&federation, 2);

    drop(a);
    let before = spent(&federation);
    run("rm -r a; tributary node backup restore backup.tar --data-dir a").ok();
    assert_eq!(spent(&federation), before);
    let a = federation.start("a");
    ask(&federation, 3);
    assert!(spent(&federation) > before);

    // Only the aggregator knows that this copy is outdated.
    drop(a);
    let before = spent(&federation);
    run("tributary node budget export --ledger-copy --out newest.jsonl --data-dir a").ok();
    run("rm -r a copy; tributary node backup restore backup.tar --ledger-copy stale --data-dir a")
        .ok();
    let _a =
        federation.fixture.spawn("halted", "tributary node serve --data-dir a --trainer reference");
    federation.wait_until("tributary node health --data-dir a 2>&1 | grep -q 'refuses to connect'");
    federation.follow_remedy("node", "a", "halt", &[("OTHER-EXPORT", "newest.jsonl")]);
    assert!(spent(&federation) >= before * (1.0 - 1e-9));
    federation.wait_until("tributary node health --data-dir a");
}

#[test]
fn refusals_outlast_a_restore_and_the_aggregator_ignores_a_withdrawn_dataset() {
    let federation = ThreeAgencies::new("--ledger-copy copy");
    let run = |line: &str| {
        federation.fixture.run(&format!("set -e; export TRIBUTARY_NODE_DIR=a; {line}"))
    };
    run("tributary node backup create --with-keys --out backup.tar").ok();
    let a = federation.start("a");
    run("tributary node dataset withdraw visits --reason ended --yes").ok();
    run("tributary model lineage --dataset a/visits --wait --identity ada").ok();
    drop(a);
    run("tributary node steward remove jane").ok();
    run(
        "sed -i 's/^min_survivors.*/min_survivors = 9/' a/policy.toml; tributary node policy check",
    )
    .ok();

    let restore = "rm -r a; tributary node backup restore backup.tar";
    run(restore).ok();
    run("tributary node dataset retire visits --undo").refused(&["withdrawn"]);
    assert_ne!(run("tributary node steward remove jane").code, Some(0));
    assert!(federation.fixture.read("a/policy.toml").contains("min_survivors = 9"));

    run(&format!("truncate -s 200 copy/decisions.signed; {restore}"))
        .refused(&["truncated or altered"]);
    // Without the file, the copy is one of release 0.5.0, and only the aggregator knows of the withdrawal.
    assert!(run(&format!("rm copy/decisions.signed; {restore}")).ok().contains("ATTENTION"));
    let _a = federation
        .fixture
        .spawn("restored", "tributary node serve --data-dir a --trainer reference");
    federation.wait_until("tributary node health --data-dir a");
    // When a later node's card is listed, the aggregator has also stored the offers of a.
    let _b = federation.start("b");
    assert!(!run("tributary catalogue show --identity ada a/visits").stdout.contains("n@"));
}

#[test]
fn backup_that_is_as_new_as_the_copy_restores() {
    let federation = ThreeAgencies::new("--ledger-copy copy");
    let run = |line: &str| federation.fixture.run(line);
    let [a, _b, _c] = ["a", "b", "c"].map(|agency| federation.start(agency));
    ask(&federation, 1);
    federation.wait_until("tributary node status --data-dir a | grep -q 'offered no job'");
    drop(a);
    let before = spent(&federation);
    run("tributary node backup create --with-keys --out backup.tar --data-dir a").ok();
    let restored = run("rm -r a; tributary node backup restore backup.tar --data-dir a").ok();
    assert!(
        restored.contains("\n0 entries were") || restored.starts_with("0 entries"),
        "{restored}"
    );
    assert_eq!(spent(&federation), before);
    let _a = federation.start("a");
    ask(&federation, 2);
}

#[test]
fn new_database_from_a_complete_export_connects_without_a_halt() {
    let federation = ThreeAgencies::new("");
    let [a, _b, _c] = ["a", "b", "c"].map(|agency| federation.start(agency));
    ask(&federation, 1);
    drop(a);
    let before = spent(&federation);
    federation
        .fixture
        .run(
            "set -e; export TRIBUTARY_NODE_DIR=a; tributary node budget export --out book.jsonl; rm a/node.db*; \
             tributary node budget recover --export book.jsonl; tributary node dataset add visits --path visits.csv; \
             tributary node dataset card visits --set card.toml; \
             tributary node peers pin $(tributary node peers roster | tail -n 1)",
        )
        .ok();
    assert_eq!(spent(&federation), before);
    let _a = federation.start("a");
    ask(&federation, 2);
}

/// Starts a mock S3 server that keeps objects in memory, and returns its address.
fn mock_bucket() -> String {
    /// Returns `None` if the client has gone, as a node does that is killed during a request.
    fn answer(stream: TcpStream, objects: &mut BTreeMap<String, Vec<u8>>) -> Option<()> {
        let mut stream = BufReader::new(stream);
        let lines = (&mut stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head
            .iter()
            .find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).ok()?;
        let [method, path, _] = head.first()?.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{head:?}")
        };
        let (status, body) = match (method, objects.get(path)) {
            ("GET", Some(object)) => (200, object.clone()),
            ("GET", None) => (404, b"<Error><Code>NoSuchKey</Code></Error>".to_vec()),
            _ => {
                objects.insert(path.to_owned(), body);
                (200, Vec::new())
            }
        };
        let head = format!(
            "HTTP/1.1 {status} -\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n",
            body.len()
        );
        stream.get_mut().write_all(&[head.into_bytes(), body].concat()).ok()
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut objects = BTreeMap::new();
        for stream in listener.incoming().flatten() {
            answer(stream, &mut objects);
        }
    });
    address
}

#[test]
fn copy_in_a_bucket_starts_beside_a_running_daemon_and_restores_every_charge() {
    let endpoint = mock_bucket();
    // The server must outlast a connection without a request.
    drop(TcpStream::connect(endpoint.trim_start_matches("http://")).unwrap());
    assert_bucket_restores_every_charge(&endpoint);
}

#[test]
#[ignore = "slow: it needs an S3 server"]
fn copy_in_a_real_bucket_with_object_lock_restores_every_charge() {
    let Some(server) = S3::start().unwrap() else { return };
    let script = |action: &str| {
        let mut command = Command::new("bash");
        command.arg(root().join("tests/guides/object_lock.sh")).args([action, &server.endpoint()]);
        call(command.arg(format!("{}:{}", S3::ADMIN_KEY, S3::SECRET))).ok()
    };
    script("create");
    assert_bucket_restores_every_charge(&server.endpoint());
    assert_eq!(script("delete"), "403");
}

/// Loses a node whose copy is in the bucket `ledgers` of this server.
fn assert_bucket_restores_every_charge(endpoint: &str) {
    let federation = ThreeAgencies::new("");
    let run = |line: &str| federation.fixture.run(line);
    let key = format!("aws_access_key_id = {}\naws_secret_access_key = {}", S3::KEY, S3::SECRET);
    run(&format!("umask 077; echo '{key}' > key")).ok();
    run("tributary node backup create --with-keys --out backup.tar --data-dir a").ok();
    let [a, _b, _c] = ["a", "b", "c"].map(|agency| federation.start(agency));
    let bucket = format!("s3://ledgers/a --credentials-file key --endpoint {endpoint}");
    run(&format!("tributary node budget copy {bucket} --data-dir a")).ok();
    ask(&federation, 1);
    drop(a);
    let before = spent(&federation);
    run(&format!(
        "rm -r a; tributary node backup restore backup.tar --ledger-copy {bucket} --data-dir a"
    ))
    .ok();
    assert!(before > 0.0 && spent(&federation) == before);
    assert_eq!(federation.fixture.failed_checks("node", "a"), "daemon");
}
