//! Replays a run from its evidence, verifying every round certificate, sum and model state.
//!
//! Only the manifest and the public keys that it lists are trusted; the user who verifies the run must compare the
//! manifest's hash with the one that the agencies approved. The replay starts from the initial state that the manifest
//! fixes, by a seed or by the hash of another job's certified state, and recomputes each state from the published sums,
//! as every node did. Only rounds that a restore of the aggregator has lost are not recomputed. Nor are the steps of
//! a simulation's strategy, whose results are read from the evidence.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::EvaluationPoint;
use tributary_job::plan::OperationPlan;
use tributary_job::query::Answer;
use tributary_job::{AttemptKind, AttemptPlan, Job, ModelState, Plan, Predecessor, StartError};
use tributary_model_files::tensor_file;
use tributary_secagg::{
    Digest, Evidence, Lanes, Limits, NodeIndex, NodeSet, Party, ResultQc, RoundView, VectorKind,
    context, vector_root,
};

use crate::error::EvidenceError;
use crate::files::{MANIFEST, RunDir, START};
use crate::lost_rounds;
use crate::record::{self, Accusation, CertifiedRound, JobLog};

/// The verified outcome of a run.
#[derive(Debug)]
pub struct Replay {
    /// The job.
    pub job: Job,
    /// The job log.
    pub job_log: JobLog,
    /// The state after the last certified round.
    pub state: ModelState,
    /// The published sum of each evaluation round, as packed integers (lanes), by round number.
    pub evaluations: BTreeMap<u32, Vec<u8>>,
    /// Warnings about the sums, such as columns without a measurable variance and counts that may have been clamped to
    /// the maximum that one agency can contribute.
    pub remarks: BTreeSet<String>,
}

impl Replay {
    /// Verifies a run.
    ///
    /// # Errors
    /// [`EvidenceError::Refused`] at the first failed check.
    pub fn verify(run: &RunDir) -> Result<Self, EvidenceError> {
        replay(run, |_, _| Ok(()))
    }

    /// Computes a query's answer from its certified sum in `run`, the folder that was replayed. Returns `None` for
    /// other jobs, and if no sum is certified yet.
    ///
    /// # Errors
    /// If the sum cannot be read.
    pub fn answer(&self, run: &RunDir) -> Result<Option<Answer>, EvidenceError> {
        let round = self
            .job_log
            .rounds
            .first()
            .filter(|_| self.job.spec().is_query() && !self.job.plan().is_analysis);
        let Some(CertifiedRound { entry, .. }) = round else { return Ok(None) };
        let answer = self.job.answer(&run.read_sum(entry.round)?, entry.summands());
        answer.map(Some).map_err(|error| EvidenceError::refused("the answer", error))
    }

    /// Returns a copy of the final state whose parameters are replaced by those of the exported model, which may come
    /// from an earlier round.
    #[must_use]
    pub fn released(&self) -> ModelState {
        ModelState { parameters: self.state.released_parameters().to_vec(), ..self.state.clone() }
    }

    /// The evaluation rounds, in order.
    #[must_use]
    pub fn evaluation_points(&self) -> Vec<EvaluationPoint> {
        self.job.evaluation_points_in_rows(&self.state, self.sums())
    }

    /// Returns each evaluation round's number and published sum.
    pub fn sums(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.evaluations.iter().map(|(round, sum)| (*round, &sum[..]))
    }
}

/// Verifies a run and hands every state, the initial one included, to `visit` in order.
///
/// # Errors
/// [`EvidenceError::Refused`] at the first failed check; or any error from `visit`.
pub fn replay<E: From<EvidenceError>>(
    run: &RunDir,
    visit: impl FnMut(&Plan, &ModelState) -> Result<(), E>,
) -> Result<Replay, E> {
    replay_with(run, StateHashes::EveryRound, visit)
}

/// Selects the state hashes that a replay compares with the job log, for a simulation without certificates. Certified
/// rounds are always checked in full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateHashes {
    /// The hash after every round.
    EveryRound,
    /// Only the hash after the last round, for a process that has just written the evidence itself. That still shows
    /// that the sums on disk lead to the model, and is faster, because hashing dominates the replay of boosted trees.
    Last,
}

