//! Matrices stored in panels of sixteen columns, the layout that the SIMD kernels read. A lane is one of the sixteen
//! values in a panel's row.
//!
//! Padding lanes beyond the last column start as zeros. Kernels also write these lanes, with values computed from the
//! padding of their arguments.

/// Number of columns per panel. In f32, a panel's row fills one 512-bit register or two 256-bit registers.
pub(super) const LANES: usize = 16;

/// One row of a panel.
#[derive(Debug, Clone, Copy)]
#[repr(align(64))]
pub(super) struct Lanes<T>(pub(super) [T; LANES]);

/// A matrix stored panel by panel: all rows of its first sixteen columns, then all rows of the next sixteen, and so on.
#[derive(Debug, Clone, Default)]
pub(super) struct Panels<T> {
    values: Vec<Lanes<T>>,
    rows: usize,
    width: usize,
}

impl<T: Copy + Default> Panels<T> {
    /// A matrix of zeros.
    pub(super) fn new(rows: usize, width: usize) -> Self {
        let values = vec![Lanes([T::default(); LANES]); rows * width.div_ceil(LANES)];
        Self { values, rows, width }
    }

    /// Resizes the matrix, reusing its allocation. It is zeroed if the shape changes.
    pub(super) fn resize(&mut self, rows: usize, width: usize) {
        if (self.rows, self.width) != (rows, width) {
            self.values.clear();
            self.values.resize(rows * width.div_ceil(LANES), Lanes([T::default(); LANES]));
            (self.rows, self.width) = (rows, width);
        }
    }

    #[inline]
    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// Number of columns.
    #[inline]
    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// Total size of the matrix's values in bytes, including the padding lanes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.values[..])
    }

    /// Number of panels.
    #[inline]
    pub(super) fn panel_count(&self) -> usize {
        self.width.div_ceil(LANES)
    }

    /// The rows of one panel.
    #[inline]
    pub(super) fn panel(&self, index: usize) -> &[Lanes<T>] {
        &self.values[index * self.rows..(index + 1) * self.rows]
    }

    /// As [`Panels::panel`], but mutable.
    #[inline]
    pub(super) fn panel_mut(&mut self, index: usize) -> &mut [Lanes<T>] {
        &mut self.values[index * self.rows..(index + 1) * self.rows]
    }

    /// The rows of each panel, from left to right.
    pub(super) fn panels(&self) -> impl ExactSizeIterator<Item = &[Lanes<T>]> {
        self.values.chunks_exact(self.rows.max(1))
    }

    /// As [`Panels::panels`], but mutable.
    pub(super) fn panels_mut(&mut self) -> impl ExactSizeIterator<Item = &mut [Lanes<T>]> {
        self.values.chunks_exact_mut(self.rows.max(1))
    }

    /// Copies another matrix's shape and values, reusing the allocation.
    pub(super) fn copy_from(&mut self, other: &Self) {
        self.values.clone_from(&other.values);
        (self.rows, self.width) = (other.rows, other.width);
    }

    /// Overwrites the first rows with `values`, row major. Lanes beyond the last column stay as they are.
    pub(super) fn fill(&mut self, values: &[T]) {
        let (width, full_panels) = (self.width.max(1), self.width / LANES);
        for row in 0..values.len() / width {
            let values = &values[row * width..(row + 1) * width];
            for panel in 0..full_panels {
                if let Some(values) = values[panel * LANES..].first_chunk::<LANES>() {
                    self.values[panel * self.rows + row].0 = *values;
                }
            }
            let rest = &values[full_panels * LANES..];
            if !rest.is_empty() {
                let lanes = &mut self.values[full_panels * self.rows + row].0;
                lanes[..rest.len()].copy_from_slice(rest);
            }
        }
    }

    /// Overwrites the whole matrix with the transpose of `values`. `values` has the shape `[width, rows]`.
    pub(super) fn fill_transposed(&mut self, values: &[T]) {
        /// Number of rows that stay in the CPU cache while the columns of a panel are written.
        const BLOCK: usize = 64;
        let rows = self.rows.max(1);
        for (panel, values) in self.panels_mut().zip(values.chunks(LANES * rows)) {
            for (block, panel) in panel.chunks_mut(BLOCK).enumerate() {
                for (lane, column) in values.chunks_exact(rows).enumerate() {
                    for (lanes, value) in panel.iter_mut().zip(&column[block * BLOCK..]) {
                        lanes.0[lane % LANES] = *value;
                    }
                }
            }
        }
    }

    /// Copies the transpose, which has `width` rows, into `out`.
    pub(super) fn read_transposed(&self, out: &mut [T]) {
        /// Number of rows of a panel that stay in the CPU cache while their columns are read.
        const BLOCK: usize = 64;
        let rows = self.rows.max(1);
        for (panel, out) in self.panels().zip(out.chunks_mut(LANES * rows)) {
            for (block, panel) in panel.chunks(BLOCK).enumerate() {
                for (lane, column) in out.chunks_exact_mut(rows).enumerate() {
                    for (value, lanes) in column[block * BLOCK..].iter_mut().zip(panel) {
                        *value = lanes.0[lane % LANES];
                    }
                }
            }
        }
    }

    /// All lanes of a panel's row.
    #[inline(always)]
    pub(super) fn lanes(&self, panel: usize, row: usize) -> &[T; LANES] {
        &self.values[panel * self.rows + row].0
    }

    /// As [`Panels::lanes`], but mutable.
    #[inline(always)]
    pub(super) fn lanes_mut(&mut self, panel: usize, row: usize) -> &mut [T; LANES] {
        &mut self.values[panel * self.rows + row].0
    }

    /// Copies a row of `width` values.
    pub(super) fn read_row(&self, row: usize, out: &mut [T]) {
        for (out, panel) in out.chunks_mut(LANES).zip(self.panels()) {
            out.copy_from_slice(&panel[row].0[..out.len()]);
        }
    }

    /// Overwrites a row of `width` values.
    pub(super) fn write_row(&mut self, row: usize, values: &[T]) {
        for (values, panel) in values.chunks(LANES).zip(self.panels_mut()) {
            panel[row].0[..values.len()].copy_from_slice(values);
        }
    }

    /// Overwrites a row, including its padding lanes. `values` has `LANES` values per panel.
    #[inline(always)]
    pub(super) fn write_padded_row(&mut self, row: usize, values: &[T]) {
        for panel in 0..self.panel_count() {
            if let Some(values) = values[panel * LANES..].first_chunk::<LANES>() {
                self.values[panel * self.rows + row].0 = *values;
            }
        }
    }

    /// Sets a row to zero, including its padding lanes.
    pub(super) fn clear_row(&mut self, row: usize) {
        self.panels_mut().for_each(|panel| panel[row].0.fill(T::default()));
    }
}

