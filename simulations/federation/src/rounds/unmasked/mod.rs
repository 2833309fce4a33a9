//! The federation without secure aggregation, which adds the agencies' vectors directly.
//!
//! Masks cancel in a sum, so the sums and the model are bit-identical to those of the full protocol. The only cost is
//! the agencies' computation. Each thread handles one agency at a time, so memory for vectors grows only with the
//! thread count.

mod agency;
mod faults;
mod job_log;
mod workers;

use std::time::Instant;

use tributary_coordinator::attempts::{AttemptPolicy, NextAttempt};
use tributary_coordinator::record::{AbortEntry, RoundEntry};
use tributary_engine::engine::AgencyModel;
use tributary_engine::engine::unmasked::UnmaskedJob;
use tributary_job::{AttemptKind, AttemptPlan, Job, ModelState, OperationPlan, Plan, Summands};
use tributary_secagg::{Digest, Identity};

use super::saved::{RunSnapshot, SavedRounds};
use super::{Outcome, Setup, identity, manifest};
use crate::error::SimulationError;
use crate::evidence::Evidence;
use agency::Agency;
use faults::Faults;
use job_log::JobLog;
use workers::{Task, Workers};

/// The name by which filters in `SIMULATE_LOG` select this module. It does not follow the module path.
const LOG_TARGET: &str = "tributary_simulations::federation::unmasked";

/// Runs the whole job. `on_status` receives progress messages until the first round ends.
///
/// # Errors
/// If the job stops before its last round, or an agency cannot read its table or compute.
pub fn run(
    setup: &Setup<'_>,
    kept: &mut SavedRounds,
    observe: &mut dyn FnMut(&RoundEntry),
    on_status: &mut dyn FnMut(&str),
    on_state: &mut dyn FnMut(&Plan, &ModelState),
) -> Result<Outcome, SimulationError> {
    let mut federation = Federation::new(setup, on_status)?;
    if !federation.replay_saved(kept) {
        kept.discard();
        federation = Federation::new(setup, on_status)?;
    }
    on_state(federation.job.job().plan(), &federation.state);
    while let Some(operation) = federation.next() {
        federation.attempt(&operation, None, observe, on_status)?;
        on_state(federation.job.job().plan(), &federation.state);
        federation.save_if_due(kept, false)?;
    }
    federation.save_if_due(kept, true)?;
    federation.end()
}

struct Federation<'a> {
    setup: &'a Setup<'a>,
    job: UnmaskedJob,
    agencies: Vec<Agency>,
    workers: Workers,
    faults: Faults,
    state: ModelState,
    hash: Digest,
    /// Attempts of the present round so far.
    attempts: u16,
    attempt_policy: AttemptPolicy,
    record: JobLog,
    evidence: Evidence,
    round_millis: Vec<f64>,
    last_round: Instant,
}

impl<'a> Federation<'a> {
    fn new(setup: &'a Setup<'a>, on_status: &mut dyn FnMut(&str)) -> Result<Self, SimulationError> {
        let aggregator = identity(setup.seed, "aggregator")?;
        let names = &setup.job.agencies;
        let keys = names.iter().map(|name| identity(setup.seed, name));
        let keys = keys.collect::<Result<Vec<_>, SimulationError>>()?;
        let public: Vec<_> = keys.iter().map(Identity::verifying_key).collect();
        let job =
            Job::new(manifest(setup, &aggregator, &public)?).map_err(|e| federation_error(&e))?;
        let workers = Workers::new(setup)?;
        let data = workers::load(setup, on_status)?;
        let state = job.first_state(None).map_err(|e| federation_error(&e))?;
        let (hash, text) = (state.hash(&job.hash()), job.text().to_owned());
        let job = UnmaskedJob::new(job).map_err(|e| federation_error(&e))?;
        let first = job.job().plan().next(&state);
        let kept = job.first_client_state();
        let agencies = names.iter().zip(keys).zip(data).map(|((name, identity), data)| {
            let mut agency = Agency::new(name, identity, data, kept.clone());
            agency.accept(first);
            agency
        });
        Ok(Self {
            agencies: agencies.collect(),
            workers,
            faults: Faults::new(&setup.conditions.faults, names),
            record: JobLog::begin(job.job(), aggregator)?,
            evidence: Evidence { manifest: text, ..Evidence::default() },
            setup,
            job,
            state,
            hash,
            attempts: 0,
            attempt_policy: AttemptPolicy::default(),
            round_millis: Vec::new(),
            last_round: Instant::now(),
        })
    }

    /// Returns the plan of the next round, or `None` once the job is over.
    fn next(&self) -> Option<OperationPlan> {
        self.job.job().plan().next(&self.state).cloned()
    }

