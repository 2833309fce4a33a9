//! Threads that compute one agency's vector after the other and add them up. Integers: no order changes the sum.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use tributary_dp::SecretRng;
use tributary_engine::engine::unmasked::{self, Addend, UnmaskedJob};
use tributary_job::{ModelState, OperationPlan};
use tributary_secagg::Digest;
use tributary_training::{Dataset, KeptTokenizers, Trainer};

use super::super::node::derive;
use super::super::{Setup, threads};
use super::agency::{Agency, Draws};
use crate::error::SimulationError;
use crate::trainers;

/// One agency's part in an attempt.
pub struct Task {
    pub agency: usize,
    /// Which sum it is added to.
    pub group: usize,
    pub draws: Draws,
}

/// What all threads read in an attempt.
pub struct View<'a> {
    pub job: &'a UnmaskedJob,
    pub state: &'a ModelState,
    pub hash: &'a Digest,
    pub operation: &'a OperationPlan,
    pub setup: &'a Setup<'a>,
    pub agencies: &'a [Agency],
}

/// What agencies keep for themselves after a round.
pub type Kept = Vec<(usize, Vec<f32>)>;

/// As many as trainers of the model work at a time.
pub struct Workers(Vec<Worker>);

struct Worker {
    trainer: Box<dyn Trainer>,
    /// By group.
    sums: Vec<Vec<i64>>,
}

impl Workers {
    pub fn new(setup: &Setup<'_>) -> Result<Self, SimulationError> {
        let (spec, assets) = (setup.job, setup.data.assets());
        let model = (&spec.model, &spec.data);
        let count = trainers::at_once(&spec.model).get().min(spec.agencies.len());
        let worker = |_| {
            let trainer = trainers::make(setup.trainer, model, &assets);
            Ok(Worker { trainer: trainer.map_err(SimulationError::Trainer)?, sums: Vec::new() })
        };
        (0..count).map(worker).collect::<Result<_, _>>().map(Self)
    }

    /// The sums of each group, and what agencies keep for themselves. `done` hears how many are through.
    pub fn add(
        &mut self,
        view: &View<'_>,
        groups: usize,
        tasks: &[Task],
        done: &mut dyn FnMut(usize),
    ) -> Result<(Vec<Vec<i64>>, Kept), SimulationError> {
        let length = view.operation.vector_len as usize;
        let next = AtomicUsize::new(0);
        let (answers, answered) = mpsc::channel();
        let (mut kept, mut failed) = (Vec::new(), None::<(usize, String)>);
        std::thread::scope(|scope| {
            for worker in self.0.iter_mut().take(tasks.len().max(1)) {
                let (next, answers) = (&next, answers.clone());
                scope.spawn(move || {
                    worker.sums.resize_with(groups, Vec::new);
                    for sum in &mut worker.sums {
                        sum.clear();
                        sum.resize(length, 0);
                    }
                    while let Some(task) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let kept = worker.compute(view, task);
                        // Nobody stops listening before the last one has answered.
                        let _ = answers.send((task.agency, kept));
                    }
                });
            }
            drop(answers);
            for (count, (agency, answer)) in (1..).zip(answered) {
                match answer {
                    Ok(value) => kept.extend(value.map(|value| (agency, value))),
                    Err(text) if failed.as_ref().is_none_or(|(first, _)| agency < *first) => {
                        failed = Some((agency, text));
                    }
                    Err(_) => {}
                }
                done(count);
            }
        });
        if let Some((agency, text)) = failed {
            let name = &view.agencies[agency].name;
            return Err(SimulationError::Federation(format!("{name}: {text}")));
        }
        let mut workers = self.0.iter_mut().take(tasks.len().max(1));
        let mut total = workers.next().map(|first| first.sums.clone()).unwrap_or_default();
        for worker in workers {
            for (total, sum) in total.iter_mut().zip(&worker.sums) {
                add(total, sum);
            }
        }
        Ok((total, kept))
    }
}

impl Worker {
    fn compute(&mut self, view: &View<'_>, task: &Task) -> Result<Option<Vec<f32>>, String> {
        let (agency, setup) = (&view.agencies[task.agency], view.setup);
        let rng = |draw| {
            let seed = derive(setup.seed, "randomness", &agency.name, draw);
            SecretRng::danger_deterministic(seed)
        };
        let member = unmasked::Agency {
            place: task.agency,
            identity: &agency.identity,
            data: &agency.data,
            client_state: agency.client_state.as_deref(),
        };
        let randomness = (rng(task.draws.round), task.draws.noise.map(rng));
        let Addend { mut values, client_state } =
            view.job.addend((view.state, view.hash), &member, self.trainer.as_mut(), randomness)?;
        let (all, round, clamp) =
            (view.agencies.len(), view.state.completed, view.operation.clamp());
        // An attack is on the model.
        if view.operation.operation.trains() {
            setup.conditions.spoil(all, task.agency, round, setup.seed, clamp, &mut values);
        }
        add(&mut self.sums[task.group], &values);
        Ok(client_state)
    }
}

fn add(total: &mut [i64], values: &[i64]) {
    total.iter_mut().zip(values).for_each(|(total, value)| *total += value);
}

/// The agencies' tables, in the order of the roster, read on all cores.
pub fn load(
    setup: &Setup<'_>,
    doing: &mut dyn FnMut(&str),
) -> Result<Vec<Dataset>, SimulationError> {
    let (names, assets) = (&setup.job.agencies, setup.data.assets());
    let _tokenizers = KeptTokenizers::begin();
    let next = AtomicUsize::new(0);
    let (answers, answered) = mpsc::channel();
    let mut loaded: Vec<Option<Dataset>> = names.iter().map(|_| None).collect();
    let mut failed = None;
    std::thread::scope(|scope| {
        for _ in 0..threads().get().min(names.len()) {
            let (next, answers, assets) = (&next, answers.clone(), &assets);
            scope.spawn(move || {
                loop {
                    let i = next.fetch_add(1, Ordering::Relaxed);
                    let Some(name) = names.get(i) else { return };
                    let table = setup.data.train(name);
                    let read = Dataset::load_csv(&table, &setup.job.data, assets);
                    let _ = answers.send((i, read.map_err(|e| format!("{name}: {e}"))));
                }
            });
        }
        drop(answers);
        for (count, (i, answer)) in (1..).zip(answered) {
            doing(&format!("agencies read their tables: {count} of {}", names.len()));
            match answer {
                Ok(data) => loaded[i] = Some(data),
                Err(text) => failed = failed.take().or(Some(text)),
            }
        }
    });
    match (failed, loaded.into_iter().collect()) {
        (None, Some(loaded)) => Ok(loaded),
        (failed, _) => Err(SimulationError::Data(failed.unwrap_or_default())),
    }
}
