//! Gradients that are one outer product per privacy unit, as for a linear layer applied to a single vector.
//!
//! They are never materialised (Goodfellow 2015). The norm is the product of the two factors' norms, and the weighted
//! sum is one matrix product in f64, in which the product of two f32 values is exact.

use std::ops::Range;

use tch::Tensor;

use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::{add_outer_sums, pack, squared_norm};

/// The outer product `left_u right_u^T` for every unit u.
pub(super) struct Product {
    left: Vec<f32>,
    right: Vec<f32>,
    rows: usize,
    columns: usize,
    /// The privacy units of the last call to `compute`.
    units: Range<usize>,
}

impl Product {
    /// Creates the gradients from f32 factors `left`, `[units, 1, rows]`, and `right`, `[units, 1, columns]`.
    pub(super) fn new(left: &Tensor, right: &Tensor) -> Result<Self, PerSampleError> {
        let [rows, columns] = [left, right].map(|factor| factor.size()[2] as usize);
        let units = 0..left.size()[0] as usize;
        let mut new = Self { left: Vec::new(), right: Vec::new(), rows, columns, units: 0..0 };
        copy_units(left, &units, &mut new.left)?;
        copy_units(right, &units, &mut new.right)?;
        Ok(new)
    }

    /// Returns the left and right factors of the units from the last `compute`, one row per unit.
    fn factors(&self) -> (&[f32], &[f32]) {
        let Range { start, end } = self.units;
        (
            &self.left[start * self.rows..end * self.rows],
            &self.right[start * self.columns..end * self.columns],
        )
    }
}

impl UnitGradients for Product {
    /// Returns 0, because `compute` materialises no gradient values.
    fn values_per_unit(&self) -> usize {
        0
    }

    fn compute(
        &mut self,
        units: Range<usize>,
        _: &[bool],
        squared: &mut [f64],
    ) -> Result<(), PerSampleError> {
        self.units = units;
        let (left, right) = self.factors();
        let rows = left.chunks_exact(self.rows).zip(right.chunks_exact(self.columns));
        for (squared, (left, right)) in squared.iter_mut().zip(rows) {
            *squared += squared_norm(left) * squared_norm(right);
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        let (left, right) = self.factors();
        let (mut left_panels, mut right_panels) = (Vec::new(), Vec::new());
        // Zero both factors of a skipped unit, because zero times infinity is NaN.
        let weight = |unit: usize| weights.get(unit).copied().flatten();
        pack(left, self.rows, &mut left_panels, |unit, v| {
            weight(unit).map_or(0.0, |w| w * f64::from(v))
        });
        pack(right, self.columns, &mut right_panels, |unit, v| {
            weight(unit).map_or(0.0, |_| f64::from(v))
        });
        add_outer_sums(&left_panels, &right_panels, weights.len(), sum, self.columns);
    }
}
