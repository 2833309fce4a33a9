//! Shamir's secret sharing (1979) over GF(2^8), 32 bytes in parallel.
//!
//! The field is that of AES (`x^8 + x^4 + x^3 + x + 1`). Slots (the shares' x-coordinates) and Lagrange coefficients
//! are public. Secrets, polynomial coefficients and shares are only added, or multiplied by a public scalar, on packed
//! words without lookup tables. No branch or memory address therefore depends on a secret. Every non-constant
//! coefficient is uniform over the whole field, **zero included**: excluding zero would let `threshold - 1` shares leak
//! information.

use rand_core::RngCore;
use zeroize::{Zeroize, Zeroizing};

/// An error in dealing shares or reconstructing a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShamirError {
    /// The threshold is zero or above the number of slots.
    #[error("the threshold {threshold} is not between 1 and the number of slots, {slots}")]
    Threshold {
        /// Shares needed.
        threshold: usize,
        /// Slots given.
        slots: usize,
    },
    /// A slot is repeated or is zero. The share at slot zero would be the secret itself.
    #[error("slot {slot} is zero or duplicated")]
    Slot {
        /// The refused slot.
        slot: u8,
    },
    /// The number of shares differs from the number of slots.
    #[error("{found} shares were given for {expected} slots")]
    ShareCount {
        /// Number of slots in the interpolation.
        expected: usize,
        /// Shares given.
        found: usize,
    },
}

/// Deals one share of `secret` per slot, in the order of `slots`. Any `threshold` shares reconstruct the secret, and
/// fewer reveal nothing.
///
/// # Errors
/// [`ShamirError`] if the threshold is zero or above the number of slots, or a slot is zero or repeated.
pub fn deal(
    secret: &[u8; 32],
    threshold: usize,
    slots: &[u8],
    rng: &mut dyn RngCore,
) -> Result<Vec<Zeroizing<[u8; 32]>>, ShamirError> {
    if threshold == 0 || threshold > slots.len() {
        return Err(ShamirError::Threshold { threshold, slots: slots.len() });
    }
    check_slots(slots)?;
    let mut coefficients = vec![[0u8; 32]; threshold - 1];
    for coefficient in &mut coefficients {
        rng.fill_bytes(coefficient);
    }
    let shares = slots
        .iter()
        .map(|&slot| {
            let mut value = Packed([0; 4]);
            for coefficient in coefficients.iter().rev().chain([secret]) {
                value.multiply(slot);
                value.add(&Packed::load(coefficient));
            }
            value.store()
        })
        .collect();
    coefficients.zeroize();
    Ok(shares)
}

/// Lagrange interpolation at zero for a fixed set of slots. One set of Lagrange coefficients reconstructs every secret
/// whose shares have these slots.
#[derive(Debug, Clone)]
pub struct Interpolation {
    weights: Vec<u8>,
}

impl Interpolation {
    /// Computes the Lagrange coefficients for `slots`. The number of slots must be at least the threshold.
    ///
    /// # Errors
    /// [`ShamirError`] if there is no slot, or one is zero or repeated.
    pub fn at_zero(slots: &[u8]) -> Result<Self, ShamirError> {
        if slots.is_empty() {
            return Err(ShamirError::Threshold { threshold: 0, slots: 0 });
        }
        check_slots(slots)?;
        let weight = |&slot: &u8| {
            let others = slots.iter().filter(|other| **other != slot);
            let (numerator, denominator) = others.fold((1, 1), |(numerator, denominator), &x| {
                (gf_multiply(numerator, x), gf_multiply(denominator, x ^ slot))
            });
            gf_multiply(numerator, inverse(denominator))
        };
        Ok(Self { weights: slots.iter().map(weight).collect() })
    }

    /// Reconstructs the secret from `shares`, which are in the order of the slots given to `at_zero`.
    ///
    /// # Errors
    /// [`ShamirError::ShareCount`] if the number of shares differs from the number of slots.
    pub fn reconstruct(&self, shares: &[&[u8; 32]]) -> Result<Zeroizing<[u8; 32]>, ShamirError> {
        if shares.len() != self.weights.len() {
            return Err(ShamirError::ShareCount {
                expected: self.weights.len(),
                found: shares.len(),
            });
        }
        let mut sum = Packed([0; 4]);
        for (share, weight) in shares.iter().zip(&self.weights) {
            let mut term = Packed::load(share);
            term.multiply(*weight);
            sum.add(&term);
        }
        Ok(sum.store())
    }
}

/// 32 field elements in four words.
struct Packed([u64; 4]);

