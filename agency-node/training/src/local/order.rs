//! The order in which local training visits its records. Every trainer gets the same batches for a seed.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::LocalTraining;

/// The batches of a local training. The records are shuffled before each pass, whose last batch may be smaller.
pub(super) struct BatchOrder<'a, Record> {
    records: &'a mut [Record],
    rng: ChaCha20Rng,
    batch_size: usize,
    steps_left: usize,
    /// The number of records that the current pass has used.
    consumed: usize,
}

impl<'a, Record> BatchOrder<'a, Record> {
    pub(super) fn new(records: &'a mut [Record], settings: &LocalTraining) -> Self {
        let batch_size = settings.batch_size.max(1);
        let steps_left = match settings.steps {
            Some(steps) if !records.is_empty() => steps as usize,
            _ => settings.epochs as usize * records.len().div_ceil(batch_size),
        };
        // Start as if a pass had just ended, so that the records are shuffled before the first batch.
        let (consumed, rng) = (records.len(), ChaCha20Rng::seed_from_u64(settings.seed));
        Self { records, rng, batch_size, steps_left, consumed }
    }

    /// Returns the number of records in the largest batch.
    pub(super) fn max_len(&self) -> usize {
        self.batch_size.min(self.records.len())
    }

    /// Returns the next batch, or `None` after the last.
    pub(super) fn next_batch(&mut self) -> Option<&[Record]> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        if self.consumed >= self.records.len() {
            self.consumed = 0;
            shuffle(self.records, &mut self.rng);
        }
        let start = self.consumed;
        self.consumed = self.records.len().min(start + self.batch_size);
        Some(&self.records[start..self.consumed])
    }
}

/// Shuffles with the Fisher-Yates algorithm. Each index is drawn from `0..n` as `(word * n) >> 64` for a random 64-bit
/// `word`, with a bias below `n / 2^64`. That suffices for ordering batches, but must not be used for privacy.
pub(super) fn shuffle<T>(items: &mut [T], rng: &mut ChaCha20Rng) {
    for i in (1..items.len()).rev() {
        let wide = u128::from(rng.next_u64()) * (i as u128 + 1);
        items.swap(i, (wide >> 64) as usize);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::Optimiser;

    fn batch_sizes(records: u32, steps: Option<u32>) -> Vec<usize> {
        let optimiser = Optimiser::Adam { learning_rate: 0.1 };
        let settings =
            LocalTraining { epochs: 2, steps, batch_size: 4, optimiser, seed: 1, proximal: 0.0 };
        let mut records = Vec::from_iter(0..records);
        let mut order = BatchOrder::new(&mut records, &settings);
        std::iter::from_fn(|| order.next_batch().map(<[u32]>::len)).collect()
    }

    #[test]
    fn stated_steps_replace_the_epochs() {
        assert_eq!(batch_sizes(10, None), [4, 4, 2, 4, 4, 2]);
        assert_eq!(batch_sizes(10, Some(2)), [4, 4]);
        assert_eq!(batch_sizes(5, Some(7)), [4, 1, 4, 1, 4, 1, 4]);
        assert_eq!(batch_sizes(0, Some(7)), [0; 0]);
    }
}