    /// Replays the saved rounds without recomputing their sums. Returns false if they belong to another run, in which
    /// case this federation must be discarded.
    fn replay_saved(&mut self, kept: &mut SavedRounds) -> bool {
        while let Some((millis, sum)) = kept.round(self.state.completed) {
            let Some(operation) = self.next() else { return false };
            let Some(sum) = operation.unpack(sum) else { return false };
            let sum = operation.from_lanes(&sum);
            let done = self.attempt(&operation, Some(&sum), &mut |_| {}, &mut |_| {});
            if done.is_err() || !kept.matches_log(&self.record.lines) {
                return false;
            }
            // An aborted attempt records no duration.
            self.round_millis.truncate(self.state.completed as usize);
            if let Some(last) = self.round_millis.last_mut() {
                *last = *millis;
            }
        }
        for (agency, agency_state) in self.agencies.iter_mut().zip(kept.resume()) {
            agency.client_state = agency_state;
        }
        true
    }

    /// Saves the completed rounds if a save is due.
    fn save_if_due(
        &self,
        kept: &mut SavedRounds,
        is_last_round: bool,
    ) -> Result<(), SimulationError> {
        // Aborted attempts cost nothing to replay.
        if self.attempts > 0 || !kept.is_due(is_last_round) {
            return Ok(());
        }
        kept.save(&RunSnapshot {
            record: &self.record.lines,
            sums: &self.evidence.sums,
            millis: &self.round_millis,
            client_states: self
                .agencies
                .iter()
                .map(|agency| agency.client_state.as_deref())
                .collect(),
        })
    }

    /// Runs one attempt of the next round, or waits for crashed agencies. A `known` sum is not recomputed.
    fn attempt(
        &mut self,
        planned: &OperationPlan,
        known: Option<&[i64]>,
        observe: &mut dyn FnMut(&RoundEntry),
        on_status: &mut dyn FnMut(&str),
    ) -> Result<(), SimulationError> {
        let (round, seed, conditions) =
            (self.state.completed, self.setup.seed, self.setup.conditions);
        for i in self.faults.returning(round) {
            self.agencies[i].restart(planned);
        }
        let crashed = self.faults.crashed();
        let cohort = conditions.participation.cohort(self.agencies.len(), &crashed, round, seed);
        if cohort.len() < self.min_survivors() {
            return self.faults.wait(round).map_err(|text| federation_error(&text));
        }
        let attempt = self.choose_attempt(planned, cohort.len())?;
        let (kind, operation) = (attempt.kind, &attempt.operation);
        cohort.iter().for_each(|i| self.agencies[*i].commit(&attempt));
        // A scheduled crash happens before the upload grant. A random dropout happens after it, which costs more
        // because the other agencies have been charged.
        let crashing = self.faults.crashing(round, &cohort);
        for i in &crashing {
            tracing::info!(target: LOG_TARGET, agency = %self.agencies[*i].name, round, "dies");
            self.agencies[*i].crash();
        }
        let needed = self.min_survivors().max(operation.min_survivors().into());
        let granted = cohort.len().saturating_sub(crashing.len()) >= needed;
        let mut lost = [conditions.participation.dropouts(&cohort, round, seed), crashing].concat();
        lost.sort_unstable();
        let survivors = without(&cohort, &lost);
        if survivors.len() < needed {
            // The others have made their vectors by then, and draw new noise afterwards.
            for i in survivors.iter().filter(|_| kind != AttemptKind::Empty) {
                self.agencies[*i].draws(operation);
                self.agencies[*i].prepare(Some(planned));
            }
            return self.abort_attempt((kind, granted), (&cohort, &lost));
        }
        if kind == AttemptKind::Empty {
            let zeros = vec![0; operation.vector_len as usize];
            return self.certify(&attempt, (&cohort, &survivors), &zeros, observe);
        }
        let trains = operation.operation.is_training();
        let groups = if trains { conditions.groups() } else { 1 };
        let task = |i: &usize| {
            let draws = self.agencies[*i].draws(operation);
            let group = if trains { conditions.group(&cohort, *i, round, seed) } else { 0 };
            Task { agency: *i, group, draws }
        };
        // Roster order makes the result independent of the thread count.
        let tasks: Vec<Task> = survivors.iter().map(task).collect();
        if let Some(sum) = known {
            return self.certify(&attempt, (&cohort, &survivors), sum, observe);
        }
        let first = self.round_millis.is_empty();
        let mut done = |count: usize| {
            if first {
                on_status(&format!("agencies work on the first round: {count} of {}", tasks.len()));
            }
        };
        let view = workers::AttemptInputs {
            job: &self.job,
            state: &self.state,
            hash: &self.hash,
            operation,
            setup: self.setup,
            agencies: &self.agencies,
        };
        let (sums, kept) = self.workers.aggregate(&view, groups, &tasks, &mut done)?;
        let mut members = vec![0; groups];
        tasks.iter().for_each(|task| members[task.group] += 1);
        let sum = if sums.len() == 1 { sums.concat() } else { conditions.combine(sums, &members) };
        for (agency, value) in kept {
            self.agencies[agency].client_state = Some(value);
        }
        self.certify(&attempt, (&cohort, &survivors), &sum, observe)
    }