/// As [`replay`], with a choice of the state hashes that are compared.
///
/// # Errors
/// As [`replay`].
pub fn replay_with<E: From<EvidenceError>>(
    run: &RunDir,
    hashes: StateHashes,
    mut visit: impl FnMut(&Plan, &ModelState) -> Result<(), E>,
) -> Result<Replay, E> {
    let job = Job::from_canonical(run.read_manifest()?.trim_end())
        .map_err(|e| EvidenceError::refused(MANIFEST, e))?;
    let job = with_tensors(run, job)?;
    let (plan, key) = (job.plan(), &job.roster().aggregator);
    let job_log = record::read(&run.job_log_path(), job.text(), &key.0)?;
    if job_log.unmasked && !job.manifest().is_simulated() {
        let problem = "says that nothing was masked or certified, but the job is not a simulation";
        return Err(EvidenceError::refused("job log", problem).into());
    }
    let mut state = first_state(run, &job, !job_log.rounds.is_empty())?;
    let is_evaluation =
        |round: u32| plan.operation(round).is_some_and(|planned| planned.operation.is_evaluation());
    let (mut previous, mut evaluations) =
        (Digest::ZERO, plan.sums_in_state(&state, 0..plan.first_round));
    evaluations.retain(|round, _| is_evaluation(*round));
    let mut remarks = BTreeSet::new();
    visit(plan, &state)?;
    let indices = job.manifest().roster.iter().map(|entry| entry.agency.as_str()).zip(0..);
    let indices: BTreeMap<&str, u16> = indices.collect();
    let mut rounds = (1..).zip(&job_log.rounds).peekable();
    let mut recoveries = job_log.recoveries.iter().peekable();
    loop {
        let next_round = rounds.peek().map(|(_, round)| round.entry.round);
        if let Some(entry) =
            recoveries.next_if(|lost| next_round.is_none_or(|r| lost.first_round < r))
        {
            let mut recovered = lost_rounds::verify(run, &job, &state, entry)?;
            recovered.sums.retain(|round, _| is_evaluation(*round));
            evaluations.append(&mut recovered.sums);
            (state, previous) = (recovered.state, recovered.certificate.digest());
            visit(plan, &state)?;
            continue;
        }
        let Some((number, round)) = rounds.next() else { break };
        let step = RoundReplay { run, job: &job, indices: &indices, state: &state, round };
        let round_error = |problem: String| {
            EvidenceError::refused(format!("round {}", round.entry.round), problem)
        };
        let certified = if job_log.unmasked {
            None
        } else {
            Some(step.verify_certificate(previous).map_err(round_error)?)
        };
        let sum = run.read_sum(round.entry.round)?;
        let next = match &certified {
            Some(certificate) => step.apply_certified(certificate, &sum),
            None => step.apply_uncertified(
                &sum,
                hashes == StateHashes::EveryRound || number == job_log.rounds.len(),
            ),
        };
        let next = next.map_err(round_error)?;
        previous = certified.map_or(Digest::ZERO, |certificate| certificate.digest());
        let operation = step.operation().map_err(round_error)?;
        // Training sums are large, and are needed only to compute the state.
        if !operation.operation.is_training()
            && let Some(lanes) = operation.unpack(&sum)
        {
            remarks.extend(operation.remarks(job.spec(), &lanes, round.entry.summands()));
        }
        if operation.operation.is_evaluation() {
            evaluations.insert(round.entry.round, sum);
        }
        state = next;
        visit(plan, &state)?;
    }
    check_end(plan, &job_log, &state)?;
    if job_log.empty_rounds() > job.plan().max_total_empty_rounds() {
        let problem = "shows more empty rounds than the plan allows";
        return Err(EvidenceError::refused("job log", problem).into());
    }
    remarks.extend(job_log.remark_on_empty_rounds(plan));
    remarks.extend(job_log.remark_on_lost_rounds());
    for accusation in &job_log.accusations {
        check_accusation(&job, accusation).map_err(|problem| {
            let what = format!("the evidence against {}", accusation.agency);
            EvidenceError::refused(what, problem)
        })?;
    }
    Ok(Replay { job, job_log, state, evaluations, remarks })
}

/// Makes a job start from the tensor file in its evidence, unless it starts from another job's model.
fn with_tensors(run: &RunDir, job: Job) -> Result<Job, EvidenceError> {
    if job.spec().model.tensor_file().is_none() || job.manifest().start.is_some() {
        return Ok(job);
    }
    tensor_file::attach(job, Some(&run.read_tensors()?))
        .map_err(|error| EvidenceError::refused(tensor_file::FILE, error))
}

