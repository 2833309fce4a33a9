//! Shape inference and validation for custom networks, for one record and by PyTorch's rules.
//!
//! A value is a network input or the output of a step, and a tensor is a named weight. Steps are identified by the
//! index of their output value. Jobs are untrusted, so sizes are `u64` with checked arithmetic.

mod products;
mod reshaping;
mod windows;

use std::collections::{BTreeMap, BTreeSet};

use super::step::{Combine, Step, Value};
use super::{Graph, GraphInput, InputKind};
use crate::validation::SpecError;

/// Maximum number of dimensions of a value or tensor.
const MAX_DIMENSIONS: usize = 8;

/// The size of each dimension of a value or a tensor.
type Shape = Vec<u64>;

/// A step's output shape, or an error message.
type ShapeResult = Result<Shape, String>;

/// The inferred properties of a value.
struct ValueInfo {
    shape: Shape,
    /// If the value holds embedding indices, the minimum number of rows of an embedding table that they index.
    embedding_rows: Option<u64>,
}

/// The values and tensors that a step can read.
struct Scope<'a> {
    values: Vec<ValueInfo>,
    tensors: BTreeMap<&'a str, Shape>,
}

impl Graph {
    /// Returns the shape of every value for one record: first the inputs, then each step's output.
    ///
    /// # Errors
    /// Fails at the first step with incompatible shapes, or if a tensor or a step is unused.
    pub fn shapes(&self) -> Result<Vec<Vec<u64>>, SpecError> {
        self.shapes_for(0)
    }

    /// Infers shapes for a vocabulary of size `tokens`, which embedding tables must cover.
    pub(super) fn shapes_for(&self, tokens: u64) -> Result<Vec<Shape>, SpecError> {
        let mut scope = Scope::new(self, tokens)?;
        if let Some(module) = &self.python {
            return self.python_shapes(module);
        }
        for step in &self.steps {
            let number = scope.values.len();
            scope.push_step(step).map_err(|problem| {
                let problem = format!("step {number} ({}): {problem}", step.name());
                SpecError::new("model.steps", problem)
            })?;
        }
        let output = scope.values.last().filter(|_| !self.steps.is_empty());
        if output.is_none_or(|output| output.embedding_rows.is_some()) {
            let problem = "the network has no steps, or its last step outputs embedding indices";
            return Err(SpecError::new("model.steps", problem));
        }
        self.check_uses()?;
        Ok(scope.values.into_iter().map(|value| value.shape).collect())
    }

    /// Checks that every step contributes to the output and that every tensor is used. Otherwise agencies would compute
    /// and send values that are not part of the model.
    fn check_uses(&self) -> Result<(), SpecError> {
        let outputs = self.output_values();
        let needed = self.needed_for(&outputs);
        if let Some(value) = outputs.iter().find(|value| **value >= needed.len()) {
            return Err(SpecError::new("model.loss", format!("there is no value {value}")));
        }
        let first = self.inputs.len();
        let mut steps = self.steps.iter().enumerate().map(|(number, step)| (first + number, step));
        if let Some((number, step)) = steps.rfind(|(number, _)| needed.get(*number) != Some(&true))
        {
            let name = step.name();
            let problem = format!(
                "step {number} ({name}): the network's output does not depend on this step: remove the step"
            );
            return Err(SpecError::new("model.steps", problem));
        }
        let used: BTreeSet<&str> = self.steps.iter().flat_map(Step::tensors).collect();
        let frozen = self.base.iter().flat_map(|base| &base.frozen).map(|tensor| &tensor.name);
        let mut names = self.tensors.iter().map(|tensor| &tensor.name).chain(frozen);
        match names.find(|name| !used.contains(name.as_str())) {
            Some(name) => {
                let problem = format!("{name:?} is not used by any step: remove the tensor");
                Err(SpecError::new("model.tensors", problem))
            }
            None => Ok(()),
        }
    }
}

