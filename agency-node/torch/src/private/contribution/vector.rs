//! Per-privacy-unit gradients of bias and scale parameters. Each such gradient is a sum of vectors over sequence or
//! image positions.

use std::ops::Range;

use tch::Tensor;

use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::add_rows;

/// Number of values read at once, chosen to fit the CPU cache.
const CHUNK_VALUES: usize = 1 << 16;

/// Each unit's gradient `sum_t value_t`, where `t` ranges over positions.
pub(super) struct Vector {
    /// The gradients in row-major order, one row per unit.
    sums: Vec<f64>,
    width: usize,
    /// The units that the latest call of `compute` selected.
    units: Range<usize>,
}

impl Vector {
    /// Sums f32 `values` of shape `[units, positions, width]` over positions.
    pub(super) fn new(values: &Tensor) -> Result<Self, PerSampleError> {
        let [units, positions, width] = [0, 1, 2].map(|at| values.size()[at] as usize);
        let (mut sums, mut buffer) = (vec![0.0; units * width], Vec::new());
        let units_per_chunk = (CHUNK_VALUES / (positions * width).max(1)).max(1);
        for (chunk, sums) in sums.chunks_mut((units_per_chunk * width).max(1)).enumerate() {
            let start = chunk * units_per_chunk;
            copy_units(values, &(start..units.min(start + units_per_chunk)), &mut buffer)?;
            let values = buffer.chunks_exact((positions * width).max(1));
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
    /// Returns 0: `new` has already computed all gradients, so `compute` stores no further values.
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