/// Returns the state before the first round. If the job continues an earlier job, the state contains the earlier job's
/// verified model.
fn first_state(run: &RunDir, job: &Job, has_rounds: bool) -> Result<ModelState, EvidenceError> {
    let refuse = |error: StartError| EvidenceError::refused(START, error);
    let start = match &job.manifest().start {
        None => None,
        Some(_) if job.simulates_later_stage() => {
            Some(job.read_simulated_start(&run.read_start_parameters()?).map_err(refuse)?)
        }
        Some(_) => {
            let files = run.read_start()?;
            let predecessor_manifest = files.manifest.trim_ascii_end();
            let predecessor =
                Predecessor::verify(job.manifest(), predecessor_manifest, &files.certificate)
                    .map_err(refuse)?;
            let mut model = predecessor.model(&files.state).map_err(refuse)?;
            if job.spec().compared_with.is_some() {
                // The agencies have verified that model, and the certificate of each round covers it.
                let state = if has_rounds {
                    run.read_compared_state()?
                } else {
                    vec![0; job.state_bytes().0]
                };
                let parts = job.plan().split_compared(&state);
                (_, model.compared) =
                    parts.map_err(|error| EvidenceError::refused(START, error))?;
            }
            Some(model)
        }
    };
    job.first_state(start).map_err(refuse)
}

/// One certified round with the state that precedes it.
struct RoundReplay<'a> {
    run: &'a RunDir,
    job: &'a Job,
    /// Each agency's index in the roster.
    indices: &'a BTreeMap<&'a str, u16>,
    state: &'a ModelState,
    round: &'a CertifiedRound,
}

impl RoundReplay<'_> {
    /// Verifies the round's certificate: a quorum of the roster signed exactly the values in the job log entry, in the
    /// context that follows from plan, state, keys and cohort. `previous` is the digest of the previous round's
    /// certificate, or zero for the first round.
    fn verify_certificate(&self, previous: Digest) -> Result<ResultQc, String> {
        let entry = &self.round.entry;
        let operation = self.operation()?;
        let bytes = hex::decode(&entry.certificate).map_err(|e| format!("certificate: {e}"))?;
        let certificate = ResultQc::decode_verified(&bytes, self.job.roster());
        let certificate = certificate.map_err(|e| format!("certificate: {e}"))?;
        let (cohort, survivors) = self.members()?;
        if certificate.survivors != survivors {
            return Err("the job log and the certificate list different survivors".into());
        }
        let transcript = Digest::from_hex(&self.round.transcript).map_err(|e| e.to_string())?;
        let view = RoundView {
            round: entry.round,
            attempt: entry.attempt,
            operation: operation.operation.code(),
            vector_len: operation.vector_len,
            lane_bits: operation.lanes(),
            state_hash: self.state.hash(&self.job.hash()),
            params_hash: self.attempt()?.params_hash,
            previous,
        };
        if certificate.context != context(self.job.roster(), &transcript, &view, &cohort) {
            return Err(
                "the certificate's context does not follow from plan, state and cohort".into()
            );
        }
        for (what, stated, certified) in [
            ("context", &entry.ctx, certificate.context),
            ("root hash of the sum", &entry.sum_root, certificate.sum_root),
            ("state hash", &entry.state_hash, certificate.state_hash),
        ] {
            if *stated != certified.to_string() {
                return Err(format!("the job log's {what} is not the certified one"));
            }
        }
        Ok(certificate)
    }

    /// Validates and returns the round's cohort and survivors.
    fn members(&self) -> Result<(NodeSet, NodeSet), String> {
        let entry = &self.round.entry;
        let cohort = self.node_set("cohort", &entry.cohort)?;
        let survivors = self.node_set("survivors", &entry.survivors)?;
        if !survivors.is_subset(&cohort)
            || self.node_set("dropped", &entry.dropped)? != cohort.difference(&survivors)
        {
            return Err("the cohort, survivors and dropouts are inconsistent".into());
        }
        if entry.attempt_kind == AttemptKind::WholeCohort && survivors != cohort {
            return Err(
                "the noise was calibrated for the whole cohort, but an agency dropped out".into()
            );
        }
        let plan = self.job.plan();
        if !plan.allows(self.operation()?, entry.attempt_kind, cohort.len()) {
            return Err("the plan does not allow this kind of attempt".into());
        }
        Ok((cohort, survivors))
    }

    /// Applies a round's sum, and checks that both the sum and the resulting state match the certificate.
    fn apply_certified(&self, certificate: &ResultQc, sum: &[u8]) -> Result<ModelState, String> {
        let operation = self.operation()?;
        let lanes = self.lanes(sum)?;
        if vector_root(VectorKind::Sum, &certificate.context, operation.lanes(), &lanes)
            != certificate.sum_root
        {
            return Err("the sum is not the one that the agencies certified".into());
        }
        let next = self.apply_lanes(&lanes)?;
        if next.hash(&self.job.hash()) != certificate.state_hash {
            return Err("the sum leads to a state other than the certified one".into());
        }
        Ok(next)
    }

    /// Applies an uncertified simulation round. With `checks_hash`, the result must match the logged state hash.
    fn apply_uncertified(&self, sum: &[u8], checks_hash: bool) -> Result<ModelState, String> {
        if !self.round.entry.certificate.is_empty() {
            return Err("has a certificate, but unmasked simulations produce none".into());
        }
        self.members()?;
        let next = self.apply_lanes(&self.lanes(sum)?)?;
        if checks_hash && next.hash(&self.job.hash()).to_string() != self.round.entry.state_hash {
            return Err("the sum leads to a state other than the one in the job log".into());
        }
        Ok(next)
    }

    fn lanes(&self, sum: &[u8]) -> Result<Lanes, String> {
        let operation = self.operation()?;
        operation.unpack(sum).ok_or_else(|| {
            let (length, bits) = (operation.vector_len, operation.lane_bits());
            format!("the sum's {} bytes are not {length} lanes of {bits} bits", sum.len())
        })
    }

    fn apply_lanes(&self, lanes: &Lanes) -> Result<ModelState, String> {
        let sum = self.operation()?.from_lanes(lanes);
        let (entry, (_, survivors)) = (&self.round.entry, self.members()?);
        let summands =
            self.job.summands(entry.attempt_kind, survivors.iter().map(|node| node.0.into()));
        let strategy = self.job.spec().training.strategy.as_ref();
        if !strategy.is_some_and(|strategy| strategy.server_step) {
            return self.job.apply(self.state, &sum, summands).map_err(|e| e.to_string());
        }
        let applied = self.job.apply_without_step(self.state, &sum, summands);
        let (mut next, gradient) = applied.map_err(|e| e.to_string())?;
        if gradient.is_some() {
            next.parameters = self.run.read_step(entry.round).map_err(|e| e.to_string())?;
            if next.parameters.len() != self.state.parameters.len() {
                return Err("the stored model does not have the job's number of parameters".into());
            }
        }
        Ok(next)
    }

    /// Returns the plan of the logged attempt, or an error if the job's plan does not allow it.
    fn attempt(&self) -> Result<AttemptPlan, String> {
        let entry = &self.round.entry;
        let attempt =
            self.job.plan().attempt(self.operation()?, entry.attempt_kind, entry.cohort.len());
        attempt.map_err(|e| e.to_string())
    }

    fn operation(&self) -> Result<&OperationPlan, String> {
        let (found, expected) = (self.round.entry.round, self.state.completed);
        if found != expected {
            return Err(format!("appears where round {expected} is expected"));
        }
        let plan = self.job.plan();
        if plan.stops_early(self.state) {
            return Err("early stopping had already ended the job".into());
        }
        if plan.is_ended_by_fairness_verdict(self.state) {
            return Err("the fairness verdict had already ended the job".into());
        }
        let operation = plan.operation(self.round.entry.round);
        operation.ok_or_else(|| format!("the plan has only {} rounds", plan.rounds))
    }

    fn node_set(&self, what: &str, names: &[String]) -> Result<NodeSet, String> {
        let mut set = NodeSet::new(self.job.roster().size());
        for name in names {
            let index = self.indices.get(name.as_str()).copied();
            let index = index.ok_or_else(|| format!("{what}: {name} is not in the roster"))?;
            if !set.insert(NodeIndex(index)) {
                return Err(format!("{what}: {name} is named twice"));
            }
        }
        Ok(set)
    }
}

