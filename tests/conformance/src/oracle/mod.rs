//! The conformance suite's oracle: slow, simple f64 implementations of the models that share no code with any trainer.

mod cox;
mod graph;
mod images;
mod label_kind;

use tributary_job::family::{Cnn, ModelSpec};
use tributary_training::numerics::mlp::MlpShape;

pub use label_kind::LabelKind;

/// A model that the oracle implements.
pub(super) enum OracleModel {
    /// Fully connected layers.
    Perceptron(MlpShape, LabelKind),
    /// A convolutional network with a linear head.
    Images(images::Images),
    /// A proportional hazards model.
    Cox(cox::Cox),
    /// A researcher's custom network.
    Graph(Box<graph::Network>),
}

impl OracleModel {
    /// Creates the oracle of a model with `inputs` features and `outputs` logits.
    pub(super) fn new(
        model: &ModelSpec,
        inputs: usize,
        outputs: usize,
        label_kind: LabelKind,
    ) -> Self {
        match model {
            ModelSpec::Mlp(_) => {
                Self::Perceptron(MlpShape::new(model, inputs, outputs), label_kind)
            }
            ModelSpec::Cnn(Cnn { image, channels, kernel, pool, .. }) => {
                let window_sizes = (*kernel as usize, *pool as usize);
                Self::Images(images::Images::new(*image, channels, window_sizes, outputs))
            }
            ModelSpec::Cox(model) => Self::Cox(cox::Cox::new(&model.intervals, inputs)),
            ModelSpec::Graph(model) => Self::Graph(Box::new(graph::Network::new(model))),
            ModelSpec::Decoder(_)
            | ModelSpec::Encoder(_)
            | ModelSpec::Trees(_)
            | ModelSpec::Pretrained(_)
            | ModelSpec::Transformers(_)
            | ModelSpec::None => {
                panic!("the suite has no oracle for {}", model.family().name())
            }
        }
    }

    /// The logits of one row.
    fn logits(&self, parameters: &[f64], row: &[f32]) -> Vec<f64> {
        let row: Vec<f64> = row.iter().map(|v| f64::from(*v)).collect();
        match self {
            Self::Perceptron(shape, _) => perceptron(shape, parameters, row),
            Self::Images(images) => images.logits(parameters, &row),
            Self::Graph(network) => network.forward(parameters, &row),
            Self::Cox(_) => panic!("a Cox model has no logits"),
        }
    }

    /// Returns one record's loss: cross-entropy, a survival loss or a regression loss.
    fn loss(&self, parameters: &[f64], row: &[f32], label: &[f32]) -> f64 {
        if let Self::Cox(cox) = self {
            return cox.loss(parameters, row, label[0]);
        }
        if let Some(error) = self.squared_error(parameters, row) {
            return error;
        }
        let logits = self.logits(parameters, row);
        if let Some(ends) = self.intervals() {
            return cox::loss(ends, &logits, label[0]);
        }
        match self {
            Self::Perceptron(_, label_kind) => label_kind.loss(&logits, label),
            _ => LabelKind::Classes.loss(&logits, label),
        }
    }

    /// Returns the mean squared error, if the network's targets are features of the row instead of a label.
    fn squared_error(&self, parameters: &[f64], row: &[f32]) -> Option<f64> {
        let Self::Graph(network) = self else { return None };
        let targets = network.targets(row)?;
        let outputs = self.logits(parameters, row);
        assert_eq!(
            outputs.len(),
            targets.len(),
            "the network must have one output per target value"
        );
        let squares = outputs.iter().zip(targets).map(|(a, w)| (a - f64::from(*w)).powi(2));
        Some(squares.sum::<f64>() / targets.len() as f64)
    }

    /// Returns the interval ends, if the network outputs one log hazard per interval.
    fn intervals(&self) -> Option<&[f64]> {
        let Self::Graph(network) = self else { return None };
        Some(network.intervals()).filter(|ends| !ends.is_empty())
    }
}

/// The logits of fully connected layers.
fn perceptron(shape: &MlpShape, parameters: &[f64], mut values: Vec<f64>) -> Vec<f64> {
    let last = shape.layers().len() - 1;
    for (i, layer) in shape.layers().iter().enumerate() {
        let weights = parameters[layer.weight.clone()].chunks(layer.inputs);
        let outputs = weights.zip(&parameters[layer.bias.clone()]).map(|(weights, bias)| {
            let sum = bias + weights.iter().zip(&values).map(|(w, v)| w * v).sum::<f64>();
            if i < last { sum.max(0.0) } else { sum }
        });
        values = outputs.collect();
    }
    values
}

/// Returns the prediction that a correct trainer must give: class or event probabilities, the raw output for numeric
/// and count targets, or the mean squared error if the model's targets are features of the row instead of a label.
pub(super) fn probabilities(model: &OracleModel, parameters: &[f64], row: &[f32]) -> Vec<f64> {
    if let OracleModel::Cox(cox) = model {
        return vec![cox.probability(parameters, row)];
    }
    if let Some(error) = model.squared_error(parameters, row) {
        return vec![error];
    }
    let logits = model.logits(parameters, row);
    if model.intervals().is_some() {
        return vec![cox::probability(&logits)];
    }
    if let OracleModel::Perceptron(_, LabelKind::Number | LabelKind::Count) = model {
        return logits;
    }
    if let [z] = logits[..] {
        return vec![1.0 / (1.0 + (-z).exp())];
    }
    let log_sum = log_sum_exp(&logits);
    logits.iter().map(|z| (z - log_sum).exp()).collect()
}

fn log_sum_exp(logits: &[f64]) -> f64 {
    let largest = logits.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    largest + logits.iter().map(|z| (z - largest).exp()).sum::<f64>().ln()
}

/// Central finite differences of the loss with respect to the given coordinates.
pub(super) fn gradient(
    model: &OracleModel,
    parameters: &[f64],
    row: &[f32],
    label: &[f32],
    coordinates: impl Iterator<Item = usize>,
) -> Vec<(usize, f64)> {
    const STEP: f64 = 1e-6;
    let mut perturbed = parameters.to_vec();
    coordinates
        .map(|i| {
            perturbed[i] = parameters[i] + STEP;
            let loss_above = model.loss(&perturbed, row, label);
            perturbed[i] = parameters[i] - STEP;
            let loss_below = model.loss(&perturbed, row, label);
            perturbed[i] = parameters[i];
            (i, (loss_above - loss_below) / (2.0 * STEP))
        })
        .collect()
}
