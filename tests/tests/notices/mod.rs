//! Tests of both daemons' notifications (`[[follow]]`) against third-party servers, with the settings and commands of
//! `docs/operations/notifications.md` (*the guide*).

#![allow(clippy::unwrap_used, clippy::panic)]

mod servers;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::Value;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually};

use self::servers::Servers;
use crate::observe::{get, unused_address};

/// Text that chat tools, mail programs and shells would interpret unless it is escaped.
const INJECTION_TEXT: &str = "<!channel> @all [see](there) =?utf-8?q?=0D=0ABcc:_x?= $(id)";

/// Returns the contents of the guide's code blocks that are marked with `language`, such as `toml`.
fn fences(language: &str) -> Vec<String> {
    let page = fs::read_to_string(tributary_tests::root().join("docs/operations/notifications.md"))
        .unwrap();
    let all = page.split("```").skip(1).step_by(2);
    all.filter_map(|fence| Some(fence.strip_prefix(language)?.strip_prefix('\n')?.to_owned()))
        .collect()
}

/// Returns the guide's `[[follow]]` sections, with the addresses and files of the test's servers.
fn guide_targets(servers: &Servers) -> String {
    let servers_folder = servers.file("").display().to_string();
    let targets = fences("toml")[0]
        .replace("/var/log/tributary-node/", &servers_folder)
        .replace("logs.example.gov:6514", &servers.address("tls"))
        .replace("mail.example.gov:587", &servers.address("starttls"))
        .replace("chat.example.gov", &servers.address("https"))
        .replace("_file = \"", &format!("_file = \"{servers_folder}"));
    assert_eq!(
        targets.matches("://").count(),
        targets.matches("://127.0.0.1:").count(),
        "{targets}"
    );
    targets
}

/// Runs a code block of the guide, with the test servers' certificate authority as the system trust store.
fn run(fence: &str, node: &Node, servers: &Servers) -> String {
    let lines = fence.replace("/var/log/", "");
    let mut shell = Command::new("bash");
    shell.args(["-euc", &format!("tributary() {{ \"$PROGRAM\" \"$@\"; }}\n{lines}")]);
    shell.env("PROGRAM", binaries::path(Program::Tributary)).env("TRIBUTARY_NODE_DIR", node.dir());
    call(shell.env("SSL_CERT_FILE", servers.file("ca.pem")).current_dir(servers.file(""))).ok()
}

/// Builds one `[[follow]]` section per entry of `lines`. In an entry, `; ` separates settings, `{server}` stands for
/// that server's address, and `~` for the servers' folder.
fn targets(servers: &Servers, lines: &[&str]) -> String {
    let text: String =
        lines.iter().map(|line| format!("\n[[follow]]\n{}\n", line.replace("; ", "\n"))).collect();
    let names = ["http", "https", "smtp", "smtps", "starttls", "tcp", "mutual"];
    let text = names
        .iter()
        .fold(text, |text, name| text.replace(&format!("{{{name}}}"), &servers.address(name)));
    text.replace("~/", &servers.file("").display().to_string())
}

