//! Worker threads that compute and sum the agencies' vectors. The values are integers, so order does not affect the
//! sum.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use tributary_data::{Dataset, TokenizerCache};
use tributary_dp::SecretRng;
use tributary_engine::engine::unmasked::{self, Addend, CustomTraining, UnmaskedJob};
use tributary_job::{ModelState, OperationPlan, vectors};
use tributary_secagg::Digest;
use tributary_training::local::Source;
use tributary_training::{Trainer, TrainerError};

use super::super::Setup;
use super::super::node::derive_seed;
use super::agency::{Agency, Draws};
use crate::error::SimulationError;
use crate::python::{self, link::Link};
use crate::tables::data::load_records;
use crate::{parallel, trainers};

/// The task of computing one agency's vector in an attempt.
pub struct Task {
    pub agency: usize,
    /// Index of the sum to which the vector is added. There are several sums only if the scenario's defence divides the
    /// agencies into groups.
    pub group: usize,
    /// The indices from which the agency's random seeds for this attempt are derived.
    pub draws: Draws,
}

/// The read-only inputs of an attempt, shared by all threads.
pub struct AttemptInputs<'a> {
    pub job: &'a UnmaskedJob,
    pub state: &'a ModelState,
    /// The hash of `state`.
    pub hash: &'a Digest,
    pub operation: &'a OperationPlan,
    pub setup: &'a Setup<'a>,
    pub agencies: &'a [Agency],
    /// The connection to the strategy that replaces local training, if there is one.
    pub training_link: Option<&'a Link>,
}

/// The new client states (SCAFFOLD control variates or personalised layers) after a round, by agency index.
pub type ClientStateUpdates = Vec<(usize, Vec<f32>)>;

/// One worker per concurrent trainer.
pub struct Workers(Vec<Worker>);

struct Worker {
    trainer: Box<dyn Trainer>,
    /// Partial sums by group. A group to which this worker has added nothing has an empty one.
    sums: Vec<Vec<i64>>,
    skipped_gradients: usize,
    oversized_updates: usize,
}

