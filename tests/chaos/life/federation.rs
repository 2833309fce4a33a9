//! The processes of a federation whose membership changes, and the waits until they agree with the model.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tributary_installer::files;
use tributary_launcher::{Aggregator, Process, call, interrupt};

use super::agency::{Agency, PATIENCE, Purpose, Stop};
use super::model::{Machine, NAMES, States, Verdict, trusts};
use super::relay::Relay;
use crate::draw::ChaosRng;

/// A running federation.
pub(super) struct Federation {
    pub(super) agencies: BTreeMap<&'static str, Agency>,
    /// The agencies that have left, and that still have a data directory and some budget.
    pub(super) former: BTreeMap<&'static str, Agency>,
    /// The name of the next agency to join. Names are never reused, because the aggregator refuses a second budget
    /// ledger under a name that it knows.
    pub(super) newcomer: &'static str,
    pub(super) aggregator: Aggregator,
    /// The link between the nodes and the aggregator.
    pub(super) relay: Relay,
    service: Option<Process>,
    purpose: Purpose,
    /// The programs of the researcher and of new agencies.
    pub(super) programs: PathBuf,
    pub(super) work: PathBuf,
    pub(super) logs: PathBuf,
    /// The latest serial number of a key or a data steward.
    serial: u32,
}

impl Federation {
    /// Starts an aggregator, a researcher's identity, and agencies that have pinned each other.
    pub(super) fn found(
        programs: &Path,
        work: &Path,
        logs: &Path,
        purpose: Purpose,
        founders: usize,
        rng: &mut ChaosRng,
    ) -> Result<Self> {
        [work, logs].into_iter().try_for_each(files::make_folder)?;
        let programs = std::path::absolute(programs)?;
        let aggregator = Aggregator::init(&programs.join("aggregator"), work, logs)?;
        let relay = Relay::start(aggregator.address())?;
        let service = Some(aggregator.serve()?);
        let (agencies, work, logs) = (BTreeMap::new(), work.to_owned(), logs.to_owned());
        let (former, newcomer) = (BTreeMap::new(), NAMES[0]);
        let mut federation = Self {
            agencies,
            former,
            newcomer,
            aggregator,
            relay,
            service,
            purpose,
            programs,
            work,
            logs,
            serial: 0,
        };
        let invitation = federation.invite(&["--researcher", "ada"])?;
        let mut connect = federation.researcher(&["connect", "--invitation"]);
        call(connect.arg(invitation), &federation.logs.join("researcher.log"))?;
        let founders = &NAMES[..founders];
        founders.iter().try_for_each(|name| federation.enrol(name, rng))?;
        federation.pin(founders, true)?;
        federation.agencies.values_mut().try_for_each(Agency::start)?;
        // An agency is known to the catalogue once its node has connected.
        federation.await_catalogue()?;
        Ok(federation)
    }

    /// Returns the model of the federation.
    pub(super) fn states(&self) -> States {
        self.agencies.iter().map(|(name, agency)| (*name, agency.state.clone())).collect()
    }

    /// Returns an enrolled agency.
    pub(super) fn agency(&mut self, name: &str) -> Result<&mut Agency> {
        self.agencies.get_mut(name).with_context(|| format!("{name} is not in the federation"))
    }

    /// Returns a number that no key or data steward has had.
    pub(super) fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    /// Invites an agency and sets up its node, without starting it.
    pub(super) fn enrol(&mut self, name: &'static str, rng: &mut ChaosRng) -> Result<()> {
        let (invitation, key) = (self.invite(&[name])?, self.next_serial());
        let program = self.programs.join("agency-node");
        let mut agency = Agency::new(name, key, self.purpose, &program, &self.work, &self.logs);
        let (direct, relayed) = (self.aggregator.url(), self.relay.url());
        agency.set_up(&invitation, &[(&direct, &relayed)], rng)?;
        self.agencies.insert(name, agency);
        self.newcomer = format!("{}{key}", NAMES[key as usize % NAMES.len()]).leak();
        Ok(())
    }

    /// Stops an agency's node and revokes the agency.
    pub(super) fn revoke(&mut self, name: &str) -> Result<()> {
        self.agency(name)?.kill()?;
        let can_return = |(_, agency): &(&str, Agency)| {
            agency.state.machine != Machine::DiskLost
                && agency.state.verdict != Verdict::BudgetSpent
        };
        self.former.extend(self.agencies.remove_entry(name).filter(can_return));
        self.aggregator.call(&["node", "revoke", name]).map(drop)
    }

    /// Invites an agency that has left, and starts its node again.
    pub(super) fn readmit(&mut self, name: &'static str) -> Result<()> {
        let mut agency =
            self.former.remove(name).with_context(|| format!("{name} has not left"))?;
        self.next_serial();
        agency.renew(&self.invite(&[name])?)?;
        self.agencies.entry(name).or_insert(agency).start()
    }

    /// Revokes an agency as if its signing key had been exposed, and enrols it again with a new one.
    pub(super) fn replace_key(&mut self, name: &str) -> Result<()> {
        self.agency(name)?.kill()?;
        self.aggregator.call(&["node", "revoke", name])?;
        let key = self.next_serial();
        let (invitation, url) = (self.invite(&[name])?, self.aggregator.url());
        let agency = self.agency(name)?;
        agency.replace_key(key, &url, &invitation)?;
        agency.start()
    }

