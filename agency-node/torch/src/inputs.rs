//! A batch as network inputs: numeric columns, flags for invalid (*bad*) rows, and the number of rows in each privacy
//! unit.
//!
//! This module is independent of the networks and of the values' meaning.

use std::ops::Range;

use tch::{Device, TchError, Tensor};
use tributary_training::Batch;
use tributary_training::positions::{arrange_rows, draws_of};

/// The target value that the loss ignores.
pub(crate) const IGNORED: i64 = -100;

/// The rows of a batch.
#[derive(Debug, Default)]
pub struct Inputs {
    columns: Vec<Column>,
    units: Option<Vec<usize>>,
    bad: Vec<bool>,
    /// See [`Batch::draws`]. Without them, the rows are packed in order.
    draws: Option<Vec<u32>>,
    /// See [`Batch::padding`].
    padding: usize,
}

/// One tensor's values, row major.
#[derive(Debug)]
struct Column {
    values: Values,
    /// Number of values per row; `None` for a one-dimensional tensor.
    width: Option<usize>,
}

/// A column's values. Integer columns also carry the value for padding rows.
#[derive(Debug)]
enum Values {
    Integer(Vec<i64>, i64),
    Float(Vec<f32>),
}

impl Inputs {
    /// Creates inputs that have no columns (input tensors) yet. `bad` has one flag per row, which is set if the row is
    /// invalid. Privacy units that contain an invalid row contribute exact zeros.
    pub fn new(bad: Vec<bool>) -> Self {
        Self { bad, ..Self::default() }
    }

    /// Groups the rows into the privacy units of `batch`.
    pub(crate) fn with_units_of(mut self, batch: &Batch<'_>) -> Self {
        self.units = batch.units().map(|lengths| lengths.iter().map(|n| *n as usize).collect());
        self
    }

    /// Takes the draws and the padding of `batch`.
    pub(crate) fn with_positions_of(self, batch: &Batch<'_>) -> Self {
        Self { draws: Some(draws_of(batch).into_owned()), padding: batch.padding(), ..self }
    }

    /// Makes each row a privacy unit with its own backward pass.
    pub(crate) fn with_separate_passes(mut self) -> Self {
        self.units = Some(vec![1; self.bad.len()]);
        self
    }

    /// Adds an integer column `[rows, width]`. Padding rows hold `filler`.
    pub fn with_integers(mut self, values: Vec<i64>, width: usize, filler: i64) -> Self {
        self.columns.push(Column { values: Values::Integer(values, filler), width: Some(width) });
        self
    }

    /// Adds a float column `[rows, width]`. Padding rows hold zeros.
    pub fn with_floats(mut self, values: Vec<f32>, width: usize) -> Self {
        self.columns.push(Column { values: Values::Float(values), width: Some(width) });
        self
    }

    /// Adds one label per row. Padding rows hold `IGNORED`.
    pub fn with_labels(mut self, labels: Vec<i64>) -> Self {
        self.columns.push(Column { values: Values::Integer(labels, IGNORED), width: None });
        self
    }

    /// Number of rows.
    pub(crate) fn len(&self) -> usize {
        self.bad.len()
    }

    /// Number of rows in each unit; `None` if each row is its own unit.
    pub(crate) fn units(&self) -> Option<&[usize]> {
        self.units.as_deref()
    }

    /// Returns the rows of each unit, if the rows are grouped.
    pub(crate) fn unit_ranges(&self) -> Vec<Range<usize>> {
        let mut end = 0;
        let next_rows = |length: &usize| {
            end += length;
            end - length..end
        };
        self.units().unwrap_or_default().iter().map(next_rows).collect()
    }

    /// Whether a unit only hides the sample's size, and must not count.
    pub(crate) fn is_padding(&self, unit: usize) -> bool {
        unit + self.padding >= self.units().map_or(self.len(), <[usize]>::len)
    }

