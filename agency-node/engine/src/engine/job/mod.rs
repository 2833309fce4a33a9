//! A job in progress at this node, with its state, keys and input data.

mod cached_vector;
pub(super) mod checkpoints;
pub(super) mod client_state;
mod epoch;
pub(super) mod noise_pool;
mod noisy_vector;
mod resumption;
mod round;
pub(super) mod sample_seeds;
pub(super) mod samplers;
mod source;
pub(super) mod start;
mod transfer;
mod unchanged_table;

use std::sync::Arc;

use tributary_data::periods::PeriodFilter;
use tributary_dp::DpError;
use tributary_job::{Job, Manifest, ModelState, Placement, Plan, RunnableJob};
use tributary_secagg::{Fault, Limits, NodeConfig, NodeEpoch, NodeIndex, ResultQc, RoundStart};
use tributary_wire::session::{RefusalCode, ReportCode};

use self::checkpoints::CheckpointHistory;
use self::client_state::ClientState;
use self::epoch::JobKeys;
use self::noise_pool::NoisePool;
use self::noisy_vector::NoisyVector;
use self::round::RunningAttempt;
use self::samplers::samplers;
use self::source::SignedStatement;
use self::start::InitialState;
use self::transfer::Transfer;
use self::unchanged_table::TableDigests;
use super::loading::{JobInput, Load, SourceVersion, Task, resolve_participation, with_tensors};
use super::{EngineSetup, Output, Secret, StoredJob, report};
use crate::budget_ledger::{BudgetLedger, ContinuedJob, JobCost, ProtectedUnit};
use crate::engine::admission::deferral::{BlockingConditions, Deferral};
use crate::engine::error::{RestoreError, TransferError};
use crate::policy::Refusal;

/// An attempt that the aggregator has announced, and that this node has not joined yet.
pub(super) struct PendingStart {
    pub(super) start: RoundStart,
    /// The inspection of the source. It is `None` during a load, after which the source is inspected again.
    pub(super) inspection: Option<Task<()>>,
}

/// A job in progress.
pub struct ActiveJob {
    pub(super) job: RunnableJob,
    pub(super) own_index: NodeIndex,
    pub(super) keys: JobKeys,
    pub(super) state: Arc<ModelState>,
    /// Whether this node has the job's initial model state. If the job continues an earlier job, the aggregator must
    /// send that state.
    pub(super) initial_state: InitialState,
    /// The round certificate of `state`. `None` until this node has a certified state of this job.
    pub(super) certificate: Option<ResultQc>,
    pub(super) running: Option<RunningAttempt>,
    pub(super) pending_start: Option<PendingStart>,
    /// A model state that is arriving in chunks.
    pub(super) transfer: Option<Transfer>,
    pub(super) input: JobInput,
    /// Where the job's records are kept. A job on disk holds its reservation there until it ends, even while it is unloaded.
    pub(super) placement: Placement,
    /// The periods of the job's reservation, to which every reading of the dataset is restricted.
    pub(super) periods: Option<PeriodFilter>,
    pub(super) noise_pool: NoisePool,
    /// The latest charged vector of an analysis that resends its vectors.
    charged_vector: Option<NoisyVector>,
    /// The agency's SCAFFOLD control variate or personalised tensors, if the job has them.
    pub(super) client_state: Option<ClientState>,
    /// The maximum privacy cost of the job and of each kind of attempt. `None` without noise.
    pub(super) cost: Option<JobCost>,
    /// Version of the dataset that was read. Empty until a restored job has read one.
    pub(super) dataset_version: SourceVersion,
    /// The version of the contents that this process has last named in the job's audit events.
    pub(super) audited_content: String,
    /// Whether the aggregator has repeated its offer during a load, and awaits the answer.
    pub(super) is_answer_due: bool,
    /// The time of the first check after the dataset was read.
    pub(super) read_at: Option<time::OffsetDateTime>,
    tables: TableDigests,
    /// The agency's signed statement of its dataset and approval, as last sent to the aggregator.
    pub(super) source: Option<SignedStatement>,
    /// The planned epsilon. `None` in privacy mode `none`, which adds no noise.
    pub(super) epsilon: Option<f64>,
    pub(super) checkpoints: CheckpointHistory,
    /// The conditions that currently block the job, such as a violation of the current policy.
    pub(super) obstacles: BlockingConditions,
    /// The job's rank in the order in which nodes reserve privacy budget, as stated in the aggregator's latest offer of
    /// this job. A lower rank goes first.
    pub(super) rank: Option<u64>,
}

/// Returns a job's planned epsilon: `None` in privacy mode `none`, and infinite if it cannot be computed. Callers
/// should cache the result.
pub(super) fn planned_epsilon(plan: &Plan) -> Option<f64> {
    plan.epsilon().map_or(Some(f64::INFINITY), |guarantee| guarantee.map(|e| e.epsilon))
}

