//! A virtual node: the daemon's engine with a virtual disk, which can crash and restart.
//!
//! This module is independent of other nodes and of rounds.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tributary_data::periods::{DateRule, DateSource};
use tributary_data::source::{self, ReadOptions};
use tributary_data::{Assets, query};
use tributary_dp::SecretRng;
use tributary_engine::budget_ledger::{
    BudgetError, BudgetLedger, BudgetLimit, JobCost, ProtectedUnit,
};
use tributary_engine::engine::{
    AgencyModel, AnalysisReader, DatasetSource, Engine, EngineSetup, MakeTrainerError, Output,
    QuerySumComputer, SourceVersion, StateChange,
};
use tributary_engine::policy::{Approval, Policy, RosterTrust, TermsRule};
use tributary_job::period::Period;
use tributary_job::spec::PrivacyMode;
use tributary_job::{Job, Operation};
use tributary_secagg::{Identity, VerifyingKey};
use tributary_wire::session::{FromNode, Secagg, ToNode};

use super::clock::VirtualClock;
use super::disk::Disk;
use crate::error::SimulationError;
use crate::tables::data::load_records;
use crate::trainers::{self, TrainerKind};

/// The name by which filters in `SIMULATE_LOG` select this module. The name differs from the module's Rust path.
const LOG_TARGET: &str = "tributary_simulations::federation::node";

/// The configuration of a virtual node.
pub struct NodeSetup {
    /// The name of the agency that runs the node.
    pub agency: String,
    /// The name of the job's dataset.
    pub dataset: String,
    /// Path of the agency's training table.
    pub table: PathBuf,
    /// Public files that the job may refer to, such as a base model or tokenizer.
    pub assets: Assets,
    /// Whether the job only evaluates.
    pub only_evaluates: bool,
    /// The job's tensor file.
    pub tensors: Option<Arc<[u8]>>,
    /// The dataset's public record count, which all parties use for planning.
    pub declared_records: u64,
    /// The kind of trainer that computes gradients.
    pub trainer: TrainerKind,
    /// The key that signs the node's messages.
    pub identity: Arc<Identity>,
    /// The aggregator's public signing key.
    pub aggregator: VerifyingKey,
    /// The seed from which all of the node's randomness is derived.
    pub seed: u64,
    /// The dataset's privacy budget.
    pub limit: BudgetLimit,
    /// The periods that the job names. The table has no other rows.
    pub periods: Vec<Period>,
    /// The policy for accepting jobs.
    pub policy: Policy,
}

/// A node that runs in this process.
pub struct VirtualNode {
    node_setup: NodeSetup,
    disk: Disk,
    engine: Option<Engine>,
    /// The number of random generators created so far, from which the next generator's seed is derived.
    rng_counter: Arc<AtomicU64>,
    inbox: VecDeque<ToNode>,
    /// Number of non-finite gradients so far.
    pub skipped_gradients: usize,
}

impl VirtualNode {
    /// Creates a node whose simulated process has not started yet.
    pub fn new(node_setup: NodeSetup) -> Self {
        Self {
            node_setup,
            disk: Disk::default(),
            engine: None,
            skipped_gradients: 0,
            rng_counter: Arc::new(AtomicU64::new(0)),
            inbox: VecDeque::new(),
        }
    }

    /// Returns the agency's name.
    pub fn agency(&self) -> &str {
        &self.node_setup.agency
    }

    /// Returns the agency's model file as its operator would export it, or `None` if the node saw no certified round.
    pub fn model(&self) -> Option<Vec<u8>> {
        AgencyModel::from_stored(&self.disk.model()?)
            .and_then(|model| model.encode(self.agency(), None))
            .ok()
    }

    /// Returns whether the node's simulated process is running.
    pub fn is_up(&self) -> bool {
        self.engine.is_some()
    }

    /// Starts the node from the state on its virtual disk, as the daemon does, and returns its `Hello` frame.
    ///
    /// # Errors
    /// If the stored budget ledger or job cannot be restored.
    pub fn start(&mut self, clock: VirtualClock) -> Result<FromNode, SimulationError> {
        let start_error = |problem: String| {
            SimulationError::Federation(format!(
                "{} cannot start: {problem}",
                self.node_setup.agency
            ))
        };
        let mut ledger =
            BudgetLedger::replay(self.disk.ledger()).map_err(|e| start_error(e.to_string()))?;
        let dataset = &self.node_setup.dataset;
        if !ledger.accounts().contains_key(dataset) {
            let now = clock.node().0;
            let entry =
                ledger.register(dataset, self.node_setup.limit, &now, &self.node_setup.identity);
            self.disk.persist(StateChange::Ledger(entry.map_err(|e| start_error(e.to_string()))?));
            open_periods(&self.node_setup, &mut ledger, &mut self.disk)
                .map_err(|e| start_error(e.to_string()))?;
        }
        let mut engine = Engine::new(self.engine_setup(), ledger);
        match self.disk.job() {
            Some(stored_query) if stored_query.is_query() => {
                for output in engine.resume_query(&clock.node(), &stored_query) {
                    if let Output::Persist(change) = output {
                        self.disk.persist(change);
                    }
                }
            }
            Some(stored) => engine.resume(&stored).map_err(|e| start_error(e.to_string()))?,
            None => {}
        }
        let hello = engine.hello(env!("CARGO_PKG_VERSION"));
        self.engine = Some(engine);
        Ok(hello)
    }

