//! A custom network's own loss and metrics, which its steps compute for one record.
//!
//! They are ordinary values of the graph. A record's gradient is clipped whatever the loss is, so the privacy guarantee
//! does not depend on the loss.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::shapes::element_count;
use super::{Graph, InputKind, Step, Value, size};
use crate::data::{DataSpec, FeatureSpec};
use crate::family::ModelSpec;
use crate::validation::{SpecError, check_line, require};

/// Maximum number of metrics. They share the signal of an evaluation round, so each one makes the others less precise.
pub const MAX_METRICS: usize = 8;

/// The name of the metric that results treat as a network's accuracy.
pub const ACCURACY: &str = "accuracy";

/// Maximum characters in a metric's name.
const MAX_NAME_CHARS: usize = 64;

/// Maximum magnitude of a bound, which keeps the distance between two bounds finite in f32.
const MAX_BOUND: f64 = 1e30;

/// The values that are a network's prediction, loss and metrics. Values are numbered from 0: first the inputs, then the
/// steps' outputs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// The record's loss, a value with one element.
    pub value: Value,
    /// The loss that training minimises in place of `value`, for a network that computes something else in training, as
    /// with stochastic depth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<Value>,
    /// The model's output, which must not depend on a target.
    pub prediction: Value,
    /// Lower bound of a record's loss. Evaluation rounds clamp the loss to its bounds; training does not.
    pub min: f64,
    /// Upper bound of a record's loss. The noise of an evaluation is proportional to `max - min`.
    pub max: f64,
    /// Up to 8 further measures of quality, whose means over the held-out records an evaluation reports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<LossMetric>,
    /// Only in simulations: the names of further metrics, which Python computes on a whole test set. They count towards the 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub whole_metrics: Vec<String>,
}

/// A measure of quality for one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LossMetric {
    /// The name in reports and on the model card.
    pub name: String,
    /// The record's metric, a value with one element.
    pub value: Value,
    /// Lower bound, to which smaller values are clamped.
    pub min: f64,
    /// Upper bound, to which larger values are clamped.
    pub max: f64,
}

impl Loss {
    /// Returns the index of the value that training minimises.
    pub fn minimised(&self) -> usize {
        self.training.unwrap_or(self.value) as usize
    }

    /// Returns the indices of the loss and then of each metric.
    pub fn scores(&self) -> Vec<usize> {
        let metrics = self.metrics.iter().map(|metric| metric.value);
        [self.value].into_iter().chain(metrics).map(|value| value as usize).collect()
    }

    /// Returns the bounds of the loss and then of each metric.
    pub fn bounds(&self) -> Vec<(f64, f64)> {
        let metrics = self.metrics.iter().map(|metric| (metric.min, metric.max));
        [(self.min, self.max)].into_iter().chain(metrics).collect()
    }

    fn metric_names(&self) -> impl Iterator<Item = &str> {
        self.metrics
            .iter()
            .map(|metric| &metric.name)
            .chain(&self.whole_metrics)
            .map(String::as_str)
    }

    fn check(&self) -> Result<(), SpecError> {
        let count = self.metric_names().count();
        let problem = format!("there are {count} metrics; the maximum is {MAX_METRICS}");
        require(count <= MAX_METRICS, "model.loss.metrics", problem)?;
        let mut names = BTreeSet::new();
        for name in self.metric_names() {
            check_line("model.loss.metrics.name", name, MAX_NAME_CHARS)?;
            let problem =
                format!("{name:?} is empty or is listed twice: give each metric its own name");
            require(!name.is_empty() && names.insert(name), "model.loss.metrics", problem)?;
        }
        for (min, max) in self.bounds() {
            let problem = format!(
                "the bounds {min} and {max} are invalid: `min` must be below `max`, and both within ±{MAX_BOUND:e}"
            );
            require(-MAX_BOUND <= min && min < max && max <= MAX_BOUND, "model.loss", problem)?;
        }
        Ok(())
    }
}

impl ModelSpec {
    /// Returns the names of a custom network's own metrics, in order. Other models have none.
    pub fn own_metric_names(&self) -> impl Iterator<Item = &str> {
        let loss = self.family().custom_network().and_then(|graph| graph.loss.as_ref());
        loss.into_iter().flat_map(Loss::metric_names)
    }
}

