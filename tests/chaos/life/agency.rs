//! One agency of the federation: what its operator and its data steward do at the command line.
//!
//! Every action also updates the agency's state in the model.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tributary_installer::files;
use tributary_launcher::{Process, call, edit_config, run};

use super::ledger::{LedgerTotals, keep_confirmed_entries};
use super::model::{AgencyState, Decisions, Machine, Verdict};
use crate::draw::ChaosRng;

/// The dataset's name.
pub(super) const DATASET: &str = "visits";

const CARD: &str = r#"title = "Hospital stays"
description = "Made-up stays."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
columns.age.number = { min = 0, max = 100 }
columns.back.category.values = ["yes", "no"]
"#;

/// The card's line for the texts that a language model learns.
const NOTE_COLUMN: &str = "columns.note.about = \"A note.\"\n";

/// The epsilon limits of the agencies' budgets. The smallest lasts for about twenty queries.
const EPSILON_LIMITS: [f64; 4] = [1.0, 2.0, 4.0, 4.0];

/// The longest wait for anything that must happen. It is generous, because the machine may be busy.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// The number of rows that an [`Edit`] affects.
const EDITED_ROWS: usize = 10;

/// What the agencies set up their nodes for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Queries,
    TableModel,
    LanguageModel,
    /// Training on a source that the caller maintains in the federation's folder: `card.toml`, with `AGENCY.csv` or a
    /// database's `AGENCY.toml`.
    Refreshes {
        has_key: bool,
        is_database: bool,
    },
}

/// How a daemon is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Clean,
    Killed,
}

/// A change to some rows of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edit {
    Append,
    Change,
    Delete,
}

impl Stop {
    /// Stops a daemon, and waits for its end.
    pub(super) fn end(self, mut process: Process) -> Result<()> {
        if self == Self::Killed {
            return process.kill();
        }
        process.signal(Signal::SIGTERM)?;
        process.expect_clean_exit(PATIENCE)
    }
}

/// An enrolled agency.
pub(super) struct Agency {
    pub(super) state: AgencyState,
    /// The cost of the sums to which the agency has contributed; see [`LedgerTotals`].
    pub(super) contributed: f64,
    /// The totals of the latest ledger that was read.
    pub(super) ledger: LedgerTotals,
    /// The ledger's entries that a restore must bring back after the latest loss of the disk.
    entries_to_restore: String,
    /// The running daemon.
    pub(super) process: Option<Process>,
    /// The node's program.
    program: PathBuf,
    /// Whether the data steward approves a study as a whole, which also covers later versions of the table.
    pub(super) approves_whole_study: bool,
    name: &'static str,
    purpose: Purpose,
    /// The folder with the table, the stewards' keys, the backup and the ledger's copy, which survive the data directory.
    pub(super) home: PathBuf,
    logs: PathBuf,
    /// The decisions in the latest backup.
    backed_up: Decisions,
}

/// What `doctor` has found.
pub(super) struct Diagnosis {
    pub(super) is_ready: bool,
    /// The outcome of a default query, with its code, as in `refused budget-spent`. Empty if there is none.
    pub(super) outcome: String,
    /// An accepted query needs a data steward if it has fewer agencies than this.
    pub(super) reviews_below: usize,
}

/// Returns the numbers that follow `prefix` in a command's output.
pub(super) fn numbers_after<'a>(
    text: &'a str,
    prefix: &'a str,
) -> impl Iterator<Item = usize> + 'a {
    text.split(prefix).skip(1).filter_map(|rest| rest.split(' ').next()?.parse().ok())
}

impl Agency {
    /// Creates an agency that has no data directory yet. `key` numbers its enrolment.
    pub(super) fn new(
        name: &'static str,
        key: u32,
        purpose: Purpose,
        program: &Path,
        work: &Path,
        logs: &Path,
    ) -> Self {
        let (decisions, verdict) = (Decisions::default(), Verdict::TrustsTooFew);
        Self {
            state: AgencyState { key, machine: Machine::Killed, rows: 0, decisions, verdict },
            contributed: 0.0,
            ledger: LedgerTotals::default(),
            entries_to_restore: String::new(),
            process: None,
            program: program.to_owned(),
            approves_whole_study: false,
            name,
            purpose,
            home: work.join(format!("{name}-{key}")),
            logs: logs.to_owned(),
            backed_up: Decisions::default(),
        }
    }

