//! A custom network's hash, which identifies it, and its description for data stewards.

use serde::Serialize;
use serde_json::{Value as Json, json};

use super::step::{Combine, Map, Reduce, Step};
use super::{Graph, Target};
use crate::family::pretrained::describe_base;
use tributary_ledger::canonical_json;

/// How a step (one operation of the network) appears in the description.
enum StepDescription {
    /// A type of layer whose occurrences the description counts. Holds the type's singular and plural names.
    Counted(&'static str, &'static str),
    /// A function without weights, listed once under the name that it has in job files.
    Function(String),
    /// A step that only rearranges values and is not listed.
    Omitted,
}

impl Graph {
    /// Returns the hex SHA-256 of the network's input declarations, steps, and tensor names, shapes and initialisation.
    /// The hash also covers the target, the loss and the base model, and is independent of a job's data and seed.
    ///
    /// Initialisation is included because, without noise, maliciously chosen weights can leak single records (Fowl et
    /// al. 2022). The target is included because the same network can leak records when trained as an autoencoder.
    pub fn hash(&self) -> String {
        let tensors = self.tensors.iter();
        let tensors = tensors.map(|tensor| {
            let mut entry =
                json!({ "name": tensor.name, "shape": tensor.shape, "initial": tensor.initial });
            if let Some(from) = &tensor.base {
                entry["base"] = json!(from);
            }
            entry
        });
        let mut network = json!({
            "inputs": self.inputs,
            "steps": self.steps,
            "tensors": tensors.collect::<Vec<_>>(),
        });
        if let Some(target) = self.target {
            network["target"] = json!(target);
        }
        if let Some(loss) = &self.loss {
            network["loss"] = json!(loss);
        }
        if let Some(base) = &self.base {
            network["base"] = json!({ "sha256": base.file.sha256, "frozen": base.frozen });
        }
        // A file without an origin is never submitted, so a policy can list the hash that a local check shows.
        if let Some(carried) = self.tensor_file.as_ref().filter(|file| file.origin.is_some()) {
            network["tensor_file"] =
                json!({ "sha256": carried.file.sha256, "origin": carried.origin });
        }
        // A JSON value always has a canonical form.
        let text = canonical_json(&network).unwrap_or_else(|error| error.to_string());
        tributary_secagg::hash("tributary/graph/v1", &[text.as_bytes()]).to_string()
    }

    /// Describes the network's layers and functions, in order of first appearance.
    pub(super) fn describe_network(&self) -> String {
        let (mut counted, mut functions) = (Vec::<(&str, &str, usize)>::new(), Vec::new());
        // A network with separate steps for training has most layers twice.
        let training = self.loss.as_ref().and_then(|loss| loss.training);
        let listed = training.map(|value| self.needed_for(&[value as usize]));
        for (value, step) in (self.inputs.len()..).zip(&self.steps) {
            if listed.as_ref().is_some_and(|listed| listed.get(value) == Some(&false)) {
                continue;
            }
            match describe_step(step) {
                StepDescription::Counted(singular, plural) => {
                    match counted.iter_mut().find(|(known, ..)| *known == singular) {
                        Some((.., count)) => *count += 1,
                        None => counted.push((singular, plural, 1)),
                    }
                }
                StepDescription::Function(name) if !functions.contains(&name) => {
                    functions.push(name)
                }
                StepDescription::Function(_) | StepDescription::Omitted => {}
            }
        }
        let counted = counted.into_iter().map(|(singular, plural, count)| match count {
            1 => format!("1 {singular}"),
            n => format!("{n} {plural}"),
        });
        let counted: Vec<String> = counted.collect();
        let parts = match (counted.join(", "), functions.join(", ")) {
            _ if self.python.is_some() => "a module that runs only in Python".to_owned(),
            (counted, functions) if counted.is_empty() && functions.is_empty() => {
                "nothing is computed".to_owned()
            }
            (counted, functions) if functions.is_empty() => counted,
            (counted, functions) if counted.is_empty() => format!("functions: {functions}"),
            (counted, functions) => format!("{counted}; functions: {functions}"),
        };
        let target_clause = match self.target {
            Some(Target::Inputs) => {
                "; it learns to reconstruct its inputs, and can repeat records that it was trained on"
            }
            // Warn the data steward that the network can reproduce its training records' target values. A regression
            // network memorises records if its target column identifies the records, or if an input column contains the
            // same information as the target column.
            Some(Target::Features) => {
                "; it learns to predict numbers, and can repeat those of records that it was trained on"
            }
            // The loss can make any column a target, whatever the inputs declare.
            None if self.loss.is_some() => {
                "; it has its own loss, and can repeat any values of records that it was trained on"
            }
            None => "",
        };
        let file_clause = self
            .tensor_file
            .as_ref()
            .map_or(String::new(), |file| format!("; it begins with {}", file.describe()));
        let public_base = self.base.as_ref().filter(|_| self.carried_base().is_none());
        let base_clause = public_base.map_or(String::new(), |base| {
            let model = describe_base(&base.name, &base.file.sha256);
            format!("; it begins with the pretrained weights of {model}, which this agency holds")
        });
        let listed_clause = match self.tensors.iter().map(|t| t.listed_values().len()).sum() {
            0_usize => String::new(),
            count => format!("; the researcher has chosen {count} of its initial values"),
        };
        format!(
            "a network of the researcher's own: {parts}{listed_clause}{base_clause}{file_clause}{target_clause}; graph {}",
            self.hash()
        )
    }
}

/// Classifies a step. The match is exhaustive, because stewards approve a network by this description alone.
fn describe_step(step: &Step) -> StepDescription {
    match step {
        Step::Conv(_) => StepDescription::Counted("convolution", "convolutions"),
        Step::Recurrent(_) => StepDescription::Counted("recurrent layer", "recurrent layers"),
        Step::Attention(_) => StepDescription::Counted("attention", "attentions"),
        Step::Embedding(_) => StepDescription::Counted("embedding", "embeddings"),
        Step::Norm(_) => StepDescription::Counted("norm", "norms"),
        Step::Linear(_) => StepDescription::Counted("linear map", "linear maps"),
        // A "product of values" is a matrix product, and a "learned value" is a weight tensor used as an operand.
        Step::Matmul(_) => StepDescription::Counted("product of values", "products of values"),
        Step::Pool(_) => StepDescription::Counted("pooling", "poolings"),
        Step::Parameter(_) => StepDescription::Counted("learned value", "learned values"),
        Step::Constant(_) => StepDescription::Counted("constant", "constants"),
        Step::Map(Map { f, .. }) => StepDescription::Function(function_name(f)),
        Step::Combine(Combine { f, .. }) => StepDescription::Function(function_name(f)),
        Step::Reduce(Reduce { f, .. }) => StepDescription::Function(function_name(f)),
        Step::Random(_)
        | Step::Gather(_)
        | Step::Argsort(_)
        | Step::Softmax(_)
        | Step::Dropout(_)
        | Step::Fill(_)
        | Step::Resize(_)
        | Step::Pad(_) => StepDescription::Function(step.name().to_owned()),
        Step::Reshape(_) | Step::Cat(_) | Step::Permute(_) | Step::Slice(_) | Step::Expand(_) => {
            StepDescription::Omitted
        }
    }
}

/// Returns a function's name in job files.
fn function_name(function: &impl Serialize) -> String {
    match serde_json::to_value(function) {
        Ok(Json::String(word)) => word,
        _ => String::new(),
    }
}
