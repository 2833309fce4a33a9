//! Tests what a container without a shell needs: files on standard input and output, a read-only policy, and one public
//! address. The slow tests run the guides to Compose and Kubernetes in the built images, with `tests/guides/containers`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call_within, expect_words};
use tributary_tests::{SHORT_TIMEOUT, eventually, python, root, tool};
use tributary_transport::Invitation;

use crate::identity::setup::{SetupFixture, free_port};

const CODEBOOK: &str = "title = 'Visits'\ncolumns.x.number = { min = 0, max = 9 }\n";

/// Enrols the agency `d` with a bare token, as the Helm chart does. Its policy is in the folder `settings`.
fn enrol_with_settings(fixture: &SetupFixture) -> String {
    let address = Invitation::parse(&fixture.read("a.invitation")).unwrap().aggregator;
    fixture.run("mkdir settings && tributary node policy example > settings/policy.toml").ok();
    fixture.write("settings/node.toml", "policy = '../settings/policy.toml'\n");
    let enrol = format!(
        "tributary node enrol --data-dir d --aggregator {address} --token-file - --settings settings/node.toml"
    );
    fixture
        .run(&format!("tributary aggregator enrol token --data-dir central --agency d | {enrol}"))
        .ok();
    enrol
}

#[test]
fn codebooks_invitations_and_ledgers_pass_through_the_standard_streams() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("codebook", CODEBOOK);
    let central =
        |line: &str| fixture.run(&format!("tributary aggregator {line} --data-dir central"));
    central("codebook --set - < codebook").refused(&["codebook DATASET --set -"]);
    central("codebook visits --set - < codebook").ok();
    central("invite e f --out -").refused(&["one invitation"]);
    let invited = fixture
        .run("TRIBUTARY_EVENTS=json tributary aggregator invite e --out - --data-dir central");
    assert!(invited.stderr.lines().all(|line| line.starts_with('{')), "{}", invited.stderr);
    let invitation = invited.ok();
    assert!(Invitation::parse(&invitation).unwrap().codebooks.contains_key("visits"));
    assert!(!fixture.path().join("-").exists());

    fixture.write("e.invitation", &invitation);
    let setup = "tributary node setup --data-dir e --file setup.toml --no-serve --contact 'n <n@agency.example>' --permission GRU";
    fixture
        .run(&format!("{setup} - --codebook - < codebook"))
        .refused(&["only one option can read standard input"]);
    assert!(
        fixture
            .run(&format!("{setup} e.invitation --codebook - < codebook"))
            .ok()
            .contains("the card of visits")
    );
    central("invite e --out -").refused(&["already enrolled"]);
    let budget = "tributary node budget";
    fixture
        .run(&format!(
            "{budget} export --data-dir e --out - | {budget} verify --data-dir e --export -"
        ))
        .ok();
    fixture.run(&format!("echo '{{}}' | {budget} verify --data-dir e --export -")).refused(&[]);

    fixture.run("tributary node backup create --data-dir e --with-keys --out e.tar").ok();
    fixture.run(&format!("{budget} tighten visits --data-dir e --epsilon-limit 1.25")).ok();
    fixture.run(&format!("{budget} export --data-dir e | tributary node backup restore e.tar --data-dir new --book -")).ok();
    assert!(fixture.run(&format!("{budget} show --data-dir new")).ok().contains("1.25"));
}

#[test]
fn a_token_delivers_the_codebooks_and_new_settings_keep_the_ledgers_copy() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("visits.card.toml", CODEBOOK);
    fixture.run("tributary aggregator codebook --data-dir central --set visits.card.toml").ok();
    let enrol = enrol_with_settings(&fixture);
    assert!(fixture.read("d/codebooks/visits.card.toml").contains("Visits"));
    // An invitation decides which codebooks its node gets. This one is older than the codebook.
    fixture.setup("a", "a", "--no-person").ok();
    assert!(!fixture.path().join("a/codebooks").exists());

    fixture.run("tributary node budget copy --data-dir d copy").ok();
    fixture.run(&enrol).ok();
    assert!(fixture.read("d/node.toml").contains("ledger_copy"));
    // Only `budget copy` closes a copy, so that no restore trusts it after the move.
    let settings = fixture.read("settings/node.toml");
    fixture.write(
        "settings/node.toml",
        &format!("{settings}[ledger_copy]\nlocation = '/elsewhere'\n"),
    );
    assert!(fixture.run(&enrol).stderr.contains("/elsewhere, which is not used"));
    assert!(!fixture.read("d/node.toml").contains("elsewhere"));
    fixture.write("settings/node.toml", &settings);
    fixture.run(&format!("tributary node budget copy --data-dir d --off && {enrol}")).ok();
    assert!(!fixture.read("d/node.toml").contains("ledger_copy"));
}

