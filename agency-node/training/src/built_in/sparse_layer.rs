//! The first layer on mostly zero inputs, such as words, one-hot categories and image margins.
//!
//! Each input feature has one row of weights. If a feature is zero in a record, that record neither reads nor updates
//! the row. All other products are added in the order of the dense kernels, so results are bit-identical to the dense
//! results as long as all values are finite.
#![expect(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use std::ops::Range;

use pulp::{Arch, Simd, WithSimd};

use super::panels::{LANES, Lanes, Panels};
use super::vectorised;
use tributary_data::sparse::{SparseRow, SparseRows};

/// A linear layer with sparse inputs.
#[derive(Default)]
pub(super) struct SparseLayer {
    /// The weights, `[inputs, outputs]`, row major.
    weights: Vec<Lanes<f32>>,
    /// Cached initial weights, valid until the initial parameters change.
    initial_weights: Vec<Lanes<f32>>,
    /// Number of panels per row of `weights`. A panel is a block of sixteen outputs.
    width: usize,
    /// The inputs of the current batch.
    pub(super) inputs: SparseRows,
}

impl SparseLayer {
    /// Invalidates the cached initial weights.
    pub(super) fn invalidate_initial_weights(&mut self) {
        self.initial_weights.clear();
    }

    /// Resets the layer to its initial weights. `weights`, `[outputs, inputs]`, is read only if none are cached.
    pub(super) fn reset_weights(&mut self, weights: &[f32], inputs: usize) {
        if self.initial_weights.is_empty() {
            self.width = (weights.len() / inputs).div_ceil(LANES);
            self.initial_weights.resize(inputs * self.width, Lanes([0.0; LANES]));
            for (output, weights) in weights.chunks_exact(inputs).enumerate() {
                let rows = self.initial_weights.chunks_exact_mut(self.width);
                for (row, weight) in rows.zip(weights) {
                    row[output / LANES].0[output % LANES] = *weight;
                }
            }
        }
        self.weights.clone_from(&self.initial_weights);
    }

    /// Creates a layer with these weights, `[outputs, inputs]`, which cannot be reset.
    pub(super) fn new(weights: &[f32], inputs: usize) -> Self {
        let mut panels = Panels::new(inputs, weights.len() / inputs);
        panels.fill_transposed(weights);
        let width = panels.panel_count();
        let rows = (0..inputs * width).map(|at| panels.panel(at % width)[at / width]);
        Self { weights: rows.collect(), width, ..Self::default() }
    }

    /// Returns the squared norm of the summed weight gradient of some records, `sum_ij (g_i . g_j)(a_i . a_j)`, from their
    /// output gradients `g`. A row's values other than zero must have distinct indices.
    pub(super) fn squared_sum(&self, gradients: &Panels<f32>, records: Range<usize>) -> f64 {
        let dot = |left: &[f32], right: &[f32]| -> f64 {
            left.iter().zip(right).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum()
        };
        let [mut left, mut right] = [(); 2].map(|()| vec![0.0; gradients.width()]);
        let mut total = 0.0;
        // The inputs of record `i` by their index, if other records need them.
        let mut dense =
            vec![0.0; if records.len() > 1 { self.weights.len() / self.width } else { 0 }];
        for i in records.clone() {
            let (indices, values) = self.inputs.row(i);
            gradients.read_row(i, &mut left);
            total += dot(&left, &left) * dot(values, values);
            if i == records.start {
                continue;
            }
            indices.iter().zip(values).for_each(|(at, value)| dense[*at as usize] += value);
            for j in records.start..i {
                let (indices, values) = self.inputs.row(j);
                let products = indices.iter().zip(values);
                let inputs: f64 = products
                    .map(|(at, value)| f64::from(dense[*at as usize]) * f64::from(*value))
                    .sum();
                gradients.read_row(j, &mut right);
                total += 2.0 * dot(&left, &right) * inputs;
            }
            indices.iter().for_each(|at| dense[*at as usize] = 0.0);
        }
        total
    }

    /// Writes the current weights as `[outputs, inputs]`.
    pub(super) fn write_weights(&self, weights: &mut [f32], inputs: usize) {
        vectorised(
            #[inline(always)]
            || write_transposed(&self.weights, self.width, weights, inputs),
        );
    }

    /// Computes the layer's output for each record, with the given bias.
    pub(super) fn forward(&self, bias: &Panels<f32>, out: &mut Panels<f32>) {
        let Self { weights, width, inputs, .. } = self;
        let kernel = Forward { weights, width: *width, bias, out };
        Arch::new().dispatch(KernelLoop { inputs, width: *width, kernel });
    }

    /// Adds the outer products of the inputs and `deltas` to the weights. `deltas`, `[records, outputs]`, holds the
    /// output gradients scaled by `-learning_rate / records`.
    pub(super) fn step(&mut self, deltas: &Panels<f32>) {
        let Self { weights, width, inputs, .. } = self;
        let kernel = Step { weights, width: *width, deltas };
        Arch::new().dispatch(KernelLoop { inputs, width: *width, kernel });
    }
}

/// A square block of a matrix.
type Tile = [[f32; LANES]; LANES];

/// Writes the transpose of `inputs` rows of `width` panels to `out`, one tile at a time.
#[inline(always)]
fn write_transposed(rows: &[Lanes<f32>], width: usize, out: &mut [f32], inputs: usize) {
    for (panel, out) in out.chunks_mut(LANES * inputs).enumerate() {
        let mut tile = [[0.0; LANES]; LANES];
        for (block, rows) in rows.chunks(LANES * width).enumerate() {
            for (lanes, row) in tile.iter_mut().zip(rows.chunks_exact(width)) {
                *lanes = row[panel].0;
            }
            // Each interleaving rotates the eight bits of a value's index by one, so four swap its row and column.
            let columns = interleave(&interleave(&interleave(&interleave(&tile))));
            for (out, column) in out.chunks_exact_mut(inputs).zip(&columns) {
                let out = &mut out[block * LANES..];
                match out.first_chunk_mut() {
                    Some(out) => *out = *column,
                    None => out.copy_from_slice(&column[..out.len()]),
                }
            }
        }
    }
}

