//! Compressed sparse row matrices for the gradients of max-pooling, which have at most one non-zero entry per window.

/// A sparse matrix.
#[derive(Debug, Default)]
pub(super) struct SparseMatrix {
    /// Where each row ends in `values`.
    ends: Vec<usize>,
    /// The entries as (column, value) pairs. Elements after the last row's end are unused.
    values: Vec<(u32, f32)>,
}

impl SparseMatrix {
    /// Removes all rows and reserves space for `capacity` entries.
    pub(super) fn clear(&mut self, capacity: usize) {
        self.ends.clear();
        // Reserve one extra element, because `push` also writes skipped entries, which the next entry overwrites.
        self.values.resize(self.values.len().max(capacity + 1), (0, 0.0));
    }

    /// Appends a row from entries in increasing column order. Entries whose column is `None` are skipped.
    pub(super) fn push(&mut self, entries: impl Iterator<Item = (Option<u32>, f32)>) {
        let mut end = self.ends.last().copied().unwrap_or(0);
        for (column, value) in entries {
            // Write unconditionally, to avoid an unpredictable branch.
            self.values[end] = (column.unwrap_or(0), value);
            end += usize::from(column.is_some());
        }
        self.ends.push(end);
    }

    pub(super) fn rows(&self) -> usize {
        self.ends.len()
    }

    /// The entries of a row with their columns.
    #[inline]
    pub(super) fn row(&self, row: usize) -> &[(u32, f32)] {
        let start = if row == 0 { 0 } else { self.ends[row - 1] };
        &self.values[start..self.ends[row]]
    }

    /// Replaces this matrix with the transpose of `from`, which has `columns` columns.
    pub(super) fn transpose(&mut self, from: &Self, columns: usize) {
        self.clear(from.ends.last().copied().unwrap_or(0));
        self.ends.resize(columns + 1, 0);
        for row in 0..from.rows() {
            from.row(row).iter().for_each(|(column, _)| self.ends[*column as usize + 1] += 1);
        }
        (1..=columns).for_each(|column| self.ends[column] += self.ends[column - 1]);
        for row in 0..from.rows() {
            for (column, value) in from.row(row) {
                let next_index = &mut self.ends[*column as usize];
                self.values[*next_index] = (row as u32, *value);
                *next_index += 1;
            }
        }
        // Filling the rows has advanced each row's start offset to its end offset.
        self.ends.truncate(columns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transpose_keeps_all_entries() {
        let rows: [&[(Option<u32>, f32)]; 3] =
            [&[(Some(1), 5.0), (None, 9.0), (Some(3), 6.0)], &[(None, 1.0)], &[(Some(1), 7.0)]];
        let mut matrix = SparseMatrix::default();
        // Fill the matrix twice, to check that `clear` removes the earlier rows.
        for _ in 0..2 {
            matrix.clear(5);
            rows.iter().for_each(|row| matrix.push(row.iter().copied()));
        }
        assert_eq!(matrix.row(0), [(1, 5.0), (3, 6.0)]);
        assert!(matrix.row(1).is_empty() && matrix.rows() == 3);
        let mut transposed = SparseMatrix::default();
        transposed.transpose(&matrix, 4);
        let found: Vec<_> = (0..transposed.rows()).map(|row| transposed.row(row)).collect();
        assert_eq!(found, [&[][..], &[(0, 5.0), (2, 7.0)], &[], &[(0, 6.0)]]);
    }
}
