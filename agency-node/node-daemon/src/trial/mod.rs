//! The trial that precedes a job: the most demanding calls of its rounds, on synthetic records.
//!
//! A trainer that ran out of memory only on a long text or a large person would show the aggregator that this record
//! exists, whatever the noise. The trainer declares its largest passes, and the trial fills each of them through the
//! calls that rounds make. Nothing here may depend on a dataset.

pub mod speed;
mod synthetic;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use tributary_dp::Unit;
use tributary_job::plan::TableSize;
use tributary_job::{Job, Placement};
use tributary_training::trainer::{NetworkValues, PassShape, Trial};
use tributary_training::{Batch, Batches, ClippedSum, MICROBATCH, Rows, Trainer, TrainerError};

use crate::engine::MakeTrainerError;
use crate::policy::{Policy, resources};
use synthetic::{make_centre, make_labels, make_parameters, make_rows};

/// The time for measuring a fast model on a sample, which unlike the trial's passes has gaps and no warm-up.
const TIMING_SECONDS: f64 = 0.5;

/// The fewest rows of such a sample.
const MIN_TIMED_ROWS: usize = 16;

/// A job's worst case at this node.
#[derive(Debug, Clone)]
pub struct WorstCase {
    job: Job,
    threads: usize,
    /// The rows that one round computes.
    round_rows: usize,
    /// The main memory that the trainer's cache may come to take.
    cache_bytes: usize,
}

impl WorstCase {
    /// Derives the worst case from public values alone.
    pub fn new(job: &Job, declared_records: u64, policy: &Policy) -> Self {
        let (spec, plan, table) =
            (job.spec(), job.plan(), TableSize::upper_bound(declared_records));
        let memory = spec.model.family().memory(&spec.data);
        // Text features on disk never enter the trainer's cache.
        let uses_cache = spec.model.text_features().is_none()
            || resources::placement(job, declared_records, policy) == Placement::Memory;
        Self {
            job: job.clone(),
            threads: policy.machine.compute.threads.get(),
            round_rows: plan.main().computed_rows(spec, &table) as usize,
            cache_bytes: if uses_cache {
                plan.cache_bytes(spec, &table, &memory) as usize
            } else {
                0
            },
        }
    }

    /// Makes the trainer compute the worst case, now and after every restart. Returns its seconds per row of full length.
    pub fn impose(
        &self,
        trainer: &mut dyn Trainer,
        timed_rows: Option<usize>,
    ) -> Result<f64, MakeTrainerError> {
        let seconds = self.run_and_time(trainer, timed_rows);
        trainer.allow_cache_writes(true);
        seconds.map_err(|error| {
            // libtorch appends a stack trace.
            let problem = error.to_string();
            let problem = problem.lines().next().unwrap_or_default().trim_end_matches('.');
            MakeTrainerError::Trial(format!(
                "the job's largest batch failed on synthetic records: {problem}. If it does not fit into memory, lower \
                 `microbatch`, `threads` or `precision` in node.toml, or ask for a job with a shorter context or a smaller \
                 model; `tributary node model try {:.12}` repeats this trial",
                self.job.hash().to_string()
            ))
        })
    }

    fn run_and_time(
        &self,
        trainer: &mut dyn Trainer,
        timed_rows: Option<usize>,
    ) -> Result<f64, TrainerError> {
        let trial: Arc<dyn Trial> = Arc::new(self.clone());
        let speed = trainer.require_trial(&trial)?.map_or_else(|| self.run(trainer), Ok)?;
        let affordable = ((speed * TIMING_SECONDS) as usize).min(self.round_rows).min(MICROBATCH);
        let (spec, operation) = (self.job.spec(), self.job.plan().main());
        // The rounds of other jobs do not resemble such a sample.
        let has_samples = !spec.only_evaluates()
            && operation.local.is_none()
            && operation.rows_per_unit(spec) <= 1;
        match timed_rows.or((has_samples && affordable >= MIN_TIMED_ROWS).then_some(affordable)) {
            Some(rows) => Ok(time_gradients(&self.job, trainer, rows)?.1 / rows as f64),
            None => Ok(speed.recip()),
        }
    }

    /// Returns the rows of each privacy unit of a call that fills `pass` at all workers at once. The call has more than one
    /// pass, because a sum may take its memory only after the first.
    fn unit_lengths(&self, pass: PassShape) -> Vec<u32> {
        let (rows, workers) = (usize::from(pass.rows), usize::from(pass.workers));
        let largest = self.job.plan().main().rows_per_unit(self.job.spec());
        if largest <= 1 {
            return vec![1; rows * workers.max(2)];
        }
        // Units of one row and units of several may take different paths.
        [vec![1; rows * workers], vec![largest.min(2 * u32::from(pass.rows)); workers]].concat()
    }

    /// Returns the number of rows that it has computed.
    fn train(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        pass: PassShape,
    ) -> Result<usize, TrainerError> {
        let (spec, operation) = (self.job.spec(), self.job.plan().main());
        let lengths = self.unit_lengths(pass);
        let count: u32 = lengths.iter().sum();
        let count = operation.local.map_or(count, |local| count.min(local.batch_size));
        let values = make_rows(spec, count as usize, pass.text);
        let (rows, labels) =
            (Rows::new(&values, spec.data.input_width())?, make_labels(spec, count as usize));
        if operation.local.is_some() {
            return train_locally(trainer, parameters, &Batch::new(rows, &labels)?);
        }
        let centre = make_centre(&self.job);
        let batch = make_batch(&self.job, rows, &labels, &lengths)?.with_centre(centre.as_ref());
        // Consecutive draws leave no position empty.
        let draws = Vec::from_iter(0..count);
        let batch = if trainer.uses_positions() { batch.with_draws(&draws, 0)? } else { batch };
        let sum = trainer.clipped_gradient_sum(parameters, &batch, 1.0)?;
        // Rounds would drop every record of this shape. A custom network, however, may be undefined on synthetic values.
        if sum.non_finite == batch.unit_count() && spec.model.family().custom_network().is_none() {
            let message =
                "no gradient is finite: try `microbatch = 1` and `precision = \"full\"`".into();
            return Err(TrainerError::Backend { trainer: trainer.name(), message });
        }
        Ok(batch.len())
    }

