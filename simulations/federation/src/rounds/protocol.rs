//! The full protocol: one coordinator and one engine per agency exchange frames in virtual time.
//!
//! All nodes process the coordinator's frames in parallel, with one thread per concurrent trainer. Their replies then
//! reach the coordinator in roster order. Key-agreement keys come from the operating system's random generator instead
//! of the seed. The run is still reproducible, because these keys affect only the masks, which cancel in the sum.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;

use tributary_coordinator::Bridge;
use tributary_coordinator::{Capacity, Coordinator, Effect, Event, JobPhase, RoundEntry, Timeouts};
use tributary_job::source::SignedSource;
use tributary_job::{ModelState, Plan};
use tributary_secagg::{Identity, NodeIndex, Scratch};
use tributary_wire::session::{FromNode, JobReply};

use super::clock::VirtualClock;
use super::lifecycle::Lifecycle;
use super::node::{
    NodeSetup, VirtualNode, accepting_policy_for, is_secagg_frame, sufficient_budget_for,
};
use super::{Outcome, Setup, identity, manifest, plan_job};
use crate::error::SimulationError;
use crate::evidence::Evidence;
use crate::{parallel, trainers};

/// The name by which filters in `SIMULATE_LOG` select this module. It differs from the module path.
const LOG_TARGET: &str = "tributary_simulations::federation::protocol";

/// Timeouts in virtual milliseconds. A crashed node is detected immediately, so the timeouts serve only to end a job
/// that cannot continue.
const TIMEOUTS: Timeouts = Timeouts {
    gather: 60_000,
    step: 60_000,
    train: 600_000,
    resume: 600_000,
    rejoin: 600_000,
    max_computing: None,
};

/// Virtual milliseconds by which the clock advances when no node has frames to process.
const IDLE_MILLIS: u64 = 1_000;

/// Runs the whole job. `on_status` receives progress messages until the first round ends.
///
/// # Errors
/// If the job stops before its last round.
pub fn run(
    setup: &Setup<'_>,
    on_round: &mut dyn FnMut(&RoundEntry),
    on_status: &mut dyn FnMut(&str),
    on_state: &mut dyn FnMut(&Plan, &ModelState),
) -> Result<Outcome, SimulationError> {
    let mut federation = Federation::new(setup)?;
    federation.connect_all(on_status)?;
    let mut last_reported = None;
    while !federation.step(on_round, on_status)? {
        let state = federation.coordinator.state();
        if last_reported.replace(state.completed) != Some(state.completed) {
            let state = state.load().map_err(SimulationError::federation)?;
            on_state(federation.coordinator.job().plan(), &state);
        }
    }
    let skipped_gradients = federation.nodes.iter().map(|node| node.skipped_gradients).sum();
    let Federation { evidence, round_millis, .. } = federation;
    Ok(Outcome {
        evidence,
        round_millis,
        skipped_gradients,
        oversized_updates: 0,
        strategy_scores: Default::default(),
    })
}

struct Federation {
    coordinator: Coordinator,
    /// Converts the nodes' frames to coordinator events, and coordinator effects to frames.
    bridge: Bridge,
    nodes: Vec<VirtualNode>,
    /// Number of nodes that compute concurrently.
    concurrency: NonZeroUsize,
    /// Tracks the scheduled crashes and restarts of nodes.
    lifecycle: Lifecycle,
    clock: VirtualClock,
    evidence: Evidence,
    round_millis: Vec<f64>,
    last_round_end: Instant,
    /// Coordinator effects that have not been applied yet.
    effects: Vec<Effect>,
    /// Once the job has ended: whether it completed, and the reason.
    ended: Option<(bool, String)>,
    /// Whether the job has personalised tensors.
    has_personalised_models: bool,
}

