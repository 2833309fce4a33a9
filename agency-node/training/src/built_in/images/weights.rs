//! The weights of a convolution or of the final linear layer (the head), laid out for the forward and the backward
//! pass.

use super::shape::LinearMap;
use crate::built_in::panels::Panels;

/// The weights of a convolution or of the head.
pub(in crate::built_in) struct Weights {
    /// The filters, `[outputs, inputs]`.
    pub(super) filters: Vec<f32>,
    /// The transpose, `[inputs, outputs]`.
    pub(super) forward: Panels<f32>,
    /// The bias, as one row.
    pub(super) bias: Panels<f32>,
}

impl Weights {
    /// Reads a layer's weights from the flat parameter vector.
    pub(super) fn from_parameters(layer: &LinearMap, parameters: &[f32]) -> Self {
        let mut filters = Vec::new();
        let bias_values = layer.read(parameters, &mut filters);
        let mut bias = Panels::new(1, layer.outputs);
        bias.fill(bias_values);
        let mut forward = Panels::new(layer.inputs, layer.outputs);
        forward.fill_transposed(&filters);
        Self { filters, forward, bias }
    }

    /// Adds `factor` times a gradient to the weights. The gradient consists of `weight` (shape `[outputs, inputs]`) and
    /// `bias` (one row).
    pub(super) fn step(&mut self, weight: &Panels<f32>, bias: &Panels<f32>, factor: f32) {
        let mut row = vec![0.0; self.forward.rows()];
        for (filter_index, filter) in self.filters.chunks_exact_mut(row.len()).enumerate() {
            weight.read_row(filter_index, &mut row);
            filter.iter_mut().zip(&row).for_each(|(value, gradient)| *value += factor * gradient);
        }
        self.forward.fill_transposed(&self.filters);
        self.bias.add_scaled(bias, factor);
    }

    /// Writes the weights back into the flat vector.
    pub(super) fn write(&self, layer: &LinearMap, parameters: &mut [f32]) {
        let mut bias = vec![0.0; layer.outputs];
        self.bias.read_row(0, &mut bias);
        layer.write(&self.filters, &bias, parameters);
    }
}
