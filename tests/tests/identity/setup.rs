//! Tests the error handling of `invite`, non-interactive `node setup`, `peers pin`, and the `doctor` commands of node
//! and aggregator.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, expect_words};
use tributary_tests::{Outcome, Process, SHORT_TIMEOUT, eventually};
use tributary_transport::{EnrolmentToken, Invitation};

const CARD: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@agency.example' }\n\
                    terms = { permission = 'GRU' }\n[columns.x]\nnumber = { min = 0, max = 9 }\n";

const ANSWERS: &str =
    "path = 'visits.csv'\npreset = 'standard'\nsteward = 'jane'\nno_passphrase = true\n";

/// Builds a command that runs one shell line in `folder`, with this test run's programs first on the `PATH`.
pub(crate) fn shell(line: &str, folder: &Path) -> Command {
    let programs = binaries::path(Program::Tributary).parent().unwrap().to_owned();
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let search_path =
        std::env::join_paths([programs].into_iter().chain(std::env::split_paths(&search_path)));
    let mut command = Command::new("bash");
    // If the line is a single command, Bash runs it with `exec`, so signals reach the program.
    command.args(["-c", line]).current_dir(folder).env("PATH", search_path.unwrap());
    for name in ["TRIBUTARY_IDENTITY", "TRIBUTARY_NODE_DIR", "TRIBUTARY_AGGREGATOR_DIR"] {
        command.env_remove(name);
    }
    command
}

pub(crate) fn free_port() -> u16 {
    tributary_launcher::free_address().unwrap().port()
}

/// A folder with an aggregator that has invited the agencies a, b and c, and with the table, dataset card and answers
/// file for their set-up.
pub(crate) struct SetupFixture(tempfile::TempDir);

impl SetupFixture {
    pub(crate) fn new() -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        for (name, text) in
            [("visits.csv", "x\n1\n2\n"), ("card.toml", CARD), ("setup.toml", ANSWERS)]
        {
            fixture.write(name, text);
        }
        fixture
            .run(&format!(
                "tributary aggregator init --data-dir central --listen 127.0.0.1:{}",
                free_port()
            ))
            .ok();
        fixture.run("tributary aggregator invite --data-dir central --out . a b c").ok();
        fixture
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    pub(crate) fn run(&self, line: &str) -> Outcome {
        call(&mut shell(line, self.0.path()))
    }

    pub(crate) fn spawn(&self, name: &str, line: &str) -> Process {
        Process::spawn(
            name,
            &mut shell(line, self.0.path()),
            &self.0.path().join(format!("{name}.log")),
        )
    }

    pub(crate) fn serve(&self) -> Process {
        let mut aggregator =
            self.spawn("aggregator", "tributary aggregator serve --data-dir central");
        aggregator.wait_for_log("aggregator serves", SHORT_TIMEOUT);
        aggregator
    }

    pub(crate) fn setup(&self, agency: &str, folder: &str, extra_options: &str) -> Outcome {
        self.run(&format!(
            "tributary node setup {agency}.invitation --data-dir {folder} --file setup.toml --steward-key {folder}.key \
             --no-serve {extra_options}"
        ))
    }

    /// Runs `doctor` and returns each problem as the name of the failed check and the suggested fix.
    pub(crate) fn problems(&self, party: &str, folder: &str) -> Vec<(String, String)> {
        let outcome =
            self.run(&format!("tributary {party} doctor --data-dir {folder} --format json"));
        let report: serde_json::Value = serde_json::from_str(&outcome.stdout).unwrap();
        let problems = report["problems"].as_array().unwrap();
        assert_eq!(outcome.code, Some(i32::from(!problems.is_empty())), "{report}");
        let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
        problems.iter().map(|problem| (text(&problem["check"]), text(&problem["fix"]))).collect()
    }

    pub(crate) fn failed_checks(&self, party: &str, folder: &str) -> String {
        let checks: Vec<String> =
            self.problems(party, folder).into_iter().map(|(check, _)| check).collect();
        checks.join(" ")
    }
}

