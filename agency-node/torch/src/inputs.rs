//! A batch as network inputs: numeric columns, flags for invalid (*bad*) rows, and the number of rows in each privacy
//! unit.
//!
//! This module is independent of the networks and of the values' meaning.

use tch::{Device, TchError, Tensor};
use tributary_training::Batch;

/// The target value that the loss ignores.
pub(crate) const IGNORED: i64 = -100;

/// The rows of a batch.
#[derive(Debug, Default)]
pub struct Inputs {
    columns: Vec<Column>,
    units: Option<Vec<usize>>,
    bad: Vec<bool>,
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

    /// Whether a row is invalid.
    pub(crate) fn is_bad(&self, row: usize) -> bool {
        self.bad.get(row).copied().unwrap_or(true)
    }

    /// Whether any row is invalid.
    pub(crate) fn any_bad(&self) -> bool {
        self.bad.contains(&true)
    }

    /// Returns rows `start..end` as one tensor per column, padded to `rows` rows. The padding rows do not affect the
    /// loss. Every pass of training or evaluation begins here, so this also reports progress.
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
        tributary_training::remote::report_progress();
        let tensor = |column: &Column| {
            let width = column.width.unwrap_or(1);
            let (range, padded_length) = (start * width..end * width, rows * width);
            let tensor = match &column.values {
                Values::Integer(values, filler) => {
                    Tensor::f_from_slice(&padded(&values[range], padded_length, *filler))?
                }
                Values::Float(values) => {
                    Tensor::f_from_slice(&padded(&values[range], padded_length, 0.0))?
                }
            };
            let tensor = match column.width {
                Some(width) => tensor.f_view([rows as i64, width as i64])?,
                None => tensor,
            };
            tensor.f_to(device)
        };
        self.columns.iter().map(tensor).collect()
    }
}

fn padded<T: Copy>(values: &[T], length: usize, filler: T) -> Vec<T> {
    let mut padded_values = Vec::with_capacity(length.max(values.len()));
    padded_values.extend_from_slice(values);
    padded_values.resize(length, filler);
    padded_values
}

/// Returns element `i` of the golden-ratio sequence, which covers `[0, 1)` evenly with numbers that use all mantissa
/// bits. It generates distinct rows for the independence probe, which checks that a row's gradient does not depend on
/// other rows.
pub(crate) fn quasi_random(i: usize) -> f64 {
    ((i + 1) as f64 * 0.618_033_988_749_894_9).fract()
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
