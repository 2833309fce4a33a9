//! Deterministic masks for the dropout layers of neural networks (Srivastava et al. 2014).
//!
//! Like the token masks of masked language modelling, a dropout mask is a function of the record and the model's
//! parameters, with no other randomness. A record's gradient therefore depends only on that record and the parameters.
//! A repeated call gives the same mask, and the next round a different one. Identical records get identical masks. This
//! module is independent of any tensor library.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use crate::language::masking::Salt;

/// The seed of all dropout masks and random numbers for one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dropout([u64; 4]);

impl Dropout {
    /// Derives the seed from a record's input row and the round's salt, which is a hash of the model's parameters.
    pub fn from_row(row: &[f32], salt: &Salt) -> Self {
        let mut words = [0; 4];
        let seed = salt.row_seed("tributary/dropout/row/v1", row);
        for (word, bytes) in words.iter_mut().zip(seed.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Self(words)
    }

    /// Returns the seed as signed integers, which can be stored in a tensor.
    pub fn words(self) -> [i64; 4] {
        self.0.map(u64::cast_signed)
    }

    /// The inverse of [`Self::words`].
    pub fn from_words(words: [i64; 4]) -> Self {
        Self(words.map(i64::cast_unsigned))
    }

    /// Returns an endless sequence of multipliers for the inputs of the network's operation at index `step`: 0 with
    /// probability `rate`, and otherwise `1 / (1 - rate)`.
    pub fn factors(self, step: u32, rate: f64) -> impl Iterator<Item = f32> {
        let mut rng = self.stream(step);
        let drop_threshold = (rate * (1u64 << 32) as f64) as u64;
        let keep_scale = (1.0 / (1.0 - rate)) as f32;
        let factor =
            move || if u64::from(rng.next_u32()) < drop_threshold { 0.0 } else { keep_scale };
        std::iter::repeat_with(factor)
    }

    /// Returns an endless sequence of numbers, uniform in `[0, 1)`, for the network's operation at index `step`.
    pub fn uniform(self, step: u32) -> impl Iterator<Item = f32> {
        let mut rng = self.stream(step);
        // An f32 holds 24 bits exactly.
        std::iter::repeat_with(move || (rng.next_u32() >> 8) as f32 / (1u32 << 24) as f32)
    }

    fn stream(self, step: u32) -> ChaCha20Rng {
        let mut seed = [0; 32];
        for (bytes, word) in seed.as_chunks_mut::<8>().0.iter_mut().zip(self.0) {
            *bytes = word.to_le_bytes();
        }
        let mut rng = ChaCha20Rng::from_seed(seed);
        rng.set_stream(u64::from(step));
        rng
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_factors(row: &[f32], parameter: f32, step: u32, rate: f64) -> Vec<f32> {
        let dropout = Dropout::from_row(row, &Salt::from_parameters(&[parameter]));
        assert_eq!(dropout, Dropout::from_words(dropout.words()));
        dropout.factors(step, rate).take(4000).collect()
    }

    #[test]
    fn dropout_zeroes_its_rate_of_inputs_and_rescales_the_rest() {
        for rate in [0.0, 0.1, 0.5, 0.9] {
            let factors = first_factors(&[1.0, 2.0], 0.5, 3, rate);
            let dropped = factors.iter().filter(|factor| **factor == 0.0).count();
            assert!((dropped as f64 / 4000.0 - rate).abs() < 0.03, "{rate}: {dropped}");
            let keep_scale = (1.0 / (1.0 - rate)) as f32;
            assert!(factors.iter().all(|factor| *factor == 0.0 || *factor == keep_scale));
        }
    }

    #[test]
    fn mask_is_determined_by_the_record_the_parameters_and_the_operation_index() {
        let one = first_factors(&[1.0, 2.0], 0.5, 3, 0.5);
        assert_eq!(one, first_factors(&[1.0, 2.0], 0.5, 3, 0.5));
        for other in [
            first_factors(&[1.0, -2.0], 0.5, 3, 0.5),
            first_factors(&[1.0, 2.0], 0.25, 3, 0.5),
            first_factors(&[1.0, 2.0], 0.5, 4, 0.5),
        ] {
            let same = one.iter().zip(&other).filter(|(a, b)| a == b).count();
            // Independent masks with a rate of 0.5 agree at about half of the 4000 positions.
            assert!((1800..2200).contains(&same), "{same}");
        }
    }
}
