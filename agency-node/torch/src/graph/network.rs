//! The interpreter, which runs a job's steps on a batch of records as a network for private training.
//!
//! Every value has its declared shape with a batch dimension in front. No step can address that dimension, and every
//! result is checked against its declared shape, so records cannot interact. This module is independent of table
//! formats and clipping.

use std::collections::BTreeMap;

use tch::{Tensor, no_grad};
use tributary_data::dropout::Dropout;
use tributary_job::family::graph::{Combine, Fill, Filling, Graph, Recurrent, Step, Target, Value};

use super::{elementwise, forms, layers, numbers, times, windows};
use crate::kept::Kept;
use crate::private::nn::label_loss;
use crate::private::{Init, Network, ParameterId, Parameters, PrivateError, Tape};

/// A researcher's custom network.
#[derive(Debug)]
pub struct Interpreter {
    inputs: usize,
    steps: Vec<Step>,
    /// The declared shape of every value, including its leading 1.
    shapes: Vec<Vec<i64>>,
    tensors: BTreeMap<String, ParameterId>,
    /// The regression target, if the network predicts values of the row itself.
    target: Option<Target>,
    once: Once,
}

/// The values that depend only on the record and on frozen tensors.
#[derive(Debug)]
struct Once {
    /// For each value, whether it is frozen in this sense.
    fixed: Vec<bool>,
    /// Indices of the frozen values that the remaining steps read. Only these are cached.
    kept: Vec<usize>,
    known: Kept,
}

/// One pass over some records.
struct Pass<'a, 'b, 'p> {
    network: &'a Interpreter,
    tape: &'b mut Tape<'p>,
    rows: i64,
    values: Vec<Tensor>,
    /// Each record's dropout generator; empty if dropout is off.
    dropout: Vec<Dropout>,
}

impl Interpreter {
    /// Adds the network's parameters in their order.
    ///
    /// # Errors
    /// Steps that do not fit together, duplicate tensor names, or a failure of libtorch.
    pub(super) fn new(parameters: &mut Parameters, graph: &Graph) -> Result<Self, PrivateError> {
        let shapes = graph.shapes().map_err(|error| PrivateError::Network(error.to_string()))?;
        let sizes = |shape: Vec<u64>| shape.into_iter().map(|size| size as i64).collect();
        let mut tensors = BTreeMap::new();
        for tensor in &graph.tensors {
            let shape: Vec<i64> = tensor.shape.iter().copied().map(i64::from).collect();
            let id = parameters.add(&tensor.name, &shape, Init::Zeros)?;
            tensors.insert(tensor.name.clone(), id);
        }
        for tensor in graph.base.iter().flat_map(|base| &base.frozen) {
            let shape: Vec<i64> = tensor.shape.iter().copied().map(i64::from).collect();
            let id = parameters.add(&tensor.name, &shape, Init::Zeros)?;
            parameters.freeze(id);
            tensors.insert(tensor.name.clone(), id);
        }
        let fixed = graph.fixed();
        let known =
            format!("{} {:?} {:?}", graph.hash(), parameters.device(), parameters.products());
        Ok(Self {
            inputs: graph.inputs.len(),
            steps: graph.steps.clone(),
            shapes: shapes.into_iter().map(sizes).collect(),
            tensors,
            target: graph.target,
            once: Once { kept: graph.kept(&fixed), fixed, known: Kept::of(known) },
        })
    }

