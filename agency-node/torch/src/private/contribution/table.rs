//! Gradients of an embedding table: one row for each index that a privacy unit looked up.

use std::ops::Range;

use tch::{Kind, Tensor};

use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::{add_row, squared_norm};

/// Each unit's gradient `sum_t e_(index_t) value_t^T`, where `t` ranges over positions and `e_i` is a one-hot vector.
pub(super) struct Table {
    /// The looked-up indices, `[U, T]` for U units and T positions.
    indices: Vec<i64>,
    /// The output gradients, `[U, T, width]` in f32.
    values: Tensor,
    /// Number of positions per unit, `T`.
    positions: usize,
    width: usize,
    /// For each row of `gradient_rows`, its unit (relative to the range of the last `compute`) and its table index.
    row_keys: Vec<(usize, usize)>,
    gradient_rows: Vec<f32>,
    buffer: Vec<f32>,
}

impl Table {
    /// Creates the gradients from the looked-up `indices`, `[U, T]`, and the f32 output gradients `values`,
    /// `[U, T, width]`.
    pub(super) fn new(indices: &Tensor, values: Tensor) -> Result<Self, PerSampleError> {
        let (positions, width) = (values.size()[1] as usize, values.size()[2] as usize);
        let indices = indices.f_to_kind(Kind::Int64)?;
        let mut list = vec![0i64; indices.numel()];
        indices.f_copy_data(&mut list, indices.numel())?;
        let (row_keys, gradient_rows, buffer) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self { indices: list, values, positions, width, row_keys, gradient_rows, buffer })
    }

    /// Calls `visit` for every position of `units`, with the unit's offset in that range, the table index and the
    /// output gradient.
    pub(super) fn for_each(
        &mut self,
        units: &Range<usize>,
        mut visit: impl FnMut(usize, usize, &[f32]),
    ) -> Result<(), PerSampleError> {
        copy_units(&self.values, units, &mut self.buffer)?;
        let indices = self.indices.iter().skip(units.start * self.positions);
        let values = self.buffer.chunks_exact(self.width.max(1));
        for (position, (index, value)) in indices.zip(values).enumerate() {
            visit(position / self.positions, *index as usize, value);
        }
        Ok(())
    }
}

impl UnitGradients for Table {
    fn values_per_unit(&self) -> usize {
        self.positions * self.width
    }

    /// Computes the gradients of `units`, and adds the squared L2 norm of each to its entry of `squared`.
    fn compute(
        &mut self,
        units: Range<usize>,
        _: &[bool],
        squared: &mut [f64],
    ) -> Result<(), PerSampleError> {
        copy_units(&self.values, &units, &mut self.buffer)?;
        self.row_keys.clear();
        self.gradient_rows.clear();
        let positions = self.positions.max(1);
        let indices = self.indices.chunks_exact(positions).skip(units.start);
        let values = self.buffer.chunks_exact(positions * self.width.max(1));
        let mut order: Vec<usize> = (0..positions).collect();
        for (unit, ((indices, values), squared)) in indices.zip(values).zip(squared).enumerate() {
            // Positions with the same index are added in ascending order of position.
            order.sort_unstable_by_key(|position| (indices[*position], *position));
            let unit_start = self.gradient_rows.len();
            for positions_with_index in order.chunk_by(|a, b| indices[*a] == indices[*b]) {
                let row_start = self.gradient_rows.len();
                for (occurrence, position) in positions_with_index.iter().enumerate() {
                    let value = &values[position * self.width..][..self.width];
                    match occurrence {
                        0 => self.gradient_rows.extend_from_slice(value),
                        _ => self.gradient_rows[row_start..]
                            .iter_mut()
                            .zip(value)
                            .for_each(|(sum, v)| *sum += v),
                    }
                }
                self.row_keys.extend(
                    positions_with_index
                        .first()
                        .map(|position| (unit, indices[*position] as usize)),
                );
            }
            *squared += squared_norm(&self.gradient_rows[unit_start..]);
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        for ((unit, index), row) in
            self.row_keys.iter().zip(self.gradient_rows.chunks_exact(self.width))
        {
            if let (Some(Some(weight)), Some(sum)) =
                (weights.get(*unit), sum.get_mut(index * self.width..))
            {
                add_row(row, *weight, sum);
            }
        }
    }
}