    /// Simulates a crash, which discards the engine's in-memory state and the unread frames.
    pub fn kill(&mut self) {
        self.engine = None;
        self.inbox.clear();
    }

    /// Queues a frame, or drops it if the node is down.
    pub fn receive(&mut self, frame: ToNode) {
        if self.is_up() {
            self.inbox.push_back(frame);
        }
    }

    /// Returns whether frames are queued.
    pub fn has_frames(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Processes the queued frames and returns the frames to send, after persisting the state changes that precede
    /// them.
    pub fn process_frames(&mut self, clock: VirtualClock) -> Vec<FromNode> {
        let Some(engine) = &mut self.engine else { return Vec::new() };
        let (now, mut sent) = (clock.node(), Vec::new());
        while let Some(frame) = self.inbox.pop_front() {
            for output in engine.handle(&now, frame) {
                match output {
                    Output::Persist(change) => self.disk.persist(change),
                    Output::Send(frame) => sent.push(frame),
                    Output::Upload { job, upload } => {
                        sent.extend(upload.map(|message| {
                            let frame = message.encode().into();
                            FromNode::Secagg(Secagg { job, frame })
                        }));
                        for confirmation_output in engine.confirm_upload(&now, job) {
                            if let Output::Persist(change) = confirmation_output {
                                self.disk.persist(change);
                            }
                        }
                    }
                    Output::Audit(_) => {}
                    Output::SkippedGradients(count) => self.skipped_gradients += count,
                    Output::Note(text) => {
                        tracing::debug!(target: LOG_TARGET, agency = %self.node_setup.agency, "{text}");
                    }
                }
            }
        }
        sent
    }

    fn engine_setup(&self) -> EngineSetup {
        let node_setup = &self.node_setup;
        let (table, only_evaluates) = (node_setup.table.clone(), node_setup.only_evaluates);
        let (files, assets) = (node_setup.assets.clone(), node_setup.assets.clone());
        let source = DatasetSource {
            is_database: false,
            prepare_features: None,
            inspect: Arc::new(|_| {}),
            split_origin: Arc::new(|_| tributary_engine::engine::SplitOrigin::default()),
            declared_records: node_setup.declared_records,
            load: Arc::new(move |preparation| {
                let spec = &preparation.data;
                load_records(&table, spec, &files, only_evaluates).map_err(Into::into)
            }),
            compute_sums: query_sum_computer(node_setup.table.clone()),
            read_analysis: analysis_reader(node_setup.table.clone()),
            version: Arc::new(|| {
                let name = "simulated".to_owned();
                Ok(SourceVersion { content: name.clone(), registration: name, stamp: 0 })
            }),
        };
        let (trainer, tensors) = (node_setup.trainer, node_setup.tensors.clone());
        let (seed, agency, draws) =
            (node_setup.seed, node_setup.agency.clone(), self.rng_counter.clone());
        EngineSetup {
            agency: node_setup.agency.clone(),
            identity: node_setup.identity.clone(),
            aggregator: node_setup.aggregator,
            policy: node_setup.policy.clone(),
            datasets: BTreeMap::from([(node_setup.dataset.clone(), source)]),
            spawn: Box::new(|work| work()),
            reread_interval: std::time::Duration::MAX,
            on_table_loaded: Arc::new(|_, _| {}),
            trainers: Arc::new(move |job, _| {
                let (model, data) = (&job.spec().model, &job.spec().data);
                trainers::make_without_module(trainer, (model, data), &assets)
                    .map_err(|e| MakeTrainerError::Factory(e.to_string()))
            }),
            // Reading the scenario has listed the stages of its base.
            base_origin: Arc::new(|_| None),
            tensor_files: Box::new(move |_| tensors.as_deref().map(<[u8]>::to_vec)),
            threads: std::num::NonZeroUsize::MIN,
            constant_time: false,
            simulated: true,
            randomness: Box::new(move || {
                // The `draws` counter survives restarts, so no seed, and hence no noise, is ever reused.
                let draw = draws.fetch_add(1, Ordering::Relaxed);
                Ok(SecretRng::danger_deterministic(derive_seed(seed, "randomness", &agency, draw)))
            }),
        }
    }
}

/// Opens the job's periods. The scenario's rule has selected their rows already, so the ledger's rule names no column.
fn open_periods(
    setup: &NodeSetup,
    ledger: &mut BudgetLedger,
    disk: &mut Disk,
) -> Result<(), BudgetError> {
    /// A time by which every period has begun, unlike that of the virtual clock.
    const AT: &str = "9999-12-01T00:00:00Z";
    let NodeSetup { dataset, periods, limit, identity, .. } = setup;
    if !periods.is_empty() {
        let person = (limit.unit == ProtectedUnit::Person).then(String::new);
        let rule = DateRule { date: DateSource::Column(String::new()), person };
        disk.persist(StateChange::Ledger(ledger.declare_date(
            dataset,
            rule,
            "simulation",
            AT,
            identity,
        )?));
    }
    for period in periods {
        disk.persist(StateChange::Ledger(ledger.open_period(dataset, *period, AT, identity)?));
    }
    Ok(())
}

/// Returns the callback that computes a query's sums over a table. A simulated agency has no dataset card, and so hides
/// no columns.
fn query_sum_computer(table: PathBuf) -> QuerySumComputer {
    Arc::new(move |spec, _, grid, rng, _| {
        let rows = source::open(&table, ReadOptions::from_path(&table));
        let counted = rows.and_then(|mut rows| query::compute_sums(rows.as_mut(), spec, grid, rng));
        counted.map(|counted| counted.sums).map_err(Into::into)
    })
}

/// Returns the callback that reads an analysis's input rows from a table.
fn analysis_reader(table: PathBuf) -> AnalysisReader {
    Arc::new(move |spec, _, rng, _| {
        let mut rows = source::open(&table, ReadOptions::from_path(&table))?;
        Ok(query::read_analysis_table(rows.as_mut(), spec, rng)?.0)
    })
}

/// Derives a 32-byte seed for one purpose from the scenario's seed.
pub fn derive_seed(seed: u64, purpose: &str, name: &str, count: u64) -> [u8; 32] {
    let parts: [&[u8]; 4] =
        [&seed.to_le_bytes(), purpose.as_bytes(), name.as_bytes(), &count.to_le_bytes()];
    tributary_secagg::hash("tributary/simulation/v1", &parts).0
}

/// Returns a policy that accepts this job without approval.
pub fn accepting_policy_for(job: &Job) -> Policy {
    let (spec, plan) = (job.spec(), job.plan());
    Policy {
        datasets: vec![spec.dataset.clone()],
        modes: PrivacyMode::ALL.to_vec(),
        model_families: vec![spec.model.policy_name().into()],
        transformers_model_types: tributary_training::trainers::transformers::model_types(
            &spec.model,
            None,
        ),
        machine: tributary_training::trainers::Machine::default(),
        prepared_limit_mib: None,
        machine_memory_mib: None,
        graphs: spec.model.family().custom_network().map(|network| vec![network.hash()]),
        max_epsilon_per_job: f64::MAX,
        max_delta: spec.privacy.delta,
        min_manifest_version: None,
        min_survivors: plan.thresholds.u_min,
        require_sandbox: false,
        fetch_bases: false,
        max_assets_mib: 0,
        min_colluders: 0,
        min_corrupt_fraction: 0.0,
        max_rounds: plan.rounds,
        max_parameters: plan.full_layout().total() as u64,
        max_local_epochs: u32::MAX,
        max_cells: u32::MAX,
        exact_analyses: true,
        agency_effects: true,
        person_columns: spec
            .person_column()
            .into_iter()
            .map(|column| (spec.dataset.clone(), column.clone()))
            .collect(),
        operations: Operation::ALL.to_vec(),
        max_epsilon_per_year: f64::MAX,
        max_training_jobs: 1,
        max_memory_mib: u64::MAX,
        max_disk_mib: u64::MAX,
        max_threads: None,
        publish_limits: false,
        publish_budget: false,
        hours: Vec::new(),
        roster: RosterTrust::Aggregator,
        terms: TermsRule::Advise,
        approval: Approval::not_required(),
    }
}

/// Returns a privacy budget that is large enough for the whole job.
///
/// # Errors
/// If privacy accounting fails, or no valid budget covers the job's cost.
pub fn sufficient_budget_for(job: &Job) -> Result<BudgetLimit, SimulationError> {
    let (spec, plan) = (job.spec(), job.plan());
    let federation_error = |text: String| SimulationError::Federation(text);
    let unit = ProtectedUnit::from_job(spec, plan.main().version).unwrap_or_default();
    let limit_with = |epsilon: f64| {
        BudgetLimit::new(epsilon, spec.privacy.delta).map(|limit| limit.for_unit(unit))
    };
    let Some(privacy) = &plan.privacy else {
        // The job has no differential privacy, so the epsilon is arbitrary.
        return limit_with(8.0).ok_or_else(|| {
            federation_error("no privacy budget can be created for the job's delta".into())
        });
    };
    let cost =
        JobCost::from_privacy(privacy, unit, 0).map_err(|e| federation_error(e.to_string()))?;
    let mut epsilon = privacy.epsilon().map_err(|e| federation_error(e.to_string()))?.epsilon;
    // A budget must hold for adaptively chosen jobs, so it charges slightly more than the job's own epsilon. Raise the
    // limit until the job fits.
    for _ in 0..64 {
        if let Some(limit) = limit_with(epsilon).filter(|limit| limit.fits_job(&cost)) {
            return Ok(limit);
        }
        epsilon *= 1.25;
    }
    Err(federation_error("the job's privacy cost exceeds every possible budget".into()))
}

/// Whether a frame belongs to the secure-aggregation protocol.
pub fn is_secagg_frame(frame: &FromNode) -> bool {
    matches!(frame, FromNode::Secagg(Secagg { .. }))
}
