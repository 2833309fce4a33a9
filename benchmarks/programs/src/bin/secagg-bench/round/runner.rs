//! Runs and times the key epoch and the rounds at the aggregator. A round lasts from its opening to its certificate;
//! later checks are not timed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use tributary_secagg::{
    EpochFacts, NodeSet, PackedSum, ResultQc, RoundView, ServerConfig, ServerEpoch, ServerOutput,
    ServerPhase, ServerRound,
};

use super::hub::Hub;
use super::model::{self, Model};
use super::plan::{self, Plan};
use super::vectors::{Arithmetic, Checksums, NodeReport};
use crate::federation::Federation;
use crate::output::timed;
use crate::usage::CpuTime;
use tributary_federation::secagg::party::{RoundContext, state_from_sum};

/// The measurements of one round.
pub struct RoundMeasurement {
    /// Seconds from the opening to the certified result.
    pub round_s: f64,
    /// Seconds per phase.
    pub phases: BTreeMap<&'static str, f64>,
    /// Seconds spent in the state machine.
    pub machine_s: f64,
    /// The largest difference between the mean and the exact one.
    pub error: f64,
    /// Whether the sum matches the checksums that the nodes reported.
    pub exact: bool,
    /// Processor time of all nodes since their start, up to this round's vectors.
    pub nodes_cpu: CpuTime,
    /// Highest peak memory of any node so far, in bytes.
    pub node_peak_rss_bytes: Option<u64>,
}

/// Drives the aggregator's state machines in sequence.
pub struct Runner {
    /// The sessions.
    pub hub: Hub,
    federation: Federation,
    config: ServerConfig,
    base_view: RoundView,
    context: RoundContext,
    epoch: Option<EpochFacts>,
    arithmetic: Arithmetic,
    model: Model,
    dir: PathBuf,
}

/// A round in progress.
struct ActiveRound {
    machine: ServerRound,
    began: Instant,
    phase: ServerPhase,
    phase_began: Instant,
    phases: BTreeMap<&'static str, f64>,
    machine_s: f64,
    opened: Option<(PackedSum, f64)>,
    certified: Option<ResultQc>,
}

impl Runner {
    /// Creates a runner for nodes that have already connected.
    ///
    /// # Errors
    /// If the plan is invalid.
    pub fn new(plan: &Plan, federation: Federation, hub: Hub, dir: &Path) -> Result<Self> {
        let scratch = model::scratch(dir);
        let config =
            federation.aggregator(plan.uploads, plan.threads)?.with_scratch(scratch.clone());
        let base = federation.view()?;
        let arithmetic = Arithmetic::new(&federation.size, base.lane_bits, plan.rounds);
        let model = Model::initial(federation.size.dim, scratch);
        let (context, dir) = (RoundContext::START, dir.to_owned());
        Ok(Self {
            hub,
            federation,
            config,
            base_view: base,
            context,
            epoch: None,
            arithmetic,
            model,
            dir,
        })
    }

    /// Sets up the key epoch and returns the duration in seconds.
    ///
    /// # Errors
    /// If any node fails in it.
    pub fn set_up(&mut self) -> Result<f64> {
        let began = Instant::now();
        let empty_set = NodeSet::new(self.federation.size.nodes);
        let (mut machine, mut outputs) = ServerEpoch::open(&self.config, 1, empty_set);
        loop {
            if let Some(other) = self.hub.send(outputs)?.first() {
                bail!("the epoch failed: {other:?}");
            }
            if machine.is_complete() {
                break;
            }
            let (node, message) = self.hub.next_message()?;
            outputs = machine.handle(node, message)?;
        }
        self.epoch = machine.facts().cloned();
        let members = self.epoch.as_ref().map_or(0, |facts| facts.members.len());
        ensure!(members == usize::from(self.federation.size.nodes), "only {members} members");
        eprintln!("epoch: {:.3} s", began.elapsed().as_secs_f64());
        Ok(began.elapsed().as_secs_f64())
    }

    /// Returns the quantisation step.
    pub fn step(&self) -> f64 {
        self.arithmetic.step()
    }

