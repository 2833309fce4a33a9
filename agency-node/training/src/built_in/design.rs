//! The design matrix of a regression, whose columns may be dense, as an embedding's are, or sparse, as hashed words are.
//!
//! It serves non-private training only, because the order of its sums depends on all records.

use tributary_data::sparse::SparseRows;

use super::outer::accumulate;
use super::panels::Panels;
use super::product::{Epilogue, product};

/// Number of rows that are multiplied at a time.
const BLOCK_ROWS: usize = 128;

/// A column is stored densely if more than one of this many values is not zero.
const DENSE_DIVISOR: usize = 8;

/// A matrix without its empty columns, and with the dense ones first.
pub(crate) struct Design {
    /// The original index of each column.
    pub columns: Vec<usize>,
    dense_width: usize,
    /// The dense columns, in blocks of rows.
    dense: Vec<Panels<f32>>,
    /// The row, column and value of the other entries.
    sparse: Vec<(u32, u32, f32)>,
    rows: usize,
}

impl Design {
    pub(crate) fn new(inputs: &SparseRows, width: usize) -> Self {
        let (rows, mut counts) = (inputs.len(), vec![0_usize; width]);
        for column in (0..rows).flat_map(|row| inputs.row(row).0) {
            counts[*column as usize] += 1;
        }
        let used = (0..width).filter(|column| counts[*column] > 0);
        let (mut columns, rare): (Vec<usize>, Vec<usize>) =
            used.partition(|column| counts[*column] * DENSE_DIVISOR > rows);
        let dense_width = columns.len();
        columns.extend(rare);
        let mut positions = vec![0; width];
        for (position, column) in columns.iter().enumerate() {
            positions[*column] = position;
        }
        let (mut dense, mut sparse) = (Vec::new(), Vec::new());
        for first in (0..rows).step_by(BLOCK_ROWS) {
            let mut block = Panels::new(BLOCK_ROWS.min(rows - first), dense_width);
            for row in first..first + block.rows() {
                let ((indices, values), mut cells) = (inputs.row(row), vec![0.0; dense_width]);
                for (column, value) in indices.iter().zip(values) {
                    let position = positions[*column as usize];
                    match cells.get_mut(position) {
                        Some(cell) => *cell = *value,
                        None => sparse.push((row as u32, position as u32, *value)),
                    }
                }
                block.write_row(row - first, &cells);
            }
            dense.push(block);
        }
        Self { columns, dense_width, dense, sparse, rows }
    }

    /// Multiplies the matrix by `weights`, `[columns, outputs]`, and returns `[rows, outputs]`.
    pub(crate) fn multiply(&self, weights: &[f32], outputs: usize) -> Vec<f32> {
        let mut right = Panels::new(self.dense_width, outputs);
        right.fill(&weights[..self.dense_width * outputs]);
        let (mut out, mut part) =
            (vec![0.0; self.rows * outputs], Panels::new(BLOCK_ROWS, outputs));
        for (block, out) in self.dense.iter().zip(out.chunks_mut(BLOCK_ROWS * outputs)) {
            product(block, &right, None, Epilogue::Identity, block.rows(), &mut part);
            out.chunks_mut(outputs).enumerate().for_each(|(row, out)| part.read_row(row, out));
        }
        for &(row, column, value) in &self.sparse {
            add_scaled(
                &mut out[row as usize * outputs..][..outputs],
                &weights[column as usize * outputs..],
                value,
            );
        }
        out
    }

    /// Multiplies the transpose by `residuals`, `[rows, outputs]`, and returns `[columns, outputs]`.
    pub(crate) fn multiply_transposed(&self, residuals: &[f32], outputs: usize) -> Vec<f32> {
        let (mut sum, mut part) =
            (Panels::new(self.dense_width, outputs), Panels::new(BLOCK_ROWS, outputs));
        for (block, residuals) in self.dense.iter().zip(residuals.chunks(BLOCK_ROWS * outputs)) {
            part.fill(residuals);
            accumulate(block, &part, block.rows(), &mut sum);
        }
        let mut out = vec![0.0; self.columns.len() * outputs];
        for (column, out) in out.chunks_mut(outputs).take(self.dense_width).enumerate() {
            sum.read_row(column, out);
        }
        for &(row, column, value) in &self.sparse {
            add_scaled(
                &mut out[column as usize * outputs..][..outputs],
                &residuals[row as usize * outputs..],
                value,
            );
        }
        out
    }
}

/// Adds `factor * values` to `out`.
#[inline(always)]
pub(crate) fn add_scaled(out: &mut [f32], values: &[f32], factor: f32) {
    // Iterators are not inlined in builds without LTO.
    let values = &values[..out.len()];
    for at in 0..values.len() {
        out[at] += factor * values[at];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn products_equal_those_of_the_plain_matrix() {
        const OUTPUTS: usize = 19;
        let (rows, width) = (BLOCK_ROWS + 5, 40);
        for dense_from in [20, width] {
            // Column 0 is empty, and the next ones are sparse.
            let cell = |row: usize, column: usize| {
                if column >= dense_from || column == 1 + row % 19 {
                    ((row + column) % 7) as f32
                } else {
                    0.0
                }
            };
            let mut inputs = SparseRows::default();
            (0..rows).for_each(|row| {
                inputs.push(&Vec::from_iter((0..width).map(|column| cell(row, column))))
            });
            let design = Design::new(&inputs, width);
            assert_eq!(
                (design.dense_width, design.columns.len()),
                (width - dense_from, 19 + width - dense_from)
            );
            let other: Vec<f32> = (0..rows * OUTPUTS).map(|at| (at % 5) as f32).collect();
            for (at, found) in design.multiply(&other, OUTPUTS).into_iter().enumerate() {
                let terms = design.columns.iter().zip(other.chunks(OUTPUTS));
                assert_eq!(
                    found,
                    terms
                        .map(|(column, row)| cell(at / OUTPUTS, *column) * row[at % OUTPUTS])
                        .sum::<f32>()
                );
            }
            for (at, found) in design.multiply_transposed(&other, OUTPUTS).into_iter().enumerate() {
                let term = |row| {
                    cell(row, design.columns[at / OUTPUTS]) * other[row * OUTPUTS + at % OUTPUTS]
                };
                assert_eq!(found, (0..rows).map(term).sum::<f32>());
            }
        }
    }
}
