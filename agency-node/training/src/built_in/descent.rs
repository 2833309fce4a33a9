//! Plain gradient descent that keeps the weights in the memory layout of the matrix multiplication kernels between
//! steps.
//!
//! All arithmetic is f32, as in tensor libraries. No gradient sum leaves this module, so the bounds in
//! `numerics::float_error` need not cover its arithmetic. The descent uses the same kernels as the trainer's gradient
//! computation, and updates the weights in place.

use pulp::{Arch, Simd, WithSimd};

use super::network::{Layer, Network};
use super::outer::add_products;
use super::panels::Panels;
use super::pass::Pass;
use super::sparse_layer::SparseLayer;
use crate::batch::Rows;
use crate::numerics::mlp::MlpShape;
use crate::numerics::target::Target;
use crate::trainer::{Batches, TrainerError};

/// Maximum batch size, because a batch's activations in all layers are in memory at once.
pub(super) const MAX_ROWS: usize = 256;

/// The state of a network during gradient descent.
pub(super) struct Descent {
    /// The parameters and network from which the descent started. They are cached because, in a simulation, all
    /// agencies of a round start from the same model.
    origin: (Vec<f32>, Network),
    /// Whether `origin` has its first layer's weights loaded. They are not needed if `sparse_layer` computes that
    /// layer.
    has_first_weights: bool,
    network: Network,
    pass: Pass,
    /// Holds the first layer's weights if most inputs are zeros.
    sparse_layer: SparseLayer,
    is_sparse: bool,
}

impl Descent {
    /// Starts a descent from `parameters` for batches of up to `rows` records.
    pub(super) fn new(shape: &MlpShape, target: &Target, parameters: &[f32], rows: usize) -> Self {
        let network = Network::new(shape, target, parameters, true);
        let origin = (parameters.to_vec(), network.clone());
        let (pass, sparse_layer) = (Pass::new(shape, rows), SparseLayer::default());
        Self { origin, has_first_weights: true, network, pass, sparse_layer, is_sparse: false }
    }

    /// Restarts from `parameters`, reusing the buffers.
    pub(super) fn restart(&mut self, shape: &MlpShape, parameters: &[f32], rows: usize) {
        if self.pass.capacity() < rows {
            self.pass = Pass::new(shape, rows);
        }
        let (origin, network) = &mut self.origin;
        if bytemuck::cast_slice::<f32, u8>(origin) != bytemuck::cast_slice::<f32, u8>(parameters) {
            origin.copy_from_slice(parameters);
            network.overwrite_except_first_weights(shape, parameters);
            self.has_first_weights = false;
            self.sparse_layer.invalidate_initial_weights();
        }
        self.network.copy_except_first_weights(network);
    }

    /// Takes one step along the mean gradient of each batch, and writes the result to `parameters`.
    ///
    /// # Errors
    /// Rows of the wrong width, or a batch that exceeds the buffers' capacity.
    pub(super) fn run(
        &mut self,
        shape: &MlpShape,
        batches: &mut dyn Batches,
        learning_rate: f32,
        parameters: &mut [f32],
    ) -> Result<(), TrainerError> {
        let (inputs, capacity) = (shape.inputs(), self.pass.capacity());
        let label_width = self.network.target.label_width();
        let check = |width, labels: &[f32]| match (
            width == inputs,
            labels.len() > capacity * label_width,
        ) {
            (false, _) => Err(TrainerError::FeatureWidth { expected: inputs, found: width }),
            (_, true) => Err(TrainerError::LabelCount { rows: capacity, labels: labels.len() }),
            _ => Ok(()),
        };
        let Some((width, labels)) = batches.next_sparse(&mut self.sparse_layer.inputs)? else {
            return Ok(());
        };
        check(width, labels)?;
        // All batches take the sparse path if at most half of the first batch's inputs are nonzero, and the dense path
        // otherwise.
        if self.sparse_layer.inputs.nonzero_count() <= labels.len() / label_width * width / 2 {
            self.load_first_layer(shape, true);
            self.step(None, labels, learning_rate);
            while let Some((width, labels)) = batches.next_sparse(&mut self.sparse_layer.inputs)? {
                check(width, labels)?;
                self.step(None, labels, learning_rate);
            }
        } else {
            self.load_first_layer(shape, false);
            let values = std::mem::take(&mut self.sparse_layer.inputs).to_dense(width);
            self.step(Some(Rows::new(&values, width)?), labels, learning_rate);
            drop(values);
            while let Some(batch) = batches.next()? {
                check(batch.rows().width(), batch.labels())?;
                self.step(Some(batch.rows()), batch.labels(), learning_rate);
            }
        }
        self.write(shape, parameters);
        Ok(())
    }

