//! A classifier's last layer, which can be fitted as a logistic regression on that layer's inputs.
//!
//! The inputs are read from gradients. That works with every trainer, and uses its cache of a frozen encoder's outputs.

use std::ops::Range;

use tributary_data::sparse::SparseRows;
use tributary_job::calibration::OutputLayer;
use tributary_job::family::graph::Step;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::regression::Layer;
use crate::batch::{Batch, Rows};
use crate::trainer::{Trainer, TrainerError};

/// An input that is read from gradients is a rounded zero below this size.
const ROUNDING_ERROR: f32 = 1e-6;

/// The last layer of a classifier.
#[derive(Debug, Clone)]
pub(super) struct Head {
    weights: Range<usize>,
    biases: Range<usize>,
    /// The network's initial parameters, with zeros in this layer.
    without_head: Vec<f32>,
    /// Whether no other parameter is trained.
    pub is_whole_model: bool,
}

impl Head {
    /// Returns the head of a network with the parameters `initial`, if it has one whose inputs are not random. A perceptron
    /// has none, because a regression reads its features directly.
    pub fn find(model: &ModelSpec, data: &DataSpec, initial: &[f32]) -> Option<Self> {
        let is_random = |step: &Step| matches!(step, Step::Dropout(_) | Step::Random(_));
        if data.class_count().is_none()
            || matches!(model, ModelSpec::Mlp(_))
            || matches!(model, ModelSpec::Graph(graph) if graph.steps.iter().any(is_random))
        {
            return None;
        }
        let OutputLayer::Linear { weights, biases } = model.family().output_layer(data)? else {
            return None;
        };
        let is_whole_model = weights.len() + biases.len() == initial.len();
        let mut without_head = initial.to_vec();
        without_head[weights.clone()].fill(0.0);
        without_head[biases.clone()].fill(0.0);
        let has_job_outputs = biases.len() == data.output_width();
        has_job_outputs.then_some(Self { weights, biases, without_head, is_whole_model })
    }

    /// Returns the number of its inputs.
    pub fn width(&self) -> usize {
        self.weights.len() / self.biases.len()
    }

    /// Writes a layer of its shape into a network's parameters.
    pub fn write(&self, layer: &Layer, parameters: &mut [f32]) {
        parameters[self.weights.clone()].copy_from_slice(&layer.weights);
        parameters[self.biases.clone()].copy_from_slice(&layer.biases);
    }

    /// Appends its inputs for some records.
    pub fn add_inputs(
        &self,
        trainer: &mut dyn Trainer,
        rows: Rows<'_>,
        inputs: &mut SparseRows,
    ) -> Result<(), TrainerError> {
        let mut parts = rows.values().chunks((self.biases.len() - 1).max(1) * rows.width());
        parts.try_for_each(|part| {
            self.read_gradient(trainer, Rows::new(part, rows.width())?, inputs)
        })
    }

    /// Appends the inputs for fewer records than there are classes.
    ///
    /// Record `k` gets the label `k`. A head of zeros predicts all classes alike, so the gradients of output `k` and of the
    /// last output differ only by a multiple of that record's input. Their biases differ by the same multiple of 1.
    fn read_gradient(
        &self,
        trainer: &mut dyn Trainer,
        rows: Rows<'_>,
        inputs: &mut SparseRows,
    ) -> Result<(), TrainerError> {
        let labels: Vec<f32> = (0..rows.len()).map(|class| class as f32).collect();
        let gradient = trainer.gradient_sum(&self.without_head, &Batch::new(rows, &labels)?)?;
        let width = self.width();
        let outputs: Vec<(&[f64], &f64)> = gradient[self.weights.clone()]
            .chunks(width)
            .zip(&gradient[self.biases.clone()])
            .collect();
        // A binary classifier has no second output.
        let zeros = vec![0.0; width];
        let (common, common_bias) =
            if let [_, .., last] = outputs[..] { last } else { (&zeros[..], &0.0) };
        for (own, bias) in outputs.into_iter().take(rows.len()) {
            let input = own
                .iter()
                .zip(common)
                .map(|(own, common)| ((own - common) / (bias - common_bias)) as f32);
            inputs.push(&Vec::from_iter(
                input.map(|value| if value.abs() > ROUNDING_ERROR { value } else { 0.0 }),
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::family::Mlp;

    use super::*;
    use crate::BuiltInTrainer;

    #[test]
    fn gradients_reveal_the_inputs_and_their_zeros() {
        let values = [0.5, 0.0, -3.0, 0.0, 0.25, 1.5, 2.0, 0.0, 0.0];
        for (outputs, records) in [(1, 2), (2, 1), (3, 3), (4, 3), (7, 2)] {
            let (weights, biases) = (0..3 * outputs, 3 * outputs..4 * outputs);
            let without_head = vec![0.0; 4 * outputs];
            let head = Head { weights, biases, without_head, is_whole_model: true };
            let mut trainer =
                BuiltInTrainer::new(&ModelSpec::Mlp(Mlp { hidden: Vec::new() }), 3, outputs);
            let (mut found, mut expected) = (SparseRows::default(), SparseRows::default());
            let rows = Rows::new(&values[..3 * records], 3).unwrap();
            head.add_inputs(&mut trainer, rows, &mut found).unwrap();
            for (at, row) in rows.values().chunks(3).enumerate() {
                expected.push(row);
                assert_eq!(found.row(at).0, expected.row(at).0);
                assert!(
                    found
                        .row(at)
                        .1
                        .iter()
                        .zip(expected.row(at).1)
                        .all(|(a, b)| (a - b).abs() < 1e-5)
                );
            }
        }
    }
}
