//! Computes the bit width of a lane (one element of the securely aggregated vector) that is needed to hold the noisy
//! sum over all nodes.

/// Narrower lanes would give no worthwhile saving.
const MIN_LANE_BITS: u32 = 8;

/// Lanes are held in at most 32 bits; the bound on each node's coordinates (`clamp`) is chosen so that the sum fits.
const MAX_LANE_BITS: u32 = 32;

/// Returns the smallest b in 8..=32 with `n L + tail < 2^(b-1)`, where n is `cohort`, L is `clamp` (the bound on a
/// node's coordinate before noise), and `tail` bounds the summed noise. The sum over all nodes then lies in
/// `[-2^(b-1), 2^(b-1))` and is recovered exactly from its value modulo 2^b. Equivalently,
/// `b = ceil(log2(2 (n L + tail)))`, plus one if `n L + tail` is a power of two.
///
/// `n L + tail` is increased slightly to cover floating-point error, and the bit length of its integer part is taken.
/// Every party thus gets the same b, without computing a logarithm.
pub(super) fn lane_bits(cohort: u16, clamp: i64, tail: f64) -> u8 {
    // The product is exact in f64, because `cohort` is below 2^16 and `clamp` is at most 2^31.
    let bound = (f64::from(cohort) * clamp as f64 + tail) * (1.0 + 4.0 * f64::EPSILON);
    let length = u64::BITS - (bound as u64).leading_zeros();
    (length + 1).clamp(MIN_LANE_BITS, MAX_LANE_BITS) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lane_width_grows_exactly_at_powers_of_two() {
        for (clamp, bits) in [(0, 8), (127, 8), (128, 9), (255, 9), (256, 10), (32_767, 16)] {
            assert_eq!(lane_bits(1, clamp, 0.0), bits, "{clamp}");
        }
        assert_eq!(lane_bits(1, 32_768, 0.0), 17);
        assert_eq!(lane_bits(1, 32_767, 0.9), 16);
        assert_eq!(lane_bits(1, 32_767, 1.0), 17);
        assert_eq!(lane_bits(1, 2_147_483_647, 0.0), 32);
        assert_eq!(lane_bits(1, 1_073_741_823, 0.0), 31);
        assert_eq!(lane_bits(65_535, 32_768, 65_535.0), 32);
    }
}
