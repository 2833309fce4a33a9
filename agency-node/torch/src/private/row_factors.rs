//! Lets privacy units of several rows share the passes of a small network.
//!
//! Each row has the [position](tributary_training::positions) that it has drawn, as if it were a unit of its own, so a
//! unit's rows are spread over several microbatches. The factors of each row's gradient, such as a layer's input and output
//! gradient, are kept until all of them are known. A unit's gradient is then formed from its own rows, in their order.
//!
//! No tensor's shape depends on a unit's length. The lengths can change the number of passes only if the rows exceed the
//! room, because they are then divided between whole units. This module knows nothing of clipping.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tch::{Device, Kind, Tensor};
use tributary_training::batch::{MICROBATCH, SUM_GROUP_ROWS};

use super::gradient::row_forms;
use super::kernels::{COLUMNS, ROWS, add_unit_outer_sums, pack};
use super::ops::GradientForm;
use super::unit_gradient::UnitGradient;
use super::{Network, Parameters, PerSampleError};
use crate::inputs::Inputs;
use crate::workers::fold;

/// The most values that are kept, which take 64 MiB.
const MAX_VALUES: usize = 1 << 24;

/// The fewest rows for which there must be room. With fewer, most positions would be gaps.
const MIN_ROWS: usize = 2 * MICROBATCH;

/// Room for the factors of a fixed number of rows.
///
/// All of its memory is written when it is created, which a node's trial does. No later unit can then need more.
pub(crate) struct RowFactors {
    uses: Vec<ParameterUse>,
    /// One thread writes a row, and later one reads it, so the locks never wait.
    rows: Vec<Mutex<Row>>,
}

/// One thread's buffers for [`RowFactors::add_unit`].
#[derive(Default)]
pub(super) struct Buffers {
    factor: Vec<f32>,
    left: Vec<[f32; ROWS]>,
    right: Vec<[f32; COLUMNS]>,
}

/// The factors of one row, for all uses of parameters.
struct Row {
    values: Vec<f32>,
    indices: Vec<i64>,
}

/// One use of a parameter in the forward pass.
struct ParameterUse {
    /// The parameter's offset in the flat gradient.
    first: usize,
    form: Form,
}

/// A [`GradientForm`], as parts of a [`Row`].
enum Form {
    Outer { left: Factor, right: Factor },
    Table { indices: Range<usize>, values: Factor },
    Vector { values: Factor },
}

/// A part of [`Row::values`], which has `width` values for each sequence or image position.
struct Factor {
    range: Range<usize>,
    width: usize,
}

impl RowFactors {
    /// Returns room for a network's factors, or `None` if they are too large or not in main memory. The result depends only
    /// on the network: `inputs` supplies nothing but the shape of a filler row.
    pub(crate) fn new(
        network: &dyn Network,
        parameters: &Parameters,
        inputs: &Inputs,
    ) -> Result<Option<Self>, PerSampleError> {
        if parameters.kind() != Kind::Float || parameters.device() != Device::Cpu {
            return Ok(None);
        }
        let (mut offsets, mut end) = (BTreeMap::new(), 0);
        for (id, _, value) in parameters.trainable() {
            offsets.insert(id, end);
            end += value.numel();
        }
        let (mut value_count, mut index_count) = (0, 0);
        let mut factor = |tensor: &Tensor| Factor {
            range: append(&mut value_count, tensor),
            width: tensor.size()[2].max(1) as usize,
        };
        let filler = inputs.gather_rows(&[None], Device::Cpu)?;
        let mut uses = Vec::new();
        for (id, form) in row_forms(network, parameters, &filler, 1)? {
            let form = match form {
                GradientForm::Outer { left, right } => {
                    Form::Outer { left: factor(&left), right: factor(&right) }
                }
                GradientForm::Windowed { left, right } => {
                    Form::Outer { left: factor(&left), right: factor(&right.unfold()?) }
                }
                GradientForm::Table { indices, values } => Form::Table {
                    indices: append(&mut index_count, &indices),
                    values: factor(&values),
                },
                GradientForm::Vector { values } => Form::Vector { values: factor(&values) },
            };
            uses.push(ParameterUse { first: offsets[&id], form });
        }
        let capacity = (MAX_VALUES / (value_count + 2 * index_count).max(1)).min(SUM_GROUP_ROWS);
        // The system would provide pages of zeros only when they are used.
        let row = |_| {
            Mutex::new(Row { values: vec![f32::NAN; value_count], indices: vec![-1; index_count] })
        };
        Ok((capacity >= MIN_ROWS).then(|| Self { uses, rows: (0..capacity).map(row).collect() }))
    }

    /// Returns the number of rows for which there is room, which suffices for any unit.
    pub(super) fn capacity(&self) -> usize {
        self.rows.len()
    }

    /// Computes the factors of `rows` in microbatches of `width` positions, and keeps them as the rows from 0 on.
    pub(super) fn compute(
        &self,
        network: &dyn Network,
        parameters: &Parameters,
        (inputs, rows): (&Inputs, Range<usize>),
        width: usize,
    ) -> Result<(), PerSampleError> {
        let microbatches = inputs.microbatches(rows.clone(), width);
        let new_thread_state = || (parameters.shared(), Vec::new());
        let compute_microbatch = |(parameters, buffer): &mut (Parameters, Vec<f32>), at: usize| {
            let tensors = inputs.gather_rows(&microbatches[at], Device::Cpu)?;
            let forms = row_forms(network, parameters, &tensors, width)?;
            let lock = |row: &Option<usize>| row.map(|row| self.lock(row - rows.start));
            let mut targets: Vec<_> = microbatches[at].iter().map(lock).collect();
            self.keep(forms.into_iter().map(|(_, form)| form).collect(), &mut targets, buffer)
        };
        fold(parameters.dimension(), microbatches.len(), new_thread_state, compute_microbatch)
            .map(drop)
    }