#[test]
fn a_read_only_policy_gets_a_diff_before_anything_is_registered() {
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    enrol_with_settings(&fixture);
    // The superuser can write to any folder, unless it gives up that capability.
    let read_only = |line: &str| {
        fixture.run(&format!(
            "chmod 555 settings; [ $UID = 0 ] && drop='setpriv --bounding-set=-dac_override --inh-caps=-all'; \
             $drop tributary node {line} --data-dir d; code=$?; chmod 755 settings; exit $code"
        ))
    };
    let setup = "setup --no-serve --path visits.csv --person x";
    for (line, added) in
        [("policy allow --operation query", "\"query\""), (setup, "visits = \"x\"")]
    {
        let (before, outcome) = (fixture.read("settings/policy.toml"), read_only(line));
        fixture.write("change", &outcome.stdout);
        outcome.refused(&["the policy cannot be written here", "patch policy.toml"]);
        assert_eq!(fixture.read("settings/policy.toml"), before);
        assert!(!read_only("budget export").ok().contains("visits"));
        fixture.run("patch settings/policy.toml change").ok();
        expect_words(line, &fixture.read("settings/policy.toml"), &[added]);
        read_only(line).ok();
    }
    assert!(read_only("budget show").ok().contains("person"));
}

#[test]
fn invitations_name_the_public_address_of_a_listener_for_ipv4_and_ipv6() {
    let (fixture, port) = (SetupFixture::new(), free_port());
    fs::remove_dir_all(fixture.path().join("central")).unwrap();
    let init = format!("init --listen [::]:{port} --address https://aggregator.example:443");
    fixture.run(&format!("tributary aggregator {init} --data-dir central")).ok();
    let invitation = fixture.run("tributary aggregator invite a --out - --data-dir central").ok();
    assert_eq!(
        Invitation::parse(&invitation).unwrap().aggregator,
        "https://aggregator.example:443"
    );
    let _aggregator = fixture.serve();
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
    }
    // Those connections sent nothing, like the health checks of a load balancer, so only this one is logged.
    fixture.run(&format!("echo 'no handshake' > /dev/tcp/127.0.0.1/{port}")).ok();
    let refusals = || fixture.read("aggregator.log").matches("connection refused").count();
    eventually("the refusal is logged", SHORT_TIMEOUT, || {
        (refusals() > 0).then_some(()).ok_or("no line yet")
    });
    assert_eq!(refusals(), 1);
}

#[test]
#[ignore = "slow: it needs root, Buildah, runc and Docker Compose"]
fn the_compose_guide_leads_to_a_model_in_the_built_images() {
    run_guide("compose", "docker-compose");
}

#[test]
#[ignore = "slow: it needs root, Buildah, runc and Helm"]
fn the_kubernetes_guide_leads_to_a_model_in_the_built_images() {
    run_guide("kubernetes", "helm");
}

/// Runs a guide, for which the program `reader` reads the Compose file or the charts.
fn run_guide(guide: &str, reader: &str) {
    let Some(reader) = tool::find(reader) else { return };
    let Some(python) = python::interpreter() else { return };
    if ["buildah", "runc", "socat"].into_iter().any(|name| tool::find(name).is_none()) {
        return;
    }
    let mut check = Command::new(python);
    check.arg(root().join("tests/guides/containers/guides.py")).env("PYTHONPATH", python::folder());
    check.args([guide, env!("CARGO_TARGET_TMPDIR")]).arg(reader);
    check.args([Program::Tributary, Program::AgencyNode].map(binaries::path));
    print!("{}", call_within(&mut check, Duration::from_secs(900)).ok());
}
