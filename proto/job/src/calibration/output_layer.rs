//! Locates a model's output layer among its parameters, and folds a recalibration's scale and shift into it.

use std::ops::Range;

use super::Adjustment;
use crate::family::trees::Shape;
use crate::model::layout::{ParameterLayout, TensorSpec};

/// The parameters that a model's scores are linear in.
#[derive(Debug, Clone, PartialEq)]
pub enum OutputLayer {
    /// A linear map with one bias for each output.
    Linear {
        /// Position of the weights.
        weights: Range<usize>,
        /// Position of the biases.
        biases: Range<usize>,
    },
    /// Proportional hazards. The baseline hazard is not part of the score, so it is shifted but not scaled.
    Hazards {
        /// Position of the log hazard ratios.
        coefficients: Range<usize>,
        /// Position of the baseline's log hazards.
        baseline: Range<usize>,
    },
    /// The intercepts and leaf values of a tree ensemble.
    Forest(Shape),
}

impl OutputLayer {
    /// The output layer of a model whose last two tensors are its weights and its biases.
    pub(crate) fn from_last_tensors(layout: &ParameterLayout) -> Option<Self> {
        let [.., weights, biases] = layout.tensors() else { return None };
        Some(Self::from_tensors(weights, biases))
    }

    pub(crate) fn from_tensors(weights: &TensorSpec, biases: &TensorSpec) -> Self {
        let range = |tensor: &TensorSpec| tensor.offset..tensor.offset + tensor.len();
        Self::Linear { weights: range(weights), biases: range(biases) }
    }

    pub(super) fn is_forest(&self) -> bool {
        matches!(self, Self::Forest(_))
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
