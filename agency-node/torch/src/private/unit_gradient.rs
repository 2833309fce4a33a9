//! The gradient of one privacy unit that is summed from several rows, or has a backward pass of its own.
//!
//! It remembers which coordinates were written, so that a unit costs only the rows that it reads of an embedding table.

use std::ops::Range;

use super::kernels::{add_row, squared_norm};

/// A flat gradient that is zero outside the written ranges.
pub(super) struct UnitGradient {
    values: Vec<f32>,
    written: Vec<Range<usize>>,
}

impl UnitGradient {
    pub(super) fn zeros(dimension: usize) -> Self {
        Self { values: vec![0.0; dimension], written: Vec::new() }
    }

    /// Adds `values` to the coordinates from `first` on. A row that is read several times is thus summed before the norm
    /// is taken.
    pub(super) fn add(&mut self, first: usize, values: &[f32]) {
        let part = self.part_mut(first, values.len());
        part.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
    }

    /// Returns `length` coordinates from `first` on, for the caller to add to.
    pub(super) fn part_mut(&mut self, first: usize, length: usize) -> &mut [f32] {
        self.written.push(first..first + length);
        &mut self.values[first..first + length]
    }

    /// Returns the squared L2 norm.
    pub(super) fn squared_norm(&mut self) -> f64 {
        self.merge_ranges();
        self.written.iter().map(|range| squared_norm(&self.values[range.clone()])).sum()
    }

    /// Adds the gradient times `factor` to `sum`, and resets it to zero. Without a factor, nothing is added.
    pub(super) fn move_to(&mut self, sum: &mut [f64], factor: Option<f64>) {
        self.merge_ranges();
        for range in self.written.drain(..) {
            if let Some(factor) = factor {
                add_row(&self.values[range.clone()], factor, &mut sum[range.clone()]);
            }
            self.values[range].fill(0.0);
        }
    }

    /// Joins the ranges that overlap or touch, so that no coordinate counts twice.
    fn merge_ranges(&mut self) {
        self.written.sort_unstable_by_key(|range| range.start);
        self.written.dedup_by(|next, kept| {
            let is_joined = next.start <= kept.end;
            if is_joined {
                kept.end = kept.end.max(next.end);
            }
            is_joined
        });
    }
}
