//! Binned features for the baseline trees. The bins are the same as those of federated trees.

use std::ops::Range;

use tributary_job::family::Trees;
use tributary_job::family::trees::{bin, bins};
use tributary_job::spec::DataSpec;

use crate::local::Source;

/// A column of the table.
#[derive(Debug)]
pub(super) struct Column {
    /// Number of categories, or 0 for a numeric column.
    cardinality: u32,
    /// The column's range among the bins of all columns. The column's last bin holds missing values and categories that
    /// the job does not list.
    pub(super) bins: Range<usize>,
}

/// The bin index of every record in every column, counted from that column's first bin, in row-major order.
#[derive(Debug)]
pub(super) struct Bins {
    width: usize,
    cells: Vec<u16>,
}

/// Returns a job's feature columns with their bin ranges.
pub(super) fn columns(data: &DataSpec) -> Vec<Column> {
    let mut next_bin = 0;
    let column = |cardinality: u32| {
        let start = next_bin;
        next_bin += bins(cardinality);
        Column { cardinality, bins: start..next_bin }
    };
    Trees::column_cardinalities(data).into_iter().map(column).collect()
}

impl Column {
    /// Whether the bins are ordered, apart from the missing-value bin.
    pub(super) fn is_ordered(&self) -> bool {
        self.cardinality == 0
    }
}

impl Bins {
    /// Bins all records of `sources`.
    pub(super) fn from_sources(columns: &[Column], sources: &[Source<'_>]) -> Self {
        let mut cells = Vec::new();
        for Source { dataset, rows } in sources {
            let table = dataset.columns();
            for row in *rows {
                // Categories beyond the range of `u16` share one bin.
                let bin_index = |(column_index, column): (usize, &Column)| {
                    u16::try_from(bin(column.cardinality, table.cell(*row, column_index)))
                        .unwrap_or(u16::MAX)
                };
                cells.extend(columns.iter().enumerate().map(bin_index));
            }
        }
        Self { width: columns.len(), cells }
    }

    pub(super) fn row(&self, row: usize) -> &[u16] {
        &self.cells[row * self.width..][..self.width]
    }

    pub(super) fn cell(&self, row: usize, column: usize) -> u16 {
        self.cells[row * self.width + column]
    }
}
