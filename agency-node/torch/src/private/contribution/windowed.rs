//! Per-privacy-unit gradients of a convolution's weight, computed straight from the images.
//!
//! Unfolding the windows would take longer than the product. The tiles hold the transposed gradient, so that the
//! scattered elements of a window are the factor that the kernel reads one number at a time.

use std::ops::Range;

use tch::Tensor;

use super::matrix::{Factor, add_units};
use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::{COLUMNS, ROWS, Tile, squared_norm, tiles, window_sums};
use crate::private::ops::convolution::Windows;

/// Each unit's gradient `sum_t left_t window_t^T`, where `t` ranges over positions.
pub(super) struct Windowed {
    left: Factor,
    /// The width of `left`.
    channels: usize,
    images: Tensor,
    /// The two results of [`Windows::offsets`].
    starts: Vec<usize>,
    elements: Vec<usize>,
    /// The transposed gradients of the units that were last computed, one unit after another.
    unit_tiles: Vec<Tile>,
}

impl Windowed {
    /// Creates the gradients from the f32 factor `left`, `[units, positions, channels]`, and its windows.
    pub(super) fn new(left: Tensor, right: Windows) -> Result<Self, PerSampleError> {
        let (channels, [starts, elements]) = (left.size()[2] as usize, right.offsets());
        let (left, images) = (Factor::new(left)?, right.images);
        Ok(Self { left, channels, images, starts, elements, unit_tiles: Vec::new() })
    }
}

impl UnitGradients for Windowed {
    fn values_per_unit(&self) -> usize {
        tiles(self.elements.len(), self.channels) * ROWS * COLUMNS
    }

    fn compute(
        &mut self,
        units: Range<usize>,
        gaps: &[bool],
        squared: &mut [f64],
    ) -> Result<(), PerSampleError> {
        let (mut images, mut panels) = (Vec::new(), Vec::new());
        copy_units(&self.images, &units, &mut images)?;
        self.left.load(&units)?;
        self.unit_tiles.clear();
        let tiles_per_unit = tiles(self.elements.len(), self.channels);
        self.unit_tiles.reserve(units.len() * tiles_per_unit);
        let values_per_unit = (images.len() / units.len().max(1)).max(1);
        for (index, image) in images.chunks_exact(values_per_unit).enumerate() {
            if gaps[index] {
                self.unit_tiles.resize((index + 1) * tiles_per_unit, Tile::default());
                continue;
            }
            self.left.pack(index, (self.starts.len(), self.channels), &mut panels);
            let first = self.unit_tiles.len();
            window_sums(image, &self.starts, &self.elements, &panels, &mut self.unit_tiles);
            squared[index] += squared_norm(self.unit_tiles[first..].as_flattened().as_flattened());
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        let (mut transposed, width) = (vec![0.0; sum.len()], self.elements.len());
        add_units(&mut self.unit_tiles, weights, &mut transposed, self.channels);
        for channel in 0..self.channels {
            for element in 0..width {
                sum[channel * width + element] += transposed[element * self.channels + channel];
            }
        }
    }
}
