//! The federation without secure aggregation, which adds the agencies' vectors directly.
//!
//! Masks cancel in a sum, so the decoded sums and the model are bit-identical to those of the full protocol. A stored sum
//! can differ if each value takes two lanes, because this federation splits the total and not each agency's value.
//!
//! A round takes only the time in which the agencies compute their vectors. Each thread handles one agency at a time, so
//! memory for vectors grows only with the thread count.

mod agency;
mod faults;
mod job_log;
mod strategy;
mod workers;

use std::ops::ControlFlow;
use std::time::Instant;

use tributary_coordinator::attempts::{AttemptPolicy, NextAttempt};
use tributary_coordinator::record::{AbortEntry, RoundEntry};
use tributary_engine::engine::AgencyModel;
use tributary_engine::engine::unmasked::UnmaskedJob;
use tributary_job::{AttemptKind, AttemptPlan, ModelState, OperationPlan, Plan};
use tributary_secagg::{Digest, Identity};

use super::caller::{Callbacks, Caller};
use super::saved::{RunSnapshot, SavedRounds};
use super::{Outcome, Setup, identity, manifest, plan_job};
use crate::error::SimulationError;
use crate::evidence::Evidence;
use crate::python::link::Link;
use agency::Agency;
use faults::Faults;
use job_log::JobLog;
use workers::{Task, Workers};

/// The name by which filters in `SIMULATE_LOG` select this module. The name differs from the module path.
const LOG_TARGET: &str = "tributary_simulations::federation::unmasked";

/// Runs the whole job. `on_status` receives progress messages until the first round ends.
///
/// # Errors
/// If the job stops before its last round, or an agency cannot read its table or compute.
pub fn run(
    setup: &Setup<'_>,
    (saved, caller): (&mut SavedRounds, &Caller),
    on_round: &mut dyn FnMut(&RoundEntry),
    on_status: &mut dyn FnMut(&str),
    on_state: &mut dyn FnMut(&Plan, &ModelState),
) -> Result<Outcome, SimulationError> {
    let mut federation = Federation::new(setup, on_status)?;
    if !federation.replay_saved(saved) {
        saved.discard();
        federation = Federation::new(setup, on_status)?;
    }
    let plan = federation.job.job().plan();
    let mut callbacks = caller.has_callbacks.then(|| Callbacks::new(setup, plan)).transpose()?;
    federation.link = caller.connect(setup, plan)?;
    on_state(federation.job.job().plan(), &federation.state);
    while let Some(operation) = federation.next_operation() {
        let entry = federation.run_attempt(&operation, None, on_status)?;
        entry.iter().for_each(&mut *on_round);
        on_state(federation.job.job().plan(), &federation.state);
        federation.save_if_due(saved, false)?;
        if let (Some(entry), Some(callbacks), Some(link)) =
            (&entry, &mut callbacks, &federation.link)
            && callbacks.report(link, federation.job.job(), (entry, &federation.state))?
                == ControlFlow::Break(())
        {
            break;
        }
    }
    federation.save_if_due(saved, true)?;
    federation.end()
}

struct Federation<'a> {
    setup: &'a Setup<'a>,
    job: UnmaskedJob,
    agencies: Vec<Agency>,
    workers: Workers,
    /// The connection to the Python caller, if the run has a strategy or callbacks.
    link: Option<Link>,
    faults: Faults,
    state: ModelState,
    state_hash: Digest,
    /// Number of aborted attempts in the current round.
    attempts: u16,
    attempt_policy: AttemptPolicy,
    job_log: JobLog,
    evidence: Evidence,
    round_millis: Vec<f64>,
    last_round_end: Instant,
}

impl<'a> Federation<'a> {
    fn new(setup: &'a Setup<'a>, on_status: &mut dyn FnMut(&str)) -> Result<Self, SimulationError> {
        let aggregator = identity(setup.seed, "aggregator")?;
        let names = &setup.job.agencies;
        let keys = names.iter().map(|name| identity(setup.seed, name));
        let keys = keys.collect::<Result<Vec<_>, SimulationError>>()?;
        let public_keys: Vec<_> = keys.iter().map(Identity::verifying_key).collect();
        let (job, tensors) = plan_job(manifest(setup, &aggregator, &public_keys)?)?;
        let workers = Workers::new(setup)?;
        let data = workers::load_tables(setup, on_status)?;
        let start = setup.conditions.start.as_ref().map(|release| release.model.clone());
        let encoded_start = start.as_ref().map(tributary_job::StartModel::encode);
        let state = job.first_state(start).map_err(|e| federation_error(&e))?;
        let (hash, text) = (state.hash(&job.hash()), job.text().to_owned());
        let job = UnmaskedJob::new(job).map_err(|e| federation_error(&e))?;
        let first_operation = job.job().plan().next(&state);
        let initial_client_state = job.initial_client_state();
        let agencies = names.iter().zip(keys).zip(data).map(|((name, identity), data)| {
            let mut agency = Agency::new(name, identity, data, initial_client_state.clone());
            agency.accept(first_operation);
            agency
        });
        Ok(Self {
            agencies: agencies.collect(),
            workers,
            link: None,
            faults: Faults::new(&setup.conditions.faults, names),
            job_log: JobLog::begin(job.job(), aggregator)?,
            evidence: Evidence {
                manifest: text,
                start: encoded_start,
                tensors,
                ..Evidence::default()
            },
            setup,
            job,
            state,
            state_hash: hash,
            attempts: 0,
            attempt_policy: AttemptPolicy::default(),
            round_millis: Vec::new(),
            last_round_end: Instant::now(),
        })
    }

