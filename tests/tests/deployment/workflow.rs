//! Checks how a release is published: the workflows' syntax, gates, commands and version of Rust, and the package's page.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;
use tributary_tests::{python, root, tool};

const WORKFLOW: &str = ".github/workflows/release.yml";
const WEEKLY: &str = ".github/workflows/weekly.yml";
const OPENDP: &str = ".github/workflows/opendp.yml";
const WORKFLOWS: [&str; 6] = [
    WORKFLOW,
    WEEKLY,
    OPENDP,
    ".github/workflows/ci.yml",
    ".github/workflows/advisories.yml",
    ".github/workflows/site.yml",
];

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap()
}

#[test]
fn actionlint_accepts_the_workflow_and_rejects_a_broken_copy() {
    let Some(actionlint) = tool::find_installed("actionlint") else { return };
    call(Command::new(&actionlint).args(WORKFLOWS.map(|file| root().join(file)))).ok();
    let folder = tempfile::tempdir().unwrap();
    let broken = folder.path().join("release.yml");
    fs::write(&broken, read(WORKFLOW).replace("needs: [test,", "needs: [tset,")).unwrap();
    let outcome = call(Command::new(&actionlint).arg(&broken));
    assert!(outcome.code == Some(1) && outcome.stdout.contains("tset"), "{}", outcome.stdout);
}

#[test]
fn nothing_is_published_before_the_tests_the_advisories_and_opendp_pass() {
    let text = read(WORKFLOW);
    for (job, file) in [("test", "ci"), ("advisories", "advisories"), ("opendp", "opendp")] {
        let gate = format!("\n  {job}:\n    uses: ./.github/workflows/{file}.yml\n\n");
        assert!(text.contains(&gate), "{job}");
    }
    // Blank lines separate the jobs, and a job needs a write permission to publish anything.
    let publishers: Vec<&str> = text.split("\n\n").filter(|job| job.contains(": write")).collect();
    assert_eq!(publishers.len(), 3);
    for job in publishers {
        assert!(job.contains("\n    needs: [test, advisories, opendp, package]\n"), "{job}");
    }
    let comparison = "- run: cargo test --locked --manifest-path dp/oracle/Cargo.toml\n";
    assert!(read(OPENDP).contains(comparison));
}

#[test]
fn the_workflows_use_existing_xtask_commands() {
    let text = WORKFLOWS.map(read).concat();
    let commands: Vec<&str> =
        text.lines().filter_map(|line| line.trim().strip_prefix("- run: cargo xtask ")).collect();
    for expected in ["package --libc portable", "test --part \"$PART\""] {
        assert!(commands.contains(&expected), "{commands:?}");
    }
    for command in commands {
        // Appending `--help` validates the command without running it, because an unknown command or option is
        // reported first.
        let mut xtask = Command::new(binaries::path(Program::Xtask));
        call(xtask.args(command.split_whitespace()).arg("--help")).ok();
    }
}

#[test]
fn workflows_images_and_pages_name_the_tested_rust_version() {
    let minimum = env!("CARGO_PKG_RUST_VERSION");
    let tested = format!("{minimum}.0");
    for file in WORKFLOWS.into_iter().chain(["deploy/container/Containerfile"]) {
        let text = read(file).replace("RUSTUP_TOOLCHAIN: ", "rust:");
        assert!(!text.contains("rustup update"), "{file}");
        let versions: Vec<&str> =
            text.split("rust:").skip(1).filter_map(|rest| rest.split(['-', '\n']).next()).collect();
        // An image whose tag has no number has the newest Rust.
        let newest = (file == WEEKLY).then_some("bookworm");
        let expected: Vec<&str> = newest.into_iter().chain([tested.as_str()]).collect();
        assert_eq!(versions, expected, "{file}");
    }
    for page in ["README.md", "docs/start/install.md"] {
        assert!(read(page).contains(&format!("Rust {minimum} ")), "{page}");
    }
    for workspace in ["dp/oracle", "proto/wire/generate", "tests/fuzz"] {
        let manifest = read(&format!("{workspace}/Cargo.toml"));
        assert!(manifest.contains(&format!("rust-version = \"{minimum}\"")), "{workspace}");
    }
}

#[test]
fn the_package_page_has_no_dead_links() {
    let Some(python) = python::interpreter() else { return };
    call(Command::new(python).arg(root().join("tests/tests/deployment/test_package_page.py"))).ok();
}
