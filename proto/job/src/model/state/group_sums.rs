//! The encoding of the sums that a model state keeps: those of a fairness check, or of a statistical analysis.
//!
//! The sums are part of the state, so the quorum's signature covers them.

/// The tag that starts these sums in an encoded state. An adaptive clip factor may occupy the same position, but the
/// two cannot be confused: read as a float, the tag is far below any valid factor.
pub(crate) const TAG: &[u8; 8] = b"TRBFAIR1";

/// Appends the canonical little-endian encoding: the tag, the number of sum vectors, and their elements. The vectors'
/// lengths are not encoded, because the plan determines them.
pub(crate) fn encode_into(sums: &[Vec<i64>], out: &mut Vec<u8>) {
    out.extend_from_slice(TAG);
    out.extend_from_slice(&(sums.len() as u32).to_le_bytes());
    for value in sums.iter().flatten() {
        out.extend_from_slice(&value.to_le_bytes());
    }
}

/// Decodes sums whose lengths are a prefix of `planned`, and returns them with the remaining bytes. `None` if the bytes
/// do not match or no sums are planned.
pub(crate) fn decode<'a>(bytes: &'a [u8], planned: &[usize]) -> Option<(Vec<Vec<i64>>, &'a [u8])> {
    let (count, mut rest) = bytes.strip_prefix(TAG)?.split_first_chunk()?;
    let count = usize::try_from(u32::from_le_bytes(*count)).ok()?;
    let mut sums = Vec::new();
    for length in planned.get(..count).filter(|_| !planned.is_empty())? {
        let (sum, remaining) = rest.split_at_checked(length.checked_mul(8)?)?;
        let values = sum.chunks_exact(8).filter_map(|value| value.first_chunk().copied());
        sums.push(values.map(i64::from_le_bytes).collect());
        rest = remaining;
    }
    Some((sums, rest))
}

/// Returns the maximum encoded size of sums with these lengths.
pub(crate) fn max_bytes(planned: &[usize]) -> usize {
    TAG.len() + 4 + planned.iter().sum::<usize>() * 8
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn encoding_round_trips_and_invalid_bytes_are_refused(
            sums in proptest::collection::vec(proptest::collection::vec(any::<i64>(), 3), 0..4),
            trailing_bytes in proptest::collection::vec(any::<u8>(), 0..9),
            cut in 0usize..200,
        ) {
            let planned = [3; 3];
            let mut bytes = Vec::new();
            encode_into(&sums, &mut bytes);
            let length = bytes.len();
            prop_assert!(length <= max_bytes(&planned));
            bytes.extend(&trailing_bytes);
            prop_assert_eq!(decode(&bytes, &planned), Some((sums.clone(), &trailing_bytes[..])));
            prop_assert_eq!(decode(&bytes, &[]), None);
            prop_assert_eq!(decode(&bytes[..cut.min(length - 1)], &planned), None);
            if sums.len() == 3 {
                prop_assert_eq!(decode(&bytes, &planned[1..]), None);
            }
        }
    }
}