/// Checks, using only the roster's keys, that the signed messages in the accusation prove a protocol violation by the
/// accused agency.
fn check_accusation(job: &Job, accusation: &Accusation) -> Result<(), String> {
    let bytes = hex::decode(&accusation.evidence).map_err(|e| e.to_string())?;
    let limits = Limits::for_members(job.roster().size());
    let evidence = Evidence::decode(&bytes, &limits).map_err(|e| e.to_string())?;
    let (party, violation) = evidence.verify(job.roster()).map_err(|e| e.to_string())?;
    let index = job.manifest().index_of(&accusation.agency);
    if index.map(|index| Party::Node(NodeIndex(index))) != Some(party) {
        return Err(format!("it implicates another party: {party} {violation}"));
    }
    Ok(())
}

/// Checks that the job log's end entry, if there is one, agrees with the certified rounds and the final state.
fn check_end(plan: &Plan, job_log: &JobLog, state: &ModelState) -> Result<(), EvidenceError> {
    let certified = plan.first_round + job_log.certified_rounds() as u32;
    let refuse = |problem: String| Err(EvidenceError::refused("job log", problem));
    match &job_log.end {
        Some(end) if end.rounds != certified => refuse(format!(
            "its last entry reports {} rounds, but {certified} are certified",
            end.rounds
        )),
        Some(end) if end.complete != plan.next(state).is_none() => {
            let claim = if end.complete { "is complete" } else { "was not completed" };
            refuse(format!(
                "its last entry says that the job {claim}, which contradicts the certified sums of its {certified} \
                 rounds"
            ))
        }
        _ => Ok(()),
    }
}
