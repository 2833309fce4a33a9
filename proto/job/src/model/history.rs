//! The evaluation history of a job with periodic evaluations: the sum of each evaluation round so far and, if the job
//! keeps the best model, that model's parameters.
//!
//! The history is part of the model state, so the quorum's signature covers it and no party has to trust another about
//! earlier results. This module only encodes and decodes.

/// The evaluations of a job so far.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Evaluations {
    /// The certified sums of the evaluation rounds, in order, as fixed-point integers.
    pub sums: Vec<Vec<i64>>,
    /// The best evaluation; `None` if the job releases the last model or no evaluation was usable.
    pub best: Option<BestEvaluation>,
}

/// The best evaluation.
#[derive(Debug, Clone, PartialEq)]
pub struct BestEvaluation {
    /// Index of the evaluation, from 0.
    pub evaluation: u32,
    /// The parameters that were evaluated.
    pub parameters: Vec<f32>,
}

/// The tag that starts the evaluation history in an encoded state. The factor by which adaptive clipping scales the
/// clip norm may occupy the same position, but the two cannot be confused: read as a float, the tag is far below any
/// valid factor.
pub(crate) const TAG: &[u8; 8] = b"TRBEVAL1";
/// Sentinel index for no best evaluation.
const NO_BEST_EVALUATION: u32 = u32::MAX;

impl Evaluations {
    /// Appends the canonical little-endian encoding: the tag, the number of sums, the number of values in each sum, the
    /// sums, and the index of the best evaluation. The caller appends the best parameters, which are as large as the
    /// model.
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(TAG);
        let length = self.sums.first().map_or(0, Vec::len);
        out.extend_from_slice(&(self.sums.len() as u32).to_le_bytes());
        out.extend_from_slice(&(length as u32).to_le_bytes());
        for value in self.sums.iter().flatten() {
            out.extend_from_slice(&value.to_le_bytes());
        }
        let best = self.best.as_ref();
        out.extend_from_slice(
            &best.map_or(NO_BEST_EVALUATION, |best| best.evaluation).to_le_bytes(),
        );
    }

    /// Decodes canonical bytes, given the parameter count and the `planned` length of each sum; `None` if the bytes are
    /// malformed or do not match those sizes. Allocation is bounded by the size of `bytes`, whatever number of sums
    /// their header claims.
    pub(crate) fn decode(bytes: &[u8], parameters: usize, planned: usize) -> Option<Self> {
        let bytes = bytes.strip_prefix(TAG)?;
        let (count, bytes) = read_u32(bytes)?;
        let (length, bytes) = read_u32(bytes)?;
        let (count, length) = (usize::try_from(count).ok()?, usize::try_from(length).ok()?);
        if (count == 0) != (length == 0) || ![0, planned].contains(&length) {
            return None;
        }
        let (sums, bytes) = bytes.split_at_checked(count.checked_mul(length)?.checked_mul(8)?)?;
        let mut values = sums.chunks_exact(8).filter_map(|v| v.first_chunk().copied());
        let mut values = values.by_ref().map(i64::from_le_bytes);
        let sums = (0..count).map(|_| values.by_ref().take(length).collect()).collect();
        let (evaluation, bytes) = read_u32(bytes)?;
        if evaluation == NO_BEST_EVALUATION {
            return bytes.is_empty().then_some(Self { sums, best: None });
        }
        if bytes.len() != parameters.checked_mul(4)? || evaluation as usize >= count {
            return None;
        }
        let floats = bytes.chunks_exact(4).filter_map(|v| v.first_chunk().copied());
        let best =
            BestEvaluation { evaluation, parameters: floats.map(f32::from_le_bytes).collect() };
        Some(Self { sums, best: Some(best) })
    }

    /// Returns the maximum encoded size of `count` sums and the best parameters.
    #[must_use]
    pub fn max_bytes(count: u32, length: u32, parameters: usize) -> usize {
        // The 12 bytes hold the number of sums, their length and the index of the best evaluation.
        TAG.len() + 12 + count as usize * length as usize * 8 + parameters * 4
    }
}

fn read_u32(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (word, rest) = bytes.split_first_chunk()?;
    Some((u32::from_le_bytes(*word), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encoded(evaluations: &Evaluations) -> Vec<u8> {
        let mut out = Vec::new();
        evaluations.encode_into(&mut out);
        let best = evaluations.best.iter().flat_map(|best| &best.parameters);
        out.extend(best.flat_map(|value| value.to_le_bytes()));
        out
    }

    proptest! {
        #[test]
        fn encoding_round_trips_and_invalid_bytes_are_refused(
            sums in proptest::collection::vec(proptest::collection::vec(any::<i64>(), 5), 0..4),
            parameters in proptest::collection::vec(-1.0f32..1.0, 3),
            best in any::<bool>(),
            cut in 0usize..400,
            flip in 0usize..400,
        ) {
            let evaluation = sums.len().saturating_sub(1) as u32;
            let best = (best && !sums.is_empty()).then_some(BestEvaluation { evaluation, parameters });
            let evaluations = Evaluations { sums, best };
            let bytes = encoded(&evaluations);
            prop_assert_eq!(Evaluations::decode(&bytes, 3, 5), Some(evaluations.clone()));
            let other = Evaluations::decode(&bytes, 3, 4);
            prop_assert_eq!(other.is_some(), evaluations.sums.is_empty());
            prop_assert!(bytes.len() <= Evaluations::max_bytes(evaluations.sums.len() as u32, 5, 3));
            if evaluations.best.is_some() {
                prop_assert_eq!(Evaluations::decode(&bytes, 4, 5), None);
            }
            if cut < bytes.len() {
                prop_assert_eq!(Evaluations::decode(&bytes[..cut], 3, 5), None);
            }
            let mut damaged = bytes.clone();
            let at = flip % bytes.len();
            damaged[at] ^= 1;
            // Any bytes that decode must re-encode identically, so the encoding is canonical.
            if let Some(read) = Evaluations::decode(&damaged, 3, 5) {
                prop_assert_eq!(encoded(&read), damaged);
            }
        }
    }
}
