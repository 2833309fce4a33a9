//! Folds a recalibration's scale and shift into a model's output layer.

use std::ops::Range;

use super::{Adjustment, OutputLayer};

/// Changes the parameters so that the model gives `scale * score + shift` in place of each score.
pub(super) fn adjust(layer: &OutputLayer, adjustment: &Adjustment, parameters: &mut [f32]) {
    let Adjustment { scale, shifts, .. } = adjustment;
    let mut transform = |range: Range<usize>, scale: f64, shifts: &[f64]| {
        let values = &mut parameters[range];
        for (value, shift) in values.iter_mut().zip(shifts.iter().cycle()) {
            *value = (scale * f64::from(*value) + shift) as f32;
        }
    };
    match layer {
        OutputLayer::Linear { weights, biases } => {
            transform(weights.clone(), *scale, &[0.0]);
            transform(biases.clone(), *scale, shifts);
        }
        OutputLayer::Hazards { coefficients, baseline } => {
            transform(coefficients.clone(), *scale, &[0.0]);
            transform(baseline.clone(), 1.0, shifts);
        }
        OutputLayer::Forest(shape) => {
            transform(shape.intercepts(), *scale, shifts);
            shape.all_leaves().for_each(|leaves| transform(leaves, *scale, &[0.0]));
        }
    }
}
