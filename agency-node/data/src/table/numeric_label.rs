//! Reads numeric and count labels. A count's exposure is the amount, such as a duration, over which events were
//! counted.

use tributary_job::LabelRange;
use tributary_job::spec::LabelSpec;

use crate::source::{Number, Row};
use crate::table::bad_rows::RowProblem;

/// The reader for a numeric or count label and its exposure.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NumericLabel {
    range: LabelRange,
    /// The position of the exposure column.
    exposure: Option<usize>,
}

/// A row's label, scaled by its public bounds, and its exposure as `ln(exposure) / MAX_LOG_EXPOSURE`, clamped to
/// `[-1, 1]`.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct ScaledLabel {
    pub scaled_label: f32,
    pub exposure: Option<f32>,
    /// The label as it was read, if it was clamped to a bound.
    pub unclamped: Option<f32>,
}

impl NumericLabel {
    /// Creates the reader, given the exposure column's position. Returns `None` unless the label is a number or count.
    pub(crate) fn from_spec(label: &LabelSpec, exposure: Option<usize>) -> Option<Self> {
        Some(Self { range: LabelRange::from_label(label)?, exposure })
    }

    /// Reads the label at position `at`, and its exposure.
    ///
    /// # Errors
    /// If the label or the exposure is missing or invalid.
    pub(crate) fn read(&self, row: &Row, at: usize) -> Result<ScaledLabel, RowProblem> {
        let Number::Finite(value) = row.number(at) else { return Err(RowProblem::UnknownLabel) };
        let scaled_label = self.range.scaled(value).ok_or(RowProblem::UnknownLabel)?;
        let exposure = match self.exposure.map(|at| row.number(at)) {
            None => None,
            Some(Number::Finite(value)) => {
                Some(LabelRange::scaled_exposure(value).ok_or(RowProblem::NoExposure)?)
            }
            Some(Number::Missing | Number::Invalid) => return Err(RowProblem::NoExposure),
        };
        Ok(ScaledLabel {
            scaled_label,
            exposure,
            unclamped: self.range.clamps(value).then_some(value as f32),
        })
    }
}