#[test]
fn notifications_arrive_in_order_after_failures_and_log_copies_verify() {
    let rsyslog_rule = fences("text").into_iter().find(|fence| fence.contains("omfile")).unwrap();
    let Some(servers) = Servers::start(&rsyslog_rule) else { return };
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    assert_eq!(federation.aggregator.terminate(), Some(0));
    let (file, metrics) = (federation.aggregator.dir().join("aggregator.toml"), unused_address());
    let settings = format!("metrics = \"{metrics}\"\n{}", fs::read_to_string(&file).unwrap());
    check_readable_portal_key_warning(&federation, &settings, &servers);
    check_untrusted_servers_receive_nothing(&federation, &settings, &servers);
    let aggregator_targets = targets(
        &servers,
        &[
            r#"to = "http://{http}/hangs"; name = "hangs""#,
            r#"to = "https://{https}/signed"; name = "signed"; ca = "~/ca.pem"; token_file = "~/token"; secret_file = "~/secret""#,
            r#"to = "file:~/central-file""#,
            r#"to = "syslog:~/socket""#,
            r#"to = "otlp+https://{https}"; ca = "~/ca.pem""#,
            r#"to = "syslog+tcp://{tcp}"; only = ["ended"]"#,
            r#"to = "syslog+tls://{mutual}"; only = ["revoked"]; ca = "~/ca.pem"; client_cert = "~/client.pem"; client_key = "~/client.key""#,
            r#"to = "mailto:a@example.gov,b@example.gov"; only = ["failed"]; smtp = "smtps://{smtps}"; from = "t@example.gov"; user = "tributary"; password_file = "~/mail-password"; ca = "~/ca.pem""#,
        ],
    );
    fs::write(
        &file,
        format!("{settings}\n[notices]\nwaits_seconds = 1\naway_seconds = 1\n{aggregator_targets}"),
    )
    .unwrap();
    federation.aggregator.serve();

    // Before any node starts, wait for a webhook delivery to fail, then kill the aggregator and rotate its notification
    // file.
    let job = federation.aggregator.submit(&federation.job(2));
    federation
        .aggregator
        .process()
        .wait_for_log("follow: delivery to signed failed: the server answers 503", SHORT_TIMEOUT);
    servers.wait_for_text("central-file", &["agency-away"]);
    federation.aggregator.kill();
    fs::rename(servers.file("central-file"), servers.file("central-file.1")).unwrap();
    federation.aggregator.serve();
    let delivered = servers.wait_for_json("signed.jsonl", &["\"waits\"", &job, "not connected"]);
    // The webhook `/signed` answers its first request with 503 and its second with a redirect to the chat webhook. It
    // records both in `tried.jsonl`.
    let failed_deliveries = servers.wait_for_json("tried.jsonl", &[]);
    assert!(
        failed_deliveries.len() == 2
            && failed_deliveries.iter().all(|notice| *notice == delivered[0]),
        "{failed_deliveries:?}"
    );
    assert_eq!(servers.read("chat.jsonl"), "", "the redirect must not be followed");

    // Configure one node as the guide describes.
    let key = federation.nodes[0].require_approval();
    federation.nodes[0].edit("node.toml", |text| format!("{text}\n{}", guide_targets(&servers)));
    let output = run(&fences("sh")[0], &federation.nodes[0], &servers);
    assert_eq!(output.matches("accepted a test notification").count(), 3, "{output}");
    servers.wait_for_json("mail.jsonl", &["stewards@example.gov", "test notification sent by"]);
    federation.nodes[0].serve_with(&[("SSL_CERT_FILE", servers.file("ca.pem").to_str().unwrap())]);
    federation.nodes[1..].iter_mut().for_each(Node::serve);
    let (north, aggregator) = (&federation.nodes[0], &federation.aggregator);
    let hash = north.wait_for_request();
    servers.wait_for_json(
        "mail.jsonl",
        &["stewards@example.gov", &hash[..12], "is waiting for approval"],
    );
    north
        .call(&["requests", "approve", &hash, "--key", key.to_str().unwrap(), "--expires", "1d"])
        .ok();
    aggregator.wait_until_done(&job);
    servers
        .wait_for_text("texts", &[&format!("tcp tributary-aggregator ended: job {job} is done")]);
    servers.wait_for_json("chat.jsonl", &["\"ended\"", &hash]);

    // A mail's subject comes from its first notice, so the release's notice must not share a mail with the withdrawal.
    servers.wait_for_json("mail.jsonl", &["stewards@example.gov", "was received and verified"]);

    // Untrusted text, here a withdrawal reason, must be escaped in chat and mail notifications.
    north.call(&["dataset", "withdraw", "--name", "toy", "--reason", INJECTION_TEXT, "--yes"]).ok();
    let chats = servers.wait_for_json("chat.jsonl", &["\"dataset-withdrawn\""]);
    let chat = chats.iter().find(|notice| notice["kind"] == "withdrawn").unwrap();
    let text = chat["text"].as_str().unwrap();
    assert!(
        text.contains("!channel") && !text.contains(['<', '@']) && !text.contains("]("),
        "{text}"
    );
    assert_eq!(chat["entry"]["body"]["reason"], INJECTION_TEXT);
    let mails = servers.wait_for_json("mail.jsonl", &["withdrew toy"]);
    let mail = mails.iter().find(|mail| mail.to_string().contains("withdrew toy")).unwrap();
    let subject = mail["subject"].as_str().unwrap();
    assert!(
        subject.contains("=0D=0A") && mail["text"].as_str().unwrap().contains(INJECTION_TEXT),
        "{mail}"
    );
    servers.wait_for_json("signed.jsonl", &["north has withdrawn toy"]);

    // A job that fails because its researcher's access is revoked also causes a notification, although the job never
    // starts.
    let token =
        aggregator.call(&["role", "token", "--role", "researcher", "--name", "ada"]).last_line();
    tributary_files::save(&servers.file("ada.token"), token.as_bytes(), true).unwrap();
    fs::write(servers.file("job.toml"), federation.job(2).to_toml()).unwrap();
    let remote = |arguments: &[&str]| {
        let mut command = Command::new(binaries::path(Program::Aggregator));
        call(command.args(arguments).args(["--identity", "ada"]).current_dir(servers.file("")))
    };
    remote(&["connect", "--aggregator", &aggregator.url(), "--token-file", "ada.token"]).ok();
    let revoked_job = remote(&["job", "submit", "job.toml"]).last_line();
    aggregator.call(&["role", "revoke", "researcher/ada"]).ok();
    servers.wait_for_json(
        "mail.jsonl",
        &["[\"a@example.gov\", \"b@example.gov\"]", &format!("job {revoked_job} has failed")],
    );
    servers.wait_for_text("texts", &["mutual tributary-aggregator revoked: ", "researcher/ada"]);

    let delivered = servers.wait_for_json("signed.jsonl", &["\"failed\"", &revoked_job]);
    let sequence_numbers: Vec<_> =
        delivered.iter().map(|notice| notice["entry"]["sequence"].as_u64()).collect();
    assert!(sequence_numbers.is_sorted(), "{sequence_numbers:?}");
    // The only enrolment since the target was configured is Ada's.
    let count = |kind: &str| delivered.iter().filter(|notice| notice["kind"] == kind).count();
    assert_eq!(
        [count("enrolled"), count("ended")],
        [1, 1],
        "events from before the target existed must not be sent, and none may be sent twice"
    );
    assert!(count("agency-away") >= 3 && count("agency-back") >= 3, "{delivered:?}");
    let (_, text) = get(metrics, "/metrics");
    let pending = "tributary_aggregator_follow_pending_entries{target=\"hangs\"} ";
    assert!(text.contains(pending) && !text.contains(&format!("{pending}0\n")), "{text}");
    let list = aggregator.call(&["follow", "list"]).ok();
    let pending_count = list
        .lines()
        .find_map(|line| line.strip_prefix("hangs")?.split_whitespace().next()?.parse().ok());
    assert!(pending_count >= Some(delivered.len()), "{list}");
    check_copies_match_the_audit_log(&federation, &servers);
    // The daemons' process logs must reveal neither the webhooks' paths nor the token and mail password, which both
    // contain "sesame".
    let log = federation.aggregator.process().log() + &federation.nodes[0].process().log();
    assert!(
        !log.contains("sesame") && !log.contains("/chat/") && !log.contains("/signed"),
        "{log}"
    );
}

