//! Drives a node through its command line. Any failure fails the test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tributary_ledger::Entry;

use crate::binaries::{self, Program};
use crate::call::{Outcome, call};
use crate::daemon::TestDaemon;
use crate::{Aggregator, SHORT_TIMEOUT, eventually};

/// A node, running or not.
pub type Node = TestDaemon<tributary_launcher::Node>;

impl Node {
    /// A node that is not set up yet; its data directory will lie below `root`.
    pub fn new(agency: &str, root: &Path) -> Self {
        Self::with_program(agency, &binaries::path(Program::AgencyNode), root)
    }

    /// As [`Node::new`], but runs the executable `program`, such as one from another build.
    pub fn with_program(agency: &str, program: &Path, root: &Path) -> Self {
        Self { daemon: tributary_launcher::Node::new(agency, program, root, root), process: None }
    }

    /// Returns the name of the node's agency.
    pub fn agency(&self) -> &str {
        self.daemon.agency()
    }

    /// `tributary node enrol` with a token.
    pub fn try_enrol(&self, url: &str, token: &str) -> Outcome {
        self.daemon.enrol_by(url, token, |args| self.call(args)).unwrap()
    }

    /// Enrols with a fresh token, and sets short pauses between attempts to connect.
    pub fn enrol(&self, aggregator: &Aggregator) {
        self.daemon.enrol(&aggregator.url(), &aggregator.token(self.agency())).unwrap();
        self.daemon.shorten_backoff().unwrap();
    }

    /// Writes the example policy for these datasets and this minimum number of survivors, with a yearly epsilon limit
    /// too high to matter. The policy requires no approval and trusts the aggregator's roster; see
    /// [`Node::require_approval`] and [`Node::pin`].
    pub fn write_policy(&self, datasets: &[&str], min_survivors: usize) {
        self.daemon.write_permissive_policy(datasets, min_survivors).unwrap();
    }

    /// Makes every job require approval, and registers the data steward `jane`. Returns the steward's key file.
    pub fn require_approval(&self) -> PathBuf {
        self.edit("policy.toml", |t| t.replace("required = false", "required = true"));
        let key = self.dir().with_extension("steward");
        let file = key.to_str().expect("a path in UTF-8");
        self.call(&["steward", "add", "jane", "--key", file, "--no-passphrase"]).ok();
        key
    }

    /// Switches to a pinned roster and imports its keys from a file.
    pub fn pin(&self, peers: &Path) {
        self.edit("policy.toml", |t| t.replace("roster = \"aggregator\"", "roster = \"pinned\""));
        self.call(&["peers", "import", peers.to_str().expect("a path in UTF-8")]).ok();
    }

    /// Waits until a job is pending approval at this node, and returns the job's hash.
    pub fn wait_for_request(&self) -> String {
        eventually(&format!("a job waits at {}", self.agency()), SHORT_TIMEOUT, || {
            let all = self.daemon.json(&["requests", "list"]).unwrap();
            let waits = |r: &&Value| r["state"] == "waits";
            let request = all.as_array().into_iter().flatten().find(waits);
            let job = request.map(|r| r["job"].as_str().expect("a hash").to_owned());
            job.ok_or(all)
        })
    }

    /// Runs `audit verify` and returns the entries of the audit log.
    pub fn audit(&self) -> Vec<Entry> {
        self.call(&["audit", "verify"]).ok();
        entries(&self.call(&["audit", "export"]).ok())
    }

    /// Registers a CSV table as a dataset; `options` are additional options of `dataset add`.
    pub fn add_dataset(&self, name: &str, table: &str, options: &[&str]) {
        let path = self.dir().join(format!("{name}.csv"));
        fs::write(&path, table).expect("a table");
        let mut added = self.daemon.add_dataset(name, &path, options);
        // Unless a test says otherwise, its tables are about different people.
        if added.as_ref().is_err_and(|error| format!("{error:#}").contains("give --new-records")) {
            added = self.daemon.add_dataset(name, &path, &[options, &["--new-records"]].concat());
        }
        added.unwrap();
    }

    /// Edits a file in the data directory. Panics if `change` leaves the text unchanged.
    pub fn edit(&self, file: &str, change: impl Fn(&str) -> String) {
        let path = self.dir().join(file);
        let before = fs::read_to_string(&path).expect("a file of the data directory");
        let after = change(&before);
        assert_ne!(before, after, "{file}: nothing to change");
        fs::write(&path, after).expect("a file of the data directory");
    }

    /// The command that `serve` runs.
    pub fn serve_command(&self) -> Command {
        self.command(&["serve"])
    }

    /// Starts the daemon without waiting for it to connect to the aggregator.
    pub fn serve(&mut self) {
        self.serve_with(&[]);
    }

    /// As `serve`, with variables in its environment.
    pub fn serve_with(&mut self, variables: &[(&str, &str)]) {
        self.start(variables);
    }

    /// Runs the daemon until it exits. Use this if the daemon is expected to fail.
    pub fn try_serve(&self) -> Outcome {
        call(&mut self.serve_command())
    }

    /// Waits until the node has connected to the aggregator.
    pub fn wait_for_session(&mut self) {
        self.process().wait_for_log("session with the aggregator is open", SHORT_TIMEOUT);
    }

    /// `tributary node budget show --json` for one dataset.
    pub fn budget(&self, dataset: &str) -> Value {
        self.daemon.budget(dataset).unwrap()
    }

    /// Like [`Node::budget`], but waits until no job holds a reservation on the dataset's privacy budget. A node learns
    /// of a job's end shortly after the aggregator records it.
    pub fn settled_budget(&self, dataset: &str) -> Value {
        eventually(
            &format!("{} has no budget reservation left", self.agency()),
            SHORT_TIMEOUT,
            || {
                let budget = self.budget(dataset);
                if budget["spent"] == budget["committed"] { Ok(budget) } else { Err(budget) }
            },
        )
    }

    /// Runs `budget verify` and returns the entries of the budget ledger.
    pub fn ledger_entries(&self) -> Vec<Entry> {
        entries(&self.daemon.export_budget_ledger().unwrap())
    }

    /// Job, round and attempt of every charge in the budget ledger, in order.
    pub fn charges(&self) -> Vec<(String, u64, u64)> {
        let charge = |entry: &Entry| {
            let charge = entry.body.get("charge")?;
            let job = charge["job"].as_str()?.to_owned();
            Some((job, charge["round"].as_u64()?, charge["attempt"].as_u64()?))
        };
        let charged = self.ledger_entries().into_iter().filter(|e| e.kind == "budget-charged");
        charged.map(|e| charge(&e).expect("a charge")).collect()
    }
}

fn entries(lines: &str) -> Vec<Entry> {
    lines.lines().map(|line| serde_json::from_str(line).expect("an entry")).collect()
}