    /// Returns the number of rows that it has computed.
    fn evaluate(
        &self,
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        pass: PassShape,
    ) -> Result<usize, TrainerError> {
        let spec = self.job.spec();
        let count = usize::from(pass.rows) * usize::from(pass.workers);
        let values = make_rows(spec, count.max(2), pass.text);
        let rows = Rows::new(&values, spec.data.input_width())?;
        if let Some(scoring) = self.job.network_scoring() {
            let outputs = trainer.network_values(parameters, rows, NetworkValues::Outputs)?;
            let constants = scoring.candidates(&outputs[..outputs.len() / rows.len()]);
            trainer.network_values(parameters, rows, NetworkValues::Scores(&constants))?;
        } else if trainer.window_tokens() > 0 {
            trainer.window_losses(parameters, rows)?;
        } else if trainer.outputs() > 0 {
            trainer.predict(parameters, rows)?;
        }
        Ok(rows.len())
    }

    /// Occupies the memory of a full cache. Its pages are written, because the system provides them only then.
    fn occupy_cache_memory(&self, trainer: &'static str) -> Result<Vec<u8>, TrainerError> {
        let mut memory = Vec::new();
        let reserved = memory.try_reserve_exact(self.cache_bytes);
        reserved.map_err(|error| TrainerError::Backend { trainer, message: error.to_string() })?;
        memory.resize(self.cache_bytes, 1);
        Ok(std::hint::black_box(memory))
    }
}

impl Trial for WorstCase {
    fn run(&self, trainer: &mut dyn Trainer) -> Result<f64, TrainerError> {
        trainer.allow_cache_writes(false);
        let has_cache = trainer.cache_status()?.is_some();
        let _cache = has_cache.then(|| self.occupy_cache_memory(trainer.name())).transpose()?;
        let (parameters, mut passes) = (make_parameters(&self.job), trainer.largest_passes());
        if passes.is_empty() {
            passes.push(PassShape::from_full_rows(1, self.threads));
        }
        passes.sort_by_key(|pass| pass.text.map_or(usize::MAX, |(_, length)| length));
        let mut speed = 0.0;
        for pass in passes {
            speed = measure_speed(|| self.evaluate(trainer, &parameters, pass))?;
            if !self.job.spec().only_evaluates() {
                speed = measure_speed(|| self.train(trainer, &parameters, pass))?;
            }
        }
        Ok(speed)
    }
}

/// Returns the clipped sum of `count` synthetic records of full length, and the seconds that it took.
pub fn time_gradients(
    job: &Job,
    trainer: &mut dyn Trainer,
    count: usize,
) -> Result<(ClippedSum, f64), TrainerError> {
    let (values, labels) = (make_rows(job.spec(), count, None), make_labels(job.spec(), count));
    let (rows, lengths) = (Rows::new(&values, job.spec().data.input_width())?, vec![1; count]);
    let batch = make_batch(job, rows, &labels, &lengths)?;
    trainer.allow_cache_writes(false);
    let (parameters, start) = (make_parameters(job), Instant::now());
    let sum = trainer.clipped_gradient_sum(&parameters, &batch, 1.0)?;
    Ok((sum, start.elapsed().as_secs_f64()))
}

/// Groups the rows by person or by text if the job's rounds do, because a trainer may compute such batches differently.
fn make_batch<'a>(
    job: &Job,
    rows: Rows<'a>,
    labels: &'a [f32],
    lengths: &'a [u32],
) -> Result<Batch<'a>, TrainerError> {
    let operation = job.plan().main();
    let has_units = match operation.unit {
        Unit::Record => operation.groups_texts(job.spec()),
        Unit::Person => true,
        Unit::Silo => false,
    };
    if has_units { Batch::with_units(rows, labels, lengths) } else { Batch::new(rows, labels) }
}

fn measure_speed(
    compute_rows: impl FnOnce() -> Result<usize, TrainerError>,
) -> Result<f64, TrainerError> {
    let start = Instant::now();
    Ok(compute_rows()? as f64 / start.elapsed().as_secs_f64())
}

/// Takes a step in both ways that local training can, and returns the number of rows that it has computed.
fn train_locally(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    batch: &Batch<'_>,
) -> Result<usize, TrainerError> {
    // A round whose model diverges sends zeros, and does not fail.
    let allow_divergence =
        |error: TrainerError| if error == TrainerError::NonFinite { Ok(true) } else { Err(error) };
    trainer.gradient_sum(parameters, batch).map(|_| true).or_else(allow_divergence)?;
    let descent = trainer.try_local_sgd(&mut parameters.to_vec(), 0.0, &mut OneBatch(Some(*batch)));
    Ok(batch.len() * (1 + usize::from(descent.or_else(allow_divergence)?)))
}

struct OneBatch<'a>(Option<Batch<'a>>);

impl Batches for OneBatch<'_> {
    fn max_rows(&self) -> usize {
        self.0.map_or(0, |batch| batch.len())
    }

    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError> {
        Ok(self.0.take())
    }
}
