//! Pads a sampled round to a fixed number of rows.
//!
//! A row that the trainer has cached costs a fraction of one that it has not. The table is therefore padded in two
//! strata, its cached first rows and the rest, so that the duration shows neither the size of the sample nor how it is
//! split.

use std::ops::Range;

use tributary_dp::Unit;
use tributary_job::spec::{MAX_RECORDS_PER_PERSON, TextSpec};
use tributary_job::{JobSpec, OperationPlan};

/// The padding bound, in standard deviations above the mean sample size. One round in three million exceeds it.
const PADDING_STANDARD_DEVIATIONS: f64 = 5.0;

/// Rows that a round has computed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ComputedRows {
    /// Rows in the cached prefix of the table, or all rows if the trainer has no cache.
    pub(crate) cached: usize,
    /// Rows outside the cache.
    pub(crate) uncached: usize,
}

impl ComputedRows {
    /// Counts rows of a table whose first `cached_rows` are cached.
    pub(super) fn count<'a>(rows: impl Iterator<Item = &'a u32>, cached_rows: usize) -> Self {
        let mut counts = Self::default();
        for row in rows {
            if (*row as usize) < cached_rows {
                counts.cached += 1;
            } else {
                counts.uncached += 1;
            }
        }
        counts
    }
}

/// Returns a high-probability upper bound on the sample size for a table of `rows` rows. The size is a sum of
/// independent draws of at most r rows each, with a variance of at most `q N r`.
pub(super) fn max_sampled_rows(spec: &JobSpec, operation: &OperationPlan, rows: usize) -> usize {
    let is_one_row = |text: &TextSpec| text.has_answers() || text.conversation.is_some();
    let rows_per_unit = match operation.unit {
        Unit::Person => spec.data.records_per_person(),
        // An answer or a conversation is one row, however long it is.
        Unit::Record if spec.data.text.as_ref().is_some_and(is_one_row) => 1,
        Unit::Record if operation.groups_texts(spec) => MAX_RECORDS_PER_PERSON,
        Unit::Record | Unit::Silo => 1,
    };
    let mean = operation.sampling_rate() * rows as f64;
    let bound = mean + PADDING_STANDARD_DEVIATIONS * (mean * f64::from(rows_per_unit)).sqrt();
    (bound as usize).min(rows)
}

/// The rows that a round still has to compute after `computed`: for each stratum its range in the table and how many.
/// The counts are 0 for a round whose duration shows no sample.
pub(crate) fn missing_rows(
    (spec, operation): (&JobSpec, &OperationPlan),
    (table_rows, cached_rows): (usize, usize),
    computed: ComputedRows,
) -> [(Range<usize>, usize); 2] {
    let total = super::for_operation(operation.operation).constant_time_rows(
        spec,
        operation,
        table_rows as u64,
    );
    let split = cached_rows.min(table_rows);
    let bound = |rows| max_sampled_rows(spec, operation, rows).min(total);
    // The total is rounded up to whole microbatches, which the cheaper stratum makes up for.
    let uncached = if split == 0 { total } else { bound(table_rows - split) };
    let cached = bound(split).max(total - uncached);
    [
        (0..split, cached.saturating_sub(computed.cached)),
        (split..table_rows, uncached.saturating_sub(computed.uncached)),
    ]
}

#[cfg(test)]
mod tests {
    use tributary_job::Plan;

    use super::*;

    #[test]
    fn answers_are_padded_as_single_rows_and_whole_texts_as_many() {
        let job = include_str!("../../../../proto/job/src/family/transformers/llama-8b.toml");
        let job = job.replace(
            "mode = \"none\"",
            "mode = \"record\"\nnoise_multiplier = 1.0\ndelta = 1e-6\nsampling_rate = 0.01",
        );
        let padded = |text: &str| {
            let spec = JobSpec::from_toml(
                &job.replace("column = \"text\"", text).replace("rank = 8", "rank = 1"),
            )
            .unwrap();
            let plan = Plan::expected(&spec, &[10_000; 3], false).unwrap();
            missing_rows((&spec, plan.main()), (10_000, 0), ComputedRows::default())[1].1
        };
        // A mean of 100 and five standard deviations.
        assert_eq!(padded("column = \"text\"\nprompt = \"{q}\""), 150);
        assert!(padded("column = \"text\"") > 500);
    }
}
