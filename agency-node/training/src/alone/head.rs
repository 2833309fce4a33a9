//! Fits a classifier's last layer as a logistic regression on that layer's inputs.
//!
//! The inputs are read from gradients. That works with every trainer, and uses its cache of a frozen encoder's outputs.

use std::ops::Range;

use tributary_data::sparse::SparseRows;
use tributary_job::calibration::OutputLayer;
use tributary_job::family::graph::Step;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::has_base;
use super::regression::{Example, Regression};
use super::split::training_folds;
use crate::batch::{Batch, Rows};
use crate::local::Source;
use crate::local::validated::Records;
use crate::trainer::{Trainer, TrainerError};

/// Maximum number of inputs other than zero, and of logits, that are held in memory. They then take about a gigabyte.
const MAX_VALUES: usize = 1 << 26;

/// An input that is read from gradients is a rounded zero below this size.
const ROUNDING_ERROR: f32 = 1e-6;

/// The last layer of a classifier whose other layers, if it has any, are pretrained.
pub(super) struct Head<'a> {
    data: &'a DataSpec,
    weights: Range<usize>,
    biases: Range<usize>,
    /// Whether its inputs are a record's features themselves.
    reads_features: bool,
    /// Whether no other parameter is trained.
    pub is_whole_model: bool,
}

impl<'a> Head<'a> {
    /// Returns the head of a model with `dimension` parameters, if it has one whose inputs are not random.
    pub fn find(model: &ModelSpec, data: &'a DataSpec, dimension: usize) -> Option<Self> {
        let is_random = |step: &Step| matches!(step, Step::Dropout(_) | Step::Random(_));
        if data.class_count().is_none()
            || matches!(model, ModelSpec::Graph(graph) if graph.steps.iter().any(is_random))
        {
            return None;
        }
        let OutputLayer::Linear { weights, biases } = model.family().output_layer(data)? else {
            return None;
        };
        let is_whole_model = weights.len() + biases.len() == dimension;
        let reads_features = matches!(model, ModelSpec::Mlp(_));
        let is_usable = biases.len() == data.output_width() && (is_whole_model || has_base(model));
        is_usable.then_some(Self { data, weights, biases, reads_features, is_whole_model })
    }

    /// Fits the head within `parameters`, and returns its validation loss. It also learns from the validation records, unless
    /// other layers still need them. Returns `None`, and changes nothing, without records or with too many for the memory.
    pub fn fit(
        &self,
        trainer: &mut dyn Trainer,
        records: Records<'_>,
        parameters: &mut [f32],
    ) -> Result<Option<f64>, TrainerError> {
        let mut without_head = parameters.to_vec();
        without_head[self.weights.clone()].fill(0.0);
        without_head[self.biases.clone()].fill(0.0);
        let (outputs, class_weights) = (self.biases.len(), self.data.label.weights());
        let (mut inputs, mut examples, mut features) =
            (SparseRows::default(), Vec::new(), Vec::new());
        let validation =
            records.validation.iter().map(|source| (*source, vec![0; source.rows.len()]));
        let training = records.training.iter().map(|source| (*source, training_folds(*source)));
        for (Source { dataset, rows }, folds) in validation.chain(training) {
            for part in rows.chunks((outputs - 1).min(dataset.rows_per_call()).max(1)) {
                if self.reads_features {
                    dataset.add_sparse_features(part, records.normalisation, &mut inputs);
                } else {
                    dataset.features(part, records.normalisation, &mut features);
                    self.add_inputs(
                        trainer,
                        &without_head,
                        Rows::new(&features, dataset.input_width())?,
                        &mut inputs,
                    )?;
                }
                if inputs.nonzero_count() + inputs.len() * outputs > MAX_VALUES {
                    return Ok(None);
                }
            }
            examples.extend(rows.iter().zip(folds).map(|(row, fold)| {
                let class = dataset.label(*row) as usize;
                Example {
                    class,
                    weight: class_weights.get(class).map_or(1.0, |weight| *weight as f32),
                    fold,
                }
            }));
        }
        if examples.is_empty() {
            return Ok(None);
        }
        let regression = Regression::new(inputs, examples, self.weights.len() / outputs, outputs);
        let fit = regression.fit((!self.is_whole_model).then_some(0));
        parameters[self.weights.clone()].copy_from_slice(&fit.weights);
        parameters[self.biases.clone()].copy_from_slice(&fit.biases);
        Ok(Some(fit.validation_loss))
    }

    /// Appends the head's inputs for fewer records than there are classes.
    ///
    /// Record `k` gets the label `k`. A head of zeros predicts all classes alike, so the gradients of output `k` and of the
    /// last output differ only by a multiple of that record's input. Their biases differ by the same multiple of 1.
    fn add_inputs(
        &self,
        trainer: &mut dyn Trainer,
        without_head: &[f32],
        rows: Rows<'_>,
        inputs: &mut SparseRows,
    ) -> Result<(), TrainerError> {
        let labels: Vec<f32> = (0..rows.len()).map(|class| class as f32).collect();
        let gradient = trainer.gradient_sum(without_head, &Batch::new(rows, &labels)?)?;
        let width = self.weights.len() / self.biases.len();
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
    use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};

    use super::*;
    use crate::BuiltInTrainer;

    #[test]
    fn gradients_reveal_the_inputs_and_their_zeros() {
        let values = [0.5, 0.0, -3.0, 0.0, 0.25, 1.5, 2.0, 0.0, 0.0];
        let features =
            ["a", "b", "c"].map(|name| FeatureSpec::numeric(name, 0.0, 1.0, Transform::Identity));
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), features.to_vec());
        for (outputs, records) in [(1, 1), (2, 1), (4, 3), (7, 2)] {
            let (weights, biases) = (0..3 * outputs, 3 * outputs..4 * outputs);
            let head =
                Head { data: &data, weights, biases, reads_features: false, is_whole_model: true };
            let mut trainer =
                BuiltInTrainer::new(&ModelSpec::Mlp(Mlp { hidden: Vec::new() }), 3, outputs);
            let (mut found, mut expected) = (SparseRows::default(), SparseRows::default());
            let rows = Rows::new(&values[..3 * records], 3).unwrap();
            head.add_inputs(&mut trainer, &vec![0.0; 4 * outputs], rows, &mut found).unwrap();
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
