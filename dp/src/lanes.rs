//! Converts between signed integers and lanes, the unsigned modular integers that secure aggregation adds.
//!
//! A sum is unmasked modulo 2^b, where b is the `lane_bits` planned for that noisy sum. Vectors are stored as u16 if b
//! is at most 16, and as u32 otherwise. A lane may carry more than b bits: addition modulo 2^16 or 2^32 followed by
//! reduction modulo 2^b equals addition modulo 2^b. Only wire packing and the decoding functions here therefore depend
//! on b. Wraparound gives a wrong number but leaks nothing, because the reduction is applied after the noise is added.

/// Encodes each value as one lane, in two's complement modulo 2^32.
pub fn to_lanes(values: &[i64]) -> Vec<u32> {
    values.iter().map(|v| *v as u32).collect()
}

/// Encodes each value as one lane, in two's complement modulo 2^16, for sums of at most 16 bits.
pub fn to_narrow_lanes(values: &[i64]) -> Vec<u16> {
    values.iter().map(|v| *v as u16).collect()
}

/// Decodes the lowest `bits` bits of every lane as a signed number in `[-2^(bits-1), 2^(bits-1))`, which equals the sum
/// of the signed values if that sum is in the range. Higher bits are ignored. The result has one value per lane. `bits`
/// is clamped to 1..=32.
pub fn from_lanes(lanes: &[u32], bits: u8) -> Vec<i64> {
    let unused_bits = 32 - u32::from(bits.clamp(1, 32));
    lanes.iter().map(|l| i64::from((*l << unused_bits) as i32 >> unused_bits)).collect()
}

/// Like [`from_lanes`], for 16-bit lanes. `bits` is clamped to 1..=16.
pub fn from_narrow_lanes(lanes: &[u16], bits: u8) -> Vec<i64> {
    let unused_bits = 16 - u32::from(bits.clamp(1, 16));
    lanes.iter().map(|l| i64::from((*l << unused_bits) as i16 >> unused_bits)).collect()
}

/// Encodes each value as two lanes, `low` and then `high`, with `value = low + high * 2^low_bits` and
/// `|low| <= 2^(low_bits - 1)`. Lanes are added without carries, so the sum of such pairs encodes the sum of the values.
pub fn to_lane_pairs(values: &[i64], low_bits: u8) -> Vec<u32> {
    let half = (1_i64 << low_bits) / 2;
    let split = |value: &i64| {
        let high = value.saturating_add(half) >> low_bits;
        [value.wrapping_sub(high << low_bits) as u32, high as u32]
    };
    values.iter().map(split).collect::<Vec<_>>().into_flattened()
}

/// Decodes a sum of vectors from [`to_lane_pairs`]. `low_bits` must be below 32.
pub fn from_lane_pairs(lanes: &[u32], low_bits: u8) -> Vec<i64> {
    let join =
        |[low, high]: &[u32; 2]| i64::from(*low as i32) + (i64::from(*high as i32) << low_bits);
    lanes.as_chunks().0.iter().map(join).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Reference implementation that returns the representative of `value` modulo 2^bits in
    /// `[-2^(bits-1), 2^(bits-1))`.
    fn signed_residue(value: i64, bits: u8) -> i64 {
        let (modulus, half) = (1_i128 << bits, 1_i128 << (bits - 1));
        ((i128::from(value) + half).rem_euclid(modulus) - half) as i64
    }

    #[test]
    fn lanes_wrap_as_twos_complement() {
        let values = [0, 1, -1, i64::from(i32::MAX), i64::from(i32::MIN), -123_456_789];
        assert_eq!(from_lanes(&to_lanes(&values), 32), values);
        assert_eq!(to_lanes(&[-1, 1 << 32]), [u32::MAX, 0]);
        assert_eq!(to_narrow_lanes(&[-1, 1 << 16, 65_537]), [u16::MAX, 0, 1]);
        let sum: Vec<u32> = to_lanes(&[-5, 7])
            .iter()
            .zip(to_lanes(&[3, -9]))
            .map(|(a, b)| a.wrapping_add(b))
            .collect();
        assert_eq!(from_lanes(&sum, 32), [-2, -2]);
    }

    #[test]
    fn boundary_values_are_sign_extended() {
        assert_eq!(from_lanes(&[127, 128, 255, 256, 0xffff_ff80], 8), [127, -128, -1, 0, -128]);
        assert_eq!(from_narrow_lanes(&[127, 128, 255, 256, 0xff80], 8), [127, -128, -1, 0, -128]);
        assert_eq!(from_narrow_lanes(&[32_767, 32_768, 65_535], 16), [32_767, -32_768, -1]);
        assert_eq!(from_lanes(&[0, 1, 2, 3], 1), [0, -1, 0, -1]);
    }

    #[test]
    fn out_of_range_bit_widths_are_clamped() {
        let (wide, narrow) = ([0, 1, 77, u32::MAX], [0, 1, 77, u16::MAX]);
        assert_eq!(from_lanes(&wide, 0), from_lanes(&wide, 1));
        assert_eq!(from_lanes(&wide, 255), from_lanes(&wide, 32));
        assert_eq!(from_narrow_lanes(&narrow, 0), from_narrow_lanes(&narrow, 1));
        assert_eq!(from_narrow_lanes(&narrow, 17), from_narrow_lanes(&narrow, 16));
    }

    proptest! {
        /// At every bit width, the modular sum of lanes equals the ordinary integer sum reduced modulo 2^bits.
        /// Wraparound is therefore post-processing of that integer sum.
        #[test]
        fn sums_of_lanes_are_wrapped_sums(
            values in prop::collection::vec(-(1_i64 << 40)..1 << 40, 1..20), bits in 1..=32_u8,
        ) {
            let sum = values.iter().sum::<i64>();
            let wide = to_lanes(&values).into_iter().fold(0, u32::wrapping_add);
            prop_assert_eq!(from_lanes(&[wide], bits), [signed_residue(sum, bits)]);
            let narrow = to_narrow_lanes(&values).into_iter().fold(0, u16::wrapping_add);
            let bits = bits.min(16);
            prop_assert_eq!(from_narrow_lanes(&[narrow], bits), [signed_residue(sum, bits)]);
        }
    }
}
