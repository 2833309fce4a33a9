//! A fully connected network's parameters in the memory layout of the SIMD kernels.

use super::panels::Panels;
use super::product::{Epilogue, product};
use crate::numerics::mlp::{LinearShape, MlpShape};
use crate::numerics::target::Target;

/// The matrix products of a network's layers, each for the first `rows` rows of its operands.
pub(super) trait Layers: Sync {
    /// The loss function that is applied to the last layer's outputs.
    fn target(&self) -> &Target;

    /// Computes the outputs of layer `index`.
    fn forward(
        &self,
        index: usize,
        inputs: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    );

    /// Computes the gradients of the inputs of layer `index`, which is not the first, from those of its outputs.
    fn backward(
        &self,
        index: usize,
        gradients: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    );
}

/// The layers, first to last.
#[derive(Debug, Clone)]
pub(super) struct Network {
    pub(super) layers: Vec<Layer>,
    /// The loss function that is applied to the last layer's outputs.
    pub(super) target: Target,
}

/// One linear layer `y = W x + b`.
#[derive(Debug, Clone)]
pub(super) struct Layer {
    /// Transpose of W, `[inputs, outputs]`.
    pub(super) forward: Panels<f32>,
    /// b as one row.
    pub(super) bias: Panels<f32>,
    /// The weight matrix for the backward pass, `[outputs, inputs]`. It is present only if gradients are propagated to
    /// an earlier layer.
    pub(super) backward: Option<Panels<f32>>,
}

impl Layer {
    /// Overwrites the weights in place with a matrix of the shape `[outputs, inputs]`.
    pub(super) fn fill(&mut self, weight: &[f32]) {
        self.forward.fill_transposed(weight);
        if let Some(backward) = &mut self.backward {
            backward.fill(weight);
        }
    }
}

impl Layers for Network {
    fn target(&self) -> &Target {
        &self.target
    }

    fn forward(
        &self,
        index: usize,
        inputs: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    ) {
        let layer = &self.layers[index];
        product(inputs, &layer.forward, Some(&layer.bias), epilogue, rows, out);
    }

    fn backward(
        &self,
        index: usize,
        gradients: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    ) {
        if let Some(weight) = &self.layers[index].backward {
            product(gradients, weight, None, epilogue, rows, out);
        }
    }
}

impl Network {
    /// Builds the network from flat parameters. With `needs_gradients`, it also stores the weights for the backward
    /// pass.
    pub(super) fn new(
        shape: &MlpShape,
        target: &Target,
        parameters: &[f32],
        needs_gradients: bool,
    ) -> Self {
        let layer = |(index, layer): (usize, &LinearShape)| {
            let (inputs, outputs) = (layer.inputs, layer.outputs);
            let (weight, bias) =
                (&parameters[layer.weight.clone()], &parameters[layer.bias.clone()]);
            let matrix_from = |rows, width, values| {
                let mut matrix = Panels::new(rows, width);
                matrix.fill(values);
                matrix
            };
            let mut forward = Panels::new(inputs, outputs);
            forward.fill_transposed(weight);
            let backward =
                (needs_gradients && index > 0).then(|| matrix_from(outputs, inputs, weight));
            Layer { forward, bias: matrix_from(1, outputs, bias), backward }
        };
        let layers = shape.layers().iter().enumerate().map(layer).collect();
        Self { layers, target: target.clone() }
    }

    /// Copies all parameters except the first layer's weights in place from a network of the same shape.
    pub(super) fn copy_except_first_weights(&mut self, other: &Self) {
        for (index, (layer, other)) in self.layers.iter_mut().zip(&other.layers).enumerate() {
            if index > 0 {
                layer.forward.copy_from(&other.forward);
            }
            layer.bias.copy_from(&other.bias);
            if let Some((backward, other)) = layer.backward.as_mut().zip(other.backward.as_ref()) {
                backward.copy_from(other);
            }
        }
    }

    /// Overwrites all parameters except the first layer's weights in place.
    pub(super) fn overwrite_except_first_weights(&mut self, shape: &MlpShape, parameters: &[f32]) {
        for (index, (layer, shape)) in self.layers.iter_mut().zip(shape.layers()).enumerate() {
            if index > 0 {
                layer.fill(&parameters[shape.weight.clone()]);
            }
            layer.bias.fill(&parameters[shape.bias.clone()]);
        }
    }
}