    /// Returns the plan of the next round, or `None` once the job is over.
    fn next_operation(&self) -> Option<OperationPlan> {
        self.job.job().plan().next(&self.state).cloned()
    }

    /// Replays the saved rounds without recomputing their sums. Returns false if they belong to another run, in which
    /// case this federation must be discarded.
    fn replay_saved(&mut self, saved: &mut SavedRounds) -> bool {
        while let Some((millis, sum)) = saved.round(self.state.completed) {
            let Some(operation) = self.next_operation() else { return false };
            let Some(sum) = operation.unpack(sum) else { return false };
            let sum = operation.from_lanes(&sum);
            let round = self.state.completed as usize;
            let done = self.run_attempt(&operation, Some(&sum), &mut |_| {});
            if done.is_err() || !saved.matches_log(&self.job_log.lines) {
                return false;
            }
            // An aborted attempt records no duration.
            self.round_millis.truncate(self.state.completed as usize);
            if let Some(replayed) = self.round_millis.get_mut(round) {
                *replayed = *millis;
            }
        }
        for (agency, agency_state) in self.agencies.iter_mut().zip(saved.resume()) {
            agency.client_state = agency_state;
        }
        true
    }

    /// Saves the completed rounds if a save is due.
    fn save_if_due(
        &self,
        saved: &mut SavedRounds,
        is_last_round: bool,
    ) -> Result<(), SimulationError> {
        // Do not save after an aborted attempt: it has no sum, so a resumed run can repeat it without computing any
        // vector.
        if self.attempts > 0 || !saved.is_due(is_last_round) {
            return Ok(());
        }
        saved.save(&RunSnapshot {
            record: &self.job_log.lines,
            sums: &self.evidence.sums,
            millis: &self.round_millis,
            client_states: self
                .agencies
                .iter()
                .map(|agency| agency.client_state.as_deref())
                .collect(),
        })
    }

