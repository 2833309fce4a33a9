//! Locates a model's output layer among its parameters.

use std::ops::Range;

use super::{ParameterLayout, TensorSpec};
use crate::family::trees::Shape;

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
}

impl OutputLayer {
    /// Whether the model is a forest.
    #[must_use]
    pub fn is_forest(&self) -> bool {
        matches!(self, Self::Forest(_))
    }

    /// Returns the part of a linear layer that gives these outputs. Only such a layer has several tasks.
    pub fn select(&self, outputs: Range<usize>) -> Self {
        let Self::Linear { weights, biases } = self else { return self.clone() };
        let part = |all: &Range<usize>| {
            let width = all.len() / biases.len();
            all.start + outputs.start * width..all.start + outputs.end * width
        };
        Self::Linear { weights: part(weights), biases: part(biases) }
    }
}