impl Federation {
    fn new(setup: &Setup<'_>) -> Result<Self, SimulationError> {
        let aggregator = Arc::new(identity(setup.seed, "aggregator")?);
        let agencies = &setup.job.agencies;
        let keys = agencies.iter().map(|a| Ok(Arc::new(identity(setup.seed, a)?)));
        let keys = keys.collect::<Result<Vec<_>, SimulationError>>()?;
        let public_keys: Vec<_> = keys.iter().map(|key| key.verifying_key()).collect();
        let (job, tensors) = plan_job(manifest(setup, &aggregator, &public_keys)?)?;
        let (limit, policy) = (sufficient_budget_for(&job)?, accepting_policy_for(&job));
        let shared_tensors = tensors.as_deref().map(Arc::<[u8]>::from);
        let node_setup =
            |((agency, identity), declared): ((&String, &Arc<Identity>), &u64)| NodeSetup {
                agency: agency.clone(),
                dataset: setup.job.dataset.clone(),
                table: setup.data.train(agency),
                assets: setup.data.assets(),
                only_evaluates: setup.job.only_evaluates(),
                tensors: shared_tensors.clone(),
                declared_records: *declared,
                trainer: setup.trainer,
                identity: identity.clone(),
                aggregator: aggregator.verifying_key(),
                seed: setup.seed,
                limit,
                periods: tributary_job::period::merge(&setup.job.periods),
                policy: policy.clone(),
            };
        let nodes = agencies.iter().zip(&keys).zip(setup.declared).map(node_setup);
        let nodes: Vec<_> = nodes.map(VirtualNode::new).collect();
        let clock = VirtualClock::default();
        let evidence = Evidence { manifest: job.text().to_owned(), tensors, ..Evidence::default() };
        let keeps_models = job.plan().personal.is_some();
        let bridge = Bridge::new(&job, &aggregator);
        let (timeouts, scratch) = (TIMEOUTS, Scratch::default());
        let coordinator_setup =
            tributary_coordinator::Setup { identity: aggregator, timeouts, scratch };
        let begun = Coordinator::begin(job, None, coordinator_setup, clock.coordinator());
        let (mut coordinator, effects) = begun.map_err(SimulationError::federation)?;
        coordinator.end_instead_of_holding();
        // The nodes are idle while the coordinator runs, so the coordinator may use all cores.
        coordinator.set_capacity(Capacity { threads: parallel::cores(), ..Capacity::default() });
        Ok(Self {
            coordinator,
            bridge,
            lifecycle: Lifecycle::new(&setup.conditions.faults, agencies),
            nodes,
            concurrency: trainers::concurrency(&setup.job.model),
            clock,
            evidence,
            round_millis: Vec::new(),
            last_round_end: Instant::now(),
            effects,
            ended: None,
            has_personalised_models: keeps_models,
        })
    }

    /// Starts and connects every node.
    fn connect_all(&mut self, on_status: &mut dyn FnMut(&str)) -> Result<(), SimulationError> {
        let count = self.nodes.len();
        (0..count).try_for_each(|i| {
            on_status(&format!("connecting agencies: {} of {count}", i + 1));
            self.connect(i)
        })
    }

    /// Runs one exchange of frames. Returns true once the job is complete.
    fn step(
        &mut self,
        on_round: &mut dyn FnMut(&RoundEntry),
        on_status: &mut dyn FnMut(&str),
    ) -> Result<bool, SimulationError> {
        self.apply_effects(on_round)?;
        if let Some((complete, reason)) = self.ended.take() {
            // Deliver the end of the job, so that the nodes settle their budget ledgers.
            self.process_node_frames(&mut |_| {});
            if self.has_personalised_models {
                let model = |node: &VirtualNode| Some((node.agency().to_owned(), node.model()?));
                self.evidence.models = self.nodes.iter().filter_map(model).collect();
            }
            return if complete { Ok(true) } else { Err(SimulationError::Federation(reason)) };
        }
        let round = self.coordinator.state().completed;
        let running = self.coordinator.progress().phase == JobPhase::Round;
        for i in self.lifecycle.crashing_nodes(round, running, |i| self.nodes[i].has_frames()) {
            tracing::info!(target: LOG_TARGET, agency = %self.nodes[i].agency(), round, "node crashes");
            self.nodes[i].kill();
            self.handle_event(Event::Disconnected(node_index(i)));
        }
        for i in self.lifecycle.restarting_nodes(round) {
            tracing::info!(target: LOG_TARGET, agency = %self.nodes[i].agency(), round, "node restarts");
            self.connect(i)?;
        }
        self.apply_effects(on_round)?;
        if !self.nodes.iter().any(VirtualNode::has_frames) {
            // No frames are pending, so advance the clock. Crashed agencies restart after a number of rounds. A tick
            // spent waiting for them counts as one of those rounds, but a tick in the pause before a retry does not.
            let progress = self.coordinator.progress();
            let present = self.nodes.len().saturating_sub(progress.missing.len());
            let needed = usize::from(self.coordinator.job().plan().thresholds.u_min);
            if progress.phase == JobPhase::Waiting && present < needed {
                self.lifecycle.wait();
            }
            self.clock.wait(IDLE_MILLIS);
            self.handle_event(Event::Tick);
            return Ok(false);
        }
        let sent = match self.coordinator.progress().phase {
            // After the first round, progress is reported by passing each round's job log entry to `on_round`.
            _ if !self.round_millis.is_empty() => self.process_node_frames(&mut |_| {}),
            JobPhase::Offering => self.process_node_frames(&mut progress_reporter(
                "agencies are checking the job",
                on_status,
            )),
            JobPhase::Keying => self.process_node_frames(&mut progress_reporter(
                "agencies are agreeing on keys",
                on_status,
            )),
            _ => self.process_node_frames(&mut progress_reporter(
                "agencies are computing the first round",
                on_status,
            )),
        };
        self.clock.exchange();
        for (i, frames) in sent {
            let secagg_frame_count = frames.iter().filter(|f| is_secagg_frame(f)).count();
            self.lifecycle.sent(i, round, running, secagg_frame_count);
            for frame in frames {
                self.record_source(&frame)?;
                if let Some(event) = self.bridge.event(node_index(i), frame) {
                    self.handle_event(event);
                }
            }
        }
        Ok(false)
    }