    /// Whether the network has a dropout step.
    pub(super) fn has_dropout(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Dropout(_)))
    }

    /// Number of outputs per record.
    pub(super) fn outputs(&self) -> i64 {
        self.shapes.last().map_or(0, |shape| shape.iter().product())
    }

    /// Returns the outputs `[B, outputs]`. `read` holds one tensor `[B, ..]` per input.
    ///
    /// # Errors
    /// Inputs that do not fit, or a failure of libtorch.
    pub(super) fn answer(
        &self,
        tape: &mut Tape<'_>,
        read: &[Tensor],
        dropout: Vec<Dropout>,
    ) -> Result<Tensor, PrivateError> {
        let rows = read.first().and_then(|input| input.size().first().copied());
        let Some(rows) = rows.filter(|_| read.len() == self.inputs) else {
            let message = format!("{} inputs, the network has {}", read.len(), self.inputs);
            return Err(PrivateError::Examples(message));
        };
        let kind = tape.parameters().kind();
        let mut pass = Pass {
            network: self,
            tape,
            rows,
            values: Vec::with_capacity(self.shapes.len()),
            dropout,
        };
        for input in read {
            let value = input.f_to_kind(kind)?.f_reshape(pass.size()?)?;
            pass.values.push(value);
        }
        let mut kept = self.kept(pass.tape.parameters(), &pass.values)?.into_iter();
        for (number, step) in (self.inputs..).zip(&self.steps) {
            let value = match self.once.fixed.get(number) {
                // The remaining steps read only cached values, so a placeholder suffices.
                Some(true) if !self.once.kept.contains(&number) => Tensor::new(),
                Some(true) => kept
                    .next()
                    .ok_or_else(|| PrivateError::Network("a cached value is missing".into()))?,
                _ => pass.checked(step)?,
            };
            pass.values.push(value);
        }
        let answer = pass.values.pop().ok_or_else(|| PrivateError::Network("no steps".into()))?;
        Ok(answer.f_flatten(1, -1)?)
    }

    /// Returns the frozen values of a batch in the order of [`Once::kept`]. Each record is computed separately and
    /// cached.
    fn kept(
        &self,
        parameters: &Parameters,
        inputs: &[Tensor],
    ) -> Result<Vec<Tensor>, PrivateError> {
        let rows = inputs.first().and_then(|input| input.size().first().copied()).unwrap_or(0);
        if self.once.kept.is_empty() {
            return Ok(Vec::new());
        }
        let mut all: Vec<Vec<Tensor>> = self.once.kept.iter().map(|_| Vec::new()).collect();
        for row in 0..rows {
            // Copy the row, because kernels may round differently depending on a view's memory alignment.
            let place = Tensor::f_from_slice(&[row])?.f_to(parameters.device())?;
            let own = inputs.iter().map(|input| input.f_index_select(0, &place));
            let own = own.collect::<Result<Vec<_>, _>>()?;
            let mut record = Vec::new();
            for value in &own {
                record.extend(crate::tensors::to_f32(value)?);
            }
            let make = || no_grad(|| self.only_fixed(parameters, own));
            let made = self.once.known.or_make(&record, make)?;
            all.iter_mut().zip(made).for_each(|(all, value)| all.push(value));
        }
        all.iter().map(|rows| Ok(Tensor::f_cat(rows, 0)?)).collect()
    }

    /// Computes the frozen values of one record from its inputs.
    fn only_fixed(
        &self,
        parameters: &Parameters,
        values: Vec<Tensor>,
    ) -> Result<Vec<Tensor>, PrivateError> {
        let mut tape = Tape::plain(parameters);
        let mut pass =
            Pass { network: self, tape: &mut tape, rows: 1, values, dropout: Vec::new() };
        let last = self.once.kept.last().copied().unwrap_or(0);
        for (number, step) in (self.inputs..=last).zip(&self.steps) {
            let is_fixed = self.once.fixed.get(number) == Some(&true);
            let value = if is_fixed { pass.checked(step)? } else { Tensor::new() };
            pass.values.push(value);
        }
        self.once.kept.iter().map(|value| pass.value(*value as Value)).collect()
    }

    /// Looks up a parameter tensor by name.
    ///
    /// # Errors
    /// A name that no tensor has.
    pub(super) fn tensor(&self, name: &str) -> Result<ParameterId, PrivateError> {
        let found = self.tensors.get(name).copied();
        found.ok_or_else(|| PrivateError::Network(format!("there is no tensor {name:?}")))
    }

    /// Splits `inputs` into the network's inputs and the remaining tensors.
    pub(super) fn split<'a>(&self, inputs: &'a [Tensor]) -> (&'a [Tensor], &'a [Tensor]) {
        inputs.split_at(self.inputs.min(inputs.len()))
    }

    /// Returns a regression network's residuals `[B, numbers]`. The targets are either the inputs `read` or the extra
    /// values `told`.
    ///
    /// # Errors
    /// As [`Self::answer`].
    pub(super) fn off_by(
        &self,
        tape: &mut Tape<'_>,
        (read, told): (&[Tensor], &[Tensor]),
        dropout: Vec<Dropout>,
    ) -> Result<Tensor, PrivateError> {
        let Some(target) = self.target else {
            return Err(PrivateError::Network("the network has no regression target".into()));
        };
        let answer = self.answer(tape, read, dropout)?;
        let wanted = numbers::wanted(target, read, told)?.f_to_kind(answer.kind())?;
        Ok(answer.f_sub(&wanted)?)
    }
}