impl Workers {
    pub fn new(setup: &Setup<'_>) -> Result<Self, SimulationError> {
        let (spec, assets) = (setup.job, setup.data.assets());
        let count = trainers::concurrency(&spec.model).get().min(spec.agencies.len());
        // Python answers one call at a time, and a strategy trains the agencies in the order of the roster.
        let has_own_training = spec.training.strategy.as_ref().is_some_and(|own| own.train);
        let count = if has_own_training || python::trains(spec) { 1 } else { count };
        let trainers = (0..count).map(|_| trainers::make_for_rounds(setup.trainer, spec, &assets));
        let worker = |trainer| Worker {
            trainer,
            sums: Vec::new(),
            skipped_gradients: 0,
            oversized_updates: 0,
        };
        trainers.map(|made| made.map(worker)).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the number of non-finite gradients so far.
    pub fn skipped_gradients(&self) -> usize {
        self.0.iter().map(|worker| worker.skipped_gradients).sum()
    }

    /// Returns the number of model updates so far that have exceeded the range of the encoding.
    pub fn oversized_updates(&self) -> usize {
        self.0.iter().map(|worker| worker.oversized_updates).sum()
    }

    /// Returns each group's sum and the new client states. `on_progress` receives the number of completed tasks.
    pub fn aggregate(
        &mut self,
        inputs: &AttemptInputs<'_>,
        groups: usize,
        tasks: &[Task],
        on_progress: &mut dyn FnMut(usize),
    ) -> Result<(Vec<Vec<i64>>, ClientStateUpdates), SimulationError> {
        let active_workers = self.0.len().min(tasks.len().max(1));
        let workers = &mut self.0[..active_workers];
        for worker in workers.iter_mut() {
            worker.sums = vec![Vec::new(); groups];
        }
        let compute =
            |worker: &mut Worker, task: &Task| (task.agency, worker.compute(inputs, task));
        let mut results = if workers.iter().all(|worker| worker.trainer.supports_table_sums()) {
            // A trainer with `supports_table_sums` caches the model's outputs for each agency's table. Keep each
            // agency on the same worker in every round, so that only that worker's cache needs updating.
            let shares = balanced_shares(tasks, active_workers, |task| {
                inputs.agencies[task.agency].data.len()
            });
            let work = |(worker, share): (&mut Worker, Vec<&Task>)| {
                share.into_iter().map(|task| compute(worker, task)).collect::<Vec<_>>()
            };
            // A share is one worker's list of tasks. Estimate the number of completed tasks from the number of
            // completed shares.
            let progress = |shares: usize| on_progress(shares * tasks.len() / active_workers);
            let threads = NonZeroUsize::new(active_workers).unwrap_or(NonZeroUsize::MIN);
            let results = parallel::map(threads, workers.iter_mut().zip(shares), work, progress);
            results.into_iter().flatten().collect()
        } else {
            parallel::map_with(workers, tasks, compute, on_progress)
        };
        results.sort_by_key(|(agency, _)| *agency);
        let mut client_states = Vec::new();
        for (agency, result) in results {
            let name = &inputs.agencies[agency].name;
            let value =
                result.map_err(|text| SimulationError::Federation(format!("{name}: {text}")))?;
            client_states.extend(value.map(|value| (agency, value)));
        }
        let mut total = vec![Vec::new(); groups];
        for worker in workers {
            total.iter_mut().zip(worker.sums.drain(..)).for_each(|(total, sum)| add(total, sum));
        }
        total.iter_mut().for_each(|sum| sum.resize(inputs.operation.value_count(), 0));
        Ok((total, client_states))
    }
}

impl Worker {
    /// Adds one agency's vector to this worker's sum for the agency's group. Returns the agency's new client state, if
    /// any.
    fn compute(
        &mut self,
        inputs: &AttemptInputs<'_>,
        task: &Task,
    ) -> Result<Option<Vec<f32>>, String> {
        let (agency, setup) = (&inputs.agencies[task.agency], inputs.setup);
        let rng = |draw| {
            let seed = derive_seed(setup.seed, "randomness", &agency.name, draw);
            SecretRng::danger_deterministic(seed)
        };
        let train = inputs.training_link.map(|link| {
            move |parameters: &[f32], records: Source<'_>| {
                let ModelState { completed, normalisation, .. } = inputs.state;
                let round = inputs.job.job().plan().schedule.training_rounds_in(*completed) + 1;
                let (model, shared_values) =
                    ((parameters, normalisation), setup.job.shared_values());
                let trained = link.train((round, task.agency), model, records, shared_values);
                trained.map_err(|error| TrainerError::Backend {
                    trainer: "strategy",
                    message: error.to_string(),
                })
            }
        });
        let member = unmasked::Agency {
            custom_training: train.as_ref().map(|train| train as CustomTraining<'_>),
            roster_index: task.agency,
            identity: &agency.identity,
            data: &agency.data,
            client_state: agency.client_state.as_deref(),
        };
        let randomness = (rng(task.draws.round), task.draws.noise.map(rng));
        let Addend { mut values, non_finite, is_clipped, client_state } = inputs
            .job
            .compute_addend(
                inputs.operation,
                (inputs.state, inputs.hash),
                &member,
                self.trainer.as_mut(),
                randomness,
            )
            .map_err(|error| error.to_string())?;
        self.skipped_gradients += non_finite;
        let requests_no_clipping = inputs.operation.low_bits.is_some()
            && inputs.operation.clip_norm() >= setup.job.encoding_range();
        self.oversized_updates += usize::from(is_clipped && requests_no_clipping);
        let (agency_count, round) = (inputs.agencies.len(), inputs.state.completed);
        // In compact encoding, the vector counts steps.
        let clamp = inputs.operation.clamp() / inputs.operation.step().unwrap_or(1);
        // Attacks apply only to training rounds.
        if inputs.operation.operation.is_training() {
            setup.conditions.apply_attacks(
                agency_count,
                task.agency,
                round,
                setup.seed,
                clamp,
                &mut values,
            );
        }
        add(&mut self.sums[task.group], values);
        Ok(client_state)
    }
}

/// Adds a vector to a partial sum. Either may be empty, which stands for zeros.
fn add(total: &mut Vec<i64>, values: Vec<i64>) {
    if total.is_empty() {
        *total = values;
    } else {
        vectors::add(total, &values);
    }
}

/// Divides items into `count` shares of about equal total size, by assigning each item, largest first, to the currently
/// smallest share. The result is deterministic.
fn balanced_shares<T>(items: &[T], count: usize, size: impl Fn(&T) -> usize) -> Vec<Vec<&T>> {
    let mut largest_first: Vec<&T> = items.iter().collect();
    largest_first.sort_by_key(|item| Reverse(size(item)));
    let mut shares = vec![(0, Vec::new()); count];
    for item in largest_first {
        if let Some((total, share)) = shares.iter_mut().min_by_key(|(total, _)| *total) {
            *total += size(item);
            share.push(item);
        }
    }
    shares.into_iter().map(|(_, share)| share).collect()
}

/// Loads the agencies' training tables in parallel, and returns them in roster order.
pub fn load_tables(
    setup: &Setup<'_>,
    on_status: &mut dyn FnMut(&str),
) -> Result<Vec<Dataset>, SimulationError> {
    let (names, assets) = (&setup.job.agencies, setup.data.assets());
    let _tokenizers = TokenizerCache::enable();
    let read = |name: &String| {
        let read = load_records(
            &setup.data.train(name),
            &setup.job.data,
            &assets,
            setup.job.only_evaluates(),
        );
        read.map_err(|e| SimulationError::Data(format!("{name}: {e}")))
    };
    let on_progress = |count| {
        on_status(&format!("agencies are reading their tables: {count} of {}", names.len()))
    };
    parallel::map(parallel::cores(), names, read, on_progress).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_hold_every_item_once_and_are_about_equal() {
        let shares = balanced_shares(&[2, 9, 3, 5, 1], 2, |size| *size);
        assert_eq!(shares, [vec![&9, &1], vec![&5, &3, &2]]);
    }
}
