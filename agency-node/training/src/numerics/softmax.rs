//! Softmax cross-entropy over the classes, row by row in f32, shared by all trainers.
//!
//! Each row is computed separately in a fixed order, so its result is bitwise independent of other rows and of a tensor
//! library's padding.

/// Replaces a row of logits with probabilities that add up to 1; all NaN if any logit is NaN or
/// positive infinity.
pub fn softmax(row: &mut [f32]) {
    // `max` ignores NaN, but the exponentials below propagate it.
    let largest = row.iter().fold(f32::NEG_INFINITY, |m, z| m.max(*z));
    let mut sum = 0.0f32;
    for z in row.iter_mut() {
        *z = (*z - largest).exp();
        sum += *z;
    }
    for z in row {
        *z /= sum;
    }
}

/// Replaces a row of logits with the gradient of the record's cross-entropy with respect to the logits:
/// `softmax(row) - one_hot(label)`. All NaN if the label is not the index of a class.
pub fn gradient(row: &mut [f32], label: f32) {
    softmax(row);
    match class(label, row.len()) {
        Some(class) => row[class] -= 1.0,
        None => row.fill(f32::NAN),
    }
}

/// Returns a label as a class index, or `None` unless it is an integer in `0..classes`.
pub fn class(label: f32, classes: usize) -> Option<usize> {
    let index = label as usize;
    (index < classes && index as f32 == label).then_some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn softmax_and_gradient_match_hand_computed_values() {
        let mut row = [0.0, (2.0f32).ln(), (5.0f32).ln()];
        softmax(&mut row);
        for (p, expected) in row.iter().zip([0.125, 0.25, 0.625]) {
            assert!((p - expected).abs() < 1e-6);
        }
        let mut row = [1e30, -1e30, f32::NEG_INFINITY];
        gradient(&mut row, 1.0);
        assert_eq!(row, [1.0, -1.0, 0.0]);
    }

    #[test]
    fn invalid_label_or_non_finite_logit_gives_nan() {
        for label in [-1.0, 0.5, 3.0, 1e9, f32::NAN, f32::INFINITY] {
            let mut row = [0.0; 3];
            gradient(&mut row, label);
            assert!(row.iter().all(|v| v.is_nan()), "{label}");
        }
        for logit in [f32::NAN, f32::INFINITY] {
            let mut row = [0.0, logit, 0.0];
            gradient(&mut row, 0.0);
            assert!(row.iter().any(|v| v.is_nan()), "{logit}");
        }
    }
}
