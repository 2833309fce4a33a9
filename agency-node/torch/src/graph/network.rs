//! The interpreter, which executes a custom network on a batch of records for differentially private training.
//!
//! The network is a list of operations (steps). A value is an input or a step's result, and is identified by its index.
//! Every value has its declared shape with a batch dimension `B` in front. No step can address that dimension, and
//! every result is checked against its declared shape, so records cannot interact. This module is independent of table
//! formats and clipping.

use std::collections::BTreeMap;

use tch::{Kind, Tensor, no_grad};
use tributary_data::dropout::Dropout;
use tributary_job::family::graph::{
    Combine, Fill, Filling, Gather, Graph, Recurrent, Slice, Step, Value,
};

use super::elementwise::Padding;
use super::{elementwise, layers, regression, shape_ops, spatial, survival};
use crate::frozen_cache::FrozenCache;
use crate::private::nn::label_loss;
use crate::private::{Init, Network, ParameterId, Parameters, PerSampleError, Tape};

/// A researcher's custom network.
#[derive(Debug)]
pub struct Interpreter {
    graph: Graph,
    input_count: usize,
    /// The declared shape of every value for a single record, including its own leading dimension of size 1, but not
    /// the batch dimension `B`.
    shapes: Vec<Vec<i64>>,
    tensors: BTreeMap<String, ParameterId>,
    /// The tensors of the values that are [lookup tables](Graph::lookup_tables), of which a record reads only some rows.
    tables: BTreeMap<Value, String>,
    frozen: FrozenValues,
    pub(super) padding: Padding,
}

/// The purpose of a forward pass. Only training applies dropout; random steps are always active.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Training,
    Evaluation,
}

/// The values that depend only on the record and on frozen tensors.
#[derive(Debug)]
struct FrozenValues {
    /// For each value, whether it depends only on the record and on frozen tensors.
    is_frozen: Vec<bool>,
    /// Indices of the frozen step results that a non-frozen step reads or that are the network's output. Only these are
    /// cached.
    cached: Vec<usize>,
    cache: FrozenCache,
}

/// The state of one forward pass over a batch.
struct Pass<'a, 'b, 'p> {
    network: &'a Interpreter,
    tape: &'b mut Tape<'p>,
    rows: i64,
    values: Vec<Tensor>,
    /// Each record's seed; empty if the network draws no random numbers.
    seeds: Vec<Dropout>,
    mode: Mode,
}

impl Interpreter {
    /// Builds the interpreter and adds the network's tensors to `parameters`, in their declared order.
    ///
    /// # Errors
    /// Steps with incompatible shapes, duplicate tensor names, or a failure of libtorch.
    pub(super) fn new(parameters: &mut Parameters, graph: &Graph) -> Result<Self, PerSampleError> {
        let shapes = graph.shapes().map_err(|error| PerSampleError::Network(error.to_string()))?;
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
        let tables = graph.lookup_tables(&shapes).into_iter();
        let tables = tables.map(|(value, name)| (value, name.to_owned())).collect();
        let frozen_flags = graph.frozen_values();
        let cache_name =
            format!("{} {:?} {:?}", graph.hash(), parameters.device(), parameters.matmul_kind());
        Ok(Self {
            input_count: graph.inputs.len(),
            graph: graph.clone(),
            shapes: shapes.into_iter().map(sizes).collect(),
            tensors,
            tables,
            padding: Padding::PerRecord,
            frozen: FrozenValues {
                cached: graph.cached_values(&frozen_flags),
                is_frozen: frozen_flags,
                cache: FrozenCache::shared(cache_name),
            },
        })
    }

    /// Whether the network has a dropout or random step, and so needs a seed for each record.
    pub(super) fn needs_seeds(&self) -> bool {
        self.graph.steps.iter().any(|step| matches!(step, Step::Dropout(_) | Step::Random(_)))
    }