impl ActiveJob {
    pub(super) fn new(
        setup: &EngineSetup,
        (job, periods): (RunnableJob, Option<PeriodFilter>),
        placement: Placement,
        (input, dataset_version): (JobInput, SourceVersion),
    ) -> Result<Self, Deferral> {
        let (spec, plan) = (job.spec(), job.plan());
        let (own_index, _) = resolve_participation(setup, &job)?;
        let (noise_pool, cost) = (NoisePool::new(samplers(&job)?), job_cost(&job)?);
        let (state, epsilon) = (job.initial_state(), planned_epsilon(plan));
        let client_state = match &plan.personal {
            Some(personal) => Some(personal.personalised().initial_parameters(spec.training.seed)),
            None => state.control.as_ref().map(|shared| vec![0.0; shared.len()]),
        };
        let mut active = Self {
            keys: JobKeys::default(),
            initial_state: InitialState::from_manifest(job.manifest()),
            certificate: None,
            running: None,
            pending_start: None,
            transfer: None,
            job,
            own_index,
            state: Arc::new(state),
            input,
            placement,
            periods,
            noise_pool,
            charged_vector: None,
            client_state: client_state.map(ClientState::new),
            cost,
            dataset_version,
            audited_content: String::new(),
            is_answer_due: false,
            read_at: None,
            tables: TableDigests::default(),
            source: None,
            epsilon,
            checkpoints: CheckpointHistory::default(),
            obstacles: BlockingConditions::default(),
            rank: None,
        };
        active.identify_table(setup);
        Ok(active)
    }

    /// Whether a round can use the job's input.
    pub(super) fn has_records(&self) -> bool {
        match &self.input {
            JobInput::Records { data, .. } => data.check_storage().is_ok(),
            JobInput::Sums(_) | JobInput::Rows(_) => true,
            JobInput::Loading(..) | JobInput::Dropped(_) | JobInput::Unloaded => false,
        }
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(self.input, JobInput::Loading(..))
    }

    /// Waits for a load, and makes its result the job's input.
    pub(super) fn adopt_load(&mut self, setup: &EngineSetup, load: Load) -> Result<(), Deferral> {
        let version;
        (self.input, version) = load.join();
        self.dataset_version = version?;
        self.identify_table(setup);
        Ok(())
    }

    /// Restores a job from what the node's database holds about it. Its input is not loaded.
    pub(super) fn restore(
        setup: &EngineSetup,
        (job, periods): (RunnableJob, Option<PeriodFilter>),
        placement: Placement,
        (stored, ledger): (&StoredJob, &BudgetLedger),
    ) -> Result<Self, RestoreError> {
        // A stored state replaces the starting values, so the tensor file may be gone by then.
        let job = match with_tensors(setup, job.clone()) {
            Err(_) if stored.state.is_some() => job,
            attached => attached.map_err(RestoreError::Unavailable)?,
        };
        let mut job = Self::new(
            setup,
            (job, periods),
            placement,
            (JobInput::Unloaded, SourceVersion::default()),
        )
        .map_err(RestoreError::Unavailable)?;
        let keys = stored
            .epoch
            .as_ref()
            .map(|secret| NodeEpoch::from_secret_bytes(job.job.roster(), secret));
        job.keys = JobKeys::from_stored(keys.transpose()?, stored.answered);
        match (&stored.state, &stored.start) {
            (Some((state, certificate)), _) if state.is_empty() => {
                job.await_lost_state(certificate, ledger)?
            }
            (Some((state, certificate)), _) => job.adopt_state(state, certificate)?,
            (None, Some(initial_state)) if !initial_state.is_empty() => {
                job.restore_start(initial_state)?
            }
            (None, _) => {}
        }
        if let Some(client_state) = &mut job.client_state {
            let stored_bytes = stored.client_state.as_deref();
            match stored_bytes.map(|bytes| ClientState::decode(bytes, client_state.value().len())) {
                Some(Some(decoded)) => *client_state = decoded,
                // The model state and client state are stored together, so the client state may be absent only if no
                // model state is stored. Otherwise a missing or undecodable client state has been lost, and a fresh one
                // would bias every later round.
                None if stored.state.is_none() => {}
                _ => return Err(RestoreError::ClientState),
            }
        }
        if job.plan().resends_vectors() {
            job.charged_vector = stored.client_state.as_deref().and_then(NoisyVector::decode);
        }
        Ok(job)
    }

    /// Adopts a model state whose hash a quorum of agencies has signed.
    pub(super) fn adopt_state(
        &mut self,
        state: &[u8],
        certificate: &[u8],
    ) -> Result<(), TransferError> {
        let (state, certificate) = self.job.read_certified_state(state, certificate)?;
        // Reject an older state, which would repeat rounds. Also reject a different state of the same round, since two
        // attempts may both have reached a quorum.
        let is_same_state = certificate.state_hash == self.state.hash(&self.job.hash());
        if state.completed < self.state.completed.max(self.plan().first_round)
            || (state.completed == self.state.completed
                && self.certificate.is_some()
                && !is_same_state)
            || !self.initial_state.may_be_replaced_by(state.completed, &certificate)
        {
            return Err(TransferError::NotNewer(state.completed));
        }
        self.state = Arc::new(state);
        self.initial_state = InitialState::Available;
        self.certificate = Some(certificate);
        Ok(())
    }

