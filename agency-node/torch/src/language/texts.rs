//! Converts labelled texts to a classifier's inputs and targets.
//!
//! A valid row consists of tokens followed by padding, and its label is a class index. Any other row is invalid
//! (*bad*), and its privacy unit contributes exact zeros. This module is independent of the network architectures.

use tributary_data::{PADDING, read_token};
use tributary_training::Rows;
use tributary_training::numerics::softmax;

use crate::inputs::{IGNORED, Inputs};

/// Returns token indices `[rows, context]` (-1 for padding) and, if given, the class labels.
pub(super) fn make_inputs(
    rows: Rows<'_>,
    labels: Option<&[f32]>,
    vocabulary_size: usize,
    outputs: usize,
) -> Inputs {
    let context = rows.width();
    let mut token_ids = Vec::with_capacity(rows.values().len());
    let mut bad = Vec::with_capacity(rows.len());
    let is_token = |v: &&f32| **v >= 0.0 && v.fract() == 0.0 && (**v as usize) < vocabulary_size;
    for (rows_done, row) in (1..).zip(rows.values().chunks_exact(context)) {
        let length = row.iter().take_while(is_token).count();
        let is_text = length > 0 && row[length..].iter().all(|v| *v == PADDING);
        token_ids.extend(row.iter().take(if is_text { length } else { 0 }).map(|v| *v as i64));
        token_ids.resize(rows_done * context, -1);
        bad.push(!is_text);
    }
    let Some(labels) = labels else {
        return Inputs::new(bad).with_integers(token_ids, context, -1);
    };
    let classes = classes(labels, outputs, &mut bad);
    Inputs::new(bad).with_integers(token_ids, context, -1).with_labels(classes)
}

/// Converts labels to class indices. An invalid label marks its row as bad, and bad rows get the label `IGNORED`, which
/// the loss skips.
fn classes(labels: &[f32], outputs: usize, bad: &mut [bool]) -> Vec<i64> {
    let classes = labels.iter().zip(bad).map(|(label, bad)| {
        let class = softmax::class(*label, outputs.max(2)).filter(|_| !*bad);
        *bad = class.is_none();
        class.map_or(IGNORED, |class| class as i64)
    });
    classes.collect()
}

/// Splits each row into two texts, `[rows, context / 2]` each. In the input `rows`, each token `t` of the second text
/// is stored as `-2 - t`.
pub(super) fn make_pair_inputs(
    rows: Rows<'_>,
    labels: Option<&[f32]>,
    vocabulary_size: usize,
) -> Inputs {
    let max_length = rows.width() / 2;
    let (mut first, mut second) = (Vec::new(), Vec::new());
    let mut bad = Vec::with_capacity(rows.len());
    for (rows_done, row) in (1..).zip(rows.values().chunks_exact(rows.width())) {
        let row_tokens: Vec<_> =
            row.iter().map_while(|value| read_token(*value, vocabulary_size)).collect();
        let first_length = row_tokens.iter().take_while(|(_, is_first)| *is_first).count();
        let (first_text, second_text) = row_tokens.split_at(first_length);
        let is_valid_pair = [first_text.len(), second_text.len()]
            .iter()
            .all(|length| (1..=max_length).contains(length))
            && second_text.iter().all(|(_, is_first)| !is_first)
            && row[row_tokens.len()..].iter().all(|value| *value == PADDING);
        bad.push(!is_valid_pair);
        for (part, column) in [(first_text, &mut first), (second_text, &mut second)] {
            let part = if is_valid_pair { part } else { &[] };
            column.extend(part.iter().map(|(token, _)| i64::from(*token)));
            column.resize(rows_done * max_length, -1);
        }
    }
    let classes = labels.map(|labels| classes(labels, 1, &mut bad));
    let inputs =
        Inputs::new(bad).with_integers(first, max_length, -1).with_integers(second, max_length, -1);
    match classes {
        Some(classes) => inputs.with_labels(classes),
        None => inputs,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tch::{Device, Tensor};

    #[test]
    fn invalid_text_or_label_marks_the_row_bad() {
        let values = [[3.0, 1.0], [2.0, PADDING], [PADDING; 2], [9.0, 1.0], [1.0, 1.0]].concat();
        let labels = [1.0, 0.0, 1.0, 1.0, 2.0];
        let texts = make_inputs(Rows::new(&values, 2).unwrap(), Some(&labels), 5, 1);
        // Row 2 is empty, row 3 has a token outside the vocabulary, row 4 has an invalid class, and row 5 does not
        // exist.
        let bad: Vec<_> = (0..6).map(|row| texts.is_bad(row)).collect();
        assert_eq!(bad, [false, false, true, true, true, true]);
        // Take rows 1 and 2, padded to three rows. The bad row and the added third row get the label `IGNORED` (-100).
        let tensors = texts.tensors(1, 3, 3, Device::Cpu).unwrap();
        let all = |tensor: &Tensor| Vec::<i64>::try_from(tensor.flatten(0, -1)).unwrap();
        assert_eq!(all(&tensors[0]), [2, -1, -1, -1, -1, -1]);
        assert_eq!(all(&tensors[1]), [0, -100, -100]);
    }
}
