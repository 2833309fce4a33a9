//! Per-privacy-unit gradients that are sums of outer products over sequence or image positions, as for convolutions and
//! for linear layers over sequences.

use std::ops::Range;

use tch::Tensor;

use super::table::Table;
use super::{UnitGradients, copy_units};
use crate::private::PerSampleError;
use crate::private::kernels::{
    COLUMNS, ROWS, Tile, add_weighted, outer_sums, pack, pack_columns, squared_norm, tiles,
};

/// Each unit's gradient `sum_t left_t right_t^T`, where `t` ranges over positions.
pub(super) struct Matrix {
    left: Factor,
    right: Factor,
    /// The embedding gradient of the same parameter, if it is also an embedding table (tied embeddings).
    table: Option<Table>,
    /// Number of positions, and thus of outer products, per unit.
    terms: usize,
    rows: usize,
    columns: usize,
    /// The gradient matrices of the units that were last computed, as tiles, one unit after another.
    unit_tiles: Vec<Tile>,
    left_panels: Vec<[f32; ROWS]>,
    right_panels: Vec<[f32; COLUMNS]>,
}

/// One factor of all units, in the order in which it lies in memory. Transposing it would cost as much as the product.
pub(super) struct Factor {
    values: Tensor,
    /// Whether `values` is `[units, width, positions]`, as a convolution's factors are.
    has_positions_last: bool,
    /// A copy of the values of the units that are being computed.
    buffer: Vec<f32>,
}

impl Factor {
    pub(super) fn new(values: Tensor) -> Result<Self, PerSampleError> {
        let has_positions_last = values.stride()[1] == 1;
        let values = if has_positions_last { values.f_transpose(1, 2)? } else { values };
        Ok(Self { values, has_positions_last, buffer: Vec::new() })
    }

    /// Copies these units into the buffer.
    pub(super) fn load(&mut self, units: &Range<usize>) -> Result<(), PerSampleError> {
        copy_units(&self.values, units, &mut self.buffer)
    }

    /// Packs the unit at `index` in the buffer, which has `terms` positions of `width` values.
    pub(super) fn pack<const N: usize>(
        &self,
        index: usize,
        (terms, width): (usize, usize),
        panels: &mut Vec<[f32; N]>,
    ) {
        let values = &self.buffer[index * terms * width..][..terms * width];
        if self.has_positions_last {
            pack_columns(values, terms, panels);
        } else {
            pack(values, width, panels, |_, v| v);
        }
    }
}

impl Matrix {
    /// Creates the gradients from f32 factors `left`, `[units, positions, rows]`, and `right`,
    /// `[units, positions, columns]`.
    pub(super) fn new(
        left: Tensor,
        right: Tensor,
        table: Option<Table>,
    ) -> Result<Self, PerSampleError> {
        let [terms, rows] = [1, 2].map(|at| left.size()[at] as usize);
        let columns = right.size()[2] as usize;
        let (unit_tiles, left_panels, right_panels) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Self {
            left: Factor::new(left)?,
            right: Factor::new(right)?,
            table,
            terms,
            rows,
            columns,
            unit_tiles,
            left_panels,
            right_panels,
        })
    }

    fn tiles(&self) -> usize {
        tiles(self.rows, self.columns).max(1)
    }
}

impl UnitGradients for Matrix {
    fn values_per_unit(&self) -> usize {
        self.tiles() * ROWS * COLUMNS
    }

    fn compute(
        &mut self,
        units: Range<usize>,
        gaps: &[bool],
        squared: &mut [f64],
    ) -> Result<(), PerSampleError> {
        let tiles_per_unit = self.tiles();
        self.left.load(&units)?;
        self.right.load(&units)?;
        self.unit_tiles.clear();
        self.unit_tiles.reserve(units.len() * tiles_per_unit);
        for (index, is_gap) in gaps.iter().enumerate() {
            if *is_gap {
                self.unit_tiles.resize((index + 1) * tiles_per_unit, Tile::default());
                continue;
            }
            self.left.pack(index, (self.terms, self.rows), &mut self.left_panels);
            self.right.pack(index, (self.terms, self.columns), &mut self.right_panels);
            outer_sums(&self.left_panels, &self.right_panels, self.terms, &mut self.unit_tiles);
        }
        if let Some(table) = &mut self.table {
            let (unit_tiles, tile_rows) = (&mut self.unit_tiles, self.rows.div_ceil(ROWS));
            table.for_each(&units, |unit, row, value| {
                for (tile_column, part) in value.chunks(COLUMNS).enumerate() {
                    let tile = &mut unit_tiles
                        [unit * tiles_per_unit + tile_column * tile_rows + row / ROWS];
                    tile[row % ROWS].iter_mut().zip(part).for_each(|(sum, v)| *sum += v);
                }
            })?;
        }
        for (squared, unit_tiles) in
            squared.iter_mut().zip(self.unit_tiles.chunks_exact(tiles_per_unit))
        {
            *squared += squared_norm(unit_tiles.as_flattened().as_flattened());
        }
        Ok(())
    }

    fn add(&mut self, weights: &[Option<f64>], sum: &mut [f64]) {
        add_units(&mut self.unit_tiles, weights, sum, self.columns);
    }
}

/// Adds each unit's tiles, times its weight, to a matrix of `columns` columns.
pub(super) fn add_units(
    tiles: &mut [Tile],
    weights: &[Option<f64>],
    sum: &mut [f64],
    columns: usize,
) {
    let tiles_per_unit = (tiles.len() / weights.len().max(1)).max(1);
    for (weight, unit_tiles) in weights.iter().zip(tiles.chunks_exact_mut(tiles_per_unit)) {
        // A unit whose weight is `None` must add nothing. Zero its gradient, because a weight of zero times an
        // infinite gradient is NaN.
        if weight.is_none() {
            unit_tiles.fill(Tile::default());
        }
    }
    let weights: Vec<f64> = weights.iter().map(|weight| weight.unwrap_or(0.0)).collect();
    add_weighted(tiles, &weights, sum, columns);
}
