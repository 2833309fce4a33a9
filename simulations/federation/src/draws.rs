//! Random draws of a scenario. Each stream is derived from the seed, a purpose and indices, so one stream's draws do
//! not depend on when other streams are used.
//!
//! This module is independent of agencies, rounds and tables. None of its randomness is secret.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

/// Feistel rounds of [`permuted_index`]. With this many, every pair of indices is equally likely to share a group when
/// groups are assigned by permuted position.
const FEISTEL_ROUNDS: u64 = 8;

/// Returns the deterministic generator for a seed, a purpose label and indices such as the round number.
pub fn stream(seed: u64, purpose: &str, indices: &[u64]) -> ChaCha20Rng {
    let indices: Vec<u8> = indices.iter().flat_map(|number| number.to_le_bytes()).collect();
    let parts: [&[u8]; 3] = [&seed.to_le_bytes(), purpose.as_bytes(), &indices];
    ChaCha20Rng::from_seed(tributary_secagg::hash("tributary/simulation/draws/v1", &parts).0)
}

/// Uniform in `[0, 1)`.
pub fn uniform(rng: &mut ChaCha20Rng) -> f64 {
    // The top 53 bits fill the significand of an `f64`.
    (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64
}

/// Approximates a standard normal variate by a sum of twelve uniforms, which is bit-identical on every machine.
pub fn normal(rng: &mut ChaCha20Rng) -> f64 {
    (0..12).map(|_| uniform(rng)).sum::<f64>() - 6.0
}

/// Returns a uniform integer below `count`, or 0 if `count` is 0.
pub fn uniform_below(rng: &mut ChaCha20Rng, count: usize) -> usize {
    ((u128::from(rng.next_u64()) * count as u128) >> 64) as usize
}

/// Puts items into a random order.
pub fn shuffle<T>(items: &mut [T], rng: &mut ChaCha20Rng) {
    for at in (1..items.len()).rev() {
        items.swap(at, uniform_below(rng, at + 1));
    }
}

/// A standard normal variate (Box and Muller 1958).
pub(crate) fn gaussian(rng: &mut ChaCha20Rng) -> f64 {
    let radius = (-2.0 * uniform_positive(rng).ln()).sqrt();
    radius * (std::f64::consts::TAU * uniform(rng)).cos()
}

/// Draws a probability vector from the Dirichlet distribution with these concentration parameters, which must be
/// positive.
pub(crate) fn dirichlet(parameters: &[f64], rng: &mut ChaCha20Rng) -> Vec<f64> {
    let logs: Vec<f64> = parameters.iter().map(|shape| log_gamma_variate(*shape, rng)).collect();
    let largest = logs.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    let weights: Vec<f64> = logs.iter().map(|log| (log - largest).exp()).collect();
    let sum: f64 = weights.iter().sum();
    weights.iter().map(|weight| weight / sum).collect()
}

/// Returns the position of `at` in the random permutation of `0..count` that `key` selects, without building the
/// permutation. Uses a Feistel network over the bit length of `count - 1` rounded up to an even number, with cycle
/// walking (Black and Rogaway 2002, "Ciphers with arbitrary finite domains").
pub fn permuted_index(at: usize, count: usize, key: u64) -> usize {
    let last = count.saturating_sub(1);
    let half_bits = (usize::BITS - last.max(1).leading_zeros()).div_ceil(2);
    let (mut value, mask) = (at.min(last) as u64, (1u64 << half_bits) - 1);
    loop {
        let (mut left, mut right) = (value >> half_bits, value & mask);
        for round in 1..=FEISTEL_ROUNDS {
            let key = key.wrapping_add(round.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            (left, right) = (right, left ^ (mix_bits(key ^ mix_bits(right + 1)) & mask));
        }
        value = left << half_bits | right;
        if value < count.max(1) as u64 {
            return value as usize;
        }
    }
}

/// Mixes the bits of `number` with the finaliser of SplitMix64 (Steele, Lea and Flood 2014).
fn mix_bits(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

/// Returns the logarithm of a gamma variate (Marsaglia and Tsang 2000, "A simple method for generating gamma
/// variables"). For small shapes the variate itself would underflow.
fn log_gamma_variate(shape: f64, rng: &mut ChaCha20Rng) -> f64 {
    if shape < 1.0 {
        return log_gamma_variate(shape + 1.0, rng) + uniform_positive(rng).ln() / shape;
    }
    let d = shape - 1.0 / 3.0;
    let c = 1.0 / (9.0 * d).sqrt();
    loop {
        let x = gaussian(rng);
        let v = (1.0 + c * x).powi(3);
        if v > 0.0 && uniform_positive(rng).ln() < 0.5 * x * x + d - d * v + d * v.ln() {
            return (d * v).ln();
        }
    }
}

/// Uniform in `(0, 1]`.
fn uniform_positive(rng: &mut ChaCha20Rng) -> f64 {
    1.0 - uniform(rng)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_depends_on_seed_purpose_and_indices() {
        let first = |seed, purpose, indices: &[u64]| stream(seed, purpose, indices).next_u64();
        assert_eq!(first(1, "a", &[2]), first(1, "a", &[2]));
        for other in [first(2, "a", &[2]), first(1, "b", &[2]), first(1, "a", &[3])] {
            assert_ne!(first(1, "a", &[2]), other);
        }
    }

    #[test]
    fn shuffle_and_permuted_index_are_permutations() {
        let mut rng = stream(3, "test", &[]);
        let mut items: Vec<usize> = (0..50).collect();
        shuffle(&mut items, &mut rng);
        assert_ne!(items, (0..50).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..50).collect::<Vec<_>>());
        assert!(
            (0..1000).all(|_| uniform_below(&mut rng, 3) < 3) && uniform_below(&mut rng, 0) == 0
        );
        for count in [1, 2, 3, 5, 12, 70, 1000] {
            let mut places: Vec<usize> =
                (0..count).map(|at| permuted_index(at, count, 12_345)).collect();
            places.sort_unstable();
            assert_eq!(places, (0..count).collect::<Vec<_>>());
        }
    }

    /// With twelve items in three groups of four, two items share a group with probability 3/11.
    #[test]
    fn permuted_index_groups_pairs_at_the_chance_rate() {
        let mut keys = stream(4, "test", &[]);
        let keys: Vec<u64> = (0..4000).map(|_| keys.next_u64()).collect();
        for (a, b) in [(0, 1), (0, 11), (5, 6)] {
            let together =
                |key: &&u64| permuted_index(a, 12, **key) % 3 == permuted_index(b, 12, **key) % 3;
            let share = keys.iter().filter(together).count() as f64 / keys.len() as f64;
            assert!((share - 3.0 / 11.0).abs() < 0.03, "{a} and {b}: {share}");
        }
    }

    /// Each component has mean `m = parameter / A` and variance `m (1 - m) / (A + 1)`, where A is the sum of the
    /// parameters.
    #[test]
    fn dirichlet_has_the_expected_mean_and_variance() {
        let mut rng = stream(5, "test", &[]);
        for parameters in [[0.5, 0.5, 0.5], [0.1, 0.2, 0.7], [4.0, 10.0, 6.0]] {
            let draws: Vec<_> = (0..8000).map(|_| dirichlet(&parameters, &mut rng)).collect();
            let concentration: f64 = parameters.iter().sum();
            for (at, parameter) in parameters.iter().enumerate() {
                let expected = parameter / concentration;
                let mean = |statistic: fn(f64, f64) -> f64| {
                    draws.iter().map(|draw| statistic(draw[at], expected)).sum::<f64>() / 8000.0
                };
                let (observed_mean, variance) =
                    (mean(|share, _| share), mean(|share, m| (share - m).powi(2)));
                assert!((observed_mean - expected).abs() < 0.02, "{parameters:?}: {observed_mean}");
                let expected = expected * (1.0 - expected) / (concentration + 1.0);
                assert!((variance - expected).abs() < 0.01, "{parameters:?}: {variance}");
            }
        }
        // With tiny parameters, one component takes all the mass.
        let extreme = dirichlet(&[1e-7, 1e-7], &mut rng);
        assert!(extreme.contains(&1.0) && extreme.iter().sum::<f64>() == 1.0, "{extreme:?}");
    }
}