impl Packed {
    fn load(bytes: &[u8; 32]) -> Self {
        let mut words = [0u64; 4];
        for (word, bytes) in words.iter_mut().zip(bytes.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Self(words)
    }

    fn store(&self) -> Zeroizing<[u8; 32]> {
        let mut bytes = Zeroizing::new([0u8; 32]);
        for (bytes, word) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(self.0) {
            *bytes = word.to_le_bytes();
        }
        bytes
    }

    fn add(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(other.0) {
            *word ^= other;
        }
    }

    /// Multiplies every element by one scalar. The scalar is public.
    fn multiply(&mut self, scalar: u8) {
        let mut power = Self(self.0);
        self.0 = [0; 4];
        for bit in 0..8 {
            if scalar >> bit & 1 == 1 {
                self.add(&power);
            }
            power.double();
        }
    }

    /// Multiplies every element by the polynomial `x` (the byte 2). The constant `0x1b` is the field polynomial without
    /// its `x^8` term.
    fn double(&mut self) {
        const LOW_BITS: u64 = 0x7f7f_7f7f_7f7f_7f7f;
        const ONES: u64 = 0x0101_0101_0101_0101;
        for word in &mut self.0 {
            let carries = (*word >> 7) & ONES;
            *word = ((*word & LOW_BITS) << 1) ^ (carries * 0x1b);
        }
    }
}

impl Drop for Packed {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

fn check_slots(slots: &[u8]) -> Result<(), ShamirError> {
    let mut seen = [false; 256];
    for &slot in slots {
        match seen.get_mut(usize::from(slot)) {
            Some(taken) if slot != 0 && !*taken => *taken = true,
            _ => return Err(ShamirError::Slot { slot }),
        }
    }
    Ok(())
}

/// Product of two public scalars.
fn gf_multiply(a: u8, b: u8) -> u8 {
    let (mut product, mut power) = (0u8, a);
    for bit in 0..8 {
        product ^= power * (b >> bit & 1);
        power = (power << 1) ^ ((power >> 7) * 0x1b);
    }
    product
}

/// Computes the inverse of a public scalar as its 254th power. Returns zero if the scalar is zero.
fn inverse(a: u8) -> u8 {
    let (mut result, mut power) = (1u8, a);
    for _ in 0..7 {
        power = gf_multiply(power, power);
        result = gf_multiply(result, power);
    }
    result
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand_chacha::ChaCha20Rng;
    use rand_chacha::rand_core::SeedableRng as _;
    use rand_core::RngCore;

    use super::{Interpolation, Packed, ShamirError, deal, gf_multiply, inverse};

    /// Schoolbook multiplication modulo x^8+x^4+x^3+x+1, implemented independently of `gf_multiply`.
    fn naive_multiply(a: u8, b: u8) -> u8 {
        let mut wide = 0u16;
        for bit in 0..8 {
            if b & (1 << bit) != 0 {
                wide ^= u16::from(a) << bit;
            }
        }
        for bit in (8..15).rev() {
            if wide & (1 << bit) != 0 {
                wide ^= 0x11b << (bit - 8);
            }
        }
        wide as u8
    }

    /// An RNG that fills each requested buffer with the next byte of a fixed list.
    struct ScriptedRng(Vec<u8>);

    impl RngCore for ScriptedRng {
        fn next_u32(&mut self) -> u32 {
            unreachable!("dealing fills whole blocks")
        }
        fn next_u64(&mut self) -> u64 {
            unreachable!("dealing fills whole blocks")
        }
        fn fill_bytes(&mut self, out: &mut [u8]) {
            out.fill(self.0.remove(0));
        }
    }

    #[test]
    fn field_matches_schoolbook() {
        for a in 0..=255u8 {
            for b in 0..=255u8 {
                assert_eq!(gf_multiply(a, b), naive_multiply(a, b));
            }
            if a != 0 {
                assert_eq!(gf_multiply(a, inverse(a)), 1);
            }
            let mut packed = Packed::load(&[a; 32]);
            packed.multiply(0x53);
            assert_eq!(*packed.store(), [naive_multiply(a, 0x53); 32]);
        }
        assert_eq!(gf_multiply(0x53, 0xca), 1, "FIPS 197, section 4.2");
    }

    #[test]
    fn shares_match_a_naive_polynomial() {
        let secret: [u8; 32] = core::array::from_fn(|i| (i * 37) as u8);
        let coefficients = [0x00, 0x9d, 0x01];
        let slots = [1, 2, 77, 128, 255];
        let shares = deal(&secret, 4, &slots, &mut ScriptedRng(coefficients.to_vec())).unwrap();
        for (slot, share) in slots.iter().zip(shares) {
            for (byte, constant) in share.iter().zip(secret) {
                let (mut value, mut power) = (constant, 1);
                for coefficient in coefficients {
                    power = naive_multiply(power, *slot);
                    value ^= naive_multiply(coefficient, power);
                }
                assert_eq!(*byte, value);
            }
        }
    }

    /// How often each tuple of `threshold - 1` shares occurs over all choices of the random coefficients drawn from
    /// `values`.
    fn histogram(
        secret: u8,
        slots: &[u8],
        values: &[u8],
    ) -> std::collections::BTreeMap<Vec<u8>, u32> {
        let threshold = slots.len() + 1;
        let mut all: Vec<u8> = slots.to_vec();
        // `deal` needs at least `threshold` slots, so add an arbitrary one whose share is ignored.
        all.push(200);
        let mut seen = std::collections::BTreeMap::new();
        for index in 0..values.len().pow(slots.len() as u32) {
            let mut rest = index;
            let coefficients = slots.iter().map(|_| {
                let value = values[rest % values.len()];
                rest /= values.len();
                value
            });
            let mut rng = ScriptedRng(coefficients.collect());
            let shares = deal(&[secret; 32], threshold, &all, &mut rng).unwrap();
            let tuple = shares[..slots.len()].iter().map(|share| share[0]).collect();
            *seen.entry(tuple).or_insert(0) += 1;
        }
        seen
    }

    #[test]
    fn fewer_shares_than_the_threshold_are_uniform() {
        let all_bytes: Vec<u8> = (0..=255).collect();
        for secret in [0, 1, 0xa7] {
            let single_share_counts = histogram(secret, &[5], &all_bytes);
            assert!(
                single_share_counts.len() == 256
                    && single_share_counts.values().all(|count| *count == 1)
            );
        }
        let share_pair_counts = histogram(0x3c, &[1, 2], &all_bytes);
        assert!(
            share_pair_counts.len() == 65_536
                && share_pair_counts.values().all(|count| *count == 1)
        );
        // Negative control: never drawing a zero coefficient, a known mistake of other implementations, makes the
        // secret's own value impossible as a share.
        let nonzero: Vec<u8> = (1..=255).collect();
        let biased = histogram(0xa7, &[5], &nonzero);
        assert!(biased.len() == 255 && !biased.contains_key(&vec![0xa7]));
    }

    #[test]
    fn zero_coefficients_are_drawn() {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let mut zero_coefficients = 0;
        for _ in 0..200 {
            let shares = deal(&[9; 32], 2, &[1, 2], &mut rng).unwrap();
            zero_coefficients += shares[0].iter().filter(|byte| **byte == 9).count();
        }
        // A share's byte equals the secret's byte if and only if its coefficient is zero. Each of the 6400 coefficients
        // is zero with probability 1/256, so 25 are expected.
        assert!((5..60).contains(&zero_coefficients), "{zero_coefficients}");
    }

    #[test]
    fn bad_slots_and_thresholds_are_refused() {
        let mut rng = ChaCha20Rng::seed_from_u64(2);
        assert!(deal(&[0; 32], 0, &[1], &mut rng).is_err());
        assert!(deal(&[0; 32], 3, &[1, 2], &mut rng).is_err());
        assert_eq!(deal(&[0; 32], 1, &[0], &mut rng).err(), Some(ShamirError::Slot { slot: 0 }));
        assert!(deal(&[0; 32], 2, &[7, 7], &mut rng).is_err());
        assert!(Interpolation::at_zero(&[3, 3]).is_err());
        assert!(Interpolation::at_zero(&[]).is_err());
        assert!(Interpolation::at_zero(&[1, 2]).unwrap().reconstruct(&[&[0; 32]]).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn any_threshold_of_shares_reconstructs_the_secret(secret: [u8; 32], n in 1usize..=128, threshold_fraction in 0.0f64..1.0, seed: u64) {
            let threshold = 1 + (threshold_fraction * n as f64) as usize;
            let mut slots: Vec<u8> = (1..=n as u8).collect();
            let mut rng = ChaCha20Rng::seed_from_u64(seed);
            let shares = deal(&secret, threshold, &slots, &mut rng).unwrap();
            let mut order: Vec<usize> = (0..n).collect();
            order.sort_by_key(|i| (*i as u64).wrapping_mul(seed | 1));
            order.truncate(threshold);
            slots = order.iter().map(|i| slots[*i]).collect();
            let chosen: Vec<&[u8; 32]> = order.iter().map(|i| &*shares[*i]).collect();
            let opened = Interpolation::at_zero(&slots).unwrap().reconstruct(&chosen).unwrap();
            prop_assert_eq!(*opened, secret);
        }
    }
}