    /// Adds the gradients of the kept `rows` to `gradient`. The result depends on these rows alone, and not on where they
    /// are kept.
    pub(super) fn add_unit(
        &self,
        rows: Range<usize>,
        gradient: &mut UnitGradient,
        buffers: &mut Buffers,
    ) {
        let rows: Vec<_> = rows.map(|row| self.lock(row)).collect();
        for ParameterUse { first, form } in &self.uses {
            match form {
                Form::Outer { left, right } => {
                    left.pack(&rows, &mut buffers.factor, &mut buffers.left);
                    right.pack(&rows, &mut buffers.factor, &mut buffers.right);
                    let terms = rows.len() * left.range.len() / left.width;
                    let matrix = gradient.part_mut(*first, left.width * right.width);
                    add_unit_outer_sums(&buffers.left, &buffers.right, terms, matrix, right.width);
                }
                Form::Table { indices, values } => {
                    let indices = rows.iter().flat_map(|row| &row.indices[indices.clone()]);
                    for (index, term) in indices.zip(values.terms(&rows)) {
                        gradient.add(first + *index as usize * values.width, term);
                    }
                }
                Form::Vector { values } => {
                    let sum = gradient.part_mut(*first, values.width);
                    for term in values.terms(&rows) {
                        sum.iter_mut().zip(term).for_each(|(sum, value)| *sum += value);
                    }
                }
            }
        }
    }

    /// Copies the factors at each position of a microbatch to its target, unless it is a gap.
    fn keep(
        &self,
        forms: Vec<GradientForm>,
        targets: &mut [Option<MutexGuard<'_, Row>>],
        buffer: &mut Vec<f32>,
    ) -> Result<(), PerSampleError> {
        if forms.len() != self.uses.len() {
            return Err(changed_shape());
        }
        for (form, parameter_use) in forms.into_iter().zip(&self.uses) {
            match (form, &parameter_use.form) {
                (
                    GradientForm::Outer { left, right },
                    Form::Outer { left: to, right: right_to },
                ) => {
                    to.keep(&left, targets, buffer)?;
                    right_to.keep(&right, targets, buffer)?;
                }
                (
                    GradientForm::Windowed { left, right },
                    Form::Outer { left: to, right: right_to },
                ) => {
                    to.keep(&left, targets, buffer)?;
                    right_to.keep(&right.unfold()?, targets, buffer)?;
                }
                (
                    GradientForm::Table { indices, values },
                    Form::Table { indices: range, values: to },
                ) => {
                    to.keep(&values, targets, buffer)?;
                    let indices = Vec::<i64>::try_from(&indices.f_flatten(0, -1)?)?;
                    distribute(&indices, range, targets, |row| &mut row.indices)?;
                }
                (GradientForm::Vector { values }, Form::Vector { values: to }) => {
                    to.keep(&values, targets, buffer)?;
                }
                _ => return Err(changed_shape()),
            }
        }
        Ok(())
    }

    fn lock(&self, row: usize) -> MutexGuard<'_, Row> {
        self.rows[row].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for RowFactors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RowFactors { .. }")
    }
}

impl Factor {
    /// Copies each row of `tensor` to this part of its target.
    fn keep(
        &self,
        tensor: &Tensor,
        targets: &mut [Option<MutexGuard<'_, Row>>],
        buffer: &mut Vec<f32>,
    ) -> Result<(), PerSampleError> {
        let length = tensor.numel();
        if buffer.len() < length {
            buffer.resize(length, 0.0);
        }
        tensor.f_copy_data(buffer, length)?;
        distribute(&buffer[..length], &self.range, targets, |row| &mut row.values)
    }

    /// Returns the values at each sequence or image position of each row.
    fn terms<'a>(&'a self, rows: &'a [MutexGuard<'_, Row>]) -> impl Iterator<Item = &'a [f32]> {
        rows.iter().flat_map(|row| row.values[self.range.clone()].chunks_exact(self.width))
    }

    /// Packs this factor of all `rows` for the kernel.
    fn pack<const N: usize>(
        &self,
        rows: &[MutexGuard<'_, Row>],
        buffer: &mut Vec<f32>,
        panels: &mut Vec<[f32; N]>,
    ) {
        buffer.clear();
        rows.iter().for_each(|row| buffer.extend_from_slice(&row.values[self.range.clone()]));
        pack(buffer, self.width, panels, |_, value| value);
    }
}

/// Extends `length` by the elements of `tensor`, and returns their range.
fn append(length: &mut usize, tensor: &Tensor) -> Range<usize> {
    let start = *length;
    *length += tensor.numel();
    start..*length
}

/// Copies an equal share of `values` to `range` in the `part` of each target.
fn distribute<T: Copy>(
    values: &[T],
    range: &Range<usize>,
    targets: &mut [Option<MutexGuard<'_, Row>>],
    part: impl Fn(&mut Row) -> &mut Vec<T>,
) -> Result<(), PerSampleError> {
    if values.len() != targets.len() * range.len() {
        return Err(changed_shape());
    }
    for (target, values) in targets.iter_mut().zip(values.chunks_exact(range.len().max(1))) {
        if let Some(row) = target {
            part(row)[range.clone()].copy_from_slice(values);
        }
    }
    Ok(())
}

fn changed_shape() -> PerSampleError {
    PerSampleError::Network("the shape of a row's gradient depends on its microbatch".into())
}