    /// Sets up the node with a preset, and applies `settings` to `node.toml`. Three in four agencies that answer queries
    /// then approve more by policy, so that the others exercise their stewards.
    pub(super) fn set_up(
        &mut self,
        invitation: &Path,
        settings: &[(&str, &str)],
        rng: &mut ChaosRng,
    ) -> Result<()> {
        files::make_folder(&self.home)?;
        let source = self.prepare_source(rng)?;
        let (preset, limit) = match self.purpose {
            // Without published limits, a query goes to the connected agencies, and their stewards decide.
            Purpose::Queries => {
                ("standard --publish-limits false", EPSILON_LIMITS[rng.below(4) as usize])
            }
            Purpose::Refreshes { .. } => ("standard --min-survivors 3", 8.0),
            Purpose::TableModel => ("standard", 4.0),
            Purpose::LanguageModel => ("models --min-survivors 3 --fetch-bases false", 14.0),
        };
        let options = format!(
            "--no-input --no-serve {source} --dataset {DATASET} --preset {preset} \
             --epsilon-limit {limit} --ledger-copy copy --steward steward0 \
             --steward-key steward0.key --no-passphrase"
        );
        call(self.command(&format!("setup {options}")).arg(invitation), &self.log("-cli"))?;
        let backoff = [("max_backoff_seconds = 30", "max_backoff_seconds = 1")];
        edit_config(&self.home.join("node/node.toml"), &[&backoff[..], settings].concat())?;
        if matches!(self.purpose, Purpose::Refreshes { is_database: true, .. }) {
            let reread = [("database_reread_seconds = 3600", "database_reread_seconds = 1")];
            edit_config(&self.home.join("node/node.toml"), &reread)?;
        }
        if self.purpose == Purpose::Queries && rng.below(4) > 0 {
            let by_default = format!("max_rounds = 1\nmax_epsilon_per_year = {:?}", limit / 2.0);
            let generous = format!("max_rounds = 64\nmax_epsilon_per_year = {limit:?}");
            edit_config(&self.home.join("node/policy.toml"), &[(&by_default, &generous)])?;
        }
        self.back_up()
    }

    /// Gets a new certificate after a revocation. A backup with the revoked one would be of no use, so it is replaced.
    pub(super) fn renew(&mut self, invitation: &Path) -> Result<()> {
        call(self.command("renew --token-file").arg(invitation), &self.log("-cli"))?;
        self.back_up()
    }

    /// Enrols with a new signing key, which has the serial number `key`, and keeps the settings and the ledger.
    pub(super) fn replace_key(&mut self, key: u32, url: &str, invitation: &Path) -> Result<()> {
        let (settings, kept) = (self.home.join("node/node.toml"), self.home.join("node.toml.old"));
        files::rename(&settings, &kept)?;
        std::fs::remove_file(self.home.join("node/signing-key.hex"))?;
        let mut enrol = self.command(&format!("enrol --aggregator {url} --token-file"));
        call(enrol.arg(invitation), &self.log("-cli"))?;
        files::rename(&kept, &settings)?;
        self.state.key = key;
        self.back_up()
    }

    /// Replaces the table by one whose length differs by more than the noise of a count.
    pub(super) fn refresh_table(&mut self, rng: &mut ChaosRng) -> Result<()> {
        let lengths: Vec<u64> =
            [300, 600, 900].into_iter().filter(|n| *n != self.state.rows).collect();
        self.state.rows = lengths[rng.below(lengths.len() as u64) as usize];
        let rows: Vec<String> = (0..self.state.rows).map(|_| self.draw_row(rng)).collect();
        self.replace_table(&rows)
    }

    /// Replaces the table by one that differs in a few rows.
    pub(super) fn edit_table(&mut self, edit: Edit, rng: &mut ChaosRng) -> Result<()> {
        let table = files::read_text(&self.home.join("table.csv"))?;
        let mut rows: Vec<String> = table.lines().skip(1).map(str::to_owned).collect();
        let start = rng.below((rows.len() - EDITED_ROWS) as u64) as usize;
        let new_rows = (0..EDITED_ROWS).map(|_| self.draw_row(rng));
        match edit {
            Edit::Append => rows.extend(new_rows),
            Edit::Change => drop(rows.splice(start..start + EDITED_ROWS, new_rows)),
            Edit::Delete => drop(rows.drain(start..start + EDITED_ROWS)),
        }
        self.state.rows = rows.len() as u64;
        self.replace_table(&rows)
    }

