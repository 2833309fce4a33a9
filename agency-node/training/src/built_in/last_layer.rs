//! The inputs of a binary classifier's last layer. The logit is linear in them, which lets influence functions estimate
//! how training records affect the logit.
//!
//! This is a pure function of layout, parameters and features. It is not part of [`Trainer`](crate::Trainer), because
//! only fully connected networks support it. Its probabilities are bit-identical to those of the built-in trainer's
//! `predict`.

use super::NAME;
use super::network::Network;
use super::pass::Pass;
use crate::batch::{MICROBATCH, Rows};
use crate::numerics::mlp::MlpShape;
use crate::numerics::target::Target;
use crate::trainer::{TrainerError, check_call};

/// The last layer's inputs and the predicted probabilities for a set of records.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LastLayer {
    /// The layer's inputs, row major; without hidden layers these are the features.
    pub inputs: Vec<f32>,
    /// Number of inputs per record.
    pub width: usize,
    /// The predicted probability of each record.
    pub probabilities: Vec<f32>,
}

impl LastLayer {
    /// Returns one record's last-layer inputs.
    pub fn inputs_of(&self, record: usize) -> &[f32] {
        &self.inputs[record * self.width..(record + 1) * self.width]
    }
}

/// Runs a network for binary classification on `features`, and returns its last layer's inputs and its predictions.
///
/// # Errors
/// If the parameters or features have the wrong length, there are too many records, or the network has several logits.
pub fn last_layer(
    shape: &MlpShape,
    parameters: &[f32],
    features: Rows<'_>,
) -> Result<LastLayer, TrainerError> {
    check_call(shape.dimension(), shape.inputs(), parameters, features)?;
    let (Some(last), 1) = (shape.layers().last(), shape.outputs()) else {
        let what = "compute attribution (it needs a single logit)";
        return Err(TrainerError::Unsupported { trainer: NAME, what });
    };
    let (width, records) = (last.inputs, features.len());
    let (mut inputs, mut probabilities) = (vec![0.0; records * width], vec![0.0; records]);
    let network = Network::new(shape, &Target::classes(1), parameters, false);
    let mut pass = Pass::new(shape, records.min(MICROBATCH));
    let out = inputs.chunks_mut(MICROBATCH * width).zip(probabilities.chunks_mut(MICROBATCH));
    for (part, (inputs, probabilities)) in features.microbatches().zip(out) {
        pass.predict(&network, part, probabilities);
        let Some(layer) = pass.layers.last() else { break };
        for (row, inputs) in inputs.chunks_mut(width).enumerate() {
            layer.inputs.read_row(row, inputs);
        }
    }
    Ok(LastLayer { inputs, width, probabilities })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::built_in::BuiltInTrainer;
    use crate::trainer::Trainer as _;
    use tributary_job::ParameterLayout;
    use tributary_job::family::{self, ModelSpec};

    fn model(hidden: &[u32], outputs: usize) -> (ModelSpec, MlpShape) {
        let model = ModelSpec::Mlp(family::Mlp { hidden: hidden.to_vec() });
        let shape = MlpShape::new(&model, 3, outputs);
        (model, shape)
    }

    /// Covers several microbatches, and hidden layers wider than one 16-column matrix tile (panel).
    #[test]
    fn a_prediction_is_the_sigmoid_of_the_last_layer_applied_to_its_inputs() {
        let values: Vec<f32> = (0..3 * 600).map(|i| (i as f32 * 0.7).sin() * 3.0).collect();
        let features = Rows::new(&values, 3).unwrap();
        for hidden in [&[][..], &[5], &[19, 33]] {
            let (model, shape) = model(hidden, 1);
            let parameters = ParameterLayout::from_model(&model, 3, 1).initial_parameters(4);
            let found = last_layer(&shape, &parameters, features).unwrap();
            let predictions =
                BuiltInTrainer::new(&model, 3, 1).predict(&parameters, features).unwrap();
            assert_eq!(found.probabilities, predictions, "{hidden:?}");
            assert_eq!(found.width, hidden.last().map_or(3, |width| *width as usize));
            let last = shape.layers().last().unwrap();
            let (weights, bias) =
                (&parameters[last.weight.clone()], f64::from(parameters[last.bias.start]));
            for (record, probability) in predictions.iter().enumerate() {
                let inputs = found.inputs_of(record);
                assert!(hidden.is_empty() || inputs.iter().all(|input| *input >= 0.0));
                let pairs = inputs.iter().zip(weights);
                let logit: f64 = pairs.map(|(x, w)| f64::from(*x) * f64::from(*w)).sum();
                let expected = 1.0 / (1.0 + (-logit - bias).exp());
                assert!((f64::from(*probability) - expected).abs() < 1e-5, "{hidden:?} {record}");
            }
        }
    }

    #[test]
    fn without_hidden_layers_last_layer_inputs_equal_the_features() {
        // w = (1, -2, 0), b = 0.5, x = (2, 1, 7): z = 0.5.
        let (_, shape) = model(&[], 1);
        let values = [2.0, 1.0, 7.0];
        let features = Rows::new(&values, 3).unwrap();
        let found = last_layer(&shape, &[1.0, -2.0, 0.0, 0.5], features).unwrap();
        assert_eq!(found.inputs_of(0), values);
        assert!((found.probabilities[0] - 1.0 / (1.0 + (-0.5f32).exp())).abs() < 1e-6);
        let no_records = Rows::new(&[], 3).unwrap();
        assert!(last_layer(&shape, &[0.0; 4], no_records).unwrap().probabilities.is_empty());
        assert!(last_layer(&shape, &[0.0; 3], features).is_err());
        let (_, two_logit_shape) = model(&[], 2);
        let error = last_layer(&two_logit_shape, &[0.0; 8], features).unwrap_err().to_string();
        assert!(error.contains("single logit"), "{error}");
    }
}