    /// Runs one round with all nodes.
    ///
    /// # Errors
    /// On any deviation from a normal round, which would invalidate the measurement.
    pub fn round(&mut self) -> Result<RoundMeasurement> {
        let epoch = self.epoch.as_ref().context("no epoch")?;
        let view = self.context.view(&self.base_view);
        let cohort = NodeSet::full(self.federation.size.nodes);
        let began = Instant::now();
        let (opened, machine_s) = timed(|| ServerRound::open(&self.config, epoch, view, cohort));
        let (machine, outputs) = opened?;
        let mut running = ActiveRound {
            phase: machine.phase(),
            machine,
            began,
            phase_began: began,
            phases: BTreeMap::new(),
            machine_s,
            opened: None,
            certified: None,
        };
        self.handle_outputs(&mut running, outputs)?;
        while running.certified.is_none() {
            let (node, message) = self.hub.next_message()?;
            let (outputs, seconds) = timed(|| running.machine.handle(node, message));
            running.machine_s += seconds;
            running.record_phase_time();
            self.handle_outputs(&mut running, outputs?)?;
        }
        self.finish_round(running)
    }

    fn handle_outputs(
        &mut self,
        running: &mut ActiveRound,
        outputs: Vec<ServerOutput>,
    ) -> Result<()> {
        for output in self.hub.send(outputs)? {
            match output {
                ServerOutput::Opened { sum, sum_root, .. } => {
                    let error = self.model.apply(&self.arithmetic, &sum)?;
                    running.opened = Some((sum, error));
                    let state = state_from_sum(&sum_root);
                    let (more, seconds) = timed(|| running.machine.provide_state(state));
                    running.machine_s += seconds;
                    running.record_phase_time();
                    self.handle_outputs(running, more)?;
                }
                ServerOutput::Certified(quorum) => running.certified = Some(quorum),
                other => bail!("round {} failed: {other:?}", self.context.round),
            }
        }
        Ok(())
    }

    fn finish_round(&mut self, running: ActiveRound) -> Result<RoundMeasurement> {
        let round_s = running.began.elapsed().as_secs_f64();
        let round = self.context.round;
        let quorum = running.certified.context("no certificate")?;
        let (sum, error) = running.opened.context("no sum")?;
        self.context =
            RoundContext { round: round + 1, state: quorum.state_hash, previous: quorum.digest() };
        let (mut expected, mut nodes_cpu) = (Checksums::default(), CpuTime::default());
        let mut node_peak_rss_bytes = None;
        for node in 0..self.federation.size.nodes {
            let report: NodeReport = plan::read_json(&plan::report_path(&self.dir, node, round))?;
            self.arithmetic.add_checksums(&mut expected, &report.checks);
            nodes_cpu += report.cpu;
            node_peak_rss_bytes = node_peak_rss_bytes.max(report.peak_rss_bytes);
        }
        let exact = self.arithmetic.checksums_of_sum(&sum) == expected;
        eprintln!("round {round}: {round_s:.3} s, exact: {exact}, error {error:.2e}");
        let ActiveRound { phases, machine_s, .. } = running;
        Ok(RoundMeasurement {
            round_s,
            phases,
            machine_s,
            error,
            exact,
            nodes_cpu,
            node_peak_rss_bytes,
        })
    }
}

impl ActiveRound {
    /// Counts the time of a phase that has ended.
    fn record_phase_time(&mut self) {
        let phase = self.machine.phase();
        if phase != self.phase {
            let now = Instant::now();
            let seconds = now.duration_since(self.phase_began).as_secs_f64();
            *self.phases.entry(name(self.phase)).or_default() += seconds;
            (self.phase, self.phase_began) = (phase, now);
        }
    }
}

fn name(phase: ServerPhase) -> &'static str {
    match phase {
        ServerPhase::Committing => "committing",
        ServerPhase::Training => "training",
        ServerPhase::Uploading => "uploading",
        ServerPhase::Acknowledging => "acknowledging",
        ServerPhase::Unmasking => "unmasking",
        ServerPhase::Certifying => "certifying",
        ServerPhase::Certified => "certified",
        ServerPhase::Aborted => "aborted",
    }
}