impl ValueInfo {
    /// Validates the input with the index `number`. `tokens` is the vocabulary size.
    fn from_input(number: usize, input: &GraphInput, tokens: u64) -> Result<Self, SpecError> {
        let refuse = |problem: String| {
            SpecError::new("model.inputs", format!("the shape of input {number}: {problem}"))
        };
        let shape = checked_shape(&input.shape).map_err(refuse)?;
        if shape.first() != Some(&1) {
            return Err(refuse(format!("{shape:?} must begin with a batch dimension of 1")));
        }
        let rows = match input.kind {
            InputKind::Number => None,
            InputKind::Token => Some(tokens),
            InputKind::Index => Some(input.count.unwrap_or_default().into()),
        };
        Ok(Self { shape, embedding_rows: rows })
    }
}

impl<'a> Scope<'a> {
    /// Creates the scope before the first step.
    fn new(graph: &'a Graph, tokens: u64) -> Result<Self, SpecError> {
        let values = graph.inputs.iter().enumerate();
        let values = values.map(|(number, input)| ValueInfo::from_input(number, input, tokens));
        let values: Vec<ValueInfo> = values.collect::<Result<_, SpecError>>()?;
        let mut tensors = BTreeMap::new();
        for (name, shape) in graph.tensor_shapes() {
            let shape = checked_shape(shape).map_err(|problem| {
                SpecError::new("model.tensors", format!("{name:?}: {problem}"))
            })?;
            tensors.insert(name, shape);
        }
        Ok(Self { values, tensors })
    }

    /// Infers a step's output and adds it to the scope.
    fn push_step(&mut self, step: &Step) -> Result<(), String> {
        let (operands, defined) = (step.values(), self.values.len());
        if let Some(later) = operands.iter().find(|value| **value as usize >= defined) {
            return Err(format!("reads value {later}: steps can read only earlier values"));
        }
        let rows = self.output_embedding_rows(step, &operands)?;
        let shape = self.infer_shape(step)?;
        if shape.len() > MAX_DIMENSIONS {
            return Err(format!("{shape:?} has more than {MAX_DIMENSIONS} dimensions"));
        }
        element_count(&shape).ok_or_else(|| format!("{shape:?}: too many elements"))?;
        self.values.push(ValueInfo { shape, embedding_rows: rows });
        Ok(())
    }

    fn infer_shape(&self, step: &Step) -> ShapeResult {
        match step {
            Step::Map(step) => reshaping::map(step, self),
            Step::Linear(step) => products::linear(step, self),
            Step::Norm(step) => products::norm(step, self),
            Step::Reshape(step) => reshaping::reshape(step, self),
            Step::Combine(step) => reshaping::combine(step, self),
            Step::Conv(step) => windows::conv(step, self),
            Step::Pool(step) => windows::pool(step, self),
            Step::Cat(step) => reshaping::cat(step, self),
            Step::Permute(step) => reshaping::permute(step, self),
            Step::Slice(step) => reshaping::slice(step, self),
            Step::Embedding(step) => products::embedding(step, self),
            Step::Attention(step) => products::attention(step, self),
            Step::Reduce(step) => reshaping::reduce(step, self),
            Step::Softmax(step) => reshaping::softmax(step, self),
            Step::Constant(step) => reshaping::constant(step),
            Step::Expand(step) => reshaping::expand(step, self),
            Step::Parameter(step) => Ok(self.tensor(&step.weight)?.to_vec()),
            Step::Dropout(step) => reshaping::dropout(step, self),
            Step::Recurrent(step) => products::recurrent(step, self),
            Step::Matmul(step) => products::matmul(step, self),
            Step::Fill(step) => reshaping::fill(step, self),
            Step::Resize(step) => windows::resize(step, self),
            Step::Pad(step) => windows::pad(step, self),
            Step::Random(step) => checked_shape(&step.shape),
            Step::Gather(step) => reshaping::gather(step, self),
            Step::Argsort(step) => reshaping::argsort(step, self),
        }
    }

