//! The parts of a custom network that only the researcher's Python process can compute, and so only a simulation has.
//!
//! A module that cannot be exported has tensors but no steps. A metric that is no mean over records has a name but no value.

use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Graph;
use super::shapes::element_count;
use crate::family::ModelSpec;
use crate::family::layout::ParameterLayout;
use crate::validation::{SpecError, check_line, require};

const FIELD: &str = "model.python";

/// Maximum characters in the reason.
const MAX_REASON_CHARS: usize = 1000;

/// A PyTorch module that has no steps, because it cannot be exported. `tributary.fit` and `tributary.sweep` write this section.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PythonModule {
    /// Why the module cannot be exported.
    pub reason: String,
    /// The shape of one record's prediction, including the leading batch dimension of 1.
    pub prediction: Vec<u32>,
    /// The tensors that are averaged instead of optimised, such as the running statistics of batch normalisation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buffers: Vec<String>,
    /// The SHA-256 of the module's frozen parameters, if it has any. They stay in the module, and no file holds them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frozen_sha256: Option<String>,
}

impl Graph {
    /// Returns the shapes of a module's values: its inputs, its prediction and its loss.
    pub(super) fn python_shapes(&self, module: &PythonModule) -> Result<Vec<Vec<u64>>, SpecError> {
        check_line("model.python.reason", &module.reason, MAX_REASON_CHARS)?;
        let has_only_tensors = self.steps.is_empty()
            && self.base.is_none()
            && self.loss.as_ref().is_some_and(|loss| loss.metrics.is_empty());
        let problem = "needs `model.loss`, and replaces the steps, their metrics and a base";
        require(has_only_tensors, FIELD, problem)?;
        let is_listed = |name: &String| self.tensors.iter().any(|tensor| tensor.name == *name);
        let problem = "`buffers` must name tensors of `model.tensors`";
        require(module.buffers.iter().all(is_listed), FIELD, problem)?;
        let (inputs, loss) = (self.inputs.iter().map(|input| &input.shape), vec![1]);
        let shapes = inputs.chain([&module.prediction, &loss]);
        let shapes =
            Vec::from_iter(shapes.map(|shape| shape.iter().copied().map(u64::from).collect()));
        let is_sized = |shape: &Vec<u64>| element_count(shape).is_some_and(|count| count > 0);
        require(shapes.iter().all(is_sized), FIELD, "a shape is empty or too large")?;
        Ok(shapes)
    }
}

impl ModelSpec {
    /// Returns the description of a module that has no steps.
    pub fn python_module(&self) -> Option<&PythonModule> {
        self.family().custom_network()?.python.as_deref()
    }

    /// Returns the hashes of a custom network's tensor file and of the frozen parameters that only its module has. Together they
    /// identify its starting weights.
    pub fn start_hashes(&self) -> [Option<&str>; 2] {
        let frozen = self.python_module().and_then(|module| module.frozen_sha256.as_deref());
        [self.tensor_file().map(|carried| carried.file.sha256.as_str()), frozen]
    }

    /// Returns the names of the metrics that Python computes on a whole test set.
    pub fn whole_metrics(&self) -> &[String] {
        let loss = self.family().custom_network().and_then(|graph| graph.loss.as_ref());
        loss.map_or(&[], |loss| &loss.whole_metrics)
    }

    /// Returns why no node can compute this model or its metrics, if that is so.
    pub fn refusal_at_nodes(&self) -> Option<SpecError> {
        if let Some(module) = self.python_module() {
            let problem = format!(
                "this module runs only in Python, and real agencies run no submitted code. Its export has failed: {}",
                module.reason
            );
            return Some(SpecError::new(FIELD, problem));
        }
        let problem = format!(
            "{:?} is no mean over records, and real agencies can only add up their records' values: remove this metric",
            self.whole_metrics().first()?
        );
        Some(SpecError::new("model.loss.whole_metrics", problem))
    }

    /// Returns the ranges of a module's buffers among the parameters of `layout`.
    pub fn buffer_ranges(&self, layout: &ParameterLayout) -> Vec<Range<usize>> {
        let Some(module) = self.python_module() else { return Vec::new() };
        let buffers = layout.tensors().iter().filter(|own| module.buffers.contains(&own.name));
        buffers.map(|tensor| tensor.offset..tensor.offset + tensor.len()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::family::Family;

    fn module(buffer: &str) -> Graph {
        let tensor = |name| json!({ "name": name, "shape": [3], "initial": { "fill": 0.0 } });
        let network = json!({
            "inputs": [{ "shape": [1, 3], "column": "x" }, { "shape": [1], "column": "y", "target": true }],
            "steps": [],
            "tensors": [tensor("weight"), tensor("running_mean")],
            "loss": { "prediction": 2, "value": 3, "min": 0.0, "max": 1.0, "whole_metrics": ["f1"] },
            "python": { "reason": "it normalises a batch", "prediction": [1, 3], "buffers": [buffer] },
        });
        serde_json::from_value(network).unwrap()
    }

    #[test]
    fn a_module_without_steps_is_valid_only_in_a_simulation() {
        let network = module("running_mean");
        network.validate().unwrap();
        assert_eq!(network.prediction_shape(), Some(vec![3]));
        let (layout, model) = (network.layout(0, 0), ModelSpec::Graph(network));
        assert_eq!(model.buffer_ranges(&layout), Vec::from_iter(Some(3..6)));
        assert_eq!(Vec::from_iter(model.own_metric_names()), ["f1"]);
        let refusal = model.refusal_at_nodes().unwrap().to_string();
        assert!(refusal.contains("it normalises a batch"), "{refusal}");
    }

    #[test]
    fn a_buffer_must_be_a_tensor() {
        let problem = module("absent").validate().unwrap_err().to_string();
        assert!(problem.contains("`buffers` must name tensors"), "{problem}");
    }
}