impl Graph {
    /// Returns the index of the value that is the model's output.
    pub fn prediction_value(&self) -> usize {
        let last = (self.inputs.len() + self.steps.len()).saturating_sub(1);
        self.loss.as_ref().map_or(last, |loss| loss.prediction as usize)
    }

    /// Whether the prediction is one vector of log-probabilities, as the negative log-likelihood expects.
    #[must_use]
    pub fn predicts_log_probabilities(&self) -> bool {
        let at = self.prediction_value().checked_sub(self.inputs.len());
        matches!(at.and_then(|at| self.steps.get(at)), Some(Step::Softmax(step)) if step.log)
            && self.prediction_shape().is_some_and(|shape| shape.len() == 1)
    }

    /// Returns the shape of one record's prediction, without the batch dimension; `None` if the network reads texts or is
    /// invalid.
    pub fn prediction_shape(&self) -> Option<Vec<usize>> {
        let shapes = self.shapes().ok()?;
        let shape = shapes.get(self.prediction_value())?;
        Some(shape.strip_prefix(&[1]).unwrap_or(shape).iter().map(|size| *size as usize).collect())
    }

    /// Returns the indices of all values that a trainer reads: the prediction, and any loss and metrics.
    pub(super) fn output_values(&self) -> Vec<usize> {
        let scores = self.loss.iter().flat_map(Loss::scores);
        let training =
            self.loss.iter().filter_map(|loss| loss.training).map(|value| value as usize);
        [self.prediction_value()].into_iter().chain(scores).chain(training).collect()
    }

    /// Returns, for each value, whether it is one of `outputs` or is needed to compute them.
    pub fn needed_for(&self, outputs: &[usize]) -> Vec<bool> {
        self.needed_besides(outputs, None)
    }

    /// As [`Self::needed_for`], if the output of one step is `given` and need not be computed.
    pub fn needed_besides(&self, outputs: &[usize], given: Option<usize>) -> Vec<bool> {
        let mut needed: BTreeSet<usize> = outputs.iter().copied().collect();
        for (number, step) in self.steps.iter().enumerate().rev() {
            if let Some(given) = given {
                needed.remove(&given);
            }
            if needed.contains(&(self.inputs.len() + number)) {
                needed.extend(step.values().into_iter().map(|value| value as usize));
            }
        }
        (0..self.inputs.len() + self.steps.len()).map(|value| needed.contains(&value)).collect()
    }

    /// Whether some features are targets that the prediction does not read.
    pub fn has_separate_targets(&self) -> bool {
        self.target == Some(super::Target::Features) || self.inputs.iter().any(|input| input.target)
    }

    /// Checks the loss and the targets against the shapes of all values.
    pub(super) fn check_loss(&self, shapes: &[Vec<u64>]) -> Result<(), SpecError> {
        let Some(loss) = &self.loss else {
            let is_plain = self.inputs.iter().all(|input| !input.target && input.column.is_none());
            return require(is_plain, "model.inputs", "`column` and `target` need `model.loss`");
        };
        loss.check()?;
        let problem = "replaces `model.target` and `model.intervals`: leave those out";
        require(self.target.is_none() && self.intervals.is_empty(), "model.loss", problem)?;
        let are_numbers = self.inputs.iter().all(|input| input.kind == InputKind::Number);
        require(
            are_numbers,
            "model.inputs",
            "with `model.loss`, all inputs are of the kind \"number\"",
        )?;
        let is_ordered = self.inputs.is_sorted_by_key(|input| input.target)
            && self.inputs.first().is_some_and(|input| !input.target);
        require(is_ordered, "model.inputs", "list at least one input, and then the targets")?;
        for value in loss.scores().into_iter().chain([loss.minimised()]) {
            let has_one_element =
                shapes.get(value).and_then(|shape| element_count(shape)) == Some(1);
            let problem =
                format!("value {value} must have one element, the record's loss or metric");
            require(has_one_element, "model.loss", problem)?;
        }
        if self.python.is_some() {
            return Ok(());
        }
        let needed = self.needed_for(&[self.prediction_value()]);
        let reads_target =
            self.inputs.iter().zip(needed).any(|(input, needed)| input.target && needed);
        require(
            !reads_target,
            "model.loss.prediction",
            "depends on a target, which only the loss and the metrics may read",
        )?;
        let needed = self.needed_for(&[loss.minimised()]).into_iter().skip(self.inputs.len());
        let steps = self.steps.iter().zip(needed).filter(|(_, needed)| *needed);
        let used: BTreeSet<&str> = steps.flat_map(|(step, _)| Step::tensors(step)).collect();
        match self.tensors.iter().find(|tensor| !used.contains(tensor.name.as_str())) {
            Some(tensor) => {
                let problem = format!(
                    "the loss does not depend on {:?}, so it cannot be trained",
                    tensor.name
                );
                Err(SpecError::new("model.tensors", problem))
            }
            None => Ok(()),
        }
    }