/// Alternates the values of a tile's two halves, which compiles to shuffles of whole registers.
#[inline(always)]
fn interleave(tile: &Tile) -> Tile {
    const HALF: usize = LANES * LANES / 2;
    let mut result = [[0.0; LANES]; LANES];
    let (first, second) = tile.as_flattened().split_at(HALF);
    let values = result.as_flattened_mut();
    for index in 0..HALF {
        values[2 * index] = first[index];
        values[2 * index + 1] = second[index];
    }
    result
}

/// A kernel over one record's inputs and a fixed number of output panels, which stay in registers. The const parameters
/// are the number of panels and the number of SIMD registers per panel. `row` is the record's index, and `first` is the
/// index of the first panel.
trait SparseKernel {
    fn run<S: Simd, const PANELS: usize, const PARTS: usize>(
        &mut self,
        simd: S,
        inputs: SparseRow<'_>,
        row: usize,
        first: usize,
    );
}

/// Runs a kernel on all records and output panels.
struct KernelLoop<'a, W> {
    inputs: &'a SparseRows,
    width: usize,
    kernel: W,
}

impl<W: SparseKernel> WithSimd for KernelLoop<'_, W> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        // The const generic arguments are the panels per kernel call and the registers per panel.
        match S::F32_LANES {
            16 => self.run::<S, 8, 1>(simd),
            8 => self.run::<S, 4, 2>(simd),
            4 => self.run::<S, 2, 4>(simd),
            _ => self.run::<S, 1, LANES>(simd),
        }
    }
}

impl<W: SparseKernel> KernelLoop<'_, W> {
    #[inline(always)]
    fn run<S: Simd, const PANELS: usize, const PARTS: usize>(mut self, simd: S) {
        for (row, inputs) in self.inputs.rows().enumerate() {
            let mut first = 0;
            while first + PANELS <= self.width {
                self.kernel.run::<S, PANELS, PARTS>(simd, inputs, row, first);
                first += PANELS;
            }
            for first in first..self.width {
                self.kernel.run::<S, 1, PARTS>(simd, inputs, row, first);
            }
        }
    }
}

/// The forward kernel, which adds the weighted inputs to the bias.
struct Forward<'a> {
    weights: &'a [Lanes<f32>],
    width: usize,
    bias: &'a Panels<f32>,
    out: &'a mut Panels<f32>,
}

impl SparseKernel for Forward<'_> {
    #[inline(always)]
    fn run<S: Simd, const PANELS: usize, const PARTS: usize>(
        &mut self,
        simd: S,
        (inputs, values): SparseRow<'_>,
        row: usize,
        first: usize,
    ) {
        let mut sums = load::<S, PANELS, PARTS>(simd, self.bias, 0, first);
        for entry in 0..inputs.len().min(values.len()) {
            let value = simd.splat_f32s(values[entry]);
            let weights = &self.weights[inputs[entry] as usize * self.width + first..];
            let Some(weights) = weights.first_chunk::<PANELS>() else { break };
            for panel in 0..PANELS {
                let (weights, _) = S::as_simd_f32s(&weights[panel].0);
                for part in 0..PARTS {
                    sums[panel][part] =
                        simd.mul_add_e_f32s(value, weights[part], sums[panel][part]);
                }
            }
        }
        for panel in 0..PANELS {
            let (out, _) = S::as_mut_simd_f32s(self.out.lanes_mut(first + panel, row));
            if let Some(out) = out.first_chunk_mut::<PARTS>() {
                *out = sums[panel];
            }
        }
    }
}

/// The weight update: adds each input times the scaled output gradients.
struct Step<'a> {
    weights: &'a mut [Lanes<f32>],
    width: usize,
    deltas: &'a Panels<f32>,
}

impl SparseKernel for Step<'_> {
    #[inline(always)]
    fn run<S: Simd, const PANELS: usize, const PARTS: usize>(
        &mut self,
        simd: S,
        (inputs, values): SparseRow<'_>,
        row: usize,
        first: usize,
    ) {
        let deltas = load::<S, PANELS, PARTS>(simd, self.deltas, row, first);
        for entry in 0..inputs.len().min(values.len()) {
            let value = simd.splat_f32s(values[entry]);
            let weights = &mut self.weights[inputs[entry] as usize * self.width + first..];
            let Some(weights) = weights.first_chunk_mut::<PANELS>() else { break };
            for panel in 0..PANELS {
                let (weights, _) = S::as_mut_simd_f32s(&mut weights[panel].0);
                for part in 0..PARTS {
                    weights[part] = simd.mul_add_e_f32s(value, deltas[panel][part], weights[part]);
                }
            }
        }
    }
}

/// Loads `PANELS` panels of a row into registers.
#[inline(always)]
fn load<S: Simd, const PANELS: usize, const PARTS: usize>(
    simd: S,
    from: &Panels<f32>,
    row: usize,
    first: usize,
) -> [[S::f32s; PARTS]; PANELS] {
    let mut values = [[simd.splat_f32s(0.0); PARTS]; PANELS];
    for panel in 0..PANELS {
        let (parts, _) = S::as_simd_f32s(from.lanes(first + panel, row));
        if let Some(parts) = parts.first_chunk::<PARTS>() {
            values[panel] = *parts;
        }
    }
    values
}
