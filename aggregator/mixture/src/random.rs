//! Seeded random numbers for fitting the model and sampling synthetic rows. Privacy does not depend on them, only on
//! the noise in the counts.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// A reproducible stream of random numbers.
pub struct Random(ChaCha8Rng);

impl Random {
    /// Starts the stream of this seed.
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Returns a uniform number in [0, 1).
    pub fn uniform(&mut self) -> f64 {
        (self.0.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Returns the numbers below `count` in random order (Fisher-Yates).
    pub fn permutation(&mut self, count: u32) -> Vec<u32> {
        let mut numbers: Vec<u32> = (0..count).collect();
        for last in (1..numbers.len()).rev() {
            numbers.swap(last, (self.0.next_u64() % (last as u64 + 1)) as usize);
        }
        numbers
    }
}

/// A distribution over indices, in proportion to non-negative weights.
pub struct Discrete {
    cumulative: Vec<f64>,
}

impl Discrete {
    /// Creates the distribution from one weight for each index.
    pub fn new(weights: impl Iterator<Item = f64>) -> Self {
        let running_totals = weights.scan(0.0, |total, weight| {
            *total += weight;
            Some(*total)
        });
        Self { cumulative: running_totals.collect() }
    }

    /// Returns the index at a quantile in [0, 1), and the quantile's relative position within that index's probability
    /// mass, which can be reused as a uniform number. Returns index 0 if all weights are zero.
    pub fn locate(&self, quantile: f64) -> (usize, f64) {
        let point = quantile * self.cumulative.last().unwrap_or(&0.0);
        let index = self.cumulative.partition_point(|total| *total <= point);
        let Some(end) = self.cumulative.get(index) else { return (0, 0.0) };
        let start = index.checked_sub(1).map_or(0.0, |before| self.cumulative[before]);
        (index, ((point - start) / (end - start)).min(1.0_f64.next_down()))
    }
}
