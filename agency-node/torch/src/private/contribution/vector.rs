//! Gradients that are sums of vectors over positions: of biases and scales.

use std::ops::Range;

use tch::Tensor;

use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::add_rows;

/// Number of values read at once, chosen to fit the CPU cache.
const CHUNK_VALUES: usize = 1 << 16;

/// `sum_t value_t`, for every unit.
pub(super) struct Vector {
    /// Row major, one row a unit.
    sums: Vec<f64>,
    width: usize,
    units: Range<usize>,
}

impl Vector {
    /// Values `[U, T, n]`, f32.
    pub(super) fn new(values: &Tensor) -> Result<Self, PerSampleError> {
        let [units, terms, width] = [0, 1, 2].map(|at| values.size()[at] as usize);
        let (mut sums, mut buffer) = (vec![0.0; units * width], Vec::new());
        let step = (CHUNK_VALUES / (terms * width).max(1)).max(1);
        for (number, sums) in sums.chunks_mut((step * width).max(1)).enumerate() {
            let start = number * step;
            copy_units(values, &(start..units.min(start + step)), &mut buffer)?;
            let values = buffer.chunks_exact((terms * width).max(1));
            sums.chunks_exact_mut(width).zip(values).for_each(|(sum, v)| add_rows(v, sum));
        }
        Ok(Self { sums, width, units: 0..0 })
    }

    fn rows(&self) -> impl Iterator<Item = &[f64]> {
        let rows = self.sums.chunks_exact(self.width.max(1));
        rows.skip(self.units.start).take(self.units.len())
    }
}

impl UnitGradients for Vector {
    fn values_per_unit(&self) -> usize {
        0
    }

    fn compute(&mut self, units: Range<usize>, squared: &mut [f64]) -> Result<(), PerSampleError> {
        self.units = units;
        for (squared, row) in squared.iter_mut().zip(self.rows()) {
            *squared += row.iter().map(|v| v * v).sum::<f64>();
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        for (row, weight) in self.rows().zip(weights) {
            if let Some(weight) = weight {
                sum.iter_mut().zip(row).for_each(|(sum, v)| *sum += weight * v);
            }
        }
    }
}
