//! Converts token windows to a decoder's inputs and targets.
//!
//! A valid window consists of tokens followed by padding. Any other window is invalid (*bad*), and its privacy unit
//! contributes exact zeros. This module is independent of the network architectures.

use tributary_data::{PADDING, read_token};
use tributary_training::Rows;

use crate::inputs::{IGNORED, Inputs};

/// Returns token indices (0 for padding) and next-token targets, `[rows, context]` each.
pub(super) fn make_inputs(rows: Rows<'_>, vocabulary_size: usize) -> Inputs {
    let context = rows.width() - 1;
    let size = rows.len() * context;
    let (mut token_ids, mut targets) = (Vec::with_capacity(size), Vec::with_capacity(size));
    let mut bad = Vec::with_capacity(rows.len());
    for (rows_done, row) in (1..).zip(rows.values().chunks_exact(rows.width())) {
        // Token indices are exactly representable in f32, so a non-integer value is invalid.
        let row_tokens: Vec<_> =
            row.iter().map_while(|value| read_token(*value, vocabulary_size)).collect();
        let is_valid = row[row_tokens.len()..].iter().all(|value| *value == PADDING);
        bad.push(!is_valid);
        let row_tokens = if is_valid { row_tokens } else { Vec::new() };
        token_ids.extend(row_tokens.iter().take(context).map(|(token, _)| i64::from(*token)));
        token_ids.resize(rows_done * context, 0);
        let target = |(token, is_target): &(u32, bool)| {
            if *is_target { i64::from(*token) } else { IGNORED }
        };
        targets.extend(row_tokens.iter().skip(1).map(target));
        targets.resize(rows_done * context, IGNORED);
    }
    Inputs::new(bad).with_integers(token_ids, context, 0).with_integers(targets, context, IGNORED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tch::{Device, Tensor};

    #[test]
    fn targets_are_next_tokens_and_invalid_windows_are_bad() {
        let values = [
            [3.0, 1.0, 4.0, 1.0],
            [2.0, 0.0, PADDING, PADDING],
            [5.0, 1.0, 1.0, 1.0],
            [0.5, 1.0, 1.0, 1.0],
            [1.0, PADDING, 1.0, 1.0],
            [f32::NAN, 1.0, 1.0, 1.0],
            [PADDING; 4],
        ]
        .concat();
        let windows = make_inputs(Rows::new(&values, 4).unwrap(), 5);
        // Rows 2 to 5, counted from 0, have respectively a token outside the vocabulary, a fraction, a token after
        // padding, and a NaN. Row 6 has only padding but is valid, and row 7 does not exist.
        let bad: Vec<_> = (0..8).map(|row| windows.is_bad(row)).collect();
        assert_eq!(bad, [false, false, true, true, true, true, false, true]);
        // Take the padded row 1 and the invalid row 2. The target -100 is `IGNORED`.
        let tensors = windows.tensors(1, 3, 2, Device::Cpu).unwrap();
        let flatten = |tensor: &Tensor| Vec::<i64>::try_from(tensor.flatten(0, -1)).unwrap();
        assert_eq!(flatten(&tensors[0]), [2, 0, 0, 0, 0, 0]);
        assert_eq!(flatten(&tensors[1]), [0, -100, -100, -100, -100, -100]);
    }
}