    /// Number of elements of all values of one record, except for lookup tables and frozen values, which are not computed
    /// in batches.
    pub(super) fn row_activations(&self) -> usize {
        let values = (0..).zip(&self.shapes).zip(&self.frozen.is_frozen);
        let batched = values
            .filter(|((value, _), is_frozen)| !**is_frozen && !self.tables.contains_key(value));
        batched.map(|((_, shape), _)| shape.iter().product::<i64>() as usize).sum()
    }

    /// Number of outputs per record.
    pub(super) fn outputs(&self) -> i64 {
        self.shapes.get(self.graph.prediction_value()).map_or(0, |shape| shape.iter().product())
    }

    /// Returns the predictions `[B, outputs]`.
    ///
    /// # Errors
    /// As [`Self::evaluate`].
    pub(super) fn forward(
        &self,
        tape: &mut Tape<'_>,
        inputs: &[Tensor],
        mode: Mode,
    ) -> Result<Tensor, PerSampleError> {
        self.evaluate_one(tape, inputs, mode, self.graph.prediction_value())
    }

    fn evaluate_one(
        &self,
        tape: &mut Tape<'_>,
        inputs: &[Tensor],
        mode: Mode,
        wanted: usize,
    ) -> Result<Tensor, PerSampleError> {
        let value = self.evaluate(tape, inputs, mode, &[wanted], None)?.pop();
        value.ok_or_else(|| PerSampleError::Network("the network has no steps".into()))
    }

    /// Returns the `wanted` values as `[B, elements]`, and runs only the steps that they need. `inputs` is as for
    /// [`Network::losses`]. `replaced` gives one step's output `[B, elements]` in place of the computed one.
    ///
    /// # Errors
    /// Inputs whose number or shapes do not match the network, or a failure of libtorch.
    pub(super) fn evaluate(
        &self,
        tape: &mut Tape<'_>,
        inputs: &[Tensor],
        mode: Mode,
        wanted: &[usize],
        replaced: Option<(usize, &Tensor)>,
    ) -> Result<Vec<Tensor>, PerSampleError> {
        let [features, seeds, _] = self.split(inputs);
        let seeds = match seeds {
            [seeds] => {
                let words = Vec::<i64>::try_from(&seeds.f_flatten(0, -1)?)?;
                words.as_chunks::<4>().0.iter().copied().map(Dropout::from_words).collect()
            }
            _ => Vec::new(),
        };
        let rows = features.first().and_then(|input| input.size().first().copied());
        let Some(rows) = rows.filter(|_| features.len() == self.input_count) else {
            let message = format!(
                "found {} inputs, but the network takes {}",
                features.len(),
                self.input_count
            );
            return Err(PerSampleError::Examples(message));
        };
        let kind = tape.parameters().kind();
        let mut pass = Pass {
            network: self,
            tape,
            rows,
            values: Vec::with_capacity(self.shapes.len()),
            seeds,
            mode,
        };
        for input in features {
            let value = input.f_to_kind(kind)?.f_reshape(pass.next_value_shape()?)?;
            pass.values.push(value);
        }
        let mut cached = self.frozen_values(pass.tape.parameters(), &pass.values)?.into_iter();
        let needed = self.graph.needed_besides(wanted, replaced.map(|(index, _)| index));
        for (value_index, step) in (self.input_count..).zip(&self.graph.steps) {
            let value = match self.frozen.is_frozen.get(value_index) {
                // No non-frozen step reads this value, so a placeholder suffices.
                Some(true) if !self.frozen.cached.contains(&value_index) => Tensor::new(),
                Some(true) => cached
                    .next()
                    .ok_or_else(|| PerSampleError::Network("a cached value is missing".into()))?,
                _ if needed.get(value_index) != Some(&true) => Tensor::new(),
                _ => pass.run_checked(step)?,
            };
            let value = match replaced {
                Some((index, given)) if index == value_index => {
                    given.f_to_kind(kind)?.f_reshape(pass.next_value_shape()?)?
                }
                _ => value,
            };
            pass.values.push(value);
        }
        wanted.iter().map(|value| Ok(pass.value(*value as Value)?.f_reshape([rows, -1])?)).collect()
    }

