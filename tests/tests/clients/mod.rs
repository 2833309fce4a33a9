//! Tests the Python package, its example notebook and the R guide against real daemons, and the Python package on local
//! files.
//!
//! The Python scripts are beside this file. Environment variables tell them how to reach the federation.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod private_files;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually, python, root, tool};

use crate::identity::helpers::{call_with_identity, person};

/// Time limit for one script. It is long enough for a machine that is busy with other tests.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(600);

/// A dataset whose script writes one folder per agency, which contains that agency's table.
struct Dataset {
    name: &'static str,
    agencies: &'static [&'static str],
    /// The script and the card, relative to the repository.
    script: &'static str,
    card: &'static str,
    /// The options of `dataset add`.
    options: &'static [&'static str],
    /// The column that identifies persons, if they are the privacy unit.
    person: Option<&'static str>,
}

const VISITS: Dataset = Dataset {
    name: "visits",
    agencies: &["east", "north", "south"],
    script: "tests/tests/clients/visits.py",
    card: "tests/tests/clients/card.toml",
    options: &["--epsilon-limit", "20"],
    person: None,
};

/// The data of the notebook's study. Its nodes refuse to spend more than epsilon 4 on a person.
const NAFLD: Dataset = Dataset {
    name: "nafld",
    agencies: &["centre", "east", "north", "south", "west"],
    script: "examples/notebooks/nafld.py",
    card: "examples/notebooks/nafld.card.toml",
    options: &["--epsilon-limit", "4", "--unit", "person"],
    person: Some("id"),
};

#[test]
fn python_federation_api_works_on_local_files() {
    let Some(python) = python::interpreter() else { return };
    call_within(&mut script(&python, "test_local.py"), SCRIPT_TIMEOUT).ok();
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn the_notebook_rehearses_a_study_and_runs_it_at_five_agencies_within_epsilon_4() {
    let Some(python) = python::interpreter() else { return };
    Clinics::start(&python, &NAFLD, true).run(&python, "test_notebook.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn python_reattaches_to_jobs_and_studies_at_real_agencies() {
    let Some(python) = python::interpreter() else { return };
    Clinics::start(&python, &VISITS, true).run(&python, "test_remote.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn the_r_guide_runs_at_real_agencies() {
    let (Some(rscript), Some(python)) = (tool::find("Rscript"), python::interpreter()) else {
        return;
    };
    if call(Command::new(&rscript).args(["-e", "library(jsonlite)"])).code != Some(0) {
        return println!("skipped: {} has no package jsonlite", rscript.display());
    }
    let page = fs::read_to_string(root().join("docs/analyse/r.md")).unwrap();
    let blocks = page.split("```r\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let checks = include_str!("checks.R");
    let clinics = Clinics::start(&python, &VISITS, false);
    let file = clinics.federation.root().join("guide.R");
    fs::write(&file, blocks.chain([checks]).collect::<String>()).unwrap();

    let path = env::var_os("PATH").unwrap_or_default();
    let program = binaries::path(Program::Tributary);
    let path = program.parent().map(Path::to_owned).into_iter().chain(env::split_paths(&path));
    let mut command = Command::new(rscript);
    command.arg(&file).current_dir(clinics.federation.root());
    command.env("PATH", env::join_paths(path).unwrap());
    call_within(command.env("TRIBUTARY_IDENTITY", &clinics.identity), SCRIPT_TIMEOUT).ok();
}

/// Running agencies with a dataset and its card, and a connected researcher.
struct Clinics {
    federation: Federation,
    identity: PathBuf,
    /// The data directory of the node that requires approvals, and its data steward's key file.
    steward: Option<(PathBuf, PathBuf)>,
}

impl Clinics {
    fn start(python: &Path, dataset: &Dataset, needs_approval: bool) -> Self {
        let Dataset { name, agencies, options, .. } = *dataset;
        let mut federation = Federation::enrolled(agencies);
        let tables = federation.root().join("tables");
        call(Command::new(python).arg(root().join(dataset.script)).arg(&tables)).ok();
        let card = root().join(dataset.card);
        for node in &federation.nodes {
            let table =
                fs::read_to_string(tables.join(node.agency()).join(format!("{name}.csv"))).unwrap();
            node.write_policy(&[name], agencies.len());
            node.edit("policy.toml", |policy| {
                policy.replacen("\noperations = [", "\noperations = [\"query\", ", 1)
            });
            if let Some(column) = dataset.person {
                node.edit("policy.toml", |policy| {
                    let policy = policy.replacen("\nmodes = [", "\nmodes = [\"person\", ", 1);
                    format!("person_columns = {{ {name} = {column:?} }}\n{policy}")
                });
            }
            node.add_dataset(name, &table, options);
            node.call(&["dataset", "card", name, "--set", card.to_str().unwrap()]).ok();
        }
        let south = federation.node("south");
        let steward = needs_approval.then(|| (south.dir().to_owned(), south.require_approval()));
        federation.serve_nodes();
        let identity = person(&federation.aggregator, federation.root(), "researcher", "ada");
        eventually("all cards are in the catalogue", SHORT_TIMEOUT, || {
            let found =
                call_with_identity(&identity, &["catalogue", "search", "--json", name]).ok();
            // Each dataset card has one `contact` field.
            let cards = found.matches("\"contact\"").count();
            if cards == agencies.len() { Ok(()) } else { Err(found) }
        });
        Self { federation, identity, steward }
    }

    fn run(&self, python: &Path, name: &str) {
        let mut command = script(python, name);
        command.env("TRIBUTARY_IDENTITY", &self.identity);
        command.env("TEST_TABLES", self.federation.root().join("tables"));
        command.env("TEST_AGGREGATOR_DIR", self.federation.aggregator.dir());
        command.env("TEST_AGGREGATOR_URL", self.federation.aggregator.url());
        if let Some((node, key)) = &self.steward {
            command.env("TEST_STEWARD_NODE", node).env("TEST_STEWARD_KEY", key);
        }
        call_within(&mut command, SCRIPT_TIMEOUT).ok();
    }
}

fn folder() -> PathBuf {
    root().join("tests/tests/clients")
}

/// Builds the command for a script in this folder. It uses the Python package's sources and the `simulate` program of
/// this test run.
fn script(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python);
    command.arg(folder().join(name)).env("PYTHONPATH", root().join("python/src"));
    command.env("TRIBUTARY_SIMULATE", binaries::path(Program::Simulate));
    command
}