    /// Loads the first layer's weights into the sparse or the dense layer.
    fn load_first_layer(&mut self, shape: &MlpShape, is_sparse: bool) {
        let (Some(first_layer), Some(shape)) =
            (self.network.layers.first_mut(), shape.layers().first())
        else {
            return;
        };
        let (parameters, origin) = &mut self.origin;
        let (weights, origin) = (&parameters[shape.weight.clone()], &mut origin.layers[0].forward);
        if is_sparse {
            self.sparse_layer.reset_weights(weights, shape.inputs);
        } else {
            if !std::mem::replace(&mut self.has_first_weights, true) {
                origin.fill_transposed(weights);
            }
            first_layer.forward.copy_from(origin);
        }
        self.is_sparse = is_sparse;
    }

    /// Takes one step along a batch's mean gradient. The inputs are `rows` or, if that is `None`, those already stored
    /// in the sparse layer.
    fn step(&mut self, rows: Option<Rows<'_>>, labels: &[f32], learning_rate: f32) {
        if labels.is_empty() {
            return;
        }
        let Self { network, pass, sparse_layer, .. } = self;
        match rows {
            Some(rows) => pass.gradients(network, rows, labels),
            None => pass.sparse_gradients(sparse_layer, network, labels),
        }
        let mut sparse_layer = rows.is_none().then_some(sparse_layer);
        let rows = labels.len() / network.target.label_width();
        let factor = -learning_rate / rows as f32;
        for (layer, buffers) in network.layers.iter_mut().zip(&mut pass.layers) {
            let (inputs, gradients) = (&buffers.inputs, &mut buffers.gradients);
            let sparse_layer = sparse_layer.take();
            Arch::new().dispatch(UpdateLayer {
                layer,
                sparse_layer,
                inputs,
                gradients,
                rows,
                factor,
            });
        }
    }

    /// Writes the current weights to the flat parameter vector.
    fn write(&self, shape: &MlpShape, parameters: &mut [f32]) {
        for (layer_index, (layer, shape)) in
            self.network.layers.iter().zip(shape.layers()).enumerate()
        {
            let weight = &mut parameters[shape.weight.clone()];
            if layer_index == 0 && self.is_sparse {
                self.sparse_layer.write_weights(weight, shape.inputs)
            } else {
                layer.forward.read_transposed(weight)
            }
            layer.bias.read_row(0, &mut parameters[shape.bias.clone()]);
        }
    }
}

/// Adds the gradients of some records, multiplied by a factor, to a layer's parameters.
struct UpdateLayer<'a> {
    layer: &'a mut Layer,
    /// The first layer's weights and inputs, on the sparse path.
    sparse_layer: Option<&'a mut SparseLayer>,
    inputs: &'a Panels<f32>,
    gradients: &'a mut Panels<f32>,
    rows: usize,
    factor: f32,
}