    /// Has these agencies pin the current roster at the same time, except those without a data directory.
    pub(super) fn pin(&mut self, names: &[&str], forgets_leavers: bool) -> Result<()> {
        let keys = self.agencies.iter().map(|(name, agency)| (*name, agency.state.key));
        let roster = &keys.collect::<Vec<_>>();
        let pinning = self.agencies.iter_mut().filter(|(name, agency)| {
            names.contains(*name) && agency.state.machine != Machine::DiskLost
        });
        std::thread::scope(|scope| {
            let threads: Vec<_> = pinning
                .map(|(_, agency)| scope.spawn(move || agency.pin(roster, forgets_leavers)))
                .collect();
            threads.into_iter().try_for_each(|thread| {
                thread.join().map_err(|_| anyhow!("a thread that pins keys panicked"))?
            })
        })
    }

    /// Stops the aggregator and starts it again.
    pub(super) fn restart_aggregator(&mut self, stop: Stop) -> Result<()> {
        self.stop_aggregator(stop)?;
        self.start_aggregator()
    }

    /// Stops the aggregator, if it runs.
    pub(super) fn stop_aggregator(&mut self, stop: Stop) -> Result<()> {
        self.service.take().map_or(Ok(()), |service| stop.end(service))
    }

    /// Starts the aggregator, and waits for the running nodes.
    pub(super) fn start_aggregator(&mut self) -> Result<()> {
        self.service = Some(self.aggregator.serve()?);
        // The store lists the sessions of the killed process until the new one has replaced them.
        let running = self.agencies.values().filter(|agency| agency.process.is_some()).count();
        let Some(service) = &mut self.service else { return Ok(()) };
        service.wait_until("see all nodes again", PATIENCE, |service| {
            service.log().matches("agency connected").count() >= running
        })
    }

    /// Replaces the aggregator's backup.
    pub(super) fn back_up_aggregator(&self) -> Result<()> {
        let new = self.work.join("new.tar");
        self.aggregator.call(&[
            "backup",
            "create",
            "--with-keys",
            "--out",
            &new.to_string_lossy(),
        ])?;
        files::rename(&new, &self.work.join("backup.tar"))
    }

    /// Kills the aggregator, and replaces its data directory by the backup.
    pub(super) fn restore_aggregator(&mut self) -> Result<()> {
        self.stop_aggregator(Stop::Killed)?;
        files::remove_folder(self.aggregator.dir())?;
        let backup = self.work.join("backup.tar");
        self.aggregator.call(&["backup", "restore", &backup.to_string_lossy()]).map(drop)
    }

    /// Checks that no daemon has ended by itself.
    pub(super) fn expect_running(&mut self) -> Result<()> {
        let processes = self.agencies.values_mut().filter_map(|agency| agency.process.as_mut());
        processes.chain(&mut self.service).try_for_each(Process::expect_running)
    }

    /// Builds a command of the researcher.
    pub(super) fn researcher(&self, words: &[&str]) -> Command {
        let mut command = Command::new(self.programs.join("aggregator"));
        command
            .env("TRIBUTARY_IDENTITY", self.work.join("ada"))
            .env_remove("TRIBUTARY_AGGREGATOR_DIR");
        command.args(words);
        command
    }

    /// Waits until the catalogue lists exactly the enrolled agencies, and the running ones as connected with their
    /// cards, published limits and current pins.
    pub(super) fn await_catalogue(&mut self) -> Result<()> {
        let (started, states) = (Instant::now(), self.states());
        loop {
            self.expect_running()?;
            let mut search = self.researcher(&["catalogue", "search", "--json"]);
            let text = call(&mut search, &self.logs.join("researcher.log"))?;
            let entries: Vec<Value> = serde_json::from_str(&text)?;
            let agrees = |(name, agency): (&&str, &Agency)| {
                entries.iter().find(|entry| entry["agency"] == *name).is_some_and(|entry| {
                    let untrusted = states.keys().filter(|other| !trusts(&states, name, other));
                    let is_complete = entry["card"].is_object()
                        && entry["limits"].is_object() == (self.purpose != Purpose::Queries)
                        && entry["untrusted"] == json!(untrusted.collect::<Vec<_>>());
                    let is_running = agency.process.is_some();
                    entry["connected"] == is_running && (is_complete || !is_running)
                })
            };
            if entries.len() == self.agencies.len() && self.agencies.iter().all(agrees) {
                return Ok(());
            }
            ensure!(started.elapsed() < PATIENCE, "the catalogue differs from {states:?}: {text}");
            interrupt::sleep(Duration::from_millis(150).max(started.elapsed() / 4))?;
        }
    }

    /// Checks that every ledger covers the sums to which its agency has contributed and has lost no charge, and that no
    /// running node keeps a reservation for a job that has ended.
    pub(super) fn check_ledgers(&mut self) -> Result<()> {
        for (name, agency) in &mut self.agencies {
            if agency.state.machine == Machine::DiskLost {
                continue;
            }
            let (started, mut ledger) = (Instant::now(), agency.read_ledger()?);
            while ledger.open_jobs > 0 && agency.process.is_some() {
                ensure!(
                    started.elapsed() < PATIENCE,
                    "{name} keeps budget reserved for a job that has ended"
                );
                interrupt::sleep(Duration::from_millis(100).max(started.elapsed() / 2))?;
                ledger = agency.read_ledger()?;
            }
            let due = agency.contributed.max(agency.ledger.charged);
            ensure!(
                ledger.charged >= due,
                "the ledger of {name} is too low: {} for {due}",
                ledger.charged
            );
            agency.ledger = ledger;
        }
        Ok(())
    }

    /// Creates an invitation for the agency or person whose name is the last word, and returns its file.
    fn invite(&self, words: &[&str]) -> Result<PathBuf> {
        let folder = self.work.join(format!("invitations-{}", self.serial));
        self.aggregator
            .call(&[&["invite", "--out", &*folder.to_string_lossy()], words].concat())?;
        Ok(folder.join(format!("{}.invitation", words.last().unwrap_or(&""))))
    }
}
