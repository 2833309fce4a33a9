//! One secure aggregation round at a node. The node commits to the attempt, computes its vector, charges the privacy
//! budget, uploads the masked vector, acknowledges the survivors, reveals its shares for unmasking, and recomputes the
//! model state from the sum.

use std::sync::Arc;

use tributary_job::{AttemptKind, AttemptPlan, EncodedState, ModelState, Operation, OperationPlan};
use tributary_secagg::{
    Digest, Fault, Lanes, NodeMessage, NodeOutput, NodePhase, NodeRound, NodeSet, ResultQc,
    RoundStart, RoundView, ServerMessage,
};
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::session::ReportCode;
use zeroize::Zeroizing;

use super::ActiveJob;
use super::cached_vector::CachedVector;
use super::client_state::ClientState;
use super::noisy_vector::NoisyVector;
use super::sample_seeds::SampleSeeds;
use crate::audit::Event;
use crate::budget_ledger::{BudgetError, BudgetLedger, ChargeEntry};
use crate::contribution::{self, AttemptContext, MaskableVector};
use crate::engine::loading::JobInput;
use crate::engine::{EngineSetup, Now, Output, Secret, StateChange, constant_time, exact};

/// The maximum number of a round's uploads if they cost no privacy budget. Each of them adds entries to the budget ledger.
const MAX_FREE_UPLOADS: usize = 64;

/// The running attempt.
pub(in crate::engine) struct RunningAttempt {
    pub(super) protocol: NodeRound,
    round: u32,
    attempt: u16,
    attempt_kind: AttemptKind,
    /// The round's plan, with the noise of this attempt.
    operation: OperationPlan,
    /// Hash of the round's parameters, for the budget ledger.
    params_hash: Digest,
    /// The state after this round, with its hash. It is provisional until a quorum has certified the round.
    provisional: Option<(ModelState, Digest)>,
    /// The agency's next private state (SCAFFOLD control variate or personalised tensors), which applies if this
    /// attempt's vector is in the certified sum.
    client_state: Option<Vec<f32>>,
    /// The keyed digest of the vector before masking, if every attempt of the round must send the same vector. It is
    /// empty in other rounds.
    vector_digest: String,
    /// The new vector of an analysis that resends its vectors, until it is charged.
    uncharged_vector: Option<NoisyVector>,
    /// Whether an earlier attempt of the round has been charged.
    repeats_upload: bool,
    /// Whether the attempt has been charged.
    pub(in crate::engine) charged: bool,
    /// The survivors, once the sum is unmasked.
    survivors: Option<NodeSet>,
    /// The packed sum of an evaluation, once it is unmasked.
    evaluation_sum: Option<Vec<u8>>,
    /// The messages that the node has sent, except for its vector. They are repeated after a reconnection.
    pub(super) sent: Vec<NodeMessage>,
}

/// The failure of an attempt: a code for the aggregator and a message for the local log.
struct AttemptFailure(ReportCode, String);

impl From<Fault> for AttemptFailure {
    fn from(fault: Fault) -> Self {
        Self(ReportCode::ProtocolFault, fault.to_string())
    }
}

fn training_failed(error: impl std::error::Error) -> AttemptFailure {
    AttemptFailure(ReportCode::TrainingFailed, error.to_string())
}

impl RunningAttempt {
    /// Whether a start message is a duplicate of this attempt's.
    pub(in crate::engine) fn began_with(&self, start: &RoundStart) -> bool {
        self.protocol.ctx() == start.context
    }

    pub(in crate::engine) fn phase(&self) -> String {
        format!("round {}, attempt {}: {}", self.round, self.attempt, self.protocol.phase())
    }

    pub(in crate::engine) fn kind(&self) -> Operation {
        self.operation.operation
    }

    pub(in crate::engine) fn round_and_attempt(&self) -> (u32, u16) {
        (self.round, self.attempt)
    }
}

