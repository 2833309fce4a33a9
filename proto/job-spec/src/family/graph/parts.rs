//! Validates a custom network's inputs and tensors: names, initialisation and index ranges. The module `shapes`
//! validates the shapes of the inputs and tensors.

use std::collections::BTreeSet;

use super::{Graph, GraphInitial, GraphInput, GraphTensor, InputKind};
use crate::data::MAX_VOCABULARY;
use crate::family::layout::MAX_PARAMETERS;
use crate::validation::{ErrorCollector, SpecError, check_line};

/// Maximum characters in a tensor name.
const MAX_NAME_CHARS: usize = 256;

/// The key that safetensors reserves, which cannot be a tensor name.
const RESERVED: &str = "__metadata__";

/// Maximum number of initial values that are drawn from a normal distribution. Drawing each takes one hash computation,
/// eight times as much work as for a uniform value, and the aggregator draws them before any agency has seen the job.
const MAX_NORMALLY_INITIALISED: u64 = MAX_PARAMETERS / 8;

/// Maximum fill value, uniform bound or standard deviation in a tensor's initialisation. Six times this value is still
/// finite in f32.
const MAX_INITIAL: f64 = 1e30;

impl Graph {
    /// Checks inputs and tensors.
    pub(super) fn check_parts(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        for (number, input) in self.inputs.iter().enumerate() {
            if let Some(problem) = input.problem() {
                errors.report("model.inputs", format!("input {number}: {problem}"));
            }
        }
        let mut names = BTreeSet::new();
        for tensor in &self.tensors {
            // `also` lists the tensor's aliases, as with tied weights.
            let tensor_names = [&tensor.name].into_iter().chain(&tensor.also);
            if !tensor_names.clone().all(|name| errors.check(check_name(name))) {
                continue;
            }
            for name in tensor_names.filter(|name| !names.insert(*name)) {
                errors.report("model.tensors", format!("{name:?} is listed twice"));
            }
            if !tensor.has_valid_initial() {
                let problem = format!(
                    "{:?}: `initial` must be between 0 and {MAX_INITIAL:e}; only `fill` may be negative",
                    tensor.name
                );
                errors.report("model.tensors", problem);
            }
            if let GraphInitial::Values(values) = &tensor.initial {
                let fits = tensor.parameters() == Some(values.len() as u64);
                let problem =
                    format!("{:?}: `values` must have one number for each element", tensor.name);
                errors.require(fits, "model.tensors", &problem);
            }
            if let Some(from) = &tensor.base {
                errors.check(check_name(from));
                let problem = "is missing: a tensor with `base` takes its initial weights from the base model";
                errors.require(self.base.is_some(), "model.base", problem);
            }
        }
        for tensor in self.base.iter().flat_map(|base| &base.frozen) {
            let tensor_names = [Some(&tensor.name), tensor.from.as_ref()];
            if tensor_names.into_iter().flatten().all(|name| errors.check(check_name(name)))
                && !names.insert(&tensor.name)
            {
                errors.report("model.base.frozen", format!("{:?} is listed twice", tensor.name));
            }
        }
        let normal = |tensor: &&GraphTensor| matches!(tensor.initial, GraphInitial::Normal(_));
        let normal_values = self.tensors.iter().filter(normal);
        let normal_values = normal_values.map(|tensor| tensor.parameters().unwrap_or(u64::MAX));
        let normal_values = normal_values.fold(0, u64::saturating_add);
        let problem = format!(
            "{normal_values} values are initialised as `normal`, at most {MAX_NORMALLY_INITIALISED} are allowed: initialise the largest \
             tensors as `uniform`"
        );
        errors.require(normal_values <= MAX_NORMALLY_INITIALISED, "model.tensors", &problem);
        errors.into_result()
    }
}

impl GraphInput {
    fn problem(&self) -> Option<String> {
        match (self.kind, self.count) {
            (InputKind::Index, Some(2..=MAX_VOCABULARY)) => None,
            (InputKind::Index, _) => Some(format!(
                "`count` must be the number of rows in its embedding table, 2 to {MAX_VOCABULARY}"
            )),
            (_, None) => None,
            (_, Some(_)) => {
                Some("`count` applies only to inputs of kind \"index\": remove `count`".to_owned())
            }
        }
    }
}

impl GraphTensor {
    fn has_valid_initial(&self) -> bool {
        match self.initial {
            GraphInitial::Uniform(bound) => (0.0..=MAX_INITIAL).contains(&bound),
            GraphInitial::Normal(deviation) => (0.0..=MAX_INITIAL).contains(&deviation),
            GraphInitial::Fill(value) => value.abs() <= MAX_INITIAL,
            GraphInitial::Values(ref values) => values.iter().all(|v| v.abs() <= MAX_INITIAL),
        }
    }
}

fn check_name(name: &str) -> Result<(), SpecError> {
    check_line("model.tensors", name, MAX_NAME_CHARS)?;
    if name.is_empty() || name == RESERVED {
        return Err(SpecError::new(
            "model.tensors",
            format!("{name:?} is not a valid tensor name"),
        ));
    }
    Ok(())
}