    /// Arranges `rows` in microbatches, and returns the row at each position, or `None` for a gap.
    pub(crate) fn microbatches(&self, rows: Range<usize>, width: usize) -> Vec<Vec<Option<usize>>> {
        let mut microbatches = match &self.draws {
            Some(draws) => arrange_rows(&draws[rows.clone()], width),
            None => arrange_rows(&Vec::from_iter(0..rows.len() as u32), width),
        };
        microbatches.iter_mut().flatten().flatten().for_each(|row| *row += rows.start);
        microbatches
    }

    /// Whether a row is invalid.
    pub(crate) fn is_bad(&self, row: usize) -> bool {
        self.bad.get(row).copied().unwrap_or(true)
    }

    /// Whether any row is invalid.
    pub(crate) fn any_bad(&self) -> bool {
        self.bad.contains(&true)
    }

    /// Returns rows `start..end` as one tensor per column, padded to `rows` rows. The padding rows do not affect the
    /// loss.
    ///
    /// # Errors
    /// A failure of libtorch.
    pub fn tensors(
        &self,
        start: usize,
        end: usize,
        rows: usize,
        device: Device,
    ) -> Result<Vec<Tensor>, TchError> {
        let rows: Vec<_> = (start..start + rows).map(|row| (row < end).then_some(row)).collect();
        self.gather_rows(&rows, device)
    }

    /// Returns these rows as one tensor per column, with a padding row for each `None`. Every pass of training or evaluation
    /// begins here, so this also reports progress.
    pub(crate) fn gather_rows(
        &self,
        rows: &[Option<usize>],
        device: Device,
    ) -> Result<Vec<Tensor>, TchError> {
        tributary_training::remote::report_progress();
        let tensor = |column: &Column| {
            let width = column.width.unwrap_or(1);
            let tensor = match &column.values {
                Values::Integer(values, filler) => {
                    Tensor::f_from_slice(&gather_values(values, width, rows, *filler))?
                }
                Values::Float(values) => {
                    Tensor::f_from_slice(&gather_values(values, width, rows, 0.0))?
                }
            };
            let tensor = match column.width {
                Some(width) => tensor.f_view([rows.len() as i64, width as i64])?,
                None => tensor,
            };
            tensor.f_to(device)
        };
        self.columns.iter().map(tensor).collect()
    }
}

fn gather_values<T: Copy>(values: &[T], width: usize, rows: &[Option<usize>], filler: T) -> Vec<T> {
    let mut gathered = Vec::with_capacity(rows.len() * width);
    for row in rows {
        match row {
            Some(row) => gathered.extend_from_slice(&values[row * width..][..width]),
            None => gathered.resize(gathered.len() + width, filler),
        }
    }
    gathered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_ranges_are_sliced_and_padded() {
        let inputs = Inputs::new(vec![false, true, false])
            .with_integers(vec![1, 2, 3, 4, 5, 6], 2, -1)
            .with_floats(vec![0.5, 1.5, 2.5], 1)
            .with_labels(vec![0, 1, 2]);
        let tensors = inputs.tensors(1, 3, 3, Device::Cpu).unwrap();
        let integers = |tensor: &Tensor| Vec::<i64>::try_from(tensor.flatten(0, -1)).unwrap();
        assert_eq!(
            (tensors[0].size(), integers(&tensors[0])),
            (vec![3, 2], vec![3, 4, 5, 6, -1, -1])
        );
        assert_eq!(Vec::<f32>::try_from(tensors[1].flatten(0, -1)).unwrap(), [1.5, 2.5, 0.0]);
        assert_eq!((tensors[2].size(), integers(&tensors[2])), (vec![3], vec![1, 2, IGNORED]));
        assert!(inputs.any_bad() && inputs.is_bad(1) && !inputs.is_bad(2) && inputs.is_bad(3));
        assert_eq!((inputs.len(), inputs.units()), (3, None));
    }
}