    /// Returns the frozen values of a batch in the order of [`FrozenValues::cached`]. Each record is computed
    /// separately and cached.
    fn frozen_values(
        &self,
        parameters: &Parameters,
        inputs: &[Tensor],
    ) -> Result<Vec<Tensor>, PerSampleError> {
        let rows = inputs.first().and_then(|input| input.size().first().copied()).unwrap_or(0);
        if self.frozen.cached.is_empty() {
            return Ok(Vec::new());
        }
        let mut collected_rows: Vec<Vec<Tensor>> =
            self.frozen.cached.iter().map(|_| Vec::new()).collect();
        for row in 0..rows {
            // Copy the row, because kernels may round differently depending on a view's memory alignment.
            let row_index = Tensor::f_from_slice(&[row])?.f_to(parameters.device())?;
            let row_inputs = inputs.iter().map(|input| input.f_index_select(0, &row_index));
            let row_inputs = row_inputs.collect::<Result<Vec<_>, _>>()?;
            let mut record = Vec::new();
            for value in &row_inputs {
                record.extend(crate::tensors::to_f32(value)?);
            }
            let compute = || no_grad(|| self.compute_frozen_values(parameters, row_inputs));
            let row_values = self.frozen.cache.fetch_or_compute(&record, compute)?;
            collected_rows
                .iter_mut()
                .zip(row_values)
                .for_each(|(value_rows, value)| value_rows.push(value));
        }
        collected_rows
            .iter()
            .map(|rows| Ok(Tensor::f_cat(rows, 0)?.f_to(parameters.device())?))
            .collect()
    }

    /// Computes the frozen values of one record from its inputs.
    fn compute_frozen_values(
        &self,
        parameters: &Parameters,
        values: Vec<Tensor>,
    ) -> Result<Vec<Tensor>, PerSampleError> {
        let mut tape = Tape::plain(parameters);
        let mut pass = Pass {
            network: self,
            tape: &mut tape,
            rows: 1,
            values,
            seeds: Vec::new(),
            mode: Mode::Evaluation,
        };
        let last = self.frozen.cached.last().copied().unwrap_or(0);
        for (value_index, step) in (self.input_count..=last).zip(&self.graph.steps) {
            let is_frozen = self.frozen.is_frozen.get(value_index) == Some(&true);
            let value = if is_frozen { pass.run_checked(step)? } else { Tensor::new() };
            pass.values.push(value);
        }
        self.frozen.cached.iter().map(|value| pass.value(*value as Value)).collect()
    }

    /// Looks up a parameter tensor by name.
    ///
    /// # Errors
    /// A name that no tensor has.
    pub(super) fn tensor(&self, name: &str) -> Result<ParameterId, PerSampleError> {
        let found = self.tensors.get(name).copied();
        found.ok_or_else(|| PerSampleError::Network(format!("there is no tensor {name:?}")))
    }

    /// Splits `inputs` into the network's inputs, the seeds and the remaining tensors.
    fn split<'a>(&self, inputs: &'a [Tensor]) -> [&'a [Tensor]; 3] {
        let (features, rest) = inputs.split_at(self.input_count.min(inputs.len()));
        let (seeds, targets) = rest.split_at(usize::from(self.needs_seeds()).min(rest.len()));
        [features, seeds, targets]
    }

    /// Returns the residuals `[B, targets per row]` of a network with `model.target`.
    ///
    /// # Errors
    /// As [`Self::evaluate`].
    pub(super) fn residuals(
        &self,
        tape: &mut Tape<'_>,
        inputs: &[Tensor],
        mode: Mode,
    ) -> Result<Tensor, PerSampleError> {
        let [_, _, targets] = self.split(inputs);
        regression::residuals(&self.forward(tape, inputs, mode)?, targets)
    }

    /// Returns `[B, scores]`: the loss, the metrics, and the loss of each prediction in `constants`.
    ///
    /// # Errors
    /// As [`Self::evaluate`], and if the network has a label.
    pub(super) fn scores(
        &self,
        tape: &mut Tape<'_>,
        inputs: &[Tensor],
        constants: &[f32],
    ) -> Result<Tensor, PerSampleError> {
        let mode = Mode::Evaluation;
        let own = match &self.graph.loss {
            Some(loss) => self.evaluate(tape, inputs, mode, &loss.scores(), None)?,
            None => vec![regression::losses(&self.residuals(tape, inputs, mode)?)?.f_unsqueeze(1)?],
        };
        let mut scores = Tensor::f_cat(&own, 1)?;
        let ((rows, _), [_, _, targets]) = (scores.size2()?, self.split(inputs));
        for constant in constants.chunks(self.outputs().max(1) as usize) {
            let constant =
                Tensor::f_from_slice(constant)?.f_to(scores.device())?.f_repeat([rows, 1])?;
            let loss = match &self.graph.loss {
                Some(loss) => {
                    let replaced = Some((self.graph.prediction_value(), &constant));
                    Tensor::f_cat(
                        &self.evaluate(tape, inputs, mode, &[loss.value as usize], replaced)?,
                        1,
                    )?
                }
                None => regression::losses(&regression::residuals(&constant, targets)?)?
                    .f_unsqueeze(1)?,
            };
            scores = Tensor::f_cat(&[scores, loss], 1)?;
        }
        Ok(scores)
    }
}

