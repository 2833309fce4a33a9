//! Tests the Python package, its example notebook and the R guide against real daemons, and the Python package on local
//! files.
//!
//! The Python scripts are beside this file. Environment variables tell them how to reach the federation.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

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

/// The agencies. `visits.py` writes one folder per agency, which contains that agency's table.
const AGENCIES: [&str; 3] = ["east", "north", "south"];

/// The modules that the scripts import, and the requirements file that installs them.
const PANDAS: (&str, &str) = ("pandas, matplotlib", "results.txt");
/// Like `PANDAS`, with the Jupyter modules that run the notebook.
const KERNEL: (&str, &str) = ("pandas, matplotlib, nbclient, ipykernel", "notebook.txt");

#[test]
fn python_federation_api_works_on_local_files() {
    let Some(python) = interpreter(PANDAS) else { return };
    call_within(&mut script(&python, "test_local.py"), SCRIPT_TIMEOUT).ok();
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn the_notebook_goes_from_the_catalogue_to_a_published_table_and_figure() {
    let Some(python) = interpreter(KERNEL) else { return };
    Clinics::start(&python, true).run(&python, "test_notebook.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn python_reattaches_to_jobs_and_studies_at_real_agencies() {
    let Some(python) = interpreter(PANDAS) else { return };
    Clinics::start(&python, true).run(&python, "test_remote.py");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn the_r_guide_runs_at_real_agencies() {
    let (Some(rscript), Some(python)) = (tool::find("Rscript"), interpreter(PANDAS)) else {
        return;
    };
    if call(Command::new(&rscript).args(["-e", "library(jsonlite)"])).code != Some(0) {
        return println!("skipped: {} has no package jsonlite", rscript.display());
    }
    let page = fs::read_to_string(root().join("docs/analyse/r.md")).unwrap();
    let blocks = page.split("```r\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let checks = include_str!("checks.R");
    let clinics = Clinics::start(&python, false);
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

/// Three running agencies with the dataset `visits` and its dataset card, and a connected researcher.
struct Clinics {
    federation: Federation,
    identity: PathBuf,
    /// The data directory of the node that requires approvals, and its data steward's key file.
    steward: Option<(PathBuf, PathBuf)>,
}

impl Clinics {
    fn start(python: &Path, needs_approval: bool) -> Self {
        let mut federation = Federation::enrolled(&AGENCIES);
        let tables = federation.root().join("tables");
        call(script(python, "visits.py").arg(&tables)).ok();
        let card = folder().join("card.toml");
        for node in &federation.nodes {
            let table = fs::read_to_string(tables.join(node.agency()).join("visits.csv")).unwrap();
            node.write_policy(&["visits"], AGENCIES.len());
            node.edit("policy.toml", |policy| {
                policy.replacen("\noperations = [", "\noperations = [\"query\", ", 1)
            });
            node.add_dataset("visits", &table, &["--epsilon-limit", "20"]);
            node.call(&["dataset", "card", "visits", "--set", card.to_str().unwrap()]).ok();
        }
        let south = federation.node("south");
        let steward = needs_approval.then(|| (south.dir().to_owned(), south.require_approval()));
        federation.serve_nodes();
        let identity = person(&federation.aggregator, federation.root(), "researcher", "ada");
        eventually("all cards are in the catalogue", SHORT_TIMEOUT, || {
            let found =
                call_with_identity(&identity, &["catalogue", "search", "--json", "visits"]).ok();
            // Each dataset card has one `contact` field.
            let cards = found.matches("\"contact\"").count();
            if cards == AGENCIES.len() { Ok(()) } else { Err(found) }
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

fn interpreter((modules, requirements): (&str, &str)) -> Option<PathBuf> {
    python::interpreter_with(modules, requirements, Path::new(env!("CARGO_TARGET_TMPDIR")))
}

/// Builds the command for a script in this folder. It uses the Python package's sources and the `simulate` program of
/// this test run.
fn script(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python);
    command.arg(folder().join(name)).env("PYTHONPATH", root().join("python/src"));
    command.env("TRIBUTARY_SIMULATE", binaries::path(Program::Simulate));
    command
}
