//! Storage of *plain* inputs, which are scaled by their public bounds alone and need no standardisation. Images and
//! other wide rows are often mostly zeros, so a chunk is stored sparsely when at least half of its values are zero.

use std::ops::Range;

use super::stored::StoredRows;
use crate::chunked::ChunkedRows;
use crate::sparse::{SparseRow, SparseRows};

/// Rows with fewer inputs than this always stay dense, because sparse storage would cost more than it saves.
const MIN_SPARSE_WIDTH: usize = 64;

/// Input rows of equal width.
pub(super) struct Inputs {
    width: usize,
    /// Dense storage. A chunk is empty if its rows are in `sparse`.
    dense: ChunkedRows<f32>,
    /// One entry per completed chunk: its sparse form, or `None` if it stays dense.
    sparse: Vec<Option<SparseRows>>,
    /// The store that holds all rows instead, if there is one.
    pub(super) stored: Option<StoredRows>,
}

/// One record's inputs.
#[derive(Debug, Clone, Copy)]
pub(super) enum Row<'a> {
    /// All values.
    Dense(&'a [f32]),
    /// Only the non-zero values.
    Sparse(SparseRow<'a>),
}

impl Inputs {
    /// Creates empty storage for rows of `width` inputs.
    pub(super) fn new(width: usize) -> Self {
        Self { width, dense: ChunkedRows::new(width), sparse: Vec::new(), stored: None }
    }

    /// Number of inputs in a row.
    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// Appends a row, which must have `width` inputs.
    pub(super) fn push(&mut self, row: &[f32]) {
        if let Some(stored) = &mut self.stored {
            return stored.push(row);
        }
        self.dense.push(row.iter().copied());
        // Only the last chunk can still grow.
        self.sparsify_chunks(self.dense.chunk_count().saturating_sub(1));
    }

    /// Keeps the rows for which `is_retained` is true.
    pub(super) fn retain(&mut self, is_retained: &[bool]) {
        if let Some(stored) = &mut self.stored {
            return stored.retain(is_retained);
        }
        let (mut retained, mut values) = (Self::new(self.width), Vec::new());
        for (row, _) in is_retained.iter().enumerate().filter(|(_, is_kept)| **is_kept) {
            values.clear();
            self.row(row, &mut Vec::new()).write(0..self.width, &mut values);
            retained.push(&values);
        }
        *self = retained;
    }

    /// Compacts the storage after the last row.
    pub(super) fn finish(&mut self) {
        self.sparsify_chunks(self.dense.chunk_count());
        self.dense.shrink();
        self.stored.iter_mut().for_each(StoredRows::finish);
    }

    /// Converts each of the first `complete` chunks to sparse form if at least half of its values are zero.
    fn sparsify_chunks(&mut self, complete: usize) {
        while self.width >= MIN_SPARSE_WIDTH && self.sparse.len() < complete {
            let chunk = self.dense.chunk_mut(self.sparse.len());
            let nonzero = chunk.iter().filter(|value| value.to_bits() != 0).count();
            let sparse = (nonzero <= chunk.len() / 2).then(|| {
                let mut rows = SparseRows::default();
                chunk.chunks_exact(self.width).for_each(|row| rows.push(row));
                rows.shrink();
                *chunk = Vec::new();
                rows
            });
            self.sparse.push(sparse);
        }
    }

    /// Appends a record's inputs to `out` as little-endian bytes, including the zeros of a sparse row.
    ///
    /// # Panics
    /// If there is no such record.
    pub(super) fn add_bytes(&self, row: usize, out: &mut Vec<u8>) {
        match self.row(row, &mut Vec::new()) {
            Row::Dense(dense) => out.extend(dense.iter().flat_map(|v| v.to_bits().to_le_bytes())),
            Row::Sparse((indices, values)) => {
                let start = out.len();
                out.resize(start + self.width * size_of::<f32>(), 0);
                let (dense, _) = out[start..].as_chunks_mut();
                for (index, value) in indices.iter().zip(values) {
                    dense[*index as usize] = value.to_bits().to_le_bytes();
                }
            }
        }
    }

    /// The inputs of a record. A stored row is read into `buffer`, which must be empty.
    ///
    /// # Panics
    /// If there is no such record.
    pub(super) fn row<'a>(&'a self, row: usize, buffer: &'a mut Vec<f32>) -> Row<'a> {
        if let Some(stored) = &self.stored {
            stored.write(row, buffer);
            return Row::Dense(buffer);
        }
        let (chunk, row_in_chunk) = self.dense.locate(row);
        match self.sparse.get(chunk) {
            Some(Some(rows)) => Row::Sparse(rows.row(row_in_chunk)),
            _ => Row::Dense(self.dense.row(row)),
        }
    }
}

impl Row<'_> {
    /// Appends the inputs in `range` to `out`.
    pub(super) fn write(self, range: Range<usize>, out: &mut Vec<f32>) {
        match self {
            Self::Dense(dense) => out.extend_from_slice(&dense[range]),
            Self::Sparse(row) => {
                let start = out.len();
                out.resize(start + range.len(), 0.0);
                let (indices, values) = sparse_slice(row, &range);
                for (index, value) in indices.iter().zip(values) {
                    out[start + *index as usize - range.start] = *value;
                }
            }
        }
    }

    /// Appends the inputs in `range` to the unfinished last row of `out`, starting at column `before`.
    pub(super) fn write_sparse(self, range: Range<usize>, before: usize, out: &mut SparseRows) {
        match self {
            Self::Dense(dense) => out.extend_dense(before, &dense[range]),
            Self::Sparse(row) => out.extend_sparse(before, range.start, sparse_slice(row, &range)),
        }
    }
}

