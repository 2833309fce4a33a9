//! Noise drawn before it is needed: one vector, for one attempt of one round.
//!
//! Drawing takes a time that depends a little on what is drawn, so it is done in advance, when no other party is
//! waiting for a reply, so that none can measure that time. The vector records neither its attempt nor its
//! distribution, so the caller must keep track of the release for which it was drawn.

use std::fmt;

use rand_core::CryptoRng;
use zeroize::Zeroizing;

use super::sum::TableSum;
use crate::error::DpError;

/// A vector of noise that can be added once: adding consumes it, and its memory is zeroed when it is consumed or
/// dropped. It cannot be cloned, read or printed. It takes four bytes per coordinate.
///
/// Values are kept modulo 2^32. Lanes have at most 32 bits, so this reduction does not change the vector that is sent
/// to secure aggregation. Compact encoding allows only noise that needs no reduction.
pub struct PreparedNoise {
    lanes: Zeroizing<Vec<u32>>,
}

impl PreparedNoise {
    /// This function is not generic, so that its loop is compiled and optimised here instead of in each calling crate.
    pub(super) fn draw(sum: &TableSum, len: usize, rng: &mut dyn CryptoRng) -> Self {
        // Allocate the final size at once, because reallocation would leave copies of the noise in memory.
        let mut lanes = Zeroizing::new(vec![0; len]);
        sum.sample_each(&mut lanes, rng, |lane, noise| *lane = noise as u32);
        Self { lanes }
    }

    /// Returns the number of coordinates.
    pub fn len(&self) -> usize {
        self.lanes.len()
    }

    /// Whether there are no coordinates.
    pub fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Adds the noise, modulo 2^32, to `values` of shape `[len]`, and consumes the noise.
    ///
    /// # Errors
    /// If the lengths differ. Nothing is added in that case, but the noise is still consumed.
    pub(crate) fn add_to_values(self, values: &mut [i64]) -> Result<(), DpError> {
        let (actual, expected) = (values.len(), self.lanes.len());
        if actual != expected {
            return Err(DpError::Length {
                what: "the vector for prepared noise",
                actual,
                expected,
            });
        }
        for (value, lane) in values.iter_mut().zip(self.lanes.iter()) {
            *value = value.wrapping_add(i64::from(*lane as i32));
        }
        Ok(())
    }
}

impl fmt::Debug for PreparedNoise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PreparedNoise(<redacted>)")
    }
}

#[cfg(test)]
mod tests {
    use crate::lanes::{from_lanes, to_lanes};
    use crate::noise::DiscreteGaussian;
    use crate::rng::SecretRng;

    fn rng(seed: u8) -> SecretRng {
        SecretRng::danger_deterministic([seed; 32])
    }

    #[test]
    fn prepared_noise_equals_directly_added_noise() {
        for sigma in [3.0, 700.0, 1e5] {
            let sampler = DiscreteGaussian::new(sigma).unwrap();
            let values: Vec<i64> = (0..2000).map(|i| i * 1001 - 1_000_000).collect();
            let (mut direct, mut with_prepared) = (values.clone(), values);
            sampler.add_noise(&mut direct, &mut rng(1));
            let prepared = sampler.prepare(with_prepared.len(), &mut rng(1));
            assert_eq!(prepared.len(), with_prepared.len());
            prepared.add_to_values(&mut with_prepared).unwrap();
            assert_eq!(direct, with_prepared);
        }
    }

    #[test]
    fn prepared_and_direct_noise_give_the_same_lanes_when_values_overflow_32_bits() {
        let sampler = DiscreteGaussian::new(2.0_f64.powi(28)).unwrap();
        let (mut direct, mut with_prepared) =
            (vec![i64::from(i32::MAX); 5000], vec![i64::from(i32::MAX); 5000]);
        sampler.add_noise(&mut direct, &mut rng(3));
        sampler.prepare(5000, &mut rng(3)).add_to_values(&mut with_prepared).unwrap();
        assert_eq!(to_lanes(&direct), to_lanes(&with_prepared));
        assert_eq!(from_lanes(&to_lanes(&direct), 32), from_lanes(&to_lanes(&with_prepared), 32));
    }

    #[test]
    fn length_mismatch_is_an_error_and_adds_no_noise() {
        let sampler = DiscreteGaussian::new(10.0).unwrap();
        let mut values = vec![7; 9];
        let prepared = sampler.prepare(10, &mut rng(4));
        assert_eq!(format!("{prepared:?}"), "PreparedNoise(<redacted>)");
        assert!(prepared.add_to_values(&mut values).is_err());
        assert_eq!(values, [7; 9]);
        assert!(sampler.prepare(0, &mut rng(4)).is_empty());
    }
}
