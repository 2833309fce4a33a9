//! The vectors of a benchmark round, and the conversion between parameters and lanes (integers modulo `2^bits`) that
//! all parties use.
//!
//! A node contributes the global model plus its own *step*, a fixed increment that stands in for local training and
//! alternates between 0.005 and 0.015 from one parameter to the next (0.01 on average). The next model is the mean of
//! the contributions. The aggregator can therefore compute the exact mean before rounding, and check the rounded sum
//! against the nodes' checksums.

use std::ops::Range;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use tributary_dp::{SecretRng, quantise_into_lanes, quantise_into_narrow_lanes};
use tributary_secagg::{CHUNK_LANES, LaneBits, Lanes, PackedSum};

use crate::federation::RoundSize;
use crate::usage::CpuTime;

/// Number of vector coordinates that a node reports in `Checksums::samples`.
const SAMPLES: usize = 64;
/// Number of parameters per vectorised group.
const GROUP: usize = 8;
/// The two step sizes, which alternate between parameters.
const STEPS: [f32; 2] = [0.005, 0.015];

/// Converts between parameters and lanes.
#[derive(Debug, Clone, Copy)]
pub struct Arithmetic {
    bits: LaneBits,
    nodes: u16,
    /// The largest magnitude of one node's quantised value, chosen so that the sum over all nodes fits into a lane.
    clamp: i64,
    /// The factor by which a parameter is multiplied before it is rounded to an integer.
    scale: f64,
    /// Factor that converts one lane of the sum to the mean of that parameter over the nodes.
    factor: f64,
}

/// Checksums of a node's quantised vector. They are additive modulo `2^bits`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Checksums {
    /// Sum of each chunk's lanes.
    pub chunks: Vec<u32>,
    /// Lane values at fixed positions.
    pub samples: Vec<u32>,
}

/// A node's report on one round.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeReport {
    /// Checksums of the node's quantised vector.
    pub checks: Checksums,
    /// The node's processor time so far.
    pub cpu: CpuTime,
    /// The node's peak memory so far. It includes the earlier rounds, whose vectors have the same length as this
    /// round's.
    pub peak_rss_bytes: Option<u64>,
}

impl Arithmetic {
    /// Chooses the finest quantisation step for which the sum does not overflow a lane within `rounds` rounds.
    pub fn new(size: &RoundSize, bits: LaneBits, rounds: u32) -> Self {
        let clamp = ((1i64 << (bits.bits() - 1)) - 1) / i64::from(size.nodes.max(1));
        // The initial parameters lie in `[-0.1, 0.1]`, and every round adds at most the larger step size.
        let max_magnitude = 0.1 + f64::from(rounds + 2) * f64::from(STEPS[1]);
        let scale = clamp as f64 / max_magnitude;
        let factor = 1.0 / (scale * f64::from(size.nodes.max(1)));
        Self { bits, nodes: size.nodes, clamp, scale, factor }
    }

    /// Returns the quantisation step.
    pub fn quantisation_step(&self) -> f64 {
        1.0 / self.scale
    }

    /// Returns the given range of the initial model's parameters.
    pub fn initial_model(parameters: Range<u32>) -> Vec<f32> {
        // A multiplicative hash maps each index to a pseudo-random value in `[0, 1)`.
        let value = |i: u32| (i.wrapping_mul(2_654_435_761) >> 16) as f32 / 65_536.0;
        parameters.map(|i| 0.2 * value(i) - 0.1).collect()
    }

    /// A node's parameters for the next round: the model plus its own step.
    pub fn apply_local_step(&self, mut model: Vec<f32>, node: u16) -> Vec<f32> {
        let steps = steps_of(node);
        model.iter_mut().enumerate().for_each(|(i, value)| *value += steps[i % 2]);
        model
    }

    /// Quantises a node's parameters to lanes. It reuses the buffer `spare`, because allocation costs more than the
    /// arithmetic.
    pub fn quantise_parameters(
        &self,
        parameters: &[f32],
        rng: &mut SecretRng,
        spare: Option<Lanes>,
    ) -> (Lanes, Checksums) {
        let (scale, clamp) = (self.scale, self.clamp);
        let lanes = if self.bits.is_narrow() {
            let mut words = if let Some(Lanes::Narrow(words)) = spare { words } else { Vec::new() };
            quantise_into_narrow_lanes(parameters, scale, clamp, rng, &mut words);
            Lanes::from(words)
        } else {
            let mut words = if let Some(Lanes::Wide(words)) = spare { words } else { Vec::new() };
            quantise_into_lanes(parameters, scale, clamp, rng, &mut words);
            Lanes::from(words)
        };
        let checks = self.checksums(&lanes);
        (lanes, checks)
    }

