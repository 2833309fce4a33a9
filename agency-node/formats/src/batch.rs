//! Dictionary-encoded column batches of a few thousand rows. Each row has a code per column, and each code identifies a
//! cell value in that column's dictionary.
//!
//! A dictionary entry is delivered once, with the first batch that uses its code. Consumers process its cell value on
//! delivery, exactly as they would when reading row by row, and cache the result by code. Batches are independent of
//! the file format.

use std::ops::Range;

use super::row::Row;

/// Maximum number of rows in a batch.
pub const MAX_BATCH_ROWS: usize = 4096;

/// A batch of rows. Its buffers are reused for the next batch.
#[derive(Debug, Default)]
pub struct Batch {
    /// The number of readable rows, each of which has a code in every column.
    pub rows: usize,
    /// The number of rows, not included in `rows`, that have a [`Defect`](super::Defect) and no codes.
    pub defective: u64,
    /// The selected columns.
    pub columns: Vec<EncodedColumn>,
}

/// One dictionary-encoded column of a batch.
#[derive(Debug, Clone, Default)]
pub struct EncodedColumn {
    /// The dictionary code of each row. Equal cell values may have different codes.
    pub codes: Vec<u32>,
    /// Codes below this value keep their meaning from the previous batch.
    pub known_codes: usize,
    /// The cells of the new codes, starting with code `known_codes`.
    pub new_cells: Row,
}

/// Maps columns to the cells of a [`Row`], so that the same function can transform rows and dictionary entries.
#[derive(Debug, Clone, Copy)]
pub enum CellLayout {
    /// An ordinary row, with one cell per column.
    Row,
    /// Dictionary entries: `cells` cells that all belong to `column`.
    Column {
        /// The position among the selected columns.
        column: usize,
        /// The number of cells.
        cells: usize,
    },
}

impl CellLayout {
    /// Returns the range of cells that belong to a column.
    #[inline]
    pub fn column_cells(self, wanted: usize) -> Range<usize> {
        match self {
            Self::Row => wanted..wanted + 1,
            Self::Column { column, cells } => 0..if column == wanted { cells } else { 0 },
        }
    }
}

impl Batch {
    /// Returns whether every row is readable and every new cell is UTF-8, including the cells of rows that a filter has
    /// dropped.
    #[inline]
    pub fn is_readable(&self) -> bool {
        self.defective == 0 && self.columns.iter().all(|column| column.new_cells.is_utf8())
    }

    /// Returns each column's new dictionary entries. Changing one changes every row that uses it.
    #[inline]
    pub fn new_cells(&mut self) -> impl Iterator<Item = &mut Row> {
        self.columns.iter_mut().map(|column| &mut column.new_cells)
    }

    /// Resets the batch to `width` empty columns.
    #[inline]
    pub fn start(&mut self, width: usize) {
        (self.rows, self.defective) = (0, 0);
        self.columns.resize_with(width, EncodedColumn::default);
        self.columns.iter_mut().for_each(|column| column.start(0));
    }

    /// Applies a cell-wise transformation to each column's new dictionary entries.
    #[inline]
    pub fn transform_new_cells(&mut self, change: impl Fn(&mut Row, CellLayout)) {
        for (column, EncodedColumn { new_cells, .. }) in self.columns.iter_mut().enumerate() {
            let cells = new_cells.len();
            change(new_cells, CellLayout::Column { column, cells });
        }
    }

    /// Keeps the rows for which `keep` is true, in order.
    #[inline]
    pub fn retain(&mut self, keep: &[bool]) {
        self.rows = keep.iter().filter(|keep| **keep).count();
        for EncodedColumn { codes, .. } in &mut self.columns {
            // Compact without a data-dependent branch.
            let mut kept = 0;
            for (at, keep) in keep.iter().enumerate() {
                let code = codes.get(at).copied().unwrap_or(0);
                codes.get_mut(kept).into_iter().for_each(|slot| *slot = code);
                kept += usize::from(*keep);
            }
            codes.truncate(kept);
        }
    }
}

impl EncodedColumn {
    /// Resets the column, keeping the meaning of the first `known` codes.
    #[inline]
    pub(crate) fn start(&mut self, known: usize) {
        self.known_codes = known;
        self.codes.clear();
        self.new_cells.start(0, 0);
    }

    /// Gives the column `rows` rows with the same value. All rows refer to the first of `new_cells`, which holds a
    /// missing value until the caller sets it.
    #[inline]
    pub(crate) fn fill(&mut self, rows: usize) {
        self.start(0);
        self.new_cells.push();
        self.codes.resize(rows, 0);
    }

    /// Updates a per-code cache. `compute` is called with the index of each new cell.
    #[inline]
    pub fn update<T>(&self, by_code: &mut Vec<T>, compute: impl FnMut(usize) -> T) {
        by_code.truncate(self.known_codes);
        by_code.extend((0..self.new_cells.len()).map(compute));
    }

    /// Looks up each row's code in a per-code cache, with `default` for a code that the cache lacks.
    #[inline]
    pub fn lookup_rows<'a, T: Copy>(
        &'a self,
        by_code: &'a [T],
        default: T,
    ) -> impl Iterator<Item = T> + 'a {
        self.codes.iter().map(move |code| by_code.get(*code as usize).copied().unwrap_or(default))
    }
}
