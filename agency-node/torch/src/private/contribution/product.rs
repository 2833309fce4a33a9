//! Gradients that are one outer product a unit: of linear maps over single vectors.
//!
//! They are never materialised (Goodfellow 2015): the norm is the product of the sides' norms, and the weighted
//! sum is one product of matrices in f64, where a product of two f32 is exact.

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
    units: Range<usize>,
}

impl Product {
    /// Left `[U, 1, d]`, right `[U, 1, p]`, f32.
    pub(super) fn new(left: &Tensor, right: &Tensor) -> Result<Self, PerSampleError> {
        let [rows, columns] = [left, right].map(|side| side.size()[2] as usize);
        let units = 0..left.size()[0] as usize;
        let mut new = Self { left: Vec::new(), right: Vec::new(), rows, columns, units: 0..0 };
        copy_units(left, &units, &mut new.left)?;
        copy_units(right, &units, &mut new.right)?;
        Ok(new)
    }

    /// Returns the left and right factors of the current units, one row per unit.
    fn sides(&self) -> (&[f32], &[f32]) {
        let Range { start, end } = self.units;
        (
            &self.left[start * self.rows..end * self.rows],
            &self.right[start * self.columns..end * self.columns],
        )
    }
}

impl UnitGradients for Product {
    fn values_per_unit(&self) -> usize {
        0
    }

    fn compute(&mut self, units: Range<usize>, squared: &mut [f64]) -> Result<(), PerSampleError> {
        self.units = units;
        let (left, right) = self.sides();
        let rows = left.chunks_exact(self.rows).zip(right.chunks_exact(self.columns));
        for (squared, (left, right)) in squared.iter_mut().zip(rows) {
            *squared += squared_norm(left) * squared_norm(right);
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        let (left, right) = self.sides();
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        // Zero both factors of a skipped unit, because zero times infinity is NaN.
        let weight = |unit: usize| weights.get(unit).copied().flatten();
        pack(left, self.rows, &mut lefts, |unit, v| weight(unit).map_or(0.0, |w| w * f64::from(v)));
        pack(right, self.columns, &mut rights, |unit, v| {
            weight(unit).map_or(0.0, |_| f64::from(v))
        });
        add_outer_sums(&lefts, &rights, weights.len(), sum, self.columns);
    }
}