#[test]
fn interrupted_setup_resumes_and_a_bad_invitation_changes_nothing() {
    let fixture = SetupFixture::new();
    fixture.run("tributary node setup a.invitation --data-dir a").refused(&[
        "--path",
        "--preset",
        "--steward",
    ]);
    assert!(!fixture.0.path().join("a").exists());
    // The upper-case name `E` is invalid, so `d` gets no invitation either.
    fixture.run("tributary aggregator invite --data-dir central --out . d E").refused(&["\"E\""]);
    assert!(!fixture.0.path().join("d.invitation").exists());

    // Enrolling from the copy `lost` leaves `a` in the state of a node that sent its enrolment request but never
    // stored the reply.
    fixture.setup("a", "a", "--no-person").refused(&["is the aggregator running"]);
    fixture.run("cp -a a lost").ok();
    let _aggregator = fixture.serve();
    fixture.setup("a", "lost", "--no-person").ok();
    fixture
        .setup("a", "a", "--path nowhere.csv")
        .refused(&["nowhere.csv", "run the command again"]);
    assert_eq!(
        fixture.run("tributary node fingerprint --data-dir a").ok(),
        fixture.run("tributary node fingerprint --data-dir lost").ok()
    );
    fixture.setup("a", "thief", "--no-person").refused(&["used already", "invite a --again"]);
    fixture.setup("b", "a", "--no-person").refused(&["the node of a", "nothing was changed"]);

    // Create the steward's key file in advance, as if an earlier `node setup` was interrupted before it registered the
    // key.
    let public_key =
        fixture.run("tributary node steward key jane --key a.key --no-passphrase").last_line();
    expect_words(
        "setup",
        &fixture.setup("a", "a", "--no-person").ok(),
        &["a draft card", "not enrolled yet: b, c", "[card:visits]"],
    );
    assert!(
        fixture.run("tributary node steward list --data-dir a --json").ok().contains(&public_key)
    );
    fixture.write("a/visits.card.toml", "half written");
    let files = || {
        ["a/policy.toml", "a/visits.card.toml", "a.key", "a/signing-key.hex"]
            .map(|name| fixture.read(name))
    };
    let before = files();
    expect_words(
        "setup",
        &fixture.setup("a", "a", "--preset strict").ok(),
        &["policy.toml is kept"],
    );
    fixture.setup("a", "a", "--epsilon-limit 8").refused(&["a budget of epsilon 4"]);
    assert_eq!(files(), before);

    let mut expired = Invitation::parse(&fixture.read("b.invitation")).unwrap();
    let (member, authority) = (expired.token.member().clone(), expired.token.ca_fingerprint());
    expired.token =
        EnrolmentToken::new(member, authority, SystemTime::now() - Duration::from_secs(9)).unwrap();
    fixture.write("b.invitation", &expired.to_text(""));
    fixture.setup("b", "b", "--no-person").refused(&["expired at", "invite b --again"]);
    let invite_output =
        fixture.run("tributary aggregator invite --data-dir central --out . a b c").ok();
    expect_words(
        "invite",
        &invite_output,
        &["a is already enrolled", "./b.invitation\n", "c.invitation is kept"],
    );
    fixture.setup("b", "b", "--no-person").ok();
}

#[test]
fn the_doctors_fixes_lead_to_a_working_node_and_a_changed_roster_is_not_pinned() {
    let fixture = SetupFixture::new();
    assert_eq!(fixture.failed_checks("node", "a"), "enrolment");
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", "--no-person").ok();
    fixture.setup("b", "b", "--card card.toml").ok();
    let outdated_fingerprint = fixture.run("tributary node peers roster --data-dir a").last_line();
    assert_eq!(
        fixture.failed_checks("aggregator", "central"),
        "invitation connection connection too-few-agencies"
    );
    fixture.setup("c", "c", "--card card.toml").ok();
    fixture
        .run(&format!("tributary node peers pin --data-dir a {outdated_fingerprint}"))
        .refused(&["nothing was pinned", "3 agencies now"]);

    // The example policy lists neither the dataset `visits` nor its steward, and does not allow queries.
    fixture.run("tributary node policy example > a/policy.toml").ok();
    let problems = fixture.problems("node", "a");
    let checks: Vec<&str> = problems.iter().map(|(check, _)| check.as_str()).collect();
    assert_eq!(
        checks.join(" "),
        "card policy-dataset steward operation unpinned-keys too-few-agencies daemon"
    );
    let confirmed_fingerprint = fixture.run("tributary node peers roster --data-dir b").last_line();
    let mut daemon = None;
    for (check, fix) in &problems {
        let fix = fix.replace("CONFIRMED-FINGERPRINT", &confirmed_fingerprint);
        match check.as_str() {
            "daemon" => daemon = Some(fixture.spawn("node", &fix)),
            _ => drop(fixture.run(&format!("EDITOR='cp card.toml'; {fix}")).ok()),
        }
    }
    eventually("`doctor` reports no problem", SHORT_TIMEOUT, || {
        let checks = fixture.failed_checks("node", "a");
        checks.is_empty().then_some(()).ok_or(checks)
    });

    // Agency c enrols again with new keys, in the folder `new`.
    fixture.run("tributary aggregator invite --data-dir central --out . c --again").ok();
    fixture.setup("c", "new", "--no-person").ok();
    assert_eq!(
        (
            fixture.failed_checks("node", "a"),
            fixture.failed_checks("node", "c").contains("certificate")
        ),
        ("changed-key".into(), true)
    );
    let pinned = fixture.run("tributary node peers list --data-dir a").ok();
    let changed_fingerprint =
        fixture.run("tributary aggregator roster --data-dir central").last_line();
    fixture
        .run(&format!("tributary node peers pin --data-dir a {changed_fingerprint}"))
        .refused(&["roster has changed", "peers remove c"]);
    assert_eq!(fixture.run("tributary node peers list --data-dir a").ok(), pinned);
    drop(daemon);
}

