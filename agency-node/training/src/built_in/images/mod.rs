//! Convolutional networks in plain Rust, image by image.

mod pass;
mod shape;
mod sparse;
mod sparse_matrix;
mod weights;

use std::num::NonZeroUsize;

use tributary_job::family::Cnn;

use super::records::{Gradient, Network, RecordTrainer, Sizes};
use crate::trainer::{Trainer, TrainerError};
use pass::Pass;
use shape::{LinearMap, Shape};
use weights::Weights;

const NAME: &str = "images";

/// Creates a trainer for images of `inputs` values and `outputs` logits. Results are bit-identical for any number of
/// `threads`.
///
/// # Errors
/// Fails if `inputs` differs from the model's image size.
pub fn image_trainer(
    model: &Cnn,
    inputs: usize,
    outputs: usize,
    threads: NonZeroUsize,
) -> Result<Box<dyn Trainer>, TrainerError> {
    let shape = Shape::new(model, inputs, outputs)?;
    Ok(Box::new(RecordTrainer::new(shape, threads)))
}

/// A gradient has two matrices for each layer: `[outputs, inputs]` for the weights, and one row for the bias.
impl Network for Shape {
    const NAME: &'static str = NAME;

    type Weights = Vec<Weights>;

    type Pass = Pass;

    fn sizes(&self) -> Sizes {
        Sizes { inputs: self.inputs, outputs: self.head.outputs, dimension: self.dimension }
    }

    fn matrices(&self) -> Vec<[usize; 2]> {
        self.layers()
            .flat_map(|layer| [[layer.outputs, layer.inputs], [1, layer.outputs]])
            .collect()
    }

    fn weights(&self, parameters: &[f32]) -> Vec<Weights> {
        self.layers().map(|layer| Weights::from_parameters(layer, parameters)).collect()
    }

    fn pass(&self) -> Pass {
        Pass::new(self)
    }

    fn forward<'a>(
        &self,
        layer_weights: &Vec<Weights>,
        pass: &'a mut Pass,
        image: &[f32],
    ) -> &'a [f32] {
        pass.forward(self, layer_weights, image);
        &pass.output
    }

    fn backward(
        &self,
        layer_weights: &Vec<Weights>,
        pass: &mut Pass,
        label: f32,
        out: &mut Gradient<f32>,
    ) {
        pass.backward(self, layer_weights, label, out);
    }

    fn step(&self, layer_weights: &mut Vec<Weights>, gradient: &Gradient<f32>, factor: f32) {
        for (layer, matrices) in layer_weights.iter_mut().zip(gradient.0.chunks_exact(2)) {
            layer.step(&matrices[0], &matrices[1], factor);
        }
    }

    fn write(&self, layer_weights: &Vec<Weights>, parameters: &mut [f32]) {
        self.layers()
            .zip(layer_weights)
            .for_each(|(layer, weights)| weights.write(layer, parameters));
    }

    fn flatten(&self, sum: &Gradient<f64>, out: &mut [f64]) {
        for (layer, matrices) in self.layers().zip(sum.0.chunks_exact(2)) {
            let LinearMap { inputs, outputs, .. } = *layer;
            let (mut channels_last, mut bias) = (vec![0.0; inputs * outputs], vec![0.0; outputs]);
            let filters = channels_last.chunks_exact_mut(inputs).enumerate();
            filters.for_each(|(filter, row)| matrices[0].read_row(filter, row));
            matrices[1].read_row(0, &mut bias);
            layer.write(&channels_last, &bias, out);
        }
    }
}

#[cfg(test)]
mod tests;