impl Network for Interpreter {
    fn cache(&self) -> Option<&Kept> {
        (!self.once.kept.is_empty()).then_some(&self.once.known)
    }

    /// `inputs` holds one tensor `[B, ..]` per network input, then dropout seeds `[B, 4]` if needed, then the targets.
    /// These are labels `[B]` (i64, -100 for ignored rows), exposures and event indicators (`[B, intervals]` each), or
    /// regression targets `[B, numbers]`.
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PrivateError> {
        let (read, rest) = self.split(inputs);
        let (seeds, told) = rest.split_at(usize::from(self.has_dropout()).min(rest.len()));
        let dropout = match seeds {
            [seeds] => {
                let words = Vec::<i64>::try_from(&seeds.f_flatten(0, -1)?)?;
                words.as_chunks::<4>().0.iter().copied().map(Dropout::of_words).collect()
            }
            _ => Vec::new(),
        };
        if self.target.is_some() {
            return numbers::losses(&self.off_by(tape, (read, told), dropout)?);
        }
        let answer = self.answer(tape, read, dropout)?;
        match told {
            [labels] => label_loss(&answer, labels),
            [followed, events] => times::losses(&answer, followed, events),
            _ => Err(PrivateError::Examples("rows without targets".into())),
        }
    }
}

impl Pass<'_, '_, '_> {
    /// The size of the next value.
    fn size(&self) -> Result<Vec<i64>, PrivateError> {
        let shape = self.network.shapes.get(self.values.len());
        let shape = shape.ok_or_else(|| PrivateError::Network("a value without a shape".into()))?;
        Ok([self.rows].into_iter().chain(shape.iter().copied()).collect())
    }

    fn value(&self, value: Value) -> Result<Tensor, PrivateError> {
        let found = self.values.get(value as usize).map(Tensor::shallow_clone);
        found.ok_or_else(|| PrivateError::Network(format!("there is no value {value}")))
    }

    /// Runs a step and checks its result against the declared shape.
    fn checked(&mut self, step: &Step) -> Result<Tensor, PrivateError> {
        let (value, size) = (self.step(step)?, self.size()?);
        if value.size() != size {
            let (name, found) = (step.name(), value.size());
            let message = format!("a step {name:?} gave the shape {found:?}, not {size:?}");
            return Err(PrivateError::Network(message));
        }
        Ok(value)
    }

    fn tensor(&self, name: &str) -> Result<ParameterId, PrivateError> {
        self.network.tensor(name)
    }

    fn maybe(&self, name: &Option<String>) -> Result<Option<ParameterId>, PrivateError> {
        name.as_deref().map(|name| self.tensor(name)).transpose()
    }

    /// Returns the values with a common rank, ready for broadcasting.
    fn fitted<const N: usize>(&self, values: [Value; N]) -> Result<[Tensor; N], PrivateError> {
        let mut found = Vec::with_capacity(N);
        for value in values {
            found.push(self.value(value)?);
        }
        let dims = found.iter().map(Tensor::dim).max().unwrap_or(0);
        let found: Vec<Tensor> =
            found.iter().map(|value| forms::aligned(value, dims)).collect::<Result<_, _>>()?;
        <[Tensor; N]>::try_from(found).map_err(|_| PrivateError::Network("values are lost".into()))
    }

    /// Returns a scalar operand as a tensor.
    fn number(&self, number: f64) -> Result<Tensor, PrivateError> {
        let parameters = self.tape.parameters();
        Ok(Tensor::f_scalar_tensor(number, (parameters.kind(), parameters.device()))?)
    }

    fn step(&mut self, step: &Step) -> Result<Tensor, PrivateError> {
        match step {
            Step::Map(step) => elementwise::map(&self.value(step.x)?, step),
            Step::Linear(step) => {
                let (weight, bias) = (self.tensor(&step.weight)?, self.maybe(&step.bias)?);
                let x = self.value(step.x)?;
                self.tape.linear(&x, weight, bias)
            }
            Step::Norm(step) => {
                let tensors = (self.maybe(&step.weight)?, self.maybe(&step.bias)?);
                let x = self.value(step.x)?;
                layers::norm(self.tape, &x, step, tensors)
            }
            Step::Reshape(step) => Ok(self.value(step.x)?.f_reshape(self.size()?)?),
            Step::Combine(step) => self.combine(step),
            Step::Conv(step) => {
                let (weight, bias) = (self.tensor(&step.weight)?, self.maybe(&step.bias)?);
                let x = self.value(step.x)?;
                let convolution = windows::convolution(step, x.dim().saturating_sub(3));
                self.tape.convolution(&x, weight, bias, &convolution)
            }
            Step::Pool(step) => windows::pool(&self.value(step.x)?, step, &self.size()?),
            Step::Cat(step) => {
                let values = step.x.iter().map(|value| self.value(*value));
                forms::cat(&values.collect::<Result<Vec<_>, _>>()?, step.dim)
            }
            Step::Permute(step) => forms::permute(&self.value(step.x)?, step),
            Step::Slice(step) => forms::slice(&self.value(step.x)?, step),
            Step::Embedding(step) => {
                let (table, rows) = (self.tensor(&step.weight)?, self.value(step.x)?);
                self.tape.embedding(&rows.f_to_kind(tch::Kind::Int64)?, table)
            }
            Step::Attention(step) => {
                let [q, k, v] = [self.value(step.q)?, self.value(step.k)?, self.value(step.v)?];
                let mask = step.mask.map(|mask| self.value(mask)).transpose()?;
                layers::attention([&q, &k, &v], mask.as_ref(), step, &self.size()?)
            }
            Step::Reduce(step) => forms::reduce(&self.value(step.x)?, step),
            Step::Softmax(step) => forms::softmax(&self.value(step.x)?, step),
            Step::Constant(step) => forms::constant(step, &self.size()?, self.tape.parameters()),
            Step::Expand(step) => forms::expand(&self.value(step.x)?, &self.size()?),
            Step::Parameter(step) => {
                let weight = self.tensor(&step.weight)?;
                self.tape.copies(weight, self.rows)
            }
            Step::Dropout(step) => self.dropped(&self.value(step.x)?, step.share),
            Step::Recurrent(step) => self.recurrent(step),
            Step::Matmul(step) => layers::matmul(&self.value(step.x)?, &self.value(step.y)?),
            Step::Fill(step) => self.fill(step),
            Step::Resize(step) => windows::resize(&self.value(step.x)?, step, &self.size()?),
            Step::Pad(step) => forms::pad(&self.value(step.x)?, step),
        }
    }

    fn combine(&self, step: &Combine) -> Result<Tensor, PrivateError> {
        let [x, y] = match step.y {
            Some(y) => self.fitted([step.x, y])?,
            None => [self.value(step.x)?, self.number(step.number.unwrap_or(0.0))?],
        };
        elementwise::combine(&x, step.f, &y)
    }

    fn fill(&self, step: &Fill) -> Result<Tensor, PrivateError> {
        let [x, mask, other] = match (step.y, step.number) {
            (Some(y), _) => self.fitted([step.x, step.mask, y])?,
            (None, number) => {
                let [x, mask] = self.fitted([step.x, step.mask])?;
                let number = match number {
                    Some(Filling::Number(number)) => number,
                    _ => f64::NEG_INFINITY,
                };
                [x, mask, self.number(number)?]
            }
        };
        elementwise::fill(&x, &mask, &other)
    }

    fn recurrent(&mut self, step: &Recurrent) -> Result<Tensor, PrivateError> {
        let gates = layers::Gates {
            input: (self.tensor(&step.input_weight)?, self.maybe(&step.input_bias)?),
            state: (self.tensor(&step.state_weight)?, self.maybe(&step.state_bias)?),
        };
        let x = self.value(step.x)?;
        layers::recurrent(self.tape, &x, step.kind, step.backwards, &gates)
    }

    /// Applies each record's dropout mask for the current step.
    fn dropped(&self, x: &Tensor, share: f64) -> Result<Tensor, PrivateError> {
        if self.dropout.is_empty() {
            return Ok(x.shallow_clone());
        }
        let (number, each) = (self.values.len() as u32, x.numel() / self.dropout.len());
        let factors = self.dropout.iter().flat_map(|row| row.factors(number, share).take(each));
        let factors = Tensor::f_from_slice(&factors.collect::<Vec<f32>>())?.f_to_kind(x.kind())?;
        Ok(x.f_mul(&factors.f_reshape(x.size())?.f_to(x.device())?)?)
    }
}
