//! Scores rows in batches, and gives a program the scores of one privacy unit at a time.
//!
//! Evaluation, calibration and fairness rounds share this loop. It is independent of what they compute.

use tributary_job::sum::{Accumulator, BoundedSum, Contribution};

use crate::batch::SUM_GROUP_ROWS;
use crate::trainer::TrainerError;

/// Adds the units, whose rows `units` lists, to `sum`. `score` returns `width` items for each row, which must depend only
/// on that row. `program` receives the items of one unit's rows.
///
/// # Errors
/// The errors of `score`, or if it returns another number of items, which would give one unit's scores to another.
pub fn sum_scored_units<S>(
    mut sum: Accumulator,
    mut units: &[&[u32]],
    width: usize,
    mut score: impl FnMut(&[u32]) -> Result<Vec<S>, TrainerError>,
    program: impl Fn(&[S], &mut Contribution),
) -> Result<BoundedSum, TrainerError> {
    while let Some(batch) = units.split_off(..batch_len(units, width)) {
        let rows = batch.concat();
        let scores = score(&rows)?;
        if scores.len() != rows.len() * width {
            return Err(TrainerError::ScoreCount);
        }
        let mut scores = scores.as_slice();
        for unit in batch {
            let own = scores.split_off(..unit.len() * width).unwrap_or_default();
            sum.add(|out| program(own, out));
        }
    }
    Ok(sum.finish())
}

/// Writes the sum of a unit's row vectors, each of `length` values, divided by [`divisor`].
pub(super) fn write_rows(
    vectors: &[f64],
    length: usize,
    min_divisor: Option<f64>,
    out: &mut Contribution,
) {
    vectors.chunks_exact(length).for_each(|vector| out.add_all(vector));
    let divisor = divisor(vectors.len() / length, min_divisor);
    out.dense(length, 0).0.iter_mut().for_each(|value| *value /= divisor);
}

/// Returns the larger of a unit's number of rows and `min_divisor`, or 1 if its rows are not averaged.
pub(super) fn divisor(rows: usize, min_divisor: Option<f64>) -> f64 {
    min_divisor.map_or(1.0, |min| min.max(rows.max(1) as f64))
}

/// Returns how many of the first units fit into one batch, and at least 1.
fn batch_len(units: &[&[u32]], width: usize) -> usize {
    /// Limits a batch's memory if a model has thousands of outputs.
    const MAX_ITEMS: usize = 1 << 22;
    let (mut rows, max_rows) = (0, SUM_GROUP_ROWS.min(MAX_ITEMS / width.max(1)));
    let fitting = units.iter().take_while(|unit| {
        rows += unit.len();
        rows <= max_rows
    });
    fitting.count().max(1)
}
