//! Splits the gradient sums of a batch over several trainers, one for each GPU.
//!
//! GPUs differ in floating-point rounding. If a privacy unit's position in the batch selected its GPU, adding one
//! record could move other units to another GPU and change their gradients, which the sensitivity bound does not cover.
//! The unit's own [draw](crate::positions) therefore selects the GPU.

use std::sync::Arc;

use crate::batch::{Batch, Rows};
use crate::decoding::Decoding;
use crate::positions::draws_of;
use crate::trainer::{ClippedSum, TokenLosses, Trainer, TrainerError, Trial};

/// Several trainers of one model. Each computes a part of every gradient sum, and the first trainer handles all other
/// calls.
#[derive(Debug)]
pub struct SplitTrainer<T> {
    first: T,
    others: Vec<T>,
}

/// The privacy units of a batch that are assigned to one trainer, in batch order. `lengths` is the number of rows of
/// each unit.
#[derive(Default)]
struct Shard {
    values: Vec<f32>,
    labels: Vec<f32>,
    lengths: Vec<u32>,
    draws: Vec<u32>,
    padding: usize,
}

impl<T: Trainer> SplitTrainer<T> {
    /// Combines trainers of the same model.
    pub fn new(first: T, others: Vec<T>) -> Self {
        Self { first, others }
    }

    /// All trainers.
    pub fn trainers_mut(&mut self) -> impl Iterator<Item = &mut T> {
        std::iter::once(&mut self.first).chain(&mut self.others)
    }

    /// Runs `work` on all trainers at once, and returns the results in their order.
    fn run_concurrently<R: Send>(
        &mut self,
        work: impl Fn(usize, &mut T) -> Result<R, TrainerError> + Sync,
    ) -> Result<Vec<R>, TrainerError> {
        let (trainer, work) = (self.first.name(), &work);
        let results: Vec<_> = std::thread::scope(|scope| {
            let start = |(index, trainer)| scope.spawn(move || work(index, trainer));
            let threads: Vec<_> = self.trainers_mut().enumerate().map(start).collect();
            threads.into_iter().map(std::thread::ScopedJoinHandle::join).collect()
        });
        let panicked = || TrainerError::Backend {
            trainer,
            message: "a gradient worker thread panicked".into(),
        };
        results.into_iter().map(|result| result.unwrap_or_else(|_| Err(panicked()))).collect()
    }

    /// Runs `sum` on every trainer's shard concurrently, and adds the results in a fixed order.
    fn sum_over_shards(
        &mut self,
        batch: &Batch<'_>,
        sum: impl Fn(&mut T, &Batch<'_>) -> Result<ClippedSum, TrainerError> + Sync,
    ) -> Result<ClippedSum, TrainerError> {
        if self.others.is_empty() {
            return sum(&mut self.first, batch);
        }
        let (shards, width) =
            (split_into_shards(batch, 1 + self.others.len()), batch.rows().width());
        let mut total = ClippedSum::zeros(self.first.sum_len());
        let compute = |trainer: &mut T, shard: &Shard| {
            let rows = Rows::new(&shard.values, width)?;
            let sub_batch = match batch.units() {
                Some(_) => Batch::with_units(rows, &shard.labels, &shard.lengths)?,
                None => Batch::new(rows, &shard.labels)?,
            };
            let sub_batch = sub_batch.with_draws(&shard.draws, shard.padding)?;
            sum(trainer, &sub_batch.with_centre(batch.centre()))
        };
        for part in self.run_concurrently(|index, trainer| compute(trainer, &shards[index]))? {
            total.sum.iter_mut().zip(&part.sum).for_each(|(sum, value)| *sum += value);
            total.non_finite += part.non_finite;
            total.unclipped += part.unclipped;
            total.zero += part.zero;
        }
        Ok(total)
    }
}

fn split_into_shards(batch: &Batch<'_>, count: usize) -> Vec<Shard> {
    let mut shards: Vec<Shard> = (0..count).map(|_| Shard::default()).collect();
    let (rows, draws) = (batch.rows(), draws_of(batch));
    for (index, unit) in batch.unit_ranges().enumerate() {
        // Use the draw's high bits, because its remainder is the position.
        let shard = &mut shards[((u64::from(draws[unit.start]) * count as u64) >> 32) as usize];
        shard.values.extend(&rows.values()[unit.start * rows.width()..unit.end * rows.width()]);
        shard.labels.extend(&batch.labels()[unit.clone()]);
        shard.lengths.push(unit.len() as u32);
        shard.draws.extend(&draws[unit]);
        shard.padding += usize::from(index + batch.padding() >= batch.unit_count());
    }
    shards
}

impl<T: Trainer> Trainer for SplitTrainer<T> {
    fn name(&self) -> &'static str {
        self.first.name()
    }

    fn dimension(&self) -> usize {
        self.first.dimension()
    }