fn check_readable_portal_key_warning(federation: &Federation, settings: &str, servers: &Servers) {
    let (certificate, key) = (servers.file("server.pem"), servers.file("server.key"));
    let portal = format!(
        "[portal]\nlisten = \"{}\"\ncertificate = {certificate:?}\nkey = {key:?}\n",
        unused_address()
    );
    fs::write(federation.aggregator.dir().join("aggregator.toml"), format!("{settings}\n{portal}"))
        .unwrap();
    for mode in [0o644, 0o600] {
        fs::set_permissions(&key, fs::Permissions::from_mode(mode)).unwrap();
        let checked = federation.aggregator.call(&["check-config"]);
        let warns = checked.stderr.contains("server.key is a secret but its mode is");
        assert!(checked.code == Some(0) && warns == (mode == 0o644), "{}", checked.stderr);
    }
}

/// Checks that each misconfigured target fails with the right reason and receives nothing, and that no password is sent
/// over a connection that should be encrypted but is not.
fn check_untrusted_servers_receive_nothing(
    federation: &Federation,
    settings: &str,
    servers: &Servers,
) {
    let mail = r#"to = "mailto:a@example.gov"; from = "t@example.gov"; user = "tributary""#;
    let misconfigured_targets = targets(
        servers,
        &[
            r#"name = "hook"; to = "https://{https}/chat/T0"; ca = "~/other-ca.pem""#,
            r#"name = "syslog"; to = "syslog+tls://{mutual}"; ca = "~/other-ca.pem""#,
            r#"name = "nameless"; to = "syslog+tls://{mutual}"; ca = "~/ca.pem""#,
            &format!(
                r#"name = "mail"; {mail}; smtp = "smtps://{{smtps}}"; ca = "~/other-ca.pem"; password_file = "~/mail-password""#
            ),
            &format!(
                r#"name = "plain"; {mail}; smtp = "smtp+starttls://{{smtp}}"; password_file = "~/mail-password""#
            ),
            &format!(
                r#"name = "password"; {mail}; smtp = "smtp://{{smtp}}"; password_file = "~/token""#
            ),
            r#"name = "gone"; to = "http://{http}/chat/T0"; token_file = "~/gone""#,
        ],
    );
    fs::write(
        federation.aggregator.dir().join("aggregator.toml"),
        format!("{settings}{misconfigured_targets}"),
    )
    .unwrap();
    let checked = federation.aggregator.call(&["check-config"]);
    assert!(
        checked.code == Some(0) && checked.stderr.contains("[[follow]] gone: "),
        "{}",
        checked.stderr
    );
    let output = federation.aggregator.call(&["follow", "test"]).refused(&[]);
    // Each target with a part of its error. `nameless` has no client certificate, `gone` names a missing token file,
    // and 535 is SMTP's code for failed authentication.
    for (name, why) in [
        ("hook", "UnknownIssuer"),
        ("syslog", "UnknownIssuer"),
        ("nameless", "127.0.0.1"),
        ("mail", "UnknownIssuer"),
        ("plain", "STARTTLS"),
        ("password", "535"),
        ("gone", "gone"),
    ] {
        let line =
            output.lines().find_map(|line| line.split_once(&format!("{name} was not notified")));
        assert!(line.is_some_and(|(_, rest)| rest.contains(why)), "{name}: {output}");
    }
    assert!(!output.contains("sesame") && !output.contains("/chat/"), "{output}");
    assert_eq!(["chat.jsonl", "mail.jsonl", "texts"].map(|name| servers.read(name)), [""; 3]);
}

