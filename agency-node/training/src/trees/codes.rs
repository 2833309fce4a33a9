//! The cells of records as the bins that they are in, column by column: what trees are walked through with.

use tributary_data::Dataset;
use tributary_job::family::Trees;
use tributary_job::family::trees::{Split, bin, bins};

use crate::batch::Rows;

/// Bins of all cells.
#[derive(Debug, Default)]
pub(super) struct Codes {
    columns: Vec<Column>,
    records: usize,
}

#[derive(Debug)]
enum Column {
    /// Of columns with at most 256 bins.
    Narrow(Vec<u8>),
    Wide(Vec<u32>),
}

impl Codes {
    /// Those of a table.
    pub(super) fn of_table(trees: &Trees, table: &Dataset) -> Self {
        let columns = table.columns();
        Self::new(trees, table.len(), |record, column| columns.cell(record as u32, column))
    }

    /// Those of rows of model inputs: one for a number, and one for each value of a category.
    pub(super) fn of_rows(trees: &Trees, rows: Rows<'_>) -> Self {
        let starts: Vec<usize> = trees
            .columns
            .iter()
            .scan(0, |next, values| {
                let start = *next;
                *next += (*values).max(1) as usize;
                Some(start)
            })
            .collect();
        Self::new(trees, rows.len(), |record, column| {
            let start = record * rows.width() + starts[column];
            match trees.columns[column] {
                0 => rows.values()[start],
                values => {
                    let own = &rows.values()[start..start + values as usize];
                    own.iter().position(|input| *input != 0.0).map_or(f32::NAN, |at| at as f32)
                }
            }
        })
    }

    fn new(trees: &Trees, records: usize, cell: impl Fn(usize, usize) -> f32) -> Self {
        let column = |(column, values): (usize, &u32)| {
            let codes = (0..records).map(|record| bin(*values, cell(record, column)));
            match bins(*values) {
                0..=256 => Column::Narrow(codes.map(|code| code as u8).collect()),
                _ => Column::Wide(codes.map(|code| code as u32).collect()),
            }
        };
        Self { columns: trees.columns.iter().enumerate().map(column).collect(), records }
    }

    /// Number of records.
    pub(super) fn len(&self) -> usize {
        self.records
    }

    /// Bytes that it takes.
    pub(super) fn bytes(&self) -> usize {
        let own = |column: &Column| match column {
            Column::Narrow(codes) => codes.len(),
            Column::Wide(codes) => codes.len() * size_of::<u32>(),
        };
        self.columns.iter().map(own).sum()
    }

    /// The bin of a cell.
    pub(super) fn bin(&self, record: u32, column: usize) -> usize {
        match &self.columns[column] {
            Column::Narrow(codes) => codes[record as usize].into(),
            Column::Wide(codes) => codes[record as usize] as usize,
        }
    }

    /// Calls `visit` with the position in `records` and the bin of each of these records' cells in a column.
    #[inline]
    pub(super) fn for_each_bin(
        &self,
        column: usize,
        records: &[u32],
        mut visit: impl FnMut(usize, usize),
    ) {
        let records = records.iter().map(|record| *record as usize).enumerate();
        match &self.columns[column] {
            Column::Narrow(codes) => {
                records.for_each(|(at, record)| visit(at, codes[record].into()))
            }
            Column::Wide(codes) => {
                records.for_each(|(at, record)| visit(at, codes[record] as usize))
            }
        }
    }

    /// Replaces `leaves` with the leaf of each of these records in a tree.
    pub(super) fn leaves(&self, splits: &[Split], records: &[u32], leaves: &mut Vec<u16>) {
        leaves.clear();
        leaves.resize(records.len(), 0);
        for split in splits {
            match &self.columns[split.column] {
                Column::Narrow(codes) => {
                    let mut right = [0u16; 256];
                    let sides = right.iter_mut().zip(&split.right);
                    sides.for_each(|(right, side)| *right = u16::from(*side));
                    for (leaf, record) in leaves.iter_mut().zip(records) {
                        *leaf = *leaf << 1 | right[usize::from(codes[*record as usize])];
                    }
                }
                Column::Wide(codes) => {
                    for (leaf, record) in leaves.iter_mut().zip(records) {
                        let right = split.right.get(codes[*record as usize] as usize);
                        *leaf = *leaf << 1 | u16::from(right.copied().unwrap_or(false));
                    }
                }
            }
        }
    }
}