    /// Runs one attempt of the next round, or waits for crashed agencies. `saved_sum`, if given, is this round's sum as
    /// an interrupted run saved it, and is used instead of computing the sum. Returns the round's entry in the job
    /// log, if the attempt has completed the round.
    fn run_attempt(
        &mut self,
        planned: &OperationPlan,
        saved_sum: Option<&[i64]>,
        on_status: &mut dyn FnMut(&str),
    ) -> Result<Option<RoundEntry>, SimulationError> {
        let (round, seed, conditions) =
            (self.state.completed, self.setup.seed, self.setup.conditions);
        for i in self.faults.restarting_agencies(round) {
            self.agencies[i].restart(planned);
        }
        let crashed = self.faults.crashed();
        let participation = conditions.participation.in_round(self.setup.job, planned.operation);
        let cohort = participation.cohort(self.agencies.len(), &crashed, round, seed);
        if cohort.len() < self.min_survivors() {
            return self.faults.wait(round).map(|()| None).map_err(|text| federation_error(&text));
        }
        let attempt = self.choose_attempt(planned, cohort.len())?;
        let (kind, operation) = (attempt.kind, &attempt.operation);
        cohort.iter().for_each(|i| self.agencies[*i].commit(&attempt));
        // A scheduled crash happens before the aggregator permits uploads. A random dropout happens afterwards, when
        // the other agencies' privacy budgets have already been charged.
        let crashing = self.faults.crashing_agencies(round, &cohort);
        for i in &crashing {
            tracing::info!(target: LOG_TARGET, agency = %self.agencies[*i].name, round, "node crashes");
            self.agencies[*i].crash();
        }
        let needed = self.min_survivors().max(operation.min_survivors().into());
        let upload_granted = cohort.len().saturating_sub(crashing.len()) >= needed;
        let mut dropouts = [participation.dropouts(&cohort, round, seed), crashing].concat();
        dropouts.sort_unstable();
        let survivors = without(&cohort, &dropouts);
        if survivors.len() < needed {
            // In the full protocol the survivors would already have computed their vectors. Consume the same random
            // seeds, and presample new noise, so that later rounds match those of the full protocol.
            for i in survivors.iter().filter(|_| kind != AttemptKind::Empty) {
                self.agencies[*i].take_draws(operation);
                self.agencies[*i].prepare_noise(Some(planned));
            }
            return self.abort_attempt((kind, upload_granted), (&cohort, &dropouts)).map(|()| None);
        }
        if kind == AttemptKind::Empty {
            let zeros = vec![0; operation.value_count()];
            return self.certify(&attempt, (&cohort, &survivors), &zeros).map(Some);
        }
        let is_training = operation.operation.is_training();
        // A strategy's `aggregate` needs each agency's own vector, so every survivor is a group of its own.
        let aggregates = is_training && self.has_method(|strategy| strategy.aggregate);
        let groups = if is_training { conditions.groups() } else { 1 };
        let groups = if aggregates { survivors.len() } else { groups };
        let task = |(position, i): (usize, &usize)| {
            let draws = self.agencies[*i].take_draws(operation);
            let group = if is_training { conditions.group(&cohort, *i, round, seed) } else { 0 };
            let group = if aggregates { position } else { group };
            Task { agency: *i, group, draws }
        };
        // The tasks are listed in roster order, which makes the result independent of the thread count.
        let tasks: Vec<Task> = survivors.iter().enumerate().map(task).collect();
        if let Some(sum) = saved_sum {
            return self.certify(&attempt, (&cohort, &survivors), sum).map(Some);
        }
        let is_first_round = self.round_millis.is_empty();
        let mut on_progress = |count: usize| {
            if is_first_round {
                on_status(&format!(
                    "agencies are computing the first round: {count} of {}",
                    tasks.len()
                ));
            }
        };
        let inputs = workers::AttemptInputs {
            job: &self.job,
            state: &self.state,
            hash: &self.state_hash,
            operation,
            setup: self.setup,
            agencies: &self.agencies,
            training_link: self.link.as_ref().filter(|_| self.has_method(|own| own.train)),
        };
        let (sums, client_state_updates) =
            self.workers.aggregate(&inputs, groups, &tasks, &mut on_progress)?;
        let mut group_sizes = vec![0; groups];
        tasks.iter().for_each(|task| group_sizes[task.group] += 1);
        let sum = match self.link.as_ref().filter(|_| aggregates) {
            Some(link) => {
                let counts = Vec::from_iter(survivors.iter().map(|i| self.setup.declared[*i]));
                link.aggregate((self.training_round(), operation), sums, &counts)?
            }
            None => conditions.combine(sums, &group_sizes),
        };
        for (agency, value) in client_state_updates {
            self.agencies[agency].client_state = Some(value);
        }
        self.certify(&attempt, (&cohort, &survivors), &sum).map(Some)
    }

    /// Returns the plan of the attempt that a real aggregator would start next.
    fn choose_attempt(
        &mut self,
        operation: &OperationPlan,
        cohort: usize,
    ) -> Result<AttemptPlan, SimulationError> {
        let job = self.job.job();
        let repeated = self.job_log.attempts().saturating_sub(self.state.completed);
        let next = NextAttempt { operation, number: self.attempts, cohort_size: cohort, repeated };
        self.attempt_policy.begin(job, next).map_err(|e| federation_error(&e))
    }

    /// Completes a round: computes the next state and records the evidence.
    fn certify(
        &mut self,
        AttemptPlan { kind, operation, .. }: &AttemptPlan,
        (cohort, survivors): (&[usize], &[usize]),
        sum: &[i64],
    ) -> Result<RoundEntry, SimulationError> {
        let summands = self.job.job().summands(*kind, survivors.iter().copied());
        let lanes = operation.to_lanes(sum);
        // The narrow lanes of compact encoding may wrap around under an attack, as they would at real nodes.
        let wrapped = operation.step().map(|_| operation.from_lanes(&lanes));
        let next = self.apply_sum(wrapped.as_deref().unwrap_or(sum), summands)?;
        if !next.is_finite() {
            let round = self.state.completed;
            let text = format!(
                "round {round}: the model's parameters became NaN or infinite; lower the learning rate"
            );
            return Err(SimulationError::Federation(text));
        }
        let sum = operation.pack(&lanes);
        self.state_hash = next.hash(&self.job.job().hash());
        let names =
            |indices: &[usize]| indices.iter().map(|i| self.agencies[*i].name.clone()).collect();
        let dropped = without(cohort, survivors);
        let entry = RoundEntry {
            round: self.state.completed,
            attempt: self.attempts,
            attempt_kind: *kind,
            operation: operation.operation.name().to_owned(),
            cohort: names(cohort),
            survivors: names(survivors),
            dropped: names(&dropped),
            ctx: String::new(),
            sum_root: String::new(),
            state_hash: self.state_hash.to_string(),
            certificate: String::new(),
            bytes_up: (sum.len() * survivors.len()) as u64,
            millis: 0,
            late: Vec::new(),
            gone: Vec::new(),
        };
        self.job_log.append_round(&entry)?;
        self.evidence.sums.insert(entry.round, sum);
        self.state = next;
        self.attempts = 0;
        self.attempt_policy.record_certified(&entry);
        let next = self.next_operation();
        let up = |agency: &&mut Agency| agency.is_up();
        self.agencies.iter_mut().filter(up).for_each(|agency| agency.prepare_noise(next.as_ref()));
        self.round_millis.push(self.last_round_end.elapsed().as_secs_f64() * 1000.0);
        self.last_round_end = Instant::now();
        Ok(entry)
    }