/// Returns the entries of a sparse row whose column indices are in `range`.
fn sparse_slice<'a>((indices, values): SparseRow<'a>, range: &Range<usize>) -> SparseRow<'a> {
    let [start, end] =
        [range.start, range.end].map(|end| indices.partition_point(|at| (*at as usize) < end));
    (&indices[start..end], &values[start..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers wide sparse, wide dense and narrow rows, across chunk boundaries.
    #[test]
    fn rows_round_trip_in_dense_and_sparse_storage() {
        // One value in every `step` is non-zero.
        for (width, step, is_sparse) in [(100, 4, true), (100, 1, false), (5, 4, false)] {
            let value = |row: usize, i: usize| match (row + i) % step {
                0 => (row * 31 + i) as f32 + 1.0,
                // The holdout split depends on a record's exact bits, so -0.0 must be preserved.
                1 if i.is_multiple_of(9) => -0.0,
                _ => 0.0,
            };
            // A chunk holds at most 2^18 values, so these rows span more than two chunks.
            let count = 2 * (1 << 18) / width + 7;
            let mut inputs = Inputs::new(width);
            for row in 0..count {
                inputs.push(&(0..width).map(|i| value(row, i)).collect::<Vec<_>>());
            }
            inputs.finish();
            for row in (0..count).step_by(501).chain([count - 1]) {
                let mut buffer = Vec::new();
                let found = inputs.row(row, &mut buffer);
                assert_eq!(matches!(found, Row::Sparse(_)), is_sparse, "{width} {step}");
                let mut bytes = vec![9];
                inputs.add_bytes(row, &mut bytes);
                let wanted = (0..width).flat_map(|i| value(row, i).to_bits().to_le_bytes());
                assert!(bytes[1..].iter().copied().eq(wanted), "{width} {step}");
                // The inputs from index 2 on are appended after one dense value and after three sparse columns, so
                // input `i` lands at `i - 1` and `i + 1` respectively.
                let (mut dense, mut sparse) = (vec![7.0], SparseRows::default());
                found.write(2..width, &mut dense);
                found.write_sparse(2..width, 3, &mut sparse);
                sparse.finish_row();
                let mut densified = vec![0.0; width + 1];
                let (indices, values) = sparse.row(0);
                indices.iter().zip(values).for_each(|(at, value)| densified[*at as usize] = *value);
                for i in 2..width {
                    let wanted = value(row, i).to_bits();
                    assert_eq!([dense[i - 1], densified[i + 1]].map(f32::to_bits), [wanted; 2]);
                }
            }
        }
    }
}