    /// Lets every node process its queued frames, and returns the replies in roster order. `on_progress` receives the
    /// number of nodes that have finished and the number that had frames.
    fn process_node_frames(
        &mut self,
        on_progress: &mut dyn FnMut((usize, usize)),
    ) -> Vec<(usize, Vec<FromNode>)> {
        let clock = self.clock;
        let busy = self.nodes.iter_mut().enumerate().filter(|(_, node)| node.has_frames());
        let busy: Vec<_> = busy.collect();
        let count = busy.len();
        parallel::map(
            self.concurrency,
            busy,
            |(i, node)| (i, node.process_frames(clock)),
            |completed| on_progress((completed, count)),
        )
    }

    /// Adds an agency's source statement to the evidence.
    fn record_source(&mut self, frame: &FromNode) -> Result<(), SimulationError> {
        let FromNode::JobReply(JobReply { source: Some(source), .. }) = frame else {
            return Ok(());
        };
        let source = SignedSource {
            statement: String::from_utf8_lossy(&source.text).into_owned(),
            signature: hex::encode(source.signature),
            card: None,
            from_round: self.coordinator.state().completed,
        };
        self.evidence
            .sources
            .push(serde_json::to_string(&source).map_err(SimulationError::federation)?);
        Ok(())
    }

    fn connect(&mut self, i: usize) -> Result<(), SimulationError> {
        let hello = self.nodes[i].start(self.clock)?;
        if let FromNode::Hello(hello) = &hello {
            let resume = self.bridge.resume(hello);
            self.handle_event(Event::Connected(node_index(i), resume));
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) {
        let effects = self.coordinator.handle(self.clock.coordinator(), event);
        self.effects.extend(effects);
    }

    fn apply_effects(
        &mut self,
        on_round: &mut dyn FnMut(&RoundEntry),
    ) -> Result<(), SimulationError> {
        for effect in std::mem::take(&mut self.effects) {
            if let Some((to, frames)) = self.bridge.frames(&effect) {
                if let Some(node) = self.nodes.get_mut(usize::from(to.0)) {
                    frames.into_iter().for_each(|frame| node.receive(frame));
                }
                continue;
            }
            match effect {
                Effect::Persist(update) => self.persist(*update, on_round)?,
                Effect::Finished { complete, reason } => self.ended = Some((complete, reason)),
                Effect::Note(text) => tracing::info!(target: LOG_TARGET, "{text}"),
                // Simulated nodes are honest, so a protocol violation is a bug in this software.
                Effect::Disconnect(node, reason) => {
                    let agency = self.nodes.get(usize::from(node.0)).map_or("?", |n| n.agency());
                    let text = format!("{agency} violated the protocol: {reason}");
                    return Err(SimulationError::Federation(text));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn persist(
        &mut self,
        update: tributary_coordinator::DurableUpdate,
        on_round: &mut dyn FnMut(&RoundEntry),
    ) -> Result<(), SimulationError> {
        if let Some(certified) = update.certified {
            let sum = certified.sum.to_vec().map_err(SimulationError::federation)?;
            self.evidence.sums.insert(certified.round, sum);
            self.round_millis.push(self.last_round_end.elapsed().as_secs_f64() * 1000.0);
            self.last_round_end = Instant::now();
        }
        for entry in update.entries {
            self.evidence.record.push(entry.to_line().map_err(SimulationError::federation)?);
            if entry.kind == tributary_coordinator::record::KIND_ROUND
                && let Ok(round) = serde_json::from_value(entry.body)
            {
                on_round(&round);
            }
        }
        Ok(())
    }
}

/// Returns a callback that sends `STEP_NAME: COMPLETED of TOTAL` to `on_status`.
fn progress_reporter<'a>(
    step_name: &'a str,
    on_status: &'a mut dyn FnMut(&str),
) -> impl FnMut((usize, usize)) + 'a {
    move |(completed, count)| on_status(&format!("{step_name}: {completed} of {count}"))
}

fn node_index(i: usize) -> NodeIndex {
    NodeIndex(i as u16)
}