    /// The attempt that an aggregator would choose.
    fn choose_attempt(
        &mut self,
        operation: &OperationPlan,
        cohort: usize,
    ) -> Result<AttemptPlan, SimulationError> {
        let job = self.job.job();
        let repeated = self.record.attempts().saturating_sub(self.state.completed);
        let next = NextAttempt { operation, number: self.attempts, cohort, repeated };
        self.attempt_policy.begin(job, next).map_err(|e| federation_error(&e))
    }

    /// Completes a round: computes the next state and records the evidence.
    fn certify(
        &mut self,
        AttemptPlan { kind, operation, .. }: &AttemptPlan,
        (cohort, survivors): (&[usize], &[usize]),
        sum: &[i64],
        observe: &mut dyn FnMut(&RoundEntry),
    ) -> Result<(), SimulationError> {
        let job = self.job.job();
        let summands = Summands { kind: *kind, survivors: survivors.len() };
        let next = job.apply(&self.state, sum, summands).map_err(|e| federation_error(&e))?;
        if !next.is_finite() {
            let round = self.state.completed;
            let text =
                format!("round {round}: the model is not finite any more; lower the learning rate");
            return Err(SimulationError::Federation(text));
        }
        let sum = operation.pack(&operation.to_lanes(sum));
        self.hash = next.hash(&job.hash());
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
            state_hash: self.hash.to_string(),
            certificate: String::new(),
            bytes_up: (sum.len() * survivors.len()) as u64,
            millis: 0,
            late: Vec::new(),
            gone: Vec::new(),
        };
        self.record.round(&entry)?;
        self.evidence.sums.insert(entry.round, sum);
        self.state = next;
        self.attempts = 0;
        self.attempt_policy.record_certified(*kind, !dropped.is_empty());
        let next = self.next();
        let up = |agency: &&mut Agency| agency.is_up();
        self.agencies.iter_mut().filter(up).for_each(|agency| agency.prepare(next.as_ref()));
        self.round_millis.push(self.last_round.elapsed().as_secs_f64() * 1000.0);
        self.last_round = Instant::now();
        observe(&entry);
        Ok(())
    }

    /// Aborts an attempt with too few survivors.
    fn abort_attempt(
        &mut self,
        (kind, granted): (AttemptKind, bool),
        (cohort, lost): (&[usize], &[usize]),
    ) -> Result<(), SimulationError> {
        let names =
            |indices: &[usize]| indices.iter().map(|i| self.agencies[*i].name.clone()).collect();
        let (round, version) = (self.state.completed, self.job.job().plan().main().version);
        self.record.abort(&AbortEntry {
            round,
            attempt: self.attempts,
            cohort: names(cohort),
            late: Vec::new(),
            gone: names(lost),
            reason: "too few agencies were left".to_owned(),
            unpaid: (kind == AttemptKind::Empty || !granted) && version.adapts_attempts(),
        })?;
        self.attempt_policy.record_abort(kind, granted);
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
        let reason = if plan.is_settled(&self.state) {
            "the verdict on fairness left no gap to explain"
        } else if plan.stops_early(&self.state) {
            "the evaluations ended the job early"
        } else {
            "all rounds are done"
        };
        let spent = self.record.end(self.state.completed, reason)?;
        tracing::debug!(target: LOG_TARGET, attempts = spent, "the job is over");
        if job.plan().personal.is_some() {
            for agency in &self.agencies {
                let Some(agency_state) = &agency.client_state else { continue };
                let model = AgencyModel::from_simulation(job, &self.state, agency_state);
                let model = model.and_then(|model| model.encode(&agency.name));
                let model = model.map_err(|e| federation_error(&e))?;
                self.evidence.models.insert(agency.name.clone(), model);
            }
        }
        self.evidence.record = self.record.lines;
        Ok(Outcome { evidence: self.evidence, round_millis: self.round_millis })
    }
}

/// Returns the members of `all` that are not in `sorted`. Both lists may have many thousands of entries.
fn without(all: &[usize], sorted: &[usize]) -> Vec<usize> {
    all.iter().copied().filter(|i| sorted.binary_search(i).is_err()).collect()
}

fn federation_error(problem: &dyn std::fmt::Display) -> SimulationError {
    SimulationError::Federation(problem.to_string())
}