    /// If a step's output holds embedding indices, returns the number of rows that their embedding table must have.
    /// Arithmetic on indices is rejected: it is meaningless, and an out-of-range index would abort a whole microbatch.
    fn output_embedding_rows(
        &self,
        step: &Step,
        operands: &[Value],
    ) -> Result<Option<u64>, String> {
        let Some(first) = operands.iter().find(|value| self.embedding_rows(**value).is_some())
        else {
            return match step {
                Step::Embedding(step) => Err(format!(
                    "value {} does not hold embedding indices: read an input of the kind \"token\" or \"index\"",
                    step.x
                )),
                _ => Ok(None),
            };
        };
        match step {
            Step::Embedding(_) => Ok(None),
            // Indices may be compared with a constant, for example to build a padding mask.
            Step::Combine(Combine { f, number: Some(_), .. }) if f.compares() => Ok(None),
            Step::Cat(_) if operands.iter().any(|value| self.embedding_rows(*value).is_none()) => {
                Err(format!(
                    "value {first} holds embedding indices, and other operands do not: pass it through an \
                     \"embedding\" step first"
                ))
            }
            Step::Reshape(_)
            | Step::Slice(_)
            | Step::Cat(_)
            | Step::Permute(_)
            | Step::Expand(_) => {
                Ok(operands.iter().filter_map(|value| self.embedding_rows(*value)).max())
            }
            _ => Err(format!(
                "value {first} holds embedding indices, which can only be reshaped, sliced, joined, permuted and \
                 expanded, or compared with a number: pass it through an \"embedding\" step first"
            )),
        }
    }

    fn embedding_rows(&self, value: Value) -> Option<u64> {
        self.values.get(value as usize)?.embedding_rows
    }

    fn shape(&self, value: Value) -> Result<&[u64], String> {
        let info = self.values.get(value as usize);
        info.map(|info| &*info.shape).ok_or_else(|| format!("there is no value {value}"))
    }

    fn tensor(&self, name: &str) -> Result<&[u64], String> {
        let shape = self.tensors.get(name).map(|shape| &**shape);
        shape.ok_or_else(|| {
            let short: String = name.chars().take(64).collect();
            format!("there is no tensor {short:?}: add it to `tensors`, or use a name that `tensors` lists")
        })
    }

    /// Checks that the optional tensors, if present, have the wanted shape.
    fn check_tensors<const N: usize>(
        &self,
        names: [&Option<String>; N],
        wanted: &[u64],
    ) -> Result<(), String> {
        for name in names.into_iter().flatten() {
            let found = self.tensor(name)?;
            if found != wanted {
                return Err(format!("tensor {name:?} has shape {found:?}, expected {wanted:?}"));
            }
        }
        Ok(())
    }
}

/// Validates a shape given in the job.
fn checked_shape(sizes: &[u32]) -> ShapeResult {
    if sizes.len() > MAX_DIMENSIONS {
        return Err(format!(
            "the shape has {} dimensions; the maximum is {MAX_DIMENSIONS}",
            sizes.len()
        ));
    }
    if sizes.contains(&0) {
        return Err(format!("{sizes:?} has a dimension of size 0"));
    }
    let shape: Shape = sizes.iter().copied().map(u64::from).collect();
    match element_count(&shape) {
        Some(_) => Ok(shape),
        None => Err(format!("{shape:?}: too many elements")),
    }
}

/// Concatenates two shapes.
fn concat_shapes(before: &[u64], after: &[u64]) -> Shape {
    [before, after].concat()
}

/// Returns the number of elements; `None` if it exceeds `i64::MAX`, because tensor libraries store sizes as i64.
pub(super) fn element_count(shape: &[u64]) -> Option<u64> {
    let count = shape.iter().try_fold(1u64, |count, size| count.checked_mul(*size));
    count.filter(|count| i64::try_from(*count).is_ok())
}

#[cfg(test)]
mod tests;