impl Network for Interpreter {
    fn cache(&self) -> Option<&FrozenCache> {
        (!self.frozen.cached.is_empty()).then_some(&self.frozen.cache)
    }

    /// `inputs` holds one tensor `[B, ..]` per network input, then seeds `[B, 4]` if the network needs them. A network
    /// without its own loss then has its targets: labels `[B]` (i64, -100 for ignored rows), exposures and event
    /// indicators (`[B, intervals]` each), or regression targets `[B, targets per row]`.
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        if let Some(loss) = &self.graph.loss {
            let losses = self.evaluate_one(tape, inputs, Mode::Training, loss.minimised())?;
            return Ok(losses.f_squeeze_dim(1)?);
        }
        if self.graph.target.is_some() {
            return regression::losses(&self.residuals(tape, inputs, Mode::Training)?);
        }
        let [_, _, targets] = self.split(inputs);
        let output = self.forward(tape, inputs, Mode::Training)?;
        match targets {
            [labels] => label_loss(&output, labels),
            [exposures, events] => survival::losses(&output, exposures, events),
            _ => Err(PerSampleError::Examples("the rows have no targets".into())),
        }
    }
}

impl Pass<'_, '_, '_> {
    /// Returns the declared shape of the next value, including the batch dimension.
    fn next_value_shape(&self) -> Result<Vec<i64>, PerSampleError> {
        let shape = self.network.shapes.get(self.values.len());
        let shape =
            shape.ok_or_else(|| PerSampleError::Network("a value has no declared shape".into()))?;
        Ok([self.rows].into_iter().chain(shape.iter().copied()).collect())
    }

    fn value(&self, value: Value) -> Result<Tensor, PerSampleError> {
        let found = self.values.get(value as usize).map(Tensor::shallow_clone);
        found.ok_or_else(|| PerSampleError::Network(format!("there is no value {value}")))
    }

    /// Runs a step and checks its result against the declared shape.
    fn run_checked(&mut self, step: &Step) -> Result<Tensor, PerSampleError> {
        let (value, size) = (self.step(step)?, self.next_value_shape()?);
        if value.size() != size {
            let (name, found) = (step.name(), value.size());
            let message = format!("step {name:?} produced the shape {found:?}, expected {size:?}");
            return Err(PerSampleError::Network(message));
        }
        Ok(value)
    }

    fn tensor(&self, name: &str) -> Result<ParameterId, PerSampleError> {
        self.network.tensor(name)
    }

    fn optional_tensor(
        &self,
        name: &Option<String>,
    ) -> Result<Option<ParameterId>, PerSampleError> {
        name.as_deref().map(|name| self.tensor(name)).transpose()
    }

    /// Returns the values with a common rank, ready for broadcasting.
    fn aligned_values<const N: usize>(
        &self,
        values: [Value; N],
    ) -> Result<[Tensor; N], PerSampleError> {
        let mut operands = Vec::with_capacity(N);
        for value in values {
            operands.push(self.value(value)?);
        }
        let dims = operands.iter().map(Tensor::dim).max().unwrap_or(0);
        let operands: Vec<Tensor> = operands
            .iter()
            .map(|value| shape_ops::align_rank(value, dims))
            .collect::<Result<_, _>>()?;
        <[Tensor; N]>::try_from(operands).map_err(|_| {
            PerSampleError::Network("wrong number of operands after aligning ranks".into())
        })
    }

    /// Returns a scalar operand as a tensor.
    fn scalar(&self, number: f64) -> Result<Tensor, PerSampleError> {
        let parameters = self.tape.parameters();
        Ok(Tensor::f_scalar_tensor(number, (parameters.kind(), parameters.device()))?)
    }

    fn step(&mut self, step: &Step) -> Result<Tensor, PerSampleError> {
        match step {
            Step::Map(step) => elementwise::map(&self.value(step.x)?, step, self.network.padding),
            Step::Linear(step) => {
                let (weight, bias) =
                    (self.tensor(&step.weight)?, self.optional_tensor(&step.bias)?);
                let x = self.value(step.x)?;
                self.tape.linear(&x, weight, bias)
            }
            Step::Norm(step) => {
                let tensors =
                    (self.optional_tensor(&step.weight)?, self.optional_tensor(&step.bias)?);
                let x = self.value(step.x)?;
                layers::norm(self.tape, &x, step, tensors)
            }
            Step::Reshape(step) => Ok(self.value(step.x)?.f_reshape(self.next_value_shape()?)?),
            Step::Combine(step) => self.combine(step),
            Step::Conv(step) => {
                let (weight, bias) =
                    (self.tensor(&step.weight)?, self.optional_tensor(&step.bias)?);
                let x = self.value(step.x)?;
                let convolution = spatial::convolution(step, x.dim().saturating_sub(3));
                self.tape.convolution(&x, weight, bias, &convolution)
            }
            Step::Pool(step) => {
                spatial::pool(&self.value(step.x)?, step, &self.next_value_shape()?)
            }
            Step::Cat(step) => {
                let values = step.x.iter().map(|value| self.value(*value));
                shape_ops::cat(&values.collect::<Result<Vec<_>, _>>()?, step.dim)
            }
            Step::Permute(step) => shape_ops::permute(&self.value(step.x)?, step),
            Step::Slice(step) => self.slice(step),
            Step::Embedding(step) => {
                let (table, indices) = (self.tensor(&step.weight)?, self.value(step.x)?);
                self.tape.sparse_embedding(&indices.f_to_kind(Kind::Int64)?, table)
            }
            Step::Attention(step) => {
                let [q, k, v] = [self.value(step.q)?, self.value(step.k)?, self.value(step.v)?];
                let mask = step.mask.map(|mask| self.value(mask)).transpose()?;
                layers::attention([&q, &k, &v], mask.as_ref(), step, &self.next_value_shape()?)
            }
            Step::Reduce(step) => shape_ops::reduce(&self.value(step.x)?, step),
            Step::Softmax(step) => shape_ops::softmax(&self.value(step.x)?, step),
            Step::Constant(step) => {
                shape_ops::constant(step, &self.next_value_shape()?, self.tape.parameters())
            }
            Step::Expand(step) => {
                shape_ops::expand(&self.value(step.x)?, &self.next_value_shape()?)
            }
            Step::Parameter(step) => {
                let weight = self.tensor(&step.weight)?;
                self.tape.broadcast_parameter(weight, self.rows)
            }
            Step::Dropout(step) => self.apply_dropout(&self.value(step.x)?, step.share),
            Step::Recurrent(step) => self.recurrent(step),
            Step::Matmul(step) => layers::matmul(&self.value(step.x)?, &self.value(step.y)?),
            Step::Fill(step) => self.fill(step),
            Step::Resize(step) => {
                spatial::resize(&self.value(step.x)?, step, &self.next_value_shape()?)
            }
            Step::Pad(step) => shape_ops::pad(&self.value(step.x)?, step),
            Step::Random(_) => self.draw(Dropout::uniform),
            Step::Gather(step) => self.gather(step),
            Step::Argsort(step) => shape_ops::argsort(&self.value(step.x)?, step.dim),
        }
    }

    fn gather(&mut self, step: &Gather) -> Result<Tensor, PerSampleError> {
        let (x, index) = (self.value(step.x)?, self.value(step.index)?);
        let Some(table) = self.network.tables.get(&step.x) else {
            return shape_ops::gather(&x, step.dim, &index);
        };
        let (table, (_, size, _)) = (self.tensor(table)?, x.size3()?);
        // All columns of the index are equal.
        let (positions, factors) = shape_ops::check_positions(&index.f_select(-1, 0)?, size)?;
        Ok(self.tape.sparse_embedding(&positions, table)?.f_mul(&factors.f_unsqueeze(-1)?)?)
    }

    fn slice(&mut self, step: &Slice) -> Result<Tensor, PerSampleError> {
        let x = self.value(step.x)?;
        let Some(table) = self.network.tables.get(&step.x) else {
            return shape_ops::slice(&x, step);
        };
        let (table, (_, size, _)) = (self.tensor(table)?, x.size3()?);
        let [from, to, stride] = [step.from, step.to, step.step].map(i64::from);
        let positions =
            Tensor::f_arange_start_step(from, to.min(size), stride, (Kind::Int64, x.device()))?;
        self.tape.sparse_embedding(&positions.f_repeat([self.rows, 1])?, table)
    }

    fn combine(&self, step: &Combine) -> Result<Tensor, PerSampleError> {
        let [x, y] = match step.y {
            Some(y) => self.aligned_values([step.x, y])?,
            None => [self.value(step.x)?, self.scalar(step.number.unwrap_or(0.0))?],
        };
        elementwise::combine(&x, step.f, &y)
    }

    fn fill(&self, step: &Fill) -> Result<Tensor, PerSampleError> {
        let [x, mask, other] = match (step.y, step.number) {
            (Some(y), _) => self.aligned_values([step.x, step.mask, y])?,
            (None, number) => {
                let [x, mask] = self.aligned_values([step.x, step.mask])?;
                let number = match number {
                    Some(Filling::Number(number)) => number,
                    _ => f64::NEG_INFINITY,
                };
                [x, mask, self.scalar(number)?]
            }
        };
        elementwise::fill(&x, &mask, &other)
    }

    fn recurrent(&mut self, step: &Recurrent) -> Result<Tensor, PerSampleError> {
        let gates = layers::Gates {
            input: (self.tensor(&step.input_weight)?, self.optional_tensor(&step.input_bias)?),
            state: (self.tensor(&step.state_weight)?, self.optional_tensor(&step.state_bias)?),
        };
        let x = self.value(step.x)?;
        layers::recurrent(self.tape, &x, step, &gates, self.network.padding)
    }

    /// Applies each record's dropout mask for the network step that is being executed.
    fn apply_dropout(&self, x: &Tensor, rate: f64) -> Result<Tensor, PerSampleError> {
        if self.mode == Mode::Evaluation {
            return Ok(x.shallow_clone());
        }
        Ok(x.f_mul(&self.draw(|seed, step| seed.factors(step, rate))?)?)
    }

    /// Returns a tensor in the shape of the next value. Each record's part comes from `numbers`, which receives that
    /// record's seed and the value's index.
    fn draw<I: Iterator<Item = f32>>(
        &self,
        numbers: impl Fn(Dropout, u32) -> I,
    ) -> Result<Tensor, PerSampleError> {
        let (size, value_index) = (self.next_value_shape()?, self.values.len() as u32);
        let per_row = size.iter().skip(1).product::<i64>() as usize;
        let drawn = self.seeds.iter().flat_map(|seed| numbers(*seed, value_index).take(per_row));
        let parameters = self.tape.parameters();
        let drawn =
            Tensor::f_from_slice(&drawn.collect::<Vec<f32>>())?.f_to_kind(parameters.kind())?;
        Ok(drawn.f_reshape(size)?.f_to(parameters.device())?)
    }
}
