//! Tests the FIPS build and its interoperability with the ordinary build. The FIPS programs are slow to build, so the
//! tests use prebuilt ones from the folder in `TRIBUTARY_FIPS_BINARIES`. `cargo xtask test --part fips` builds them and
//! sets that variable.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{Aggregator, Evidence, Job, Node, table};

const AGENCIES: [&str; 3] = ["north", "east", "south"];

/// The log message of a daemon in FIPS mode.
const FIPS_LOG_MESSAGE: &str = "cryptography in FIPS mode";

fn fips_programs() -> Option<PathBuf> {
    let folder = std::env::var_os("TRIBUTARY_FIPS_BINARIES");
    if folder.is_none() {
        eprintln!("skipped: TRIBUTARY_FIPS_BINARIES names no folder with the FIPS build");
    }
    folder.map(|folder| tributary_tests::root().join(folder))
}

fn require_fips(settings: &Path) {
    let text = fs::read_to_string(settings).unwrap();
    fs::write(settings, format!("require_fips = true\n{text}")).unwrap();
}

/// Only the FIPS build compiles `aws-lc-fips-sys` and its build dependency `bindgen`, so no other test detects when
/// `cargo update` breaks them.
#[test]
fn the_lock_file_fits_the_fips_build() {
    let text = fs::read_to_string(tributary_tests::root().join("Cargo.lock")).unwrap();
    let lock: toml::Table = toml::from_str(&text).unwrap();
    let packages = lock["package"].as_array().unwrap();
    let package = |name| packages.iter().find(|p| p["name"].as_str() == Some(name)).unwrap();
    let module = package("aws-lc-fips-sys")["version"].as_str();
    assert_eq!(
        module,
        Some("0.14.6"),
        "on a version change, update the AWS-LC release and its validation certificate in docs/trust/fips.md"
    );
    let syn = |name| {
        let needs = package(name)["dependencies"].as_array().unwrap();
        needs.iter().filter_map(toml::Value::as_str).find(|need| need.starts_with("syn")).unwrap()
    };
    assert_eq!(
        syn("bindgen"),
        syn("prettyplease"),
        "bindgen and prettyplease must use the same syn version in Cargo.lock"
    );
}

#[test]
fn ordinary_daemons_do_not_start_where_fips_is_required() {
    let root = tempfile::tempdir().unwrap();
    let mut aggregator = Aggregator::init(root.path());
    aggregator.serve();
    let node = Node::new("north", root.path());
    node.enrol(&aggregator);
    assert!(!aggregator.process().log().contains(FIPS_LOG_MESSAGE));
    aggregator.terminate();
    require_fips(&node.dir().join("node.toml"));
    require_fips(&aggregator.dir().join("aggregator.toml"));
    node.try_serve().refused(&["has no FIPS module"]);
    aggregator.call(&["serve"]).refused(&["has no FIPS module"]);
}

#[test]
#[ignore = "slow: it needs the FIPS build"]
fn fips_and_ordinary_programs_finish_secure_rounds_together() {
    let Some(fips) = fips_programs() else { return };
    let program = |program: Program, is_fips: bool| {
        if is_fips { fips.join(program.name()) } else { binaries::path(program) }
    };
    // Each federation mixes FIPS and ordinary nodes, so secret shares must decrypt and masks must cancel across the
    // two builds.
    for (is_aggregator_fips, nodes_are_fips) in
        [(false, [true, true, false]), (true, [false, false, true])]
    {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        let mut aggregator =
            Aggregator::init_with(&program(Program::Aggregator, is_aggregator_fips), root);
        if is_aggregator_fips {
            require_fips(&aggregator.dir().join("aggregator.toml"));
        }
        aggregator.serve();
        assert_eq!(aggregator.process().log().contains(FIPS_LOG_MESSAGE), is_aggregator_fips);
        let mut nodes = Vec::new();
        for (seed, (agency, is_fips)) in (0..).zip(AGENCIES.into_iter().zip(nodes_are_fips)) {
            let mut node = Node::with_program(agency, &program(Program::AgencyNode, is_fips), root);
            node.enrol(&aggregator);
            node.write_policy(&["toy"], 3);
            node.add_dataset("toy", &table::table(seed, 300), &[]);
            if is_fips {
                require_fips(&node.dir().join("node.toml"));
            }
            node.serve();
            node.wait_for_session();
            assert_eq!(node.process().log().contains(FIPS_LOG_MESSAGE), is_fips);
            nodes.push(node);
        }
        let job = aggregator.submit(&Job::new(AGENCIES, 3));
        aggregator.wait_until_done(&job);
        let out = root.join("evidence");
        aggregator.call(&["job", "export", &job, "--out", out.to_str().unwrap()]).ok();
        let evidence = Evidence::read(&out);
        assert_eq!(evidence.end()["complete"], true);
        for agency in AGENCIES {
            assert_eq!(evidence.rounds_without(agency), [], "{agency}");
        }
    }
}

#[test]
#[ignore = "slow: it needs the FIPS build"]
fn the_fips_build_names_its_module_and_refuses_tls_that_is_not_approved() {
    let Some(fips) = fips_programs() else { return };
    for name in ["aggregator", "agency-node"] {
        let output = call(Command::new(fips.join(name)).arg("--version")).ok();
        // Each major version of the AWS-LC FIPS module needs its own FIPS 140 validation certificate: see
        // docs/trust/fips.md.
        assert!(output.contains("(AWS-LC FIPS 4.") && output.contains("FIPS mode"), "{output}");
    }
    for (program, is_fips) in
        [(fips.join("aggregator"), true), (binaries::path(Program::Aggregator), false)]
    {
        let root = tempfile::tempdir().unwrap();
        let mut aggregator = Aggregator::init_with(&program, root.path());
        aggregator.serve();
        for (group, suite, is_approved) in [
            ("P-256", "TLS_AES_256_GCM_SHA384", true),
            ("X25519", "TLS_AES_256_GCM_SHA384", false),
            ("P-256", "TLS_CHACHA20_POLY1305_SHA256", false),
        ] {
            let mut client = Command::new("openssl");
            client.args(["s_client", "-alpn", "h2", "-groups", group, "-ciphersuites", suite]);
            client.arg("-connect").arg(aggregator.address().to_string()).stdin(Stdio::null());
            let output = client.output().expect("openssl runs").stdout;
            let agreed = String::from_utf8_lossy(&output).contains(&format!("Cipher is {suite}"));
            assert_eq!(agreed, is_approved || !is_fips, "{group}, {suite}, FIPS: {is_fips}");
        }
    }
}