    /// Aborts an attempt with too few survivors. `upload_granted` is whether the aggregator had permitted uploads,
    /// after which the attempt is charged to the privacy budgets.
    fn abort_attempt(
        &mut self,
        (kind, upload_granted): (AttemptKind, bool),
        (cohort, dropouts): (&[usize], &[usize]),
    ) -> Result<(), SimulationError> {
        let names =
            |indices: &[usize]| indices.iter().map(|i| self.agencies[*i].name.clone()).collect();
        let round = self.state.completed;
        self.job_log.append_abort(&AbortEntry {
            round,
            attempt: self.attempts,
            cohort: names(cohort),
            late: Vec::new(),
            gone: names(dropouts),
            reason: "too few agencies were left".to_owned(),
            unpaid: kind == AttemptKind::Empty || !upload_granted,
        })?;
        self.attempt_policy.record_abort(kind, upload_granted);
        self.attempts += 1;
        if self.attempts < self.job.job().plan().max_attempts {
            return Ok(());
        }
        Err(SimulationError::Federation(format!("round {round} failed {} times", self.attempts)))
    }

    /// Returns the minimum number of agencies in a sum. Without noise, a real federation waits for all agencies, but a
    /// simulation with partial participation accepts any number.
    fn min_survivors(&self) -> usize {
        let plan = self.job.job().plan();
        let allows_any_count =
            plan.privacy.is_none() && !self.setup.conditions.participation.is_full();
        if allows_any_count { 1 } else { usize::from(plan.thresholds.u_min) }
    }

    fn end(mut self) -> Result<Outcome, SimulationError> {
        let job = self.job.job();
        let plan = job.plan();
        // These reasons go into the signed job log, so their wording is fixed. The second means that the fairness
        // verdict made the attribution rounds unnecessary, and the third means early stopping.
        let is_complete = plan.next(&self.state).is_none();
        let reason = if !is_complete {
            "a callback stopped the run"
        } else if plan.is_ended_by_fairness_verdict(&self.state) {
            "the verdict on fairness left no gap to explain"
        } else if plan.stops_early(&self.state) {
            "the evaluations ended the job early"
        } else {
            "all rounds are done"
        };
        let charged_attempts = self.job_log.end(self.state.completed, is_complete, reason)?;
        tracing::debug!(target: LOG_TARGET, attempts = charged_attempts, "the job is over");
        if job.plan().personal.is_some() {
            for agency in &self.agencies {
                let Some(agency_state) = &agency.client_state else { continue };
                let model = AgencyModel::from_simulation(job, &self.state, agency_state);
                let model = model.and_then(|model| model.encode(&agency.name, None));
                let model = model.map_err(|e| federation_error(&e))?;
                self.evidence.models.insert(agency.name.clone(), model);
            }
        }
        let strategy_scores = self.evaluate_at_agencies()?;
        self.evidence.record = self.job_log.lines;
        Ok(Outcome {
            strategy_scores,
            evidence: self.evidence,
            round_millis: self.round_millis,
            skipped_gradients: self.workers.skipped_gradients(),
            oversized_updates: self.workers.oversized_updates(),
        })
    }
}

/// Returns the members of `all` that are not in `sorted_excluded`. Uses binary search, because both lists may have many
/// thousands of entries.
fn without(all: &[usize], sorted_excluded: &[usize]) -> Vec<usize> {
    all.iter().copied().filter(|i| sorted_excluded.binary_search(i).is_err()).collect()
}

fn federation_error(problem: &dyn std::fmt::Display) -> SimulationError {
    SimulationError::Federation(problem.to_string())
}