    /// Checks that the inputs of a network with its own loss consume all features, and that each input with a `column`
    /// reads exactly that column.
    pub(super) fn check_columns(&self, data: &DataSpec) -> Result<(), SpecError> {
        let problem = "needs a table without `data.label` and `data.text`: list the targets among `data.features`";
        require(data.targets_are_features(), "model.loss", problem)?;
        let mut end = 0u64;
        let mut features = Vec::with_capacity(data.features.len());
        for feature in &data.features {
            features.push((end, feature));
            end = end.saturating_add(feature.width() as u64);
        }
        let mut start = 0u64;
        for (number, input) in self.inputs.iter().enumerate() {
            let width = size(&input.shape).unwrap_or(u64::MAX);
            if let Some(column) = &input.column {
                check_line("model.inputs.column", column, 256)?;
                let feature =
                    features.iter().find(|(at, _)| *at == start).map(|(_, feature)| feature);
                let fits = feature.is_some_and(|feature| {
                    feature.name() == column
                        && feature.width() as u64 == width
                        && has_shape(feature, &input.shape)
                });
                let problem = format!(
                    "input {number} reads the column {column:?} with the shape {:?}: list a feature of that name and \
                     shape at this position of `data.features`",
                    input.shape.get(1..).unwrap_or_default()
                );
                require(fits, "model.inputs", problem)?;
            }
            start = start.saturating_add(width);
        }
        let problem = format!(
            "the inputs and targets take {start} values per record, but the data has {end}"
        );
        require(start == end, "model.inputs", problem)
    }
}

/// Whether an array has this shape, apart from dimensions of size 1. Other features have no shape to contradict it.
fn has_shape(feature: &FeatureSpec, wanted: &[u32]) -> bool {
    let FeatureSpec::Array { shape, .. } = feature else { return true };
    shape.iter().filter(|size| **size != 1).eq(wanted.iter().filter(|size| **size != 1))
}

#[cfg(test)]
mod tests {
    use crate::spec::JobSpec;

    const JOB: &str = include_str!("samples/own-loss.toml");

    #[test]
    fn only_a_target_may_be_optional_and_only_in_version_17() {
        let mut job = JobSpec::from_toml(JOB).unwrap();
        let [input, target] = [0, 1].map(|at| job.data.features[at].name().to_owned());
        job.data.optional_targets = vec![target.clone()];
        job.validate().unwrap();
        assert!(job.data.optional_columns().eq([target.as_str()]));
        job.data.optional_targets = vec![input];
        assert!(job.validate().unwrap_err().to_string().contains("data.optional_targets"));
    }

    #[test]
    fn a_loss_must_fit_its_graph_and_its_columns() {
        let check = |text: &str| {
            let job = JobSpec::from_toml(text).map_err(|error| error.to_string())?;
            job.validate().map_err(|error| error.to_string())
        };
        check(JOB).unwrap();
        for (from, to, expected) in [
            ("prediction = 2", "prediction = 3", "depends on a target"),
            ("value = 4,", "value = 4, training = 9,", "there is no value 9"),
            ("value = 4,", "value = 4, training = 3,", "must have one element"),
            ("value = 4,", "value = 4, training = 1,", "so it cannot be trained"),
            ("prediction = 2", "prediction = 9", "there is no value 9"),
            (
                "f = \"variance\", dims = [1]",
                "f = \"variance\", dims = [0]",
                "must have one element",
            ),
            ("min = -1, max = 1", "min = 1, max = 1", "the bounds 1 and 1 are invalid"),
            ("name = \"worst\"", "name = \"\"", "is empty or is listed twice"),
            ("column = \"grid\" }", "column = \"grid\", target = true }", "and then the targets"),
            ("column = \"grid\" }", "column = \"scan\" }", "reads the column \"scan\""),
            ("shape = [2, 3], min", "shape = [3, 2], min", "with the shape [2, 3]"),
            ("weight_decay = 0.1", "weight_decay = 2.0", "training.weight_decay"),
        ] {
            let error = check(&JOB.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}
