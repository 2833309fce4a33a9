//! Pads the computation of a round that samples records to a fixed number of rows, to prevent a timing side channel.
//!
//! The trainer processes a cached row in a fraction of the time of an uncached row. The computation is therefore padded
//! separately in two strata, the table's cached first rows and its other rows, so that the duration shows neither the
//! size of the sample nor how the sample is split between the strata.

use std::ops::Range;

use tributary_dp::{Part, Unit};
use tributary_job::spec::{MAX_RECORDS_PER_PERSON, TextSpec};
use tributary_job::{JobSpec, OperationPlan};

/// The padding bound, in standard deviations above the mean sample size. Under the normal approximation, one sample in
/// three million exceeds it; the bound is exceeded more often if the mean sample size is small.
const PADDING_STANDARD_DEVIATIONS: f64 = 5.0;

/// The numbers of rows for which a round has computed gradients or scores.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ComputedRows {
    /// Rows in the cached prefix of the table, or all rows if the trainer has no cache.
    pub(crate) cached: usize,
    /// Rows outside the cache.
    pub(crate) uncached: usize,
}

impl ComputedRows {
    /// Counts the rows that a round has scored, without regard to the cache.
    pub(super) fn from_units(units: &[&[u32]]) -> Self {
        Self { cached: units.iter().map(|rows| rows.len()).sum(), uncached: 0 }
    }

    /// Counts how many of the row indices `rows` are cached and uncached, if a table's first `cached_rows` rows are
    /// cached.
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
/// independent draws of at most r rows each, with a variance of at most `q N r`, where q is the sampling rate, N is
/// `rows`, and r is the maximum number of rows per privacy unit.
pub(super) fn max_sampled_rows(spec: &JobSpec, operation: &OperationPlan, rows: usize) -> usize {
    let rows_per_unit = rows_per_unit(spec, operation);
    let mean = operation.sampling_rate() * rows as f64;
    let bound = mean + PADDING_STANDARD_DEVIATIONS * (mean * f64::from(rows_per_unit)).sqrt();
    (bound as usize).min(rows)
}

/// Returns the number of rows to which a round on held-out units is padded after it has scored `scored` rows.
///
/// The first step follows from the agency's `declared` records, and has room for one more unit of the largest size. It
/// is doubled until the rows fit, so that the duration shows only the number of doublings.
pub(crate) fn padded_held_out_rows(
    spec: &JobSpec,
    operation: &OperationPlan,
    declared: u64,
    scored: usize,
) -> usize {
    if operation.release().is_none() || operation.operation.part() != Part::HeldOut {
        return scored;
    }
    let rate = operation.holdout * operation.sampling_rate();
    let mean = rate * declared as f64;
    let bound = mean + PADDING_STANDARD_DEVIATIONS * (mean * (1.0 - rate)).sqrt();
    let step = bound as usize + rows_per_unit(spec, operation).max(1) as usize;
    step * scored.div_ceil(step).next_power_of_two()
}

/// Returns the most rows of one privacy unit that a trainer processes together.
fn rows_per_unit(spec: &JobSpec, operation: &OperationPlan) -> u32 {
    let is_one_row = |text: &TextSpec| text.has_answers() || text.conversation.is_some();
    match operation.unit {
        Unit::Person => spec.data.records_per_person(),
        // A prompt with its answer, or a conversation, is one row regardless of its length.
        Unit::Record if spec.data.text.as_ref().is_some_and(is_one_row) => 1,
        Unit::Record if operation.groups_texts(spec) => MAX_RECORDS_PER_PERSON,
        Unit::Record | Unit::Silo => 1,
    }
}

/// Returns each stratum's row range and the number of padding rows that it needs in addition to `computed`. The counts
/// are 0 if the round's duration reveals nothing about a sample.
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
    // The total is rounded up to whole microbatches. The rows that this rounding adds come from the cached stratum,
    // which is faster to compute.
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
        let padding_rows = |text: &str| {
            let spec = JobSpec::from_toml(
                &job.replace("column = \"text\"", text).replace("rank = 8", "rank = 1"),
            )
            .unwrap();
            let plan = Plan::expected(&spec, &[10_000; 3], false).unwrap();
            missing_rows((&spec, plan.main()), (10_000, 0), ComputedRows::default())[1].1
        };
        // The bound is the mean sample size of 100 plus five standard deviations of 10.
        assert_eq!(padding_rows("column = \"text\"\nprompt = \"{q}\""), 150);
        assert!(padding_rows("column = \"text\"") > 500);
    }
}
