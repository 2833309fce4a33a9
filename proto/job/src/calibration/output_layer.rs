//! Folds a recalibration's scale and shift into a model's output layer.

use std::ops::Range;

use super::{Adjustment, OutputLayer};

impl OutputLayer {
    pub(super) fn is_forest(&self) -> bool {
        matches!(self, Self::Forest(_))
    }

    /// Returns the part of a linear layer that gives these outputs. Only such a layer has several tasks.
    pub(super) fn select(&self, outputs: Range<usize>) -> Self {
        let Self::Linear { weights, biases } = self else { return self.clone() };
        let part = |all: &Range<usize>| {
            let width = all.len() / biases.len();
            all.start + outputs.start * width..all.start + outputs.end * width
        };
        Self::Linear { weights: part(weights), biases: part(biases) }
    }

    /// Changes the parameters so that the model gives `scale * score + shift` in place of each score.
    pub(super) fn adjust(&self, adjustment: &Adjustment, parameters: &mut [f32]) {
        let Adjustment { scale, shifts, .. } = adjustment;
        let mut transform = |range: Range<usize>, scale: f64, shifts: &[f64]| {
            let values = parameters.get_mut(range).unwrap_or_default();
            for (value, shift) in values.iter_mut().zip(shifts.iter().cycle()) {
                *value = (scale * f64::from(*value) + shift) as f32;
            }
        };
        match self {
            Self::Linear { weights, biases } => {
                transform(weights.clone(), *scale, &[0.0]);
                transform(biases.clone(), *scale, shifts);
            }
            Self::Hazards { coefficients, baseline } => {
                transform(coefficients.clone(), *scale, &[0.0]);
                transform(baseline.clone(), 1.0, shifts);
            }
            Self::Forest(shape) => {
                transform(shape.intercepts(), *scale, shifts);
                shape.all_leaves().for_each(|leaves| transform(leaves, *scale, &[0.0]));
            }
        }
    }
}
