//! Poisson sampling: each privacy unit is included independently with the same probability.
//!
//! The accountant's privacy amplification holds for exactly this distribution, not for shuffling or a fixed batch size.
//! The sample size is secret: never publish it and never divide by it.

use rand_core::{CryptoRng, RngCore};

use crate::error::{DpError, check_range};

/// If there are at most this many privacy units in total, a full 64-bit word is drawn for each.
const MAX_UNITS_FOR_FULL_WORDS: usize = 1 << 20;

/// Draws a fresh sample from `n` units and returns its indices in ascending order. Each index is included independently
/// with probability `floor(q 2^64) / 2^64`, hence at most `q`. One 64-bit word is drawn per unit. If `n` exceeds 2^20,
/// one byte is drawn per unit instead, and the other seven only if that byte equals the highest byte of
/// `floor(q 2^64)`.
///
/// # Errors
/// If `q` is outside [0, 1] or `n` exceeds 2^32.
pub fn poisson_sample<R: RngCore + CryptoRng + ?Sized>(
    n: usize,
    q: f64,
    rng: &mut R,
) -> Result<Vec<u32>, DpError> {
    check_range("sampling_rate", q, 0.0, 1.0, "in [0, 1]")?;
    let Ok(last_index) = u32::try_from(n.saturating_sub(1)) else {
        return Err(DpError::parameter("units", n, "at most 2^32"));
    };
    if n == 0 {
        return Ok(Vec::new());
    }
    if q == 1.0 {
        return Ok((0..=last_index).collect());
    }
    // The constant is 2^64. Multiplying by a power of two is exact; the conversion truncates.
    let threshold = (q * 18_446_744_073_709_551_616.0) as u64;
    if n > MAX_UNITS_FOR_FULL_WORDS {
        return Ok(sample_by_bytes(last_index, threshold, rng));
    }
    Ok((0..=last_index).filter(|_| rng.next_u64() < threshold).collect())
}

/// Samples the same distribution with about an eighth of the random bits. The highest byte usually decides whether a
/// 64-bit number is below `threshold`.
fn sample_by_bytes<R: RngCore + CryptoRng + ?Sized>(
    last_index: u32,
    threshold: u64,
    rng: &mut R,
) -> Vec<u32> {
    const LOW_BYTES_MASK: u64 = u64::MAX >> 8;
    let (high, low) = ((threshold >> 56) as u8, threshold & LOW_BYTES_MASK);
    let mut bytes = [0; 4096];
    let mut sample = Vec::new();
    for chunk_start in (0..=last_index).step_by(bytes.len()) {
        rng.fill_bytes(&mut bytes);
        for (unit, byte) in (chunk_start..=last_index).zip(&bytes) {
            if *byte < high || (*byte == high && (rng.next_u64() & LOW_BYTES_MASK) < low) {
                sample.push(unit);
            }
        }
    }
    sample
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::SecretRng;

    #[test]
    fn boundary_rates_work_and_invalid_rates_are_rejected() {
        let mut rng = SecretRng::danger_deterministic([3; 32]);
        assert_eq!(poisson_sample(4, 1.0, &mut rng).unwrap(), [0, 1, 2, 3]);
        assert!(poisson_sample(1000, 0.0, &mut rng).unwrap().is_empty());
        assert!(poisson_sample(0, 0.5, &mut rng).unwrap().is_empty());
        for q in [-0.1, 1.1, f64::NAN] {
            assert!(poisson_sample(4, q, &mut rng).is_err());
        }
    }

    #[test]
    fn bytewise_sampling_matches_wordwise_distribution() {
        let n = MAX_UNITS_FOR_FULL_WORDS as u32 * 2 + 5;
        let mut rng = SecretRng::danger_deterministic([5; 32]);
        for q in [1e-5, 0.003_906_25, 0.01, 0.7, 0.999] {
            let sample = poisson_sample(n as usize, q, &mut rng).unwrap();
            assert!(sample.windows(2).all(|w| w[0] < w[1]) && sample.iter().all(|i| *i < n));
            let (mean, size) = (f64::from(n) * q, sample.len() as f64);
            assert!((size - mean).abs() < 6.0 * (mean * (1.0 - q)).sqrt(), "{q}: {size}");
        }
        // With `ConstantRng`, the most significant byte of each random number is 0, so for thresholds below 2^56 the
        // other seven decide.
        let sample_size =
            |word, threshold| sample_by_bytes(9999, threshold, &mut ConstantRng(word)).len();
        assert_eq!(
            [sample_size(41, 42), sample_size(42, 42), sample_size(0, 0), sample_size(7, 1 << 56)],
            [10_000, 0, 0, 10_000]
        );
    }

    /// A generator whose `next_u64` always returns the same word, and whose `fill_bytes` writes zeros.
    struct ConstantRng(u64);

    impl RngCore for ConstantRng {
        fn next_u32(&mut self) -> u32 {
            self.0 as u32
        }
        fn next_u64(&mut self) -> u64 {
            self.0
        }
        fn fill_bytes(&mut self, bytes: &mut [u8]) {
            bytes.fill(0);
        }
    }

    impl CryptoRng for ConstantRng {}

    #[test]
    fn unit_is_sampled_only_below_the_threshold() {
        for (q, threshold) in [(0.5, 1_u64 << 63), (0.75, 3 << 62), (2.0_f64.powi(-64), 1)] {
            assert_eq!(poisson_sample(3, q, &mut ConstantRng(threshold - 1)).unwrap(), [0, 1, 2]);
            assert!(poisson_sample(3, q, &mut ConstantRng(threshold)).unwrap().is_empty());
        }
    }

    #[test]
    fn binomial_sizes_and_equal_inclusion() {
        let mut rng = SecretRng::danger_deterministic([4; 32]);
        let (n, q, repeats) = (200, 0.3, 5000);
        let mut counts = vec![0_u32; n];
        let (mut sum, mut sum_of_squares) = (0.0, 0.0);
        for _ in 0..repeats {
            let sample = poisson_sample(n, q, &mut rng).unwrap();
            assert!(sample.windows(2).all(|w| w[0] < w[1]));
            for i in &sample {
                counts[*i as usize] += 1;
            }
            let size = sample.len() as f64;
            sum += size;
            sum_of_squares += size * size;
        }
        let (mean, runs) = (sum / f64::from(repeats), f64::from(repeats));
        let variance = sum_of_squares / runs - mean * mean;
        // The expected size is n q = 60. Each tolerance is five standard errors.
        assert!((mean - 60.0).abs() < 5.0 * (42.0 / runs).sqrt());
        // A fixed batch size would have variance 0, Poisson sampling has n q (1 - q) = 42.
        assert!((variance - 42.0).abs() < 5.0 * 42.0 * (2.0 / runs).sqrt());
        let expected = runs * q;
        let chi2: f64 = counts
            .iter()
            .map(|c| (f64::from(*c) - expected).powi(2) / (expected * (1.0 - q)))
            .sum();
        // A chi-square statistic with n = 200 degrees of freedom has mean 200 and variance 400.
        assert!((chi2 - 200.0).abs() < 5.0 * 400.0_f64.sqrt(), "{chi2}");
    }
}
