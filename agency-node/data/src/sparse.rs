//! Compressed sparse rows, which store only the non-zero values and their column indices.

/// A sequence of sparse rows.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SparseRows {
    indices: Vec<u32>,
    values: Vec<f32>,
    /// The end offset of each row in `values`.
    ends: Vec<usize>,
}

/// The ascending column indices of a row's non-zero values, and the values themselves.
pub type SparseRow<'a> = (&'a [u32], &'a [f32]);

impl SparseRows {
    /// Removes all rows and keeps the allocation.
    pub fn clear(&mut self) {
        self.indices.clear();
        self.values.clear();
        self.ends.clear();
    }

    /// Number of rows.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Number of values that are not zero.
    pub fn nonzero_count(&self) -> usize {
        self.values.len()
    }

    /// Converts a dense row to sparse form and appends it.
    pub fn push(&mut self, row: &[f32]) {
        self.extend_dense(0, row);
        self.finish_row();
    }

    /// Appends a row with these columns, which must ascend, and values.
    pub fn push_entries(&mut self, entries: impl Iterator<Item = (u32, f32)>) {
        for (index, value) in entries {
            self.indices.push(index);
            self.values.push(value);
        }
        self.finish_row();
    }

    /// Adds the non-zero elements of `values` to the unfinished last row. `values[0]` belongs to column `first`.
    pub(crate) fn extend_dense(&mut self, first: usize, values: &[f32]) {
        for (index, value) in (first as u32..).zip(values) {
            // Comparing bits preserves negative zero.
            if value.to_bits() != 0 {
                self.indices.push(index);
                self.values.push(*value);
            }
        }
    }

    /// Extends the current row with sparse values, shifting their indices so that column `from` becomes column `first`.
    pub(crate) fn extend_sparse(
        &mut self,
        first: usize,
        from: usize,
        (indices, values): SparseRow<'_>,
    ) {
        let (first, from) = (first as u32, from as u32);
        self.indices.extend(indices.iter().map(|index| index - from + first));
        self.values.extend_from_slice(values);
    }

    /// Completes the current row.
    pub(crate) fn finish_row(&mut self) {
        self.ends.push(self.values.len());
    }

    /// Appends a row of another sequence, followed by zeros so that it has at least `entries` values. The zeros lie in
    /// scattered columns below `width`, so a product with such a row takes as long as with a full one. Its indices are
    /// neither ascending nor distinct.
    pub fn push_padded(&mut self, row: SparseRow<'_>, entries: usize, width: usize) {
        /// An odd number, whose multiples visit the columns in a scattered order.
        const STRIDE: usize = 40_503;
        self.extend_sparse(0, 0, row);
        for _ in row.0.len()..entries {
            self.indices.push((self.values.len() * STRIDE % width) as u32);
            self.values.push(0.0);
        }
        self.finish_row();
    }

    /// Returns the row at this index.
    ///
    /// # Panics
    /// If there is no such row.
    pub fn row(&self, row: usize) -> SparseRow<'_> {
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        let range = start..self.ends[row];
        (&self.indices[range.clone()], &self.values[range])
    }

    /// Iterates over the rows.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = SparseRow<'_>> {
        (0..self.len()).map(|row| self.row(row))
    }

    /// Returns all rows as a dense row-major matrix with `width` columns.
    pub fn to_dense(&self, width: usize) -> Vec<f32> {
        let mut dense = vec![0.0; self.len() * width];
        for (row, (indices, values)) in dense.chunks_exact_mut(width).zip(self.rows()) {
            indices.iter().zip(values).for_each(|(index, value)| row[*index as usize] = *value);
        }
        dense
    }

    /// Releases unused capacity.
    pub(crate) fn shrink(&mut self) {
        self.indices.shrink_to_fit();
        self.values.shrink_to_fit();
        self.ends.shrink_to_fit();
    }
}