#[test]
fn the_fix_for_a_world_readable_key_changes_its_mode_and_replaces_nothing() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.setup("a", "a", "--no-person").ok();
    for (party, folder, file, check) in [
        ("node", "a", "signing-key.hex", "signing-key"),
        ("node", "a", "key.pem", "certificate"),
        ("aggregator", "central", "signing-key.hex", "signing-key"),
        ("aggregator", "central", "ca-key.pem", "authority"),
    ] {
        fixture.run(&format!("chmod 644 {folder}/{file}")).ok();
        let expected = (check.to_owned(), format!("chmod 600 {folder}/{file}"));
        let problems = fixture.problems(party, folder);
        assert!(problems.contains(&expected), "{problems:?}");
        fixture.run(&expected.1).ok();
        assert!(!fixture.failed_checks(party, folder).contains(check));
    }
}

/// Starts a mock OpenID provider with a discovery document, keys and a token endpoint (RFC 6749, 5.2), and returns its
/// issuer URL. The valid client secret is `right`, with which the token endpoint answers `invalid_grant` instead of
/// `invalid_client`.
fn mock_provider() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let description = serde_json::json!({
        "issuer": issuer, "authorization_endpoint": issuer, "jwks_uri": issuer, "token_endpoint": issuer, "keys": [{}],
        "token_endpoint_auth_methods_supported": ["client_secret_post"],
    });
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (mut request, mut buffer) = (String::new(), [0; 4096]);
            let is_complete = |request: &str| match request.split_once("\r\n\r\n") {
                Some((head, body)) => head.starts_with("GET") || body.contains("client_secret="),
                None => false,
            };
            while !is_complete(&request) {
                let Ok(length @ 1..) = stream.read(&mut buffer) else { break };
                request += &String::from_utf8_lossy(&buffer[..length]);
            }
            let (status, body) = if request.starts_with("GET") {
                (200, description.to_string())
            } else if request.contains("client_secret=right") {
                (400, r#"{"error":"invalid_grant"}"#.to_owned())
            } else {
                (401, r#"{"error":"invalid_client"}"#.to_owned())
            };
            let _ = write!(
                stream,
                "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });
    issuer
}

#[test]
fn the_aggregators_doctor_finds_a_wrong_client_secret() {
    let fixture = SetupFixture::new();
    let sign_in = format!(
        "[portal]\nlisten = '127.0.0.1:{}'\n[sign_in]\nissuer = '{}'\nclient = 'c'\nclient_secret_file = 'secret'\n\
         roles = {{ r = 'researcher' }}\n",
        free_port(),
        mock_provider()
    );
    fixture.write("central/aggregator.toml", &(fixture.read("central/aggregator.toml") + &sign_in));
    for (secret, is_wrong) in [("right", false), ("wrong", true)] {
        fixture.run(&format!("umask 077; echo {secret} > central/secret")).ok();
        let checks = fixture.failed_checks("aggregator", "central");
        assert!(checks.contains("service") && checks.contains("sign-in") == is_wrong, "{checks}");
    }
}
