//! The federation of a chaos run: set-up, killing and restarting processes, and exporting evidence.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tributary_installer::files;
use tributary_launcher::{Participant, Postgres, call, edit_config, min_allowed_survivors, table};

use super::draw::Victim;
use super::job::{AGENCIES, DATASET};
use super::objects::{ObjectStore, Outage};

/// Number of records per agency.
const RECORDS: usize = 300;

/// An aggregator and its nodes, some of which may have been killed and be awaiting a restart.
#[derive(Debug)]
pub struct Federation {
    /// The federation's processes.
    pub processes: tributary_launcher::Federation,
    simulate: PathBuf,
    work: PathBuf,
    logs: PathBuf,
    /// The scheduled restarts.
    scheduled_restarts: Vec<(Instant, Participant)>,
    /// Round-robin counter that selects the next aggregator process to kill.
    turn: usize,
    /// The object store, if the aggregator is a cluster.
    objects: Option<ObjectStore>,
    /// The time at which the current object store outage ends; `None` if there is no outage.
    outage_ends: Option<Instant>,
}

impl Federation {
    /// Sets up the aggregator and the nodes in the folder `work`, and starts them. `aggregators` is the number of
    /// aggregator processes.
    pub fn start(programs: &Path, work: &Path, logs: &Path, aggregators: usize) -> Result<Self> {
        let short_timeouts = [
            ("step_seconds = 30", "step_seconds = 2"),
            ("train_seconds = 900", "train_seconds = 20"),
            ("resume_seconds = 300", "resume_seconds = 20"),
        ];
        let mut objects = None;
        let mut processes = if aggregators == 1 {
            tributary_launcher::Federation::launch(
                programs,
                work,
                logs,
                "reference",
                &short_timeouts,
            )?
        } else {
            let postgres = Postgres::start()?.context("several aggregators need PostgreSQL")?;
            let (store, settings) = ObjectStore::start(work)?;
            objects = Some(store);
            let timeouts = short_timeouts.map(|(_, short)| short).join("\n");
            let settings = format!("{settings}[timeouts]\n{timeouts}\n");
            let cluster_options = (aggregators, settings.as_str());
            tributary_launcher::Federation::cluster(
                programs,
                (work, logs),
                postgres,
                cluster_options,
            )?
        };
        for (seed, agency) in (0..).zip(AGENCIES) {
            let file = work.join(format!("{agency}.csv"));
            files::write(&file, table::table(seed, RECORDS))?;
            processes.enrol(agency, |node| {
                node.shorten_backoff()?;
                node.write_permissive_policy(&[DATASET], min_allowed_survivors(AGENCIES.len()))?;
                let pinned = ("roster = \"aggregator\"", "roster = \"pinned\"");
                edit_config(&node.dir().join("policy.toml"), &[pinned])?;
                node.add_dataset(DATASET, &file, &["--epsilon-limit", "20"])
            })?;
        }
        processes.serve_nodes()?;
        let (work, logs) = (work.to_owned(), logs.to_owned());
        Ok(Self {
            processes,
            simulate: programs.join("simulate"),
            work,
            logs,
            scheduled_restarts: Vec::new(),
            turn: 0,
            objects,
            outage_ends: None,
        })
    }

    /// Returns the kind of storage for models and sums.
    pub fn object_store(&self) -> &'static str {
        self.objects.as_ref().map_or("database", ObjectStore::kind)
    }

    /// Starts an object store outage of the given length. Returns false if there is no object store or an outage is
    /// already in progress.
    pub fn begin_outage(&mut self, outage: Outage, length: Duration) -> Result<bool> {
        let Some(objects) = self.objects.as_ref().filter(|_| self.outage_ends.is_none()) else {
            return Ok(false);
        };
        objects.set_outage(Some(outage))?;
        self.outage_ends = Some(Instant::now() + length);
        Ok(true)
    }

    /// Returns whether an object store outage is in progress.
    pub fn has_outage(&self) -> bool {
        self.outage_ends.is_some()
    }

    /// Kills `victim` and schedules its restart after `pause`. Returns the number of processes killed.
    pub fn kill(&mut self, victim: Victim, pause: Duration) -> Result<u32> {
        let restart_at = Instant::now() + pause;
        let nodes = (0..self.processes.nodes.len()).map(Participant::Node);
        let members = self.processes.cluster.as_ref().map(|cluster| cluster.members.len());
        let aggregator_processes = members
            .map_or(vec![Participant::Aggregator], |n| (0..n).map(Participant::Member).collect());
        let targets: Vec<Participant> = match victim {
            Victim::Aggregator => {
                self.turn += 1;
                vec![aggregator_processes[self.turn % aggregator_processes.len()]]
            }
            Victim::Node(i) => vec![Participant::Node(i)],
            Victim::All => aggregator_processes.into_iter().chain(nodes).collect(),
        };
        let mut killed = 0;
        for participant in targets {
            if self.processes.kill(participant)? {
                self.scheduled_restarts.push((restart_at, participant));
                killed += 1;
            }
        }
        Ok(killed)
    }

    /// Restarts processes and ends the object store outage if their scheduled time has passed, or regardless of that
    /// time if `all` is true.
    pub fn revive(&mut self, all: bool) -> Result<()> {
        let now = Instant::now();
        if self.outage_ends.take_if(|ends| all || *ends <= now).is_some() {
            self.objects.iter().try_for_each(|objects| objects.set_outage(None))?;
        }
        let is_due = |(when, _): &mut (Instant, Participant)| all || *when <= now;
        let due: Vec<_> = self.scheduled_restarts.extract_if(.., is_due).collect();
        due.into_iter().try_for_each(|(_, participant)| self.processes.start(participant))
    }

    /// Submits a job file's text.
    pub fn submit(&self, text: &str) -> Result<String> {
        let file = self.work.join("job.toml");
        files::write(&file, text)?;
        self.processes.aggregator.submit(&file)
    }

    /// Exports and verifies a job's evidence and model. Returns the folder and the verifier's error, if any.
    pub fn export_and_verify(&self, job: &str) -> Result<(PathBuf, Option<String>)> {
        let out = self.work.join("evidence").join(job);
        let model = out.join("model.safetensors");
        let aggregator = &self.processes.aggregator;
        aggregator.export(job, &out)?;
        aggregator.call(&["model", "export", job, "--out", &model.to_string_lossy()])?;
        let mut verify = Command::new(&self.simulate);
        verify.args(["verify", "--run"]).arg(&out);
        let verification_error = call(&mut verify, &self.logs.join("verify.log")).err();
        Ok((out, verification_error.map(|e| format!("{e:#}"))))
    }
}
