//! Some thousand rows of a table, column by column: each row has a code, and each code stands for a cell.
//!
//! A cell comes once, with the first batch in which a row has its code. Whoever works something out of cells does so then,
//! in the same way as for a row, and keeps the result by code. Knows no format.

use std::ops::Range;

use super::row::Row;

/// Most rows of a batch.
pub(crate) const BATCH: usize = 4096;

/// Rows of a table. The buffers are used again for the next ones.
#[derive(Debug, Default)]
pub struct Batch {
    /// Rows that have a code in every column.
    pub(crate) rows: usize,
    /// Further rows, which have a [`Defect`](super::Defect) and no codes.
    pub(crate) defective: u64,
    /// The chosen columns.
    pub(crate) columns: Vec<Coded>,
}

/// One column of a batch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Coded {
    /// Of each row. One cell may have several codes.
    pub(crate) codes: Vec<u32>,
    /// Codes below this one stand for what they did in the batch before.
    pub(crate) known: usize,
    /// The cells of the codes from there on.
    pub(crate) fresh: Row,
}

/// Which cells of a [`Row`] are those of a column, for whoever changes rows and batches alike.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Places {
    /// It is a row: one of each.
    OfRow,
    /// It has so many cells, all of one column.
    OfColumn { column: usize, cells: usize },
}

impl Places {
    /// Those of a column.
    #[inline]
    pub(crate) fn of(self, wanted: usize) -> Range<usize> {
        match self {
            Self::OfRow => wanted..wanted + 1,
            Self::OfColumn { column, cells } => 0..if column == wanted { cells } else { 0 },
        }
    }
}

impl Batch {
    /// Whether every row can be read, and every fresh cell is UTF-8, also those of rows that a filter took out.
    pub fn is_readable(&self) -> bool {
        self.defective == 0 && self.columns.iter().all(|column| column.fresh.is_text())
    }

    /// Of each column the cells that no batch before had. To change one changes it in all rows that have it.
    pub fn fresh(&mut self) -> impl Iterator<Item = &mut Row> {
        self.columns.iter_mut().map(|column| &mut column.fresh)
    }

    /// Empties it, for so many columns.
    pub(crate) fn start(&mut self, width: usize) {
        (self.rows, self.defective) = (0, 0);
        self.columns.resize_with(width, Coded::default);
        self.columns.iter_mut().for_each(|column| column.start(0));
    }

    /// Lets somebody change the fresh cells, each by itself.
    pub(crate) fn change(&mut self, change: impl Fn(&mut Row, Places)) {
        for (column, Coded { fresh, .. }) in self.columns.iter_mut().enumerate() {
            let cells = fresh.len();
            change(fresh, Places::OfColumn { column, cells });
        }
    }

    /// Keeps the rows of which `keep` says so, in their order.
    pub(crate) fn retain(&mut self, keep: &[bool]) {
        self.rows = keep.iter().filter(|keep| **keep).count();
        for Coded { codes, .. } in &mut self.columns {
            // Without a jump that depends on a row.
            let mut kept = 0;
            for (at, keep) in keep.iter().enumerate() {
                let code = codes.get(at).copied().unwrap_or(0);
                codes.get_mut(kept).into_iter().for_each(|place| *place = code);
                kept += usize::from(*keep);
            }
            codes.truncate(kept);
        }
    }
}

impl Coded {
    /// Empties it, with so many codes that stay.
    pub(crate) fn start(&mut self, known: usize) {
        self.known = known;
        self.codes.clear();
        self.fresh.start(0, 0);
    }

    /// Makes it a column whose rows all have one cell: the first of `fresh`, which is missing until it is set.
    pub(crate) fn fill(&mut self, rows: usize) {
        self.start(0);
        self.fresh.push();
        self.codes.resize(rows, 0);
    }

    /// Brings what is kept by code up to date; `of` gets the place of each fresh cell.
    #[inline]
    pub(crate) fn update<T>(&self, by_code: &mut Vec<T>, of: impl FnMut(usize) -> T) {
        by_code.truncate(self.known);
        by_code.extend((0..self.fresh.len()).map(of));
    }

    /// What is kept by code, for each row; `none` for a code that it lacks.
    #[inline]
    pub(crate) fn each<'a, T: Copy>(
        &'a self,
        by_code: &'a [T],
        none: T,
    ) -> impl Iterator<Item = T> + 'a {
        self.codes.iter().map(move |code| by_code.get(*code as usize).copied().unwrap_or(none))
    }
}
