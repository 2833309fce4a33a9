//! Runs and times the key epoch (pairwise key agreement) and the rounds at the aggregator. A round lasts from its start
//! (`ServerRound::open`) to its certificate; later checks are not timed.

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
    /// Seconds from the start of the round to the certified result.
    pub round_s: f64,
    /// Seconds per phase.
    pub phases: BTreeMap<&'static str, f64>,
    /// Seconds spent in the aggregator's state machine.
    pub machine_s: f64,
    /// Largest absolute difference between the decoded mean and the unquantised mean.
    pub error: f64,
    /// Whether the sum matches the checksums that the nodes reported.
    pub exact: bool,
    /// Total processor time of all nodes, from their start until they had prepared this round's vectors.
    pub nodes_cpu: CpuTime,
    /// Highest peak memory of any node so far, in bytes.
    pub node_peak_rss_bytes: Option<u64>,
}

/// Drives the aggregator's state machines in sequence.
pub struct Runner {
    /// The connections to the nodes.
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
    sum_and_error: Option<(PackedSum, f64)>,
    certificate: Option<ResultQc>,
}

impl Runner {
    /// Creates a runner for nodes that have already connected.
    ///
    /// # Errors
    /// If the benchmark's settings are invalid.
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
    /// If key agreement fails for any node.
    pub fn set_up(&mut self) -> Result<f64> {
        let began = Instant::now();
        let empty_set = NodeSet::new(self.federation.size.nodes);
        let (mut machine, mut outputs) = ServerEpoch::open(&self.config, 1, empty_set);
        loop {
            if let Some(other) = self.hub.send(outputs)?.first() {
                bail!("key agreement failed: {other:?}");
            }
            if machine.is_complete() {
                break;
            }
            let (node, message) = self.hub.next_message()?;
            outputs = machine.handle(node, message)?;
        }
        self.epoch = machine.facts().cloned();
        let members = self.epoch.as_ref().map_or(0, |facts| facts.members.len());
        ensure!(
            members == usize::from(self.federation.size.nodes),
            "only {members} nodes completed key agreement"
        );
        eprintln!("key agreement: {:.3} s", began.elapsed().as_secs_f64());
        Ok(began.elapsed().as_secs_f64())
    }

    /// Returns the quantisation step: the real value of one integer unit.
    pub fn quantisation_step(&self) -> f64 {
        self.arithmetic.quantisation_step()
    }

    /// Runs one round with all nodes.
    ///
    /// # Errors
    /// On any deviation from a normal round, which would invalidate the measurement.
    pub fn run_round(&mut self) -> Result<RoundMeasurement> {
        let epoch = self.epoch.as_ref().context("key agreement has not run yet")?;
        let view = self.context.view(&self.base_view);
        let cohort = NodeSet::full(self.federation.size.nodes);
        let began = Instant::now();
        let (opened, machine_s) = timed(|| ServerRound::open(&self.config, epoch, view, cohort));
        let (machine, outputs) = opened?;
        let mut active_round = ActiveRound {
            phase: machine.phase(),
            machine,
            began,
            phase_began: began,
            phases: BTreeMap::new(),
            machine_s,
            sum_and_error: None,
            certificate: None,
        };
        self.handle_outputs(&mut active_round, outputs)?;
        while active_round.certificate.is_none() {
            let (node, message) = self.hub.next_message()?;
            let (outputs, seconds) = timed(|| active_round.machine.handle(node, message));
            active_round.machine_s += seconds;
            active_round.record_phase_time();
            self.handle_outputs(&mut active_round, outputs?)?;
        }
        self.finish_round(active_round)
    }

    fn handle_outputs(
        &mut self,
        active_round: &mut ActiveRound,
        outputs: Vec<ServerOutput>,
    ) -> Result<()> {
        for output in self.hub.send(outputs)? {
            match output {
                ServerOutput::Opened { sum, sum_root, .. } => {
                    let error = self.model.apply(&self.arithmetic, &sum)?;
                    active_round.sum_and_error = Some((sum, error));
                    let state = state_from_sum(&sum_root);
                    let (more, seconds) = timed(|| active_round.machine.provide_state(state));
                    active_round.machine_s += seconds;
                    active_round.record_phase_time();
                    self.handle_outputs(active_round, more)?;
                }
                ServerOutput::Certified(quorum) => active_round.certificate = Some(quorum),
                other => bail!("round {} failed: {other:?}", self.context.round),
            }
        }
        Ok(())
    }

    fn finish_round(&mut self, active_round: ActiveRound) -> Result<RoundMeasurement> {
        let round_s = active_round.began.elapsed().as_secs_f64();
        let round = self.context.round;
        let quorum = active_round.certificate.context("the round ended without a certificate")?;
        let (sum, error) = active_round.sum_and_error.context("the round ended without a sum")?;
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
        let ActiveRound { phases, machine_s, .. } = active_round;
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
    /// If the state machine has entered a new phase, records the duration of the previous one.
    fn record_phase_time(&mut self) {
        let phase = self.machine.phase();
        if phase != self.phase {
            let now = Instant::now();
            let seconds = now.duration_since(self.phase_began).as_secs_f64();
            *self.phases.entry(phase_name(self.phase)).or_default() += seconds;
            (self.phase, self.phase_began) = (phase, now);
        }
    }
}

fn phase_name(phase: ServerPhase) -> &'static str {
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