impl ActiveJob {
    /// Returns whether the running attempt's vector is masked and its upload has not started.
    pub(in crate::engine) fn awaits_upload(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|running| matches!(running.protocol.phase(), NodePhase::Masked))
    }

    pub(in crate::engine) fn start_round(
        &mut self,
        setup: &EngineSetup,
        ledger: &BudgetLedger,
        start: RoundStart,
        out: &mut Vec<Output>,
    ) {
        let round_and_attempt = (start.view.round, start.view.attempt);
        if let Err(AttemptFailure(code, text)) = self.open_round(setup, ledger, start, out) {
            // Report the round and attempt numbers from the aggregator's start message, not this node's own, so that
            // the aggregator can identify the abandoned attempt.
            self.report_attempt_failure(round_and_attempt, code, &text, out);
        }
    }

    /// Checks that this node may join the announced attempt, marks the attempt as used so that it cannot be joined
    /// twice, and sends this node's commit message.
    fn open_round(
        &mut self,
        setup: &EngineSetup,
        ledger: &BudgetLedger,
        start: RoundStart,
        out: &mut Vec<Output>,
    ) -> Result<(), AttemptFailure> {
        let round = self.state.completed;
        if start.view.round > round {
            let text = format!(
                "the aggregator requested round {}, but this node is at round {round}",
                start.view.round
            );
            return Err(AttemptFailure(ReportCode::StateMissing, text));
        }
        if let Some(why) = self.checkpoints.blocking_conflict() {
            return Err(AttemptFailure(ReportCode::ProtocolFault, why.clone()));
        }
        // The next round is derived from this node's own state, so the aggregator cannot add a round to a job that has
        // stopped early.
        let Some(operation) = self.plan().next(&self.state).cloned() else {
            let why = if self.plan().stops_early(&self.state) {
                "the evaluations in the certified sums have ended this job"
            } else if self.plan().is_ended_by_fairness_verdict(&self.state) {
                "the fairness verdict in the certified sums has ended this job"
            } else {
                "no round is left in the plan"
            };
            return Err(AttemptFailure(ReportCode::StateMismatch, why.into()));
        };
        if self.plan().privacy.is_none() {
            self.check_exact_sum(&start.cohort)?;
        }
        let undecided =
            self.client_state.as_ref().and_then(|client_state| client_state.undecided_round(round));
        if let Some(undecided_round) = undecided.filter(|_| operation.local_steps.is_some()) {
            // This node does not know whether its last SCAFFOLD update is in a certified sum, and a wrong guess about
            // its control variate would bias the shared model for the rest of the job. Jobs with personalised tensors
            // skip this check and continue from those tensors' last confirmed values, because those tensors affect no
            // other agency.
            let text = format!(
                "this node cannot tell whether its vector of round {undecided_round} is in the model, so its control \
                 variate is unknown; this node skips the rest of the job"
            );
            return Err(AttemptFailure(ReportCode::TrainingFailed, text));
        }
        let attempt = start.view.attempt;
        let AttemptPlan { kind: attempt_kind, operation, params_hash } =
            self.announced_attempt(ledger, &operation, &start)?;
        let view = RoundView {
            round,
            attempt,
            operation: operation.operation.code(),
            vector_len: operation.vector_len,
            lane_bits: operation.lanes(),
            state_hash: self.state_hash(),
            params_hash,
            previous: self.certificate.as_ref().map_or(Digest::ZERO, ResultQc::digest),
        };
        let config = self.config(setup)?.with_min_survivors(operation.min_survivors());
        let config = config.with_extra_attempts(self.plan().allows_extra_attempts(self.job.spec()));
        let max_attempts = self.plan().max_attempts;
        let mut rng = (setup.randomness)().map_err(|e| {
            AttemptFailure(
                ReportCode::TrainingFailed,
                format!("the random number generator failed: {e}"),
            )
        })?;
        let Some(keys) = &mut self.keys.ready else {
            return Err(AttemptFailure(
                ReportCode::NoEpochState,
                "no keys for this key epoch".into(),
            ));
        };
        let (protocol, commit) =
            NodeRound::open(&config, keys, max_attempts, start, &view, &mut rng)?;
        // The stored keys also record the used attempts. Persist this attempt as used before its first message is sent.
        let secret = Secret(keys.to_secret_bytes());
        out.push(Output::Persist(StateChange::Epoch { job: self.hash_hex(), secret }));
        if attempt_kind != AttemptKind::Empty {
            let filled = self.noise_pool.fill(&operation, &setup.randomness);
            filled.map_err(training_failed)?;
        }
        self.running = Some(RunningAttempt {
            repeats_upload: ledger.is_round_charged(&self.hash_hex(), round),
            protocol,
            round,
            attempt,
            attempt_kind,
            operation,
            params_hash,
            provisional: None,
            client_state: None,
            vector_digest: String::new(),
            uncharged_vector: None,
            charged: false,
            survivors: None,
            evaluation_sum: None,
            sent: Vec::new(),
        });
        self.transfer = None;
        self.send_in_attempt(commit, out);
        Ok(())
    }

    /// Returns the plan of the attempt that the aggregator announced. Fails if the round has had all the charges
    /// that the plan allows.
    fn announced_attempt(
        &self,
        ledger: &BudgetLedger,
        operation: &OperationPlan,
        start: &RoundStart,
    ) -> Result<AttemptPlan, AttemptFailure> {
        let plan = self.plan();
        let attempt = plan.announced_attempt(operation, start.view.params_hash, start.cohort.len());
        let attempt =
            attempt.map_err(|e| AttemptFailure(ReportCode::ProtocolFault, e.to_string()))?;
        let is_charged = plan.pays_once(operation)
            && ledger.is_round_charged(&self.hash_hex(), self.state.completed);
        if is_charged && attempt.kind != AttemptKind::Empty {
            let text =
                "this node has already charged the round; it can only be closed as an empty round";
            return Err(AttemptFailure(ReportCode::AttemptSpent, text.to_owned()));
        }
        let is_free = attempt.kind == AttemptKind::Empty || plan.privacy.is_none();
        let max_uploads = if is_free { MAX_FREE_UPLOADS } else { usize::from(plan.max_attempts) };
        let has_reached_limit = plan.allows_extra_attempts(self.job.spec())
            && ledger.round_charge_count(&self.hash_hex(), self.state.completed) >= max_uploads;
        if has_reached_limit {
            let text =
                format!("this node has already uploaded in {max_uploads} attempts of the round");
            return Err(AttemptFailure(ReportCode::AttemptSpent, text));
        }
        Ok(attempt)
    }

    /// Returns the hash of the current model state. The hash is taken from the latest round certificate if there is
    /// one, to avoid hashing a state that may be gigabytes in size. This is safe because the current state was verified
    /// against that certificate.
    fn state_hash(&self) -> Digest {
        let certified_hash = self.certificate.as_ref().map(|certificate| certificate.state_hash);
        certified_hash.unwrap_or_else(|| self.state.hash(&self.job.hash()))
    }

    /// Returns this node's secret seed for the current round.
    fn round_seed(&self, setup: &EngineSetup) -> [u8; 32] {
        exact::round_seed(&setup.identity, &self.job, self.state.completed, &self.state_hash())
    }

    /// Checks the rules for rounds without noise (privacy mode `none`), where an agency's vector is hidden only by the
    /// other vectors in the sum. Exact sums over different cohorts would differ by an agency's vector, so the cohort
    /// must be the whole roster and each agency may send only one distinct vector per round. The same vector may be
    /// resent. The budget ledger also rejects a different vector, independently of this check.
    fn check_exact_sum(&self, cohort: &NodeSet) -> Result<(), AttemptFailure> {
        let full_roster = NodeSet::full(self.job.roster().size());
        if *cohort != full_roster {
            let text = "mode none: only part of the roster is invited".to_owned();
            return Err(AttemptFailure(ReportCode::ProtocolFault, text));
        }
        Ok(())
    }

    pub(in crate::engine) fn handle_round_message(
        &mut self,
        now: &Now,
        setup: &EngineSetup,
        ledger: &mut BudgetLedger,
        seeds: &mut SampleSeeds,
        message: ServerMessage,
        out: &mut Vec<Output>,
    ) {
        let Some(running) = &mut self.running else { return };
        // Ignore late messages of a finished attempt; they are not errors.
        if message.context() != running.protocol.ctx() {
            return;
        }
        let outputs = running.protocol.handle(message).map_err(AttemptFailure::from);
        let result = outputs
            .and_then(|outputs| self.process_outputs(now, setup, ledger, seeds, outputs, out));
        if let Err(AttemptFailure(code, text)) = result {
            self.report_failure(code, &text, out);
        }
    }

    /// Performs the actions that the secure aggregation protocol requests, and any further actions that result from
    /// them.
    fn process_outputs(
        &mut self,
        now: &Now,
        setup: &EngineSetup,
        ledger: &mut BudgetLedger,
        seeds: &mut SampleSeeds,
        outputs: Vec<NodeOutput>,
        out: &mut Vec<Output>,
    ) -> Result<(), AttemptFailure> {
        for output in outputs {
            let next_outputs = match output {
                NodeOutput::Send(message) => {
                    self.send_in_attempt(message, out);
                    continue;
                }
                NodeOutput::Upload(upload) => {
                    out.push(Output::Upload { job: self.hash(), upload });
                    continue;
                }
                NodeOutput::Complained { against, why } => {
                    let name = self.agency_name(against);
                    out.push(Output::Note(format!("the shares of {name} are refused: {why}")));
                    continue;
                }
                NodeOutput::Stopped(fault) => return Err(fault.into()),
                NodeOutput::VectorNeeded => {
                    let lanes = if self.plan().resends_vectors() {
                        self.compute_or_resend(setup, seeds, out)?
                    } else {
                        self.compute_contribution(setup, seeds, out)?
                    };
                    let Some(running) = &mut self.running else { continue };
                    running.protocol.provide_vector(lanes)?
                }
                NodeOutput::ChargeNeeded { payload_hash } => {
                    self.charge(now, setup, ledger, seeds, payload_hash, out)?
                }
                NodeOutput::Opened { sum, survivors, .. } => self.apply_sum(sum, survivors)?,
                NodeOutput::Certified(result_certificate) => {
                    self.commit_certified_state(result_certificate, out)?;
                    continue;
                }
                NodeOutput::Aborted(abort) => {
                    out.push(Output::Note(format!("the attempt was aborted: {abort}")));
                    self.abandon_round();
                    return Ok(());
                }
            };
            self.process_outputs(now, setup, ledger, seeds, next_outputs, out)?;
        }
        Ok(())
    }

    /// Returns the vector that has been charged for this round of an analysis, or computes one if there is none.
    fn compute_or_resend(
        &mut self,
        setup: &EngineSetup,
        seeds: &mut SampleSeeds,
        out: &mut Vec<Output>,
    ) -> Result<Lanes, AttemptFailure> {
        let seed = self.round_seed(setup);
        if let (Some(running), Some(charged)) = (&mut self.running, &self.charged_vector)
            && let Some(lanes) = charged.lanes_of_round(running.round, &running.operation)
        {
            out.push(Output::Note("the round is repeated; the same vector is sent again".into()));
            running.vector_digest = charged.digest(&seed);
            return Ok(lanes);
        }
        let lanes = self.compute_contribution(setup, seeds, out)?;
        if let Some(running) = &mut self.running {
            let vector = NoisyVector::new(running.round, &running.operation, &lanes);
            running.vector_digest = vector.digest(&seed);
            running.uncharged_vector = Some(vector);
        }
        Ok(lanes)
    }

    /// Computes this attempt's vector, encoded as modular integers (lanes), before masking.
    fn compute_contribution(
        &mut self,
        setup: &EngineSetup,
        seeds: &mut SampleSeeds,
        out: &mut Vec<Output>,
    ) -> Result<Lanes, AttemptFailure> {
        let Some(running) = &self.running else { return Ok(Lanes::from(Vec::<u32>::new())) };
        if running.attempt_kind == AttemptKind::Empty {
            let round = running.round;
            out.push(Output::Note(format!(
                "round {round} is closed as an empty round: this node sends zeros"
            )));
            return Ok(running.operation.zero_lanes());
        }
        let is_repeatable = running.operation.release().is_none();
        let round_seed = is_repeatable.then(|| self.round_seed(setup));
        // In a repeatable round without noise, `round_seed` makes the vector deterministic.
        let mut rng = match round_seed {
            Some(seed) => exact::randomness(seed),
            None => seeds.generator(&self.job.hash(), setup).map_err(training_failed)?,
        };
        let Some(running) = &mut self.running else { return Ok(Lanes::from(Vec::<u32>::new())) };
        // A vector that may have been sent is the only one that this round can use, even if the table has changed.
        let required_version =
            (!running.repeats_upload).then_some(self.dataset_version.content.as_str());
        if let Some(cached) =
            round_seed.and_then(|seed| self.noise_pool.cached(&seed, required_version))
            && let Some(lanes) = running.operation.unpack(&cached.lanes)
        {
            out.push(Output::Note("the round is repeated; the same vector is sent again".into()));
            (running.client_state, running.vector_digest) =
                (cached.client_state.clone(), cached.digest.clone());
            return Ok(lanes);
        }
        let operation = &running.operation;
        let noise = self.noise_pool.take(operation, &setup.randomness).map_err(training_failed)?;
        let vector = match &mut self.input {
            JobInput::Loading(..) | JobInput::Dropped(_) | JobInput::Unloaded => {
                let text = "the job's records are not loaded".to_owned();
                return Err(AttemptFailure(ReportCode::TrainingFailed, text));
            }
            JobInput::Sums(sums) => {
                let query = self.job.spec().query.as_ref();
                let query = query
                    .ok_or(contribution::ContributionError::QueryAsRound)
                    .map_err(training_failed)?;
                return contribution::query_vector(query, operation, sums, noise)
                    .map_err(training_failed);
            }
            JobInput::Rows(table) => {
                let lanes = contribution::analysis_vector(
                    (self.job.spec(), self.job.plan()),
                    operation,
                    &self.state,
                    table,
                    noise,
                    &mut rng,
                );
                MaskableVector::from(lanes.map_err(training_failed)?)
            }
            JobInput::Records { data, trainer, cache } => {
                // The padding below is based on the table's actual row count, because the declared record count is in
                // privacy units, each of which may have many rows.
                let spec = self.job.spec();
                let entry = self.job.manifest().roster.get(usize::from(self.own_index.0));
                let declared = entry.map_or(0, |entry| entry.declared_records);
                // If the round is padded to constant time, add up to `rounded_rows` rows to the trainer's cache.
                // `cached_rows` counts the leading rows that are cached, or all rows if the round is not padded or
                // there is no cache.
                let cached_rows = match contribution::padding::rounded_training_rows(
                    (spec, operation),
                    declared,
                    data,
                ) {
                    rounded_rows @ 1.. if setup.constant_time => cache
                        .advance(rounded_rows, (operation, &self.state), data, trainer.as_mut())
                        .map_err(training_failed)?,
                    _ => data.len(),
                };
                let training_rounds_before =
                    self.job.plan().schedule.training_rounds_in(running.round);
                let job = Some((&*self.job, usize::from(self.own_index.0)));
                let vector = contribution::compute_lanes(
                    AttemptContext {
                        custom_training: None,
                        operation,
                        training_rounds_before,
                        job,
                        cached_rows,
                        is_padded: setup.constant_time,
                    },
                    data,
                    trainer.as_mut(),
                    &self.state,
                    self.client_state.as_ref().map(ClientState::value),
                    noise,
                    &mut rng,
                )
                .map_err(training_failed)?;
                if setup.constant_time {
                    let scored = vector.rows.cached;
                    let padded = operation.padded_held_out_rows(spec, declared, scored);
                    let model = (&*self.state, self.client_state.as_ref().map(ClientState::value));
                    constant_time::score_padding(
                        padded - scored,
                        (operation, &self.job),
                        data,
                        trainer.as_mut(),
                        model,
                        &mut rng,
                    )
                    .map_err(training_failed)?;
                    let table = (data.as_ref(), cached_rows);
                    for padding_rows in contribution::padding::missing_rows(
                        (spec, operation),
                        declared,
                        table,
                        vector.rows,
                    ) {
                        let trainer = trainer.as_mut();
                        constant_time::compute_padding(
                            padding_rows,
                            operation,
                            data,
                            trainer,
                            &self.state,
                            &mut rng,
                        )
                        .map_err(training_failed)?;
                    }
                }
                data.check_storage().map_err(training_failed)?;
                vector
            }
        };
        running.client_state = vector.client_state;
        if let Some(seed) = round_seed {
            let lanes = Zeroizing::new(operation.pack(&vector.lanes));
            let (round, version) = (running.round, self.dataset_version.content.clone());
            let (digest, client_state) =
                (exact::vector_digest(&seed, &lanes), running.client_state.clone());
            running.vector_digest.clone_from(&digest);
            self.noise_pool.cache(CachedVector {
                seed,
                round,
                dataset_version: version,
                lanes,
                client_state,
                digest,
            });
        }
        if vector.non_finite > 0 {
            out.push(Output::SkippedGradients(vector.non_finite));
        }
        Ok(vector.lanes)
    }

    /// Durably charges the attempt before any of its vector is sent.
    fn charge(
        &mut self,
        now: &Now,
        setup: &EngineSetup,
        ledger: &mut BudgetLedger,
        seeds: &mut SampleSeeds,
        payload: Digest,
        out: &mut Vec<Output>,
    ) -> Result<Vec<NodeOutput>, AttemptFailure> {
        let (job_hash, dataset) = (self.hash_hex(), self.manifest().spec.dataset.clone());
        let Some(kind) = self.running.as_ref().map(RunningAttempt::kind) else {
            return Ok(Vec::new());
        };
        let table = self.table_of_charge();
        let Some(running) = &mut self.running else { return Ok(Vec::new()) };
        let planned = self.cost.as_ref().and_then(|cost| cost.releases.get(&kind));
        let cost = planned.map(|planned| &planned.curve);
        if running.operation.release().is_some() && cost.is_none() {
            let text = "a differentially private release has no planned privacy cost".to_owned();
            return Err(AttemptFailure(ReportCode::BudgetSpent, text));
        }
        let charge = ChargeEntry {
            job: job_hash.clone(),
            round: running.round,
            attempt: running.attempt,
            kind,
            params: running.params_hash.to_string(),
            ctx: running.protocol.ctx().to_string(),
            payload: payload.to_string(),
            vector: running.vector_digest.clone(),
            table,
            empty: running.attempt_kind == AttemptKind::Empty,
        };
        // Write a charge entry even in a round without a privacy cost, because the budget ledger also records uploads.
        let is_exact = !running.vector_digest.is_empty() && cost.is_none();
        let entry = ledger.charge(&dataset, charge, cost, &now.0, &setup.identity).map_err(|e| {
            let code = match e {
                BudgetError::AlreadyCharged { .. } if is_exact => {
                    let text = format!(
                        "{e}. Without noise a round is repeated only with the same vector: otherwise the two sums \
                         would reveal the change. If {dataset}, this software or the training device changed after \
                         the first upload, the round cannot be repeated here any more, and the job has to be \
                         submitted again"
                    );
                    return AttemptFailure(ReportCode::AttemptSpent, text);
                }
                BudgetError::AlreadyCharged { .. } => ReportCode::AttemptSpent,
                _ => ReportCode::BudgetSpent,
            };
            AttemptFailure(code, e.to_string())
        })?;
        running.charged = true;
        // An empty round is free and uses no sample.
        if running.attempt_kind != AttemptKind::Empty {
            seeds.spend(&self.job.hash());
        }
        if let (Some(client_state), Some(value)) =
            (&mut self.client_state, running.client_state.take())
        {
            client_state.propose(running.round, running.protocol.ctx(), value);
            let client_state = client_state.encode();
            out.push(Output::Persist(StateChange::ClientState {
                job: job_hash.clone(),
                client_state,
            }));
        }
        if let Some(vector) = running.uncharged_vector.take() {
            let (job, client_state) = (job_hash.clone(), vector.encode());
            out.push(Output::Persist(StateChange::ClientState { job, client_state }));
            self.charged_vector = Some(vector);
        }
        out.push(Output::Persist(StateChange::Ledger(entry)));
        let (rdp, epsilon_spent) =
            ledger.latest_cost_and_epsilon(&dataset, &job_hash).unwrap_or((0.0, None));
        out.push(Output::Audit(Event::Release {
            job: job_hash,
            round: running.round,
            attempt: running.attempt,
            operation: kind.name().to_owned(),
            dataset,
            rdp,
            epsilon_spent,
        }));
        Ok(running.protocol.release_upload()?)
    }

    /// Records that the running attempt's vector was sent completely.
    pub(in crate::engine) fn confirm_upload(
        &mut self,
        now: &Now,
        setup: &EngineSetup,
        ledger: &mut BudgetLedger,
        out: &mut Vec<Output>,
    ) {
        let Some(running) = &self.running else { return };
        match ledger.mark_sent(
            &self.hash_hex(),
            running.round_and_attempt(),
            &now.0,
            &setup.identity,
        ) {
            Ok(entry) => out.extend(entry.map(|entry| Output::Persist(StateChange::Ledger(entry)))),
            // Failing to mark the attempt as sent is harmless, because it is already charged.
            Err(error) => out.push(Output::Note(error.to_string())),
        }
    }

    /// Recomputes the state from the published sum and signs the new state's hash.
    fn apply_sum(
        &mut self,
        sum: Lanes,
        survivors: NodeSet,
    ) -> Result<Vec<NodeOutput>, AttemptFailure> {
        let Some(running) = &self.running else { return Ok(Vec::new()) };
        let indices = survivors.iter().map(|node| node.0.into());
        let summands = self.job.summands(running.attempt_kind, indices);
        let evaluation_sum = running.kind().is_evaluation().then(|| running.operation.pack(&sum));
        let next_state = self
            .job
            .apply_lanes(&self.state, sum, summands)
            .map_err(|e| AttemptFailure(ReportCode::StateMismatch, e.to_string()))?;
        if !next_state.is_finite() {
            let text =
                "the model's parameters are no longer finite; lower the learning rate".to_owned();
            return Err(AttemptFailure(ReportCode::NonFinite, text));
        }
        let hash = next_state.hash(&self.job.hash());
        let Some(running) = &mut self.running else { return Ok(Vec::new()) };
        running.provisional = Some((next_state, hash));
        running.survivors = Some(survivors);
        running.evaluation_sum = evaluation_sum.filter(|sum| sum.len() <= MAX_STATE_CHUNK_BYTES);
        Ok(running.protocol.acknowledge_result(hash)?)
    }

    /// Adopts and persists the provisional state once a quorum has certified it.
    fn commit_certified_state(
        &mut self,
        result_certificate: ResultQc,
        out: &mut Vec<Output>,
    ) -> Result<(), AttemptFailure> {
        let round_and_attempt = self.running.as_ref().map(RunningAttempt::round_and_attempt);
        let survivors = self.running.as_mut().and_then(|r| r.survivors.take());
        let evaluation_sum = self.running.as_mut().and_then(|r| r.evaluation_sum.take());
        let provisional = self.running.as_mut().and_then(|r| r.provisional.take());
        let Some((next_state, _)) =
            provisional.filter(|(_, hash)| *hash == result_certificate.state_hash)
        else {
            let text =
                "the certified state differs from the one that this node computed".to_owned();
            return Err(AttemptFailure(ReportCode::StateMismatch, text));
        };
        self.state = Arc::new(next_state);
        let state = EncodedState::Shared(self.state.clone());
        let certificate = result_certificate.encode();
        self.certificate = Some(result_certificate);
        self.running = None;
        let client_state = self.settle_client_state();
        let job = self.hash_hex();
        out.push(Output::Persist(StateChange::State { job, state, certificate, client_state }));
        if let Some(sum) = evaluation_sum {
            out.push(Output::Persist(StateChange::EvaluationSum { job: self.hash_hex(), sum }));
        }
        if let (Some((round, attempt)), Some(survivors)) = (round_and_attempt, survivors) {
            let survivors = survivors.iter().map(|node| self.agency_name(node)).collect();
            let job = self.hash_hex();
            out.push(Output::Audit(Event::RoundCertified { job, round, attempt, survivors }));
        }
        Ok(())
    }
}
