//! Gradients of an embedding table: one row for each index that a unit looked up.

use std::ops::Range;

use tch::{Kind, Tensor};

use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::{add_row, squared_norm};

/// `sum_t e_(index_t) value_t^T`, for every unit.
pub(super) struct Table {
    /// The looked-up indices, `[U, T]` for U units and T positions.
    indices: Vec<i64>,
    /// The output gradients, `[U, T, width]` in f32.
    values: Tensor,
    terms: usize,
    width: usize,
    /// For each held row, its unit (relative to the current range) and its table index.
    places: Vec<(usize, usize)>,
    held: Vec<f32>,
    buffer: Vec<f32>,
}

impl Table {
    /// Indices `[U, T]` and values `[U, T, width]`, f32.
    pub(super) fn new(indices: &Tensor, values: Tensor) -> Result<Self, PerSampleError> {
        let (terms, width) = (values.size()[1] as usize, values.size()[2] as usize);
        let indices = indices.f_to_kind(Kind::Int64)?;
        let mut list = vec![0i64; indices.numel()];
        indices.f_copy_data(&mut list, indices.numel())?;
        let (places, held, buffer) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self { indices: list, values, terms, width, places, held, buffer })
    }

    /// Calls `visit` for every position of some units: the unit, counted from the first, the index and
    /// the value.
    pub(super) fn for_each(
        &mut self,
        units: &Range<usize>,
        mut visit: impl FnMut(usize, usize, &[f32]),
    ) -> Result<(), PerSampleError> {
        copy_units(&self.values, units, &mut self.buffer)?;
        let indices = self.indices.iter().skip(units.start * self.terms);
        let values = self.buffer.chunks_exact(self.width.max(1));
        for (position, (index, value)) in indices.zip(values).enumerate() {
            visit(position / self.terms, *index as usize, value);
        }
        Ok(())
    }
}

impl UnitGradients for Table {
    fn values_per_unit(&self) -> usize {
        self.terms * self.width
    }

    fn compute(&mut self, units: Range<usize>, squared: &mut [f64]) -> Result<(), PerSampleError> {
        copy_units(&self.values, &units, &mut self.buffer)?;
        self.places.clear();
        self.held.clear();
        let terms = self.terms.max(1);
        let indices = self.indices.chunks_exact(terms).skip(units.start);
        let values = self.buffer.chunks_exact(terms * self.width.max(1));
        let mut order: Vec<usize> = (0..terms).collect();
        for (unit, ((indices, values), squared)) in indices.zip(values).zip(squared).enumerate() {
            // Positions with the same index are added in their order.
            order.sort_unstable_by_key(|position| (indices[*position], *position));
            let begin = self.held.len();
            for same in order.chunk_by(|a, b| indices[*a] == indices[*b]) {
                let start = self.held.len();
                for (number, position) in same.iter().enumerate() {
                    let value = &values[position * self.width..][..self.width];
                    match number {
                        0 => self.held.extend_from_slice(value),
                        _ => {
                            self.held[start..].iter_mut().zip(value).for_each(|(sum, v)| *sum += v)
                        }
                    }
                }
                self.places
                    .extend(same.first().map(|position| (unit, indices[*position] as usize)));
            }
            *squared += squared_norm(&self.held[begin..]);
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        for ((unit, index), row) in self.places.iter().zip(self.held.chunks_exact(self.width)) {
            if let (Some(Some(weight)), Some(sum)) =
                (weights.get(*unit), sum.get_mut(index * self.width..))
            {
                add_row(row, *weight, sum);
            }
        }
    }
}