    /// Starts the daemon.
    pub(super) fn start(&mut self) -> Result<()> {
        let trainer = if self.purpose == Purpose::LanguageModel { "auto" } else { "reference" };
        let mut serve = self.command(&format!("serve --trainer {trainer}"));
        self.process = Some(Process::spawn(self.name, &mut serve, &self.log(""))?);
        self.state.machine = Machine::Running;
        Ok(())
    }

    /// Kills the daemon, if it runs.
    pub(super) fn kill(&mut self) -> Result<()> {
        self.stop(Stop::Killed)
    }

    /// Stops the daemon, if it runs.
    pub(super) fn stop(&mut self, stop: Stop) -> Result<()> {
        let Some(process) = self.process.take() else { return Ok(()) };
        self.state.machine = Machine::Killed;
        stop.end(process)
    }

    /// Pins the current roster, whose keys have these serial numbers, and removes the pins of replaced keys. With
    /// `forgets_leavers`, it also removes those of the agencies that have left.
    pub(super) fn pin(
        &mut self,
        roster: &[(&'static str, u32)],
        forgets_leavers: bool,
    ) -> Result<()> {
        for (other, key) in self.state.decisions.pins.clone() {
            let current = roster.iter().find(|(name, _)| *name == other).map(|(_, key)| *key);
            if current.map_or(forgets_leavers, |current| current != key) {
                self.call(&format!("peers remove {other}"))?;
                self.state.decisions.pins.remove(other);
            }
        }
        let shown = self.call("peers roster")?;
        let fingerprint = shown.lines().last().context("`peers roster` printed nothing")?;
        self.call(&format!("peers pin {fingerprint}"))?;
        let others = roster.iter().copied().filter(|(name, _)| *name != self.name);
        self.state.decisions.pins.extend(others);
        Ok(())
    }

    /// Replaces the data steward. `number` has not been used before.
    pub(super) fn change_steward(&mut self, number: u32) -> Result<()> {
        let (old, new) = (self.steward(), format!("steward{number}"));
        self.call(&format!("steward add {new} --key {new}.key --no-passphrase"))?;
        edit_config(&self.home.join("node/policy.toml"), &[(&old, &new)])?;
        self.call(&format!("steward remove {old}"))?;
        self.state.decisions.steward = number;
        Ok(())
    }

    /// Has the data steward approve the requests that wait, and returns their number. A request may end meanwhile,
    /// because another agency has refused it.
    pub(super) fn approve_requests(&self) -> Result<u32> {
        let waiting = || -> Result<Vec<String>> {
            let mut requests: Vec<Value> = serde_json::from_str(&self.call("study list --json")?)?;
            requests.retain(|request| request["state"] == "waits");
            let options = if self.approves_whole_study { " --whole-study" } else { "" };
            // A job that waits for its study needs no approval of its own.
            if let Some(study) = requests.iter().find(|request| request["kind"] == "study") {
                return Ok(Vec::from_iter(
                    study["job"].as_str().map(|hash| format!("{hash}{options}")),
                ));
            }
            Ok(requests
                .iter()
                .filter_map(|request| request["job"].as_str().map(str::to_owned))
                .collect())
        };
        let mut approved = 0;
        for request in waiting()? {
            match self.call(&format!("study approve {request} --key {}.key", self.steward())) {
                Ok(_) => approved += 1,
                Err(error) if waiting()?.contains(&request) => return Err(error),
                Err(_) => {}
            }
        }
        Ok(approved)
    }

    /// Replaces the backup.
    pub(super) fn back_up(&mut self) -> Result<()> {
        self.call("backup create --with-keys --out new.tar")?;
        self.backed_up = self.state.decisions.clone();
        files::rename(&self.home.join("new.tar"), &self.home.join("backup.tar"))
    }

    /// Kills the daemon and deletes the data directory.
    pub(super) fn lose_disk(&mut self) -> Result<()> {
        self.kill()?;
        let head = files::read_text(&self.home.join("node/book.head"))?;
        let copied = self.call("budget export --ledger-copy")?.lines().count();
        let export = self.call("budget export")?;
        let (before, after) = (self.ledger.charged, LedgerTotals::parse(&export)?.charged);
        ensure!(after >= before, "the ledger of {} fell from {before} to {after}", self.name);
        self.entries_to_restore = keep_confirmed_entries(&export, &head, copied)?;
        self.ledger = LedgerTotals::parse(&self.entries_to_restore)?;
        self.state.machine = Machine::DiskLost;
        files::remove_folder(&self.home.join("node"))
    }

    /// Restores the data directory from the backup and the ledger's copy, checks the ledger, and starts the daemon.
    pub(super) fn restore(&mut self) -> Result<()> {
        self.call("backup restore backup.tar --ledger-copy copy")?;
        ensure!(
            self.call("budget export")?.starts_with(&self.entries_to_restore),
            "the restore has lost or changed entries in the ledger of {}",
            self.name
        );
        self.state.decisions = self.backed_up.clone();
        self.start()
    }

    /// Reads the budget ledger.
    pub(super) fn read_ledger(&self) -> Result<LedgerTotals> {
        LedgerTotals::parse(&self.call("budget export")?)
    }

    /// Runs `doctor`, which must not recreate a lost data directory.
    pub(super) fn examine(&self) -> Result<Diagnosis> {
        let output = run(&mut self.command("doctor --json"), &self.log("-cli"), Duration::MAX)?;
        let report: Value = serde_json::from_str(&output.stdout).with_context(|| {
            format!("`doctor` at {} printed no report: {}", self.name, output.stderr)
        })?;
        files::write(&self.log("-doctor"), &output.stdout)?;
        let is_lost = self.state.machine == Machine::DiskLost;
        ensure!(
            !(is_lost && self.home.join("node").exists()),
            "`doctor` created state at {}",
            self.name
        );
        let mut outcomes = report["outcomes"].as_array().into_iter().flatten();
        let query = outcomes.find(|outcome| outcome["request"] == "query");
        let words = query.into_iter().flat_map(|query| [&query["outcome"], &query["code"]]);
        let outcome = words.filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
        let message = query.and_then(|query| query["message"].as_str()).unwrap_or_default();
        let reviews_below = numbers_after(message, "among fewer than ").next().unwrap_or(0);
        Ok(Diagnosis { is_ready: output.status.success(), outcome, reviews_below })
    }

    /// Runs a command from words that contain no spaces, and returns its output.
    pub(super) fn call(&self, words: &str) -> Result<String> {
        call(&mut self.command(words), &self.log("-cli"))
    }

    /// Writes the table and its card unless the caller maintains them, and returns the options of `setup` for them.
    fn prepare_source(&mut self, rng: &mut ChaosRng) -> Result<String> {
        if let Purpose::Refreshes { has_key, is_database } = self.purpose {
            let format = if is_database { "toml --file-format postgres" } else { "csv" };
            let key = if has_key { "--confirm-key" } else { "" };
            return Ok(format!(
                "--path ../{}.{format} --card ../card.toml --no-person {key}",
                self.name
            ));
        }
        let note = if self.purpose == Purpose::LanguageModel { NOTE_COLUMN } else { "" };
        files::write(&self.home.join("card.toml"), format!("{CARD}{note}"))?;
        self.refresh_table(rng)?;
        Ok("--path table.csv --card card.toml --no-person --declared-records 1000".to_owned())
    }

    fn draw_row(&self, rng: &mut ChaosRng) -> String {
        let (age, back) = (20 + rng.below(70), ["yes", "no"][rng.below(2) as usize]);
        if self.purpose == Purpose::LanguageModel {
            return format!("{age},{back},bed {}", rng.below(1000));
        }
        format!("{age},{back}")
    }

    fn replace_table(&self, rows: &[String]) -> Result<()> {
        let note = if self.purpose == Purpose::LanguageModel { ",note" } else { "" };
        files::write(
            &self.home.join("export.csv"),
            format!("age,back{note}\n{}\n", rows.join("\n")),
        )?;
        files::rename(&self.home.join("export.csv"), &self.home.join("table.csv"))
    }

    fn steward(&self) -> String {
        format!("steward{}", self.state.decisions.steward)
    }

    /// Builds a command from words that contain no spaces. Paths are relative to the agency's folder.
    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words.split_whitespace()).env("TRIBUTARY_NODE_DIR", "node");
        command.current_dir(&self.home);
        command
    }

    fn log(&self, suffix: &str) -> PathBuf {
        self.logs.join(format!("{}{suffix}.log", self.name))
    }
}
