//! Masks tokens in windows for masked language modelling, and returns the encoder's input, the masked positions, and
//! the original tokens.
//!
//! A valid window consists of tokens followed by padding. Any other window is invalid (*bad*), and its privacy unit
//! contributes exact zeros. A window without maskable tokens has zero loss. This module is independent of the network
//! architectures.

use tributary_data::language::masking::{MaskedWindow, Salt, mask};
use tributary_job::spec::masked_token_count;
use tributary_training::Rows;

use crate::inputs::{IGNORED, Inputs};

/// How tokens are masked.
#[derive(Debug, Clone, Copy)]
pub(super) struct Masking {
    /// Vocabulary size.
    pub(super) vocabulary: usize,
    /// Fraction of a window's tokens that are masked.
    pub(super) mask_rate: f64,
    /// Number of positions per window.
    pub(super) context: usize,
}

impl Masking {
    /// Maximum number of masked tokens per window.
    pub(super) fn max_masked(&self) -> usize {
        masked_token_count(self.mask_rate, self.context)
    }

    /// Masks one window per row. A row holds the window's `context` positions and then the ID of the mask token.
    /// Returns tokens `[rows, context]` (-1 for padding), and the masked positions and original tokens,
    /// `[rows, max_masked]` each.
    pub(super) fn mask_windows(&self, rows: Rows<'_>, salt: &Salt) -> Inputs {
        let (count, context, max_masked) = (rows.len(), self.context, self.max_masked());
        let mut token_ids = Vec::with_capacity(count * context);
        let (mut positions, mut targets) =
            (Vec::with_capacity(count * max_masked), Vec::with_capacity(count * max_masked));
        let mut bad = Vec::with_capacity(count);
        for (rows_done, row) in (1..).zip(rows.values().chunks_exact(rows.width())) {
            let masked_window = mask(row, self.vocabulary, self.mask_rate, salt);
            bad.push(masked_window.is_none());
            let MaskedWindow { tokens, targets: masked } = masked_window.unwrap_or_default();
            token_ids.extend(tokens.into_iter().map(i64::from));
            token_ids.resize(rows_done * context, -1);
            positions.extend(masked.iter().map(|(position, _)| *position as i64));
            positions.resize(rows_done * max_masked, 0);
            targets.extend(masked.iter().map(|(_, token)| i64::from(*token)));
            targets.resize(rows_done * max_masked, IGNORED);
        }
        let inputs = Inputs::new(bad).with_integers(token_ids, context, -1);
        inputs.with_integers(positions, max_masked, 0).with_integers(targets, max_masked, IGNORED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tch::{Device, Tensor};
    use tributary_data::PADDING;

    #[test]
    fn masked_positions_are_padded_and_invalid_windows_are_bad() {
        let masking = Masking { vocabulary: 12, mask_rate: 0.25, context: 8 };
        // Each of three rows has 8 positions and then the mask token, 11. Row 0 has no padding, row 1 has three tokens,
        // and row 2 has a token outside the vocabulary. Row 3 does not exist, and so counts as bad.
        let mut values: Vec<f32> = (0..27).map(|i| (i % 9) as f32).collect();
        (values[8], values[17], values[26]) = (11.0, 11.0, 11.0);
        values[12..17].fill(PADDING);
        values[20] = 12.0;
        let masked = masking.mask_windows(Rows::new(&values, 9).unwrap(), &Salt::fixed());
        assert_eq!([0, 1, 2, 3].map(|row| masked.is_bad(row)), [false, false, true, true]);
        let target_count = |row| {
            let tensors = masked.tensors(row, row + 1, 1, Device::Cpu).unwrap();
            tensors[2].ge(0).sum(tch::Kind::Int64).int64_value(&[])
        };
        assert_eq!((target_count(0), target_count(1), target_count(2)), (2, 1, 0));
        // Take rows 1 and 2, padded to four rows. Only 3 of the 32 tokens and 1 of the 8 targets are not padding. In
        // row 1, each original token equals its position.
        let tensors = masked.tensors(1, 3, 4, Device::Cpu).unwrap();
        assert_eq!(tensors[0].size(), [4, 8]);
        assert_eq!((tensors[1].size(), tensors[2].size()), (vec![4, 2], vec![4, 2]));
        let flatten = |tensor: &Tensor| Vec::<i64>::try_from(tensor.flatten(0, -1)).unwrap();
        assert_eq!(flatten(&tensors[0])[3..], [-1; 29]);
        let (positions, targets) = (flatten(&tensors[1]), flatten(&tensors[2]));
        assert!(
            positions[0] < 3 && targets[0] == positions[0],
            "the target must be the original token at the masked position"
        );
        assert_eq!(targets[1..], [IGNORED; 7]);
    }
}