    /// Replaces a node's parameters by the mean that `sum` encodes, plus the node's local step.
    ///
    /// # Errors
    /// If the sum and the parameters differ in length.
    pub fn update_parameters(&self, sum: &Lanes, parameters: &mut [f32], node: u16) -> Result<()> {
        ensure!(
            sum.len() == parameters.len(),
            "the sum has an unexpected length of {} lanes",
            sum.len()
        );
        let steps = steps_of(node);
        match sum {
            Lanes::Narrow(words) => self.update_from_words(words, parameters, steps),
            Lanes::Wide(words) => self.update_from_words(words, parameters, steps),
        }
        Ok(())
    }

    /// Replaces the model by the mean that `sum` encodes, and returns the largest deviation from the exact mean.
    ///
    /// # Errors
    /// If the sum and the model differ in length.
    pub fn apply(&self, sum: &Lanes, model: &mut [f32]) -> Result<f64> {
        ensure!(
            sum.len() == model.len(),
            "the sum has an unexpected length of {} lanes",
            sum.len()
        );
        Ok(match sum {
            Lanes::Narrow(words) => self.apply_words(words, model),
            Lanes::Wide(words) => self.apply_words(words, model),
        })
    }

    /// Computes the checksums of a vector.
    pub fn checksums(&self, lanes: &Lanes) -> Checksums {
        let mut checks = Checksums::default();
        self.append_checksums(lanes, (0, lanes.len()), &mut checks);
        checks
    }

    /// Computes the checksums of a sum of vectors.
    pub fn checksums_of_sum(&self, sum: &PackedSum) -> Checksums {
        let mut checks = Checksums::default();
        for (index, piece) in sum.pieces().enumerate() {
            self.append_checksums(&piece, (index * CHUNK_LANES, sum.shape().length), &mut checks);
        }
        checks
    }

    /// Adds another vector's checksums to `checks`.
    pub fn add_checksums(&self, checks: &mut Checksums, other: &Checksums) {
        let mask = self.lane_bitmask();
        let add_elementwise = |a: &mut Vec<u32>, b: &[u32]| {
            a.resize(b.len(), 0);
            a.iter_mut().zip(b).for_each(|(a, b)| *a = a.wrapping_add(*b) & mask);
        };
        add_elementwise(&mut checks.chunks, &other.chunks);
        add_elementwise(&mut checks.samples, &other.samples);
    }

    fn update_from_words<W: Copy + Into<u32>>(
        &self,
        words: &[W],
        parameters: &mut [f32],
        steps: [f32; 2],
    ) {
        let (word_groups, last_words) = words.as_chunks::<GROUP>();
        let (value_groups, last_values) = parameters.as_chunks_mut::<GROUP>();
        let next = |i: usize, word: W| self.decode_mean(word.into()) as f32 + steps[i % 2];
        for (words, values) in word_groups.iter().zip(value_groups) {
            for i in 0..GROUP {
                values[i] = next(i, words[i]);
            }
        }
        for (i, (word, value)) in last_words.iter().zip(last_values).enumerate() {
            *value = next(i, *word);
        }
    }

    /// Appends the checksums of whole chunks. `place` holds the index of their first lane and the length of the full
    /// vector.
    fn append_checksums(&self, lanes: &Lanes, place: (usize, usize), checks: &mut Checksums) {
        match lanes {
            Lanes::Narrow(words) => self.append_word_checksums(words, place, checks),
            Lanes::Wide(words) => self.append_word_checksums(words, place, checks),
        }
    }

    fn append_word_checksums<W: Copy + Into<u32>>(
        &self,
        words: &[W],
        (first, length): (usize, usize),
        checks: &mut Checksums,
    ) {
        let total = |chunk: &[W]| chunk.iter().fold(0u32, |sum, w| sum.wrapping_add((*w).into()));
        checks
            .chunks
            .extend(words.chunks(CHUNK_LANES).map(|chunk| total(chunk) & self.lane_bitmask()));
        let count = SAMPLES.min(length);
        let sampled_words =
            (0..count).filter_map(|k| words.get((k * length / count).checked_sub(first)?));
        checks.samples.extend(sampled_words.map(|word| (*word).into() & self.lane_bitmask()));
    }

