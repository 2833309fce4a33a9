//! Measures how the held-out rows are grouped into persons, in an evaluation without noise.
//!
//! Such an evaluation counts every row, although the rows of one person are not independent. If they are fully
//! correlated, the sampling variance grows by the factor `sum(n^2) / sum(n)`, where n is a person's number of rows. The
//! vector already holds `sum(n)`, so one more value at its end suffices. A private job has no such value.

use super::{EvaluationSpec, SumProperties, counts::Counts};
use crate::spec::JobSpec;
use crate::version::Version;

/// The number of rows up to which a person is measured. Dividing by it keeps the value below the number of rows, for
/// which the lanes are sized.
const MAX_ROWS: f64 = 8192.0;

/// Whether a job's evaluation vector ends with the sum of [`person_rows_value`] over the held-out persons.
#[must_use]
pub fn measures_person_rows(spec: &JobSpec, version: Version) -> bool {
    version.measures_person_rows()
        && !spec.privacy.mode.is_private()
        && spec.data.person_column.is_some()
        && spec.data.has_label()
        && !spec.evaluation.as_ref().is_some_and(EvaluationSpec::is_per_record)
}

/// Returns the contribution of a person with this many held-out rows.
#[must_use]
pub fn person_rows_value(rows: usize) -> f64 {
    let rows = rows as f64;
    rows * rows.min(MAX_ROWS) / MAX_ROWS
}

/// Removes the last value from such a sum, and returns the factor on the sampling variances.
pub(crate) fn take_variance_factor(sum: &mut Vec<f64>, source: &SumProperties) -> Option<f64> {
    let squares = sum.pop()? * MAX_ROWS;
    Some((squares / Counts::from_sum(sum, source.bins)?.records).max(1.0))
}