    /// Updates the client state according to the latest certificate, and returns the encoded client state, to be stored
    /// with the model state.
    pub(super) fn settle_client_state(&mut self) -> Option<Secret> {
        let client_state = self.client_state.as_mut()?;
        if let Some(certificate) = &self.certificate {
            client_state.settle(self.state.completed, certificate, self.own_index);
        }
        Some(client_state.encode())
    }

    /// The job's hash.
    pub fn hash(&self) -> [u8; 32] {
        self.job.hash().0
    }

    /// The job's hash in hex.
    pub fn hash_hex(&self) -> String {
        self.job.hash().to_string()
    }

    /// The manifest.
    pub fn manifest(&self) -> &Manifest {
        self.job.manifest()
    }

    /// The plan.
    pub fn plan(&self) -> &Plan {
        self.job.plan()
    }

    /// The newest certified state.
    pub fn state(&self) -> &ModelState {
        &self.state
    }

    /// Describes the phase of the running round.
    pub fn phase(&self) -> String {
        match &self.running {
            Some(running) => running.phase(),
            None => "between rounds".into(),
        }
    }

    /// Returns the number of the key epoch whose keys this node holds.
    pub fn epoch_number(&self) -> Option<u32> {
        self.keys.ready.as_ref().map(|keys| keys.epoch())
    }

    /// Returns this node's configuration for the secure aggregation protocol.
    pub(super) fn config(&self, setup: &EngineSetup) -> Result<NodeConfig, Fault> {
        let config =
            NodeConfig::new(self.job.roster().clone(), self.own_index, setup.identity.clone())?;
        Ok(config.with_threads(setup.threads))
    }

    /// An agency's name for the log.
    pub(super) fn agency_name(&self, node: NodeIndex) -> String {
        let entry = self.manifest().roster.get(usize::from(node.0));
        entry.map_or_else(|| format!("node {node}"), |entry| entry.agency.clone())
    }

    pub(super) fn message_limits(&self) -> Limits {
        Limits::for_members(self.job.roster().size())
    }

    /// Returns whether a running attempt has yet to be charged.
    pub(super) fn may_charge(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.charged)
    }

    /// Returns whether the running attempt has been charged.
    pub(super) fn is_charged(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.charged)
    }

    /// Drops the running attempt; its secrets are erased with it.
    pub(super) fn abandon_round(&mut self) {
        self.running = None;
        self.pending_start = None;
        self.transfer = None;
    }

    /// Abandons the attempt, sending a code to the aggregator and the details to the local log.
    pub(super) fn report_failure(
        &mut self,
        code: ReportCode,
        local_message: &str,
        out: &mut Vec<Output>,
    ) {
        let round_and_attempt = match &self.running {
            Some(running) => running.round_and_attempt(),
            None => (self.state.completed, 0),
        };
        self.report_attempt_failure(round_and_attempt, code, local_message, out);
    }

    /// Abandons the given round and attempt and reports the failure, even if this node never started that attempt.
    pub(super) fn report_attempt_failure(
        &mut self,
        (round, attempt): (u32, u16),
        code: ReportCode,
        local_message: &str,
        out: &mut Vec<Output>,
    ) {
        out.push(Output::Note(format!(
            "round {round}, attempt {attempt}: {code}: {local_message}"
        )));
        if code == ReportCode::TrainingFailed {
            self.obstacles.failed_training.record(round, local_message);
        }
        out.push(report(self.hash(), round, attempt, code));
        self.abandon_round();
    }
}

/// Returns a job's maximum cost, or `None` if it has no noise.
pub fn job_cost(job: &Job) -> Result<Option<JobCost>, Refusal> {
    let (spec, plan) = (job.spec(), job.plan());
    let Some(privacy) = &plan.privacy else { return Ok(None) };
    let unit = ProtectedUnit::from_job(spec, plan.main().version).ok_or_else(|| {
        let text = "the job has noise but no privacy unit";
        Refusal::new(RefusalCode::Unsupported, text)
    })?;
    let continues = ContinuedJob::from_job(job);
    JobCost::from_privacy(privacy, unit, plan.reserved_spare_attempts())
        .map(|cost| Some(JobCost { continues, periods: spec.periods.clone(), ..cost }))
        .map_err(unsupported)
}

/// Builds the refusal for a plan whose parameters the privacy accountant or noise sampler does not support.
fn unsupported(error: DpError) -> Refusal {
    Refusal::new(RefusalCode::Unsupported, error.to_string())
}