    /// Processes groups of eight parameters, so that the compiler vectorises the loop.
    fn apply_words<W: Copy + Into<u32>>(&self, words: &[W], model: &mut [f32]) -> f64 {
        let (word_groups, last_words) = words.as_chunks::<GROUP>();
        let (value_groups, last_values) = model.as_chunks_mut::<GROUP>();
        let weights = self.weights();
        let mut max_errors = [0.0f64; GROUP];
        for (words, values) in word_groups.iter().zip(value_groups) {
            for i in 0..GROUP {
                let error = self.apply_word(words[i].into(), &mut values[i], weights[i % 2]);
                max_errors[i] = if error > max_errors[i] { error } else { max_errors[i] };
            }
        }
        for (i, (word, value)) in last_words.iter().zip(last_values).enumerate() {
            let error = self.apply_word((*word).into(), value, weights[i % 2]);
            max_errors[i] = max_errors[i].max(error);
        }
        max_errors.into_iter().fold(0.0, f64::max)
    }

    /// Returns the fraction of nodes that add each value of `STEPS`, at even and at odd parameter indices.
    fn weights(&self) -> [[f64; 2]; 2] {
        let even = f64::from(self.nodes.div_ceil(2)) / f64::from(self.nodes);
        [[even, 1.0 - even], [1.0 - even, even]]
    }

    /// Replaces `value` by the mean that `word` encodes, and returns its deviation from the exact mean.
    #[inline(always)]
    fn apply_word(&self, word: u32, value: &mut f32, weights: [f64; 2]) -> f64 {
        let exact =
            weights[0] * f64::from(*value + STEPS[0]) + weights[1] * f64::from(*value + STEPS[1]);
        let mean = self.decode_mean(word);
        *value = mean as f32;
        (mean - exact).abs()
    }

    /// Sign-extends one lane of the sum and scales it to the mean over the nodes.
    #[inline(always)]
    fn decode_mean(&self, word: u32) -> f64 {
        let unused_bits = 32 - u32::from(self.bits.bits());
        f64::from((word << unused_bits) as i32 >> unused_bits) * self.factor
    }

    fn lane_bitmask(&self) -> u32 {
        u32::MAX >> (32 - u32::from(self.bits.bits()))
    }
}

/// Returns a node's steps at even and at odd parameter indices.
fn steps_of(node: u16) -> [f32; 2] {
    if node.is_multiple_of(2) { STEPS } else { [STEPS[1], STEPS[0]] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_decodes_to_the_mean_and_checksums_are_additive() {
        for bits in [12, 16, 26, 32] {
            let size = RoundSize { nodes: 3, dim: 70_001, bits };
            let bits = LaneBits::new(bits).unwrap();
            let arithmetic = Arithmetic::new(&size, bits, 5);
            let model = Arithmetic::initial_model(0..size.dim);
            let mut rng = SecretRng::danger_deterministic([1; 32]);
            let (mut sum, mut expected) = (vec![0u32; model.len()], Checksums::default());
            for node in 0..3 {
                let local_model = arithmetic.apply_local_step(model.clone(), node);
                let (lanes, checks) = arithmetic.quantise_parameters(&local_model, &mut rng, None);
                assert_eq!(checks, arithmetic.checksums(&lanes));
                assert_eq!((checks.chunks.len(), checks.samples.len()), (2, SAMPLES));
                arithmetic.add_checksums(&mut expected, &checks);
                let lanes: Vec<u32> = match lanes {
                    Lanes::Narrow(words) => words.into_iter().map(u32::from).collect(),
                    Lanes::Wide(words) => words,
                };
                sum.iter_mut().zip(lanes).for_each(|(sum, lane)| *sum = sum.wrapping_add(lane));
            }
            let mut sum = if bits.is_narrow() {
                Lanes::from(sum.into_iter().map(|word| word as u16).collect::<Vec<_>>())
            } else {
                Lanes::from(sum)
            };
            assert_eq!(arithmetic.checksums_of_sum(&PackedSum::from_lanes(bits, &sum)), expected);
            let mut next = model.clone();
            assert!(arithmetic.apply(&sum, &mut next).unwrap() < arithmetic.quantisation_step());
            for node in 0..2 {
                let mut local_model = model.clone();
                arithmetic.update_parameters(&sum, &mut local_model, node).unwrap();
                assert_eq!(local_model, arithmetic.apply_local_step(next.clone(), node));
            }
            if let Lanes::Wide(words) = &mut sum {
                // Corrupt one lane. Both the checksums and the deviation from the exact mean must reveal the change.
                words[69_999] = words[69_999].wrapping_add(30);
                assert_ne!(arithmetic.checksums(&sum), expected);
                next = model;
                assert!(
                    arithmetic.apply(&sum, &mut next).unwrap() > arithmetic.quantisation_step()
                );
            }
        }
    }
}