impl Panels<f32> {
    /// Adds `factor * other` to this matrix. Both matrices must have the same shape.
    pub(super) fn add_scaled(&mut self, other: &Self, factor: f32) {
        for (to, from) in self.values.iter_mut().zip(&other.values) {
            to.0.iter_mut().zip(&from.0).for_each(|(to, from)| *to += factor * from);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_and_padding_stays_zero() {
        for width in [1, 7, 8, 9, 15, 16, 17, 33] {
            let values: Vec<f32> = (1..=3 * width).map(|v| v as f32).collect();
            let mut matrix = Panels::new(4, width);
            matrix.fill(&values);
            for (index, expected) in values.chunks(width).enumerate() {
                let mut row = vec![0.0; width];
                matrix.read_row(index, &mut row);
                assert_eq!(row, expected);
                let lane_sum: f32 = matrix.panels().flat_map(|p| p[index].0).sum();
                assert_eq!(lane_sum, expected.iter().sum::<f32>(), "padding lanes must be zero");
            }
            matrix.write_row(3, &values[..width]);
            matrix.clear_row(0);
            let mut rows = vec![1.0; 4 * width];
            rows.chunks_mut(width).enumerate().for_each(|(i, row)| matrix.read_row(i, row));
            let expected = [&vec![0.0; width], &values[width..], &values[..width]].concat();
            assert_eq!(rows, expected);
        }
    }

    #[test]
    fn copy_from_replaces_shape_and_values() {
        let mut copy = Panels::default();
        for (rows, width) in [(3, 17), (5, 40), (2, 1)] {
            let values: Vec<f32> = (0..rows * width).map(|v| v as f32).collect();
            let mut matrix = Panels::new(rows, width);
            matrix.fill(&values);
            copy.copy_from(&matrix);
            let mut read_back = vec![0.0; rows * width];
            read_back.chunks_mut(width).enumerate().for_each(|(i, row)| copy.read_row(i, row));
            assert_eq!((copy.rows(), copy.width(), read_back), (rows, width, values));
        }
    }

    #[test]
    fn transposed_fill_and_read_round_trip() {
        for (rows, columns) in [(1, 1), (5, 17), (70, 16), (130, 33)] {
            let values: Vec<f32> = (0..rows * columns).map(|v| v as f32).collect();
            let mut matrix = Panels::new(columns, rows);
            matrix.fill_transposed(&values);
            let mut row = vec![0.0; rows];
            for column in 0..columns {
                matrix.read_row(column, &mut row);
                let expected: Vec<f32> =
                    values[column..].iter().step_by(columns).copied().collect();
                assert_eq!(row, expected);
            }
            let mut read_back = vec![0.0; rows * columns];
            matrix.read_transposed(&mut read_back);
            assert_eq!(read_back, values);
        }
    }
}
