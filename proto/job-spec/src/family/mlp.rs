//! The multilayer perceptron family, for tabular data. Trainers implement the computation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Family, LastLayer, Memory, TrainedBy};
use crate::data::{DataSpec, LabelValues};
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::validation::{SpecError, require};

/// Fully connected layers with ReLU between them, ending in one logit (binary cross-entropy), one per class (softmax
/// cross-entropy), a number (squared error) or the logarithm of a rate (Poisson). If `hidden` is empty, the model is a
/// logistic, linear or Poisson regression.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Mlp {
    /// Width of each hidden layer.
    pub hidden: Vec<u32>,
}

impl Family for Mlp {
    fn name(&self) -> &'static str {
        "mlp"
    }

    fn validate(&self) -> Result<(), SpecError> {
        let within_limits =
            self.hidden.len() <= 8 && self.hidden.iter().all(|w| (1..=65_536).contains(w));
        require(
            within_limits,
            "model.hidden",
            "must have at most 8 layers of 1 to 65,536 units each",
        )
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        super::check_no_text(data, self.name(), "columns")
    }

    fn supports_any_label(&self) -> bool {
        true
    }

    fn parameters(&self, inputs: u64, outputs: u64) -> Option<u64> {
        let mut fan_in = inputs;
        let mut total = 0u64;
        for out in self.hidden.iter().map(|w| u64::from(*w)).chain([outputs]) {
            total = total.checked_add(fan_in.checked_add(1)?.checked_mul(out)?)?;
            fan_in = out;
        }
        Some(total)
    }

    /// Each layer has the tensors `layers.N.weight`, of shape `[out, in]`, and `layers.N.bias`.
    fn layout(&self, inputs: usize, outputs: usize) -> ParameterLayout {
        let mut widths = vec![inputs];
        widths.extend(self.hidden.iter().map(|w| *w as usize));
        widths.push(outputs);
        let mut layout = ParameterLayout::empty();
        for (i, pair) in widths.windows(2).enumerate() {
            layout.push_linear(&format!("layers.{i}"), pair[0], pair[1], Initial::Uniform);
        }
        layout
    }

    fn last_layer(&self, inputs: usize) -> Option<LastLayer> {
        let last = self.hidden.last().map(|width| *width as usize);
        Some(LastLayer { inputs: last.unwrap_or(inputs), is_whole: last.is_none() })
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        OutputLayer::from_last_tensors(&self.layout(data.input_width(), data.output_width()))
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Reference
    }

    fn memory(&self, _: &DataSpec) -> Memory {
        Memory { microbatch: None, frozen: 0, cached_per_record: 0 }
    }

    fn describe(&self, outputs: usize) -> String {
        if self.hidden.is_empty() {
            return format!("logistic regression with {outputs} outputs");
        }
        let widths: Vec<_> = self.hidden.iter().map(u32::to_string).collect();
        format!(
            "neural network with hidden layers of {} units and an output layer of width {outputs}",
            widths.join(", ")
        )
    }

    fn describe_for(&self, data: &DataSpec) -> String {
        let target_kind = match data.label.values {
            LabelValues::Number { .. } => "number",
            LabelValues::Count { .. } => "rate",
            _ => return self.describe(data.output_width()),
        };
        let widths: Vec<_> = self.hidden.iter().map(u32::to_string).collect();
        match (widths.is_empty(), target_kind) {
            (true, "rate") => "Poisson regression".to_owned(),
            (true, _) => "linear regression".to_owned(),
            _ => format!(
                "neural network with hidden layers of {} units that predicts a {target_kind}",
                widths.join(", ")
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_perceptron_has_the_expected_tensors() {
        let layout = Mlp { hidden: vec![4] }.layout(3, 1);
        let names: Vec<_> = layout.tensors().iter().map(|t| t.name.as_str()).collect();
        assert_eq!(names, ["layers.0.weight", "layers.0.bias", "layers.1.weight", "layers.1.bias"]);
        assert_eq!(layout.total(), 3 * 4 + 4 + 4 + 1);
        assert_eq!(layout.tensors()[2].offset, 16);
    }

    #[test]
    fn the_last_layer_has_one_row_per_logit() {
        let layout = Mlp { hidden: vec![] }.layout(784, 10);
        assert_eq!(layout.tensors()[0].shape, [10, 784]);
        assert_eq!(layout.total(), 7850);
    }
}
