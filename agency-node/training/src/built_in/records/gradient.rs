//! Gradients in the layout of a network's weights: f32 for one privacy unit, and f64 for sums over units.

use crate::built_in::panels::Panels;

/// One number for each parameter, matrix by matrix. Rows are padded with zeros to fill whole SIMD registers.
pub(in crate::built_in) struct Gradient<T>(pub(in crate::built_in) Vec<Panels<T>>);

impl<T: Copy + Default> Gradient<T> {
    /// Returns a zero gradient for matrices of the given shapes.
    pub(super) fn new(sizes: &[[usize; 2]]) -> Self {
        Self(sizes.iter().map(|[rows, width]| Panels::new(*rows, *width)).collect())
    }

    pub(super) fn clear(&mut self) {
        self.values_mut().for_each(|row| row.fill(T::default()));
    }

    fn values(&self) -> impl Iterator<Item = &[T]> {
        self.0.iter().flat_map(Panels::panels).flat_map(|panel| panel.iter().map(|row| &row.0[..]))
    }

    fn values_mut(&mut self) -> impl Iterator<Item = &mut [T]> {
        let panels = self.0.iter_mut().flat_map(Panels::panels_mut);
        panels.flat_map(|panel| panel.iter_mut().map(|row| &mut row.0[..]))
    }
}

impl Gradient<f32> {
    /// Returns an upper bound on the squared norm. The square of an f32 is exact in f64, so the bound only has to allow
    /// for the rounding error of adding up the `dimension` squares.
    pub(super) fn squared_norm(&self, dimension: usize) -> f64 {
        // Keep one partial sum for each of the 16 values in a panel's row.
        let mut sums = [0.0_f64; 16];
        for row in self.values() {
            for (sum, value) in sums.iter_mut().zip(row) {
                *sum += f64::from(*value) * f64::from(*value);
            }
        }
        sums.iter().sum::<f64>() * (1.0 + (dimension + 64) as f64 * f64::EPSILON)
    }

    /// Marks the gradient as not finite, so that it is left out of every sum.
    pub(in crate::built_in) fn mark_non_finite(&mut self) {
        self.values_mut().take(1).for_each(|row| row.fill(f32::NAN));
    }
}

impl Gradient<f64> {
    /// Adds a privacy unit's gradient, multiplied by `weight`.
    pub(super) fn add(&mut self, other: &Gradient<f32>, weight: f64) {
        for (sum, values) in self.values_mut().zip(other.values()) {
            for (sum, value) in sum.iter_mut().zip(values) {
                *sum += weight * f64::from(*value);
            }
        }
    }

    /// Adds another sum.
    pub(super) fn merge(&mut self, other: &Self) {
        for (sum, values) in self.values_mut().zip(other.values()) {
            sum.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
        }
    }
}
