//! Converts flattened images and their labels to network inputs.
//!
//! An image is invalid (*bad*) if it has a non-finite pixel or its label is not a class index. Its privacy unit then
//! contributes exact zeros. This module is independent of the network architectures.

use tributary_training::Rows;
use tributary_training::numerics::softmax;

use crate::inputs::{IGNORED, Inputs};

/// Converts pixels `[rows, width]` and class labels to network inputs.
pub(super) fn make_inputs(rows: Rows<'_>, labels: &[f32], outputs: usize) -> Inputs {
    let mut values = rows.values().to_vec();
    let (mut classes, mut bad) = (Vec::with_capacity(rows.len()), Vec::with_capacity(rows.len()));
    for (row, label) in values.chunks_exact_mut(rows.width()).zip(labels) {
        let class = softmax::class(*label, outputs.max(2));
        let class = class.filter(|_| row.iter().all(|v| v.is_finite()));
        if class.is_none() {
            // Zero the invalid row, so that its values never reach the network.
            row.fill(0.0);
        }
        bad.push(class.is_none());
        classes.push(class.map_or(IGNORED, |class| class as i64));
    }
    Inputs::new(bad).with_floats(values, rows.width()).with_labels(classes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tch::Device;

    #[test]
    fn non_finite_pixel_or_invalid_label_marks_the_row_bad() {
        let values = [[0.5, 1.0], [f32::NAN, 0.0], [0.0, f32::INFINITY], [0.0, 0.0], [2.0, 3.0]];
        let values = values.concat();
        let labels = [2.0, 0.0, 1.0, 3.0, 0.5];
        let rows = Rows::new(&values, 2).unwrap();
        let pixels = make_inputs(rows, &labels, 3);
        // There are only five rows. An index beyond them also counts as bad.
        let bad: Vec<_> = (0..6).map(|row| pixels.is_bad(row)).collect();
        assert_eq!(bad, [false, true, true, true, true, true]);
        // Take rows 0 and 1, padded to three rows. The bad row and the padding get the label `IGNORED` (-100).
        let tensors = pixels.tensors(0, 2, 3, Device::Cpu).unwrap();
        let all = Vec::<f32>::try_from(tensors[0].flatten(0, -1)).unwrap();
        assert_eq!(all, [0.5, 1.0, 0.0, 0.0, 0.0, 0.0]);
        assert_eq!(Vec::<i64>::try_from(&tensors[1]).unwrap(), [2, -100, -100]);
        assert!(
            make_inputs(rows, &labels, 1).is_bad(0),
            "2 is not a valid class of a binary model"
        );
    }
}