    fn outputs(&self) -> usize {
        self.first.outputs()
    }

    fn window_tokens(&self) -> usize {
        self.first.window_tokens()
    }

    /// A model whose trainer has a cache is never split over several trainers, so only the first trainer can have one.
    fn cache_status(&mut self) -> Result<Option<crate::cache::CacheStatus>, TrainerError> {
        self.first.cache_status()
    }

    fn token_states(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.first.token_states(texts)
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        self.first.allow_cache_writes(allowed);
    }

    fn require_trial(&mut self, trial: &Arc<dyn Trial>) -> Result<Option<f64>, TrainerError> {
        Ok(self.run_concurrently(|_, trainer| trainer.require_trial(trial))?.into_iter().sum())
    }

    fn allow_packing(&mut self, allowed: bool) {
        self.trainers_mut().for_each(|trainer| trainer.allow_packing(allowed));
    }

    fn uses_positions(&self) -> bool {
        self.first.uses_positions()
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.sum_over_shards(batch, |trainer, sub_batch| {
            trainer.clipped_gradient_sum(parameters, sub_batch, clip_norm)
        })
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        let unclipped_sum = |trainer: &mut T, sub_batch: &Batch<'_>| {
            Ok(ClippedSum {
                sum: trainer.gradient_sum(parameters, sub_batch)?,
                non_finite: 0,
                unclipped: 0,
                zero: 0,
            })
        };
        Ok(self.sum_over_shards(batch, unclipped_sum)?.sum)
    }

    fn predict(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.first.predict(parameters, rows)
    }

    fn window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.first.window_losses(parameters, windows)
    }

    fn own_metric_count(&self) -> usize {
        self.first.own_metric_count()
    }

    fn network_values(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
        wanted: crate::trainer::NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.first.network_values(parameters, rows, wanted)
    }

    fn generate(
        &mut self,
        parameters: &[f32],
        text: &[f32],
        decoding: &Decoding,
    ) -> Result<Vec<u32>, TrainerError> {
        self.first.generate(parameters, text, decoding)
    }

    fn next_logits(
        &mut self,
        parameters: &[f32],
        texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.first.next_logits(parameters, texts)
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::family::{Mlp, ModelSpec};

    use super::*;
    use crate::BuiltInTrainer;

    #[test]
    fn unit_assignment_is_balanced_and_independent_of_other_units() {
        let values: Vec<f32> = (0..1200).map(|token| token as f32).collect();
        let (labels, lengths) = (vec![0.0; 600], vec![2; 300]);
        let shards_from_unit = |unit: usize| {
            let rows = Rows::new(&values[4 * unit..], 2).unwrap();
            split_into_shards(
                &Batch::with_units(rows, &labels[2 * unit..], &lengths[unit..]).unwrap(),
                2,
            )
        };
        for (all, without_first_unit) in shards_from_unit(0).iter().zip(&shards_from_unit(1)) {
            assert!(all.values.ends_with(&without_first_unit.values));
            assert!((120..180).contains(&all.lengths.len()), "{}", all.lengths.len());
        }
    }

    #[test]
    fn shards_keep_their_units_draws_and_padding() {
        let (values, draws) = ([0.0, 1.0, 2.0, 3.0, 4.0], [7, u32::MAX, 8, u32::MAX - 1, 9]);
        let batch = Batch::new(Rows::new(&values, 1).unwrap(), &values).unwrap();
        let shards = split_into_shards(&batch.with_draws(&draws, 3).unwrap(), 2);
        assert_eq!(shards[0].values, [0.0, 2.0, 4.0]);
        assert_eq!(shards[0].draws, [7, 8, 9]);
        assert_eq!((shards[0].padding, shards[1].padding), (2, 1));
    }

    #[test]
    fn split_sums_equal_those_of_one_trainer() {
        let model = ModelSpec::Mlp(Mlp { hidden: vec![3] });
        let make = || BuiltInTrainer::new(&model, 2, 1);
        let (mut one, mut three) = (make(), SplitTrainer::new(make(), vec![make(), make()]));
        let values: Vec<f32> = (0..80).map(|i| (i as f32).sin()).collect();
        let labels: Vec<f32> = (0..40).map(|i| (i % 2) as f32).collect();
        let parameters: Vec<f32> = (0..one.dimension()).map(|i| (i as f32).cos()).collect();
        let rows = Rows::new(&values, 2).unwrap();
        for batch in [Batch::new(rows, &labels), Batch::with_units(rows, &labels, &[4; 10])] {
            let batch = batch.unwrap();
            let expected = one.clipped_gradient_sum(&parameters, &batch, 0.7).unwrap();
            let found = three.clipped_gradient_sum(&parameters, &batch, 0.7).unwrap();
            assert_eq!(found.unclipped, expected.unclipped);
            assert!(found.sum.iter().zip(&expected.sum).all(|(a, b)| (a - b).abs() < 1e-9));
        }
    }
}