impl WithSimd for UpdateLayer<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let Self { layer, sparse_layer, inputs, gradients, rows, factor } = self;
        let factor = simd.splat_f32s(factor);
        for panel in 0..gradients.panel_count() {
            let (bias, _) = S::as_mut_simd_f32s(&mut layer.bias.panel_mut(panel)[0].0);
            for row in &mut gradients.panel_mut(panel)[..rows] {
                let (row, _) = S::as_mut_simd_f32s(&mut row.0);
                for part in 0..row.len() {
                    row[part] = simd.mul_f32s(row[part], factor);
                    bias[part] = simd.add_f32s(bias[part], row[part]);
                }
            }
        }
        if let Some(sparse_layer) = sparse_layer {
            return sparse_layer.step(gradients);
        }
        add_products(simd, inputs, gradients, rows, &mut layer.forward);
        // Update the backward pass's copy of the weights with the same products in the same order, so that both copies
        // stay bit-identical.
        if let Some(backward) = &mut layer.backward {
            add_products(simd, gradients, inputs, rows, backward);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Batch;
    use crate::built_in::BuiltInTrainer;
    use crate::trainer::Trainer as _;
    use tributary_job::family::{Mlp, ModelSpec};

    /// Returns values of which three quarters are zero, including whole columns.
    fn mostly_zeros(count: usize, step: usize) -> Vec<f32> {
        let value = |i: usize| ((i + 31 * step) as f32 * 0.37).sin();
        (0..count).map(|i| if i % 3 > 0 || i % 7 > 4 { 0.0 } else { value(i) }).collect()
    }

    /// For each model, the two paths are compared twice: on five sparse batches, and with the third batch replaced by a
    /// dense one.
    #[test]
    fn sparse_and_dense_paths_give_identical_weights() {
        for (inputs, hidden, outputs, rows) in [
            (9, vec![], 1, 4),
            (33, vec![20, 5], 4, 10),
            (40, vec![64], 3, 6),
            (784, vec![144], 10, 13),
        ] {
            let model = ModelSpec::Mlp(Mlp { hidden });
            let shape = MlpShape::new(&model, inputs, outputs);
            let start = tributary_job::ParameterLayout::from_model(&model, inputs, outputs)
                .initial_parameters(3);
            let final_parameters = |is_sparse, dense_step: Option<usize>| {
                let mut descent = Descent::new(&shape, &Target::classes(outputs), &start, rows);
                descent.load_first_layer(&shape, is_sparse);
                for step in 0..5 {
                    let mut values = mostly_zeros(rows * inputs, step);
                    if dense_step == Some(step) {
                        values.fill(0.3);
                    }
                    let labels: Vec<f32> = (0..rows).map(|i| (i % outputs.max(2)) as f32).collect();
                    descent.sparse_layer.inputs.clear();
                    values.chunks(inputs).for_each(|row| descent.sparse_layer.inputs.push(row));
                    let dense_rows = Rows::new(&values, inputs).unwrap();
                    descent.step((!is_sparse).then_some(dense_rows), &labels, 0.1);
                }
                let mut found = vec![0.0; start.len()];
                descent.write(&shape, &mut found);
                found
            };
            for dense_step in [None, Some(2)] {
                let [sparse, expected] =
                    [true, false].map(|is_sparse| final_parameters(is_sparse, dense_step));
                assert!(sparse != start && sparse == expected, "{inputs} inputs, {dense_step:?}");
            }
        }
    }

    /// Compares with steps along the trainer's f64 gradients. Some layer widths are multiples of the 16-column SIMD
    /// panel and some are not.
    #[test]
    fn descent_matches_steps_along_the_mean_gradient() {
        for (inputs, hidden, outputs, rows) in [
            (3, vec![], 1, 1),
            (17, vec![16], 1, 7),
            (33, vec![20, 5], 4, 10),
            (784, vec![128], 10, 13),
        ] {
            let model = ModelSpec::Mlp(Mlp { hidden });
            let shape = MlpShape::new(&model, inputs, outputs);
            let mut trainer = BuiltInTrainer::new(&model, inputs, outputs);
            let mut expected = tributary_job::ParameterLayout::from_model(&model, inputs, outputs)
                .initial_parameters(3);
            // Start with other parameters and a capacity of two rows, to check that `restart` replaces the parameters
            // and enlarges the buffers.
            let mut descent =
                Descent::new(&shape, &Target::classes(outputs), &vec![9.0; expected.len()], 2);
            descent.restart(&shape, &expected, rows);
            descent.load_first_layer(&shape, false);
            for step in 0..5 {
                let values: Vec<f32> =
                    (0..rows * inputs).map(|i| ((i + 31 * step) as f32 * 0.37).sin()).collect();
                let labels: Vec<f32> =
                    (0..rows).map(|i| ((i + step) % outputs.max(2)) as f32).collect();
                let batch = Batch::new(Rows::new(&values, inputs).unwrap(), &labels).unwrap();
                let sum = trainer.gradient_sum(&expected, &batch).unwrap();
                for (value, sum) in expected.iter_mut().zip(&sum) {
                    *value -= 0.1 * (sum / rows as f64) as f32;
                }
                descent.step(Some(batch.rows()), &labels, 0.1);
            }
            let mut found = vec![0.0; expected.len()];
            descent.write(&shape, &mut found);
            for (found, expected) in found.iter().zip(&expected) {
                assert!((found - expected).abs() < 2e-5, "{found} {expected}");
            }
        }
    }
}
