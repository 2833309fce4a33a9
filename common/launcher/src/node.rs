//! Controls a node through its command line: enrolment, policy, peer keys, datasets and budget.

use std::fs;
use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::daemon::write_secret;
use crate::{Daemon, Process, edit_config};

/// Time limit for the desk (the data steward's web interface) to start.
const DESK_STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A node, before or after its enrolment.
#[derive(Debug)]
pub struct Node {
    daemon: Daemon,
    agency: String,
}

impl Deref for Node {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.daemon
    }
}

impl Node {
    /// Creates the wrapper for a node with the data directory `parent_dir/agency`, without enrolling it.
    pub fn new(agency: &str, program: &Path, parent_dir: &Path, logs: &Path) -> Self {
        let (name, log_name) = (format!("the node of {agency}"), format!("node-{agency}"));
        let daemon = Daemon::new(&name, program, parent_dir.join(agency), logs, &log_name);
        Self { daemon, agency: agency.to_owned() }
    }

    /// The agency's name.
    pub fn agency(&self) -> &str {
        &self.agency
    }

    /// Enrols with a one-time token.
    pub fn enrol(&self, aggregator: &str, token: &str) -> Result<()> {
        self.enrol_by(aggregator, token, |args| self.call(args))?.map(drop)
    }

    /// Writes the token to a file that only its owner can read, and calls `run` with the arguments of the enrolment
    /// command.
    pub fn enrol_by<T>(
        &self,
        aggregator: &str,
        token: &str,
        run: impl FnOnce(&[&str]) -> T,
    ) -> Result<T> {
        let path = self.dir().with_extension("token");
        write_secret(&path, token)?;
        let file = path.to_string_lossy();
        let outcome = run(&["enrol", "--aggregator", aggregator, "--token-file", &file]);
        // A used token is no longer valid, but remove its file anyway.
        fs::remove_file(&path)
            .with_context(|| format!("cannot remove the token file {}", path.display()))?;
        Ok(outcome)
    }

    /// Shortens the maximum delay between connection attempts to one second.
    pub fn shorten_backoff(&self) -> Result<()> {
        let backoff_edit = ("max_backoff_seconds = 30", "max_backoff_seconds = 1");
        edit_config(&self.dir().join("node.toml"), &[backoff_edit])
    }

    /// Writes the example policy with `changes` applied by [`edit_config`].
    pub fn write_policy(&self, changes: &[(&str, &str)]) -> Result<()> {
        let path = self.dir().join("policy.toml");
        fs::write(&path, self.call_without_dir(&["policy", "example"])?)
            .with_context(|| format!("cannot write {}", path.display()))?;
        edit_config(&path, changes)
    }

    /// Writes a policy with the given `datasets` and `min_survivors`. The policy has a very high yearly epsilon limit,
    /// requires no approval even for a job of few agencies, and trusts the aggregator's roster.
    pub fn write_permissive_policy(&self, datasets: &[&str], min_survivors: usize) -> Result<()> {
        self.write_policy(&[
            ("datasets = [\"flights\"]", &format!("datasets = {datasets:?}")),
            ("min_survivors = 5", &format!("min_survivors = {min_survivors}")),
            ("max_epsilon_per_year = 4.0", "max_epsilon_per_year = 1000.0"),
            ("roster = \"pinned\"", "roster = \"aggregator\""),
            ("required = true", "required = false"),
            ("roster_corrupt_fraction = 0.2", "roster_corrupt_fraction = 0.0"),
            ("{ \"data-steward\" = [\"flights\"] }", &format!("{{ jane = {datasets:?} }}")),
        ])
    }

    /// Exchanges and pins all nodes' fingerprints out of band, so that the aggregator cannot invent an agency.
    pub fn exchange_fingerprints(nodes: &[Self], file: &Path) -> Result<()> {
        let lines: Result<String> =
            nodes.iter().map(|node| node.call(&["peers", "fingerprint"])).collect();
        fs::write(file, lines?).with_context(|| format!("cannot write {}", file.display()))?;
        let file = file.to_string_lossy();
        nodes.iter().try_for_each(|node| node.call(&["peers", "import", &file]).map(drop))
    }

    /// Registers a table as a dataset, passing `extra_options` to `dataset add`. By default the exact row count is
    /// declared, because the data is public or synthetic and results are compared with simulations, and each row is
    /// protected alone.
    pub fn add_dataset(&self, name: &str, table: &Path, extra_options: &[&str]) -> Result<()> {
        let lines = fs::read(table).map(|text| text.iter().filter(|byte| **byte == b'\n').count());
        let rows = lines.unwrap_or_default().saturating_sub(1).to_string();
        let table = table.to_string_lossy();
        let mut args =
            [&["dataset", "add", "--name", name, "--path", &table], extra_options].concat();
        let unit_options = ["--unit", "--person", "--no-person", "--shares-budget-with"];
        if !extra_options.iter().any(|option| unit_options.contains(option)) {
            args.extend(["--unit", "record"]);
        }
        if rows != "0" && !extra_options.contains(&"--declared-records") {
            args.extend(["--declared-records", &rows]);
        }
        self.call(&args).map(drop)
    }

    /// Publishes a dataset card.
    pub fn publish_card(&self, dataset: &str, card: &str) -> Result<()> {
        let file = self.dir().with_extension("card.toml");
        fs::write(&file, card).with_context(|| format!("cannot write {}", file.display()))?;
        let path = file.to_string_lossy();
        self.call(&["dataset", "card", "--name", dataset, "--set", &path]).map(drop)
    }

    /// Registers a data steward, whose key file has no passphrase.
    pub fn add_steward(&self, name: &str) -> Result<()> {
        let key = self.steward_key();
        self.call(&["steward", "add", name, "--key", &key, "--no-passphrase"]).map(drop)
    }

    /// Approves a job or a study with the key of the steward that `add_steward` registered.
    pub fn approve(&self, hash: &str) -> Result<()> {
        self.call(&["requests", "approve", hash, "--key", &self.steward_key()]).map(drop)
    }

    /// Starts the data steward's desk, and returns the process and its one-time sign-in link.
    pub fn open_desk(&self) -> Result<(Process, String)> {
        let key = self.steward_key();
        let mut desk = self.start_auxiliary("desk", &["desk", "--no-open", "--key", &key])?;
        let link = |desk: &Process| {
            let log = desk.log();
            let link =
                log.lines().find(|line| line.starts_with("http") && line.contains("/enter/"));
            link.map(str::to_owned)
        };
        desk.wait_until("print its link", DESK_STARTUP_TIMEOUT, |desk| link(desk).is_some())?;
        let link = link(&desk).context("the desk has printed no link")?;
        Ok((desk, link))
    }

    fn steward_key(&self) -> String {
        self.dir().with_extension("steward").to_string_lossy().into_owned()
    }

    /// Returns a dataset's entry in the output of `tributary node budget show --json`.
    pub fn budget(&self, dataset: &str) -> Result<Value> {
        Ok(self.json(&["budget", "show"])?[dataset].clone())
    }

    /// Verifies the budget ledger and exports it, one entry per line.
    pub fn export_budget_ledger(&self) -> Result<String> {
        self.call(&["budget", "verify"])?;
        self.call(&["budget", "export"])
    }
}