fn check_copies_match_the_audit_log(federation: &Federation, servers: &Servers) {
    let (aggregator, north) = (&federation.aggregator, &federation.nodes[0]);
    let wait_for_copy = |audit_log: &str, files: &[&str]| {
        eventually(&format!("{files:?} contain the audit log"), SHORT_TIMEOUT, || {
            let text: String = files.iter().map(|name| servers.read(name)).collect();
            let mut seen = std::collections::BTreeSet::new();
            let deduplicated: String =
                text.split_inclusive('\n').filter(|line| seen.insert(*line)).collect();
            if deduplicated.starts_with(audit_log) { Ok(()) } else { Err(text.clone()) }
        });
    };
    let audit_log = aggregator.call(&["audit", "export"]).ok();
    wait_for_copy(&audit_log, &["central-file.1", "central-file"]);
    wait_for_copy(&audit_log, &["central.jsonl"]);
    wait_for_copy(&audit_log, &["otlp.jsonl"]);
    let audit_log = north.call(&["audit", "export"]).ok();
    wait_for_copy(&audit_log, &["audit.jsonl"]);
    wait_for_copy(&audit_log, &["tributary.jsonl"]);
    let last: Value = serde_json::from_str(audit_log.lines().last().unwrap()).unwrap();
    assert!(last["sequence"].as_u64() > Some(10), "{last}");
    let output = run(&fences("sh")[1], north, servers);
    assert!(
        output.contains("copy.jsonl is valid")
            && output.contains("a prefix of this node's audit log"),
        "{output}"
    );
}
