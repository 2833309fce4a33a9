//! Fairness repair (`[repair]` in a job file), which subsamples training records so that all groups have the same
//! fraction of positive labels.
//!
//! The probability of keeping a record is public and depends only on its group and label. A record's sampling rate is
//! therefore at most the planned one, and the privacy cost is unchanged. Whether a record is kept depends neither on
//! the rest of the sample nor on the model.

use rand_core::RngCore as _;
use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::JobSpec;

/// A job's keep probabilities, by group and label.
#[derive(Clone, Copy)]
pub(super) struct Repair<'a> {
    /// Index of the repair column among the job's group columns.
    column: usize,
    /// For each group, the probabilities of keeping a record with a negative label and one with a positive label.
    keep_probabilities: &'a [[f64; 2]],
}

impl<'a> Repair<'a> {
    /// Returns `None` if the job has no `[repair]` section.
    pub(super) fn from_spec(spec: &'a JobSpec) -> Option<Self> {
        let repair = spec.repair.as_ref()?;
        let column = spec.data.groups.iter().position(|groups| groups.column == repair.by)?;
        Some(Self { column, keep_probabilities: &repair.keep })
    }

    /// Returns the probability of keeping a record, which is 1 for a record in no group.
    pub(super) fn keep_probability(&self, data: &Dataset, row: u32) -> f64 {
        let group = data.groups(row).get(self.column).copied();
        match group.and_then(|group| self.keep_probabilities.get(usize::from(group))) {
            Some([_, positive]) if is_positive(data, row) => *positive,
            Some([negative, _]) => *negative,
            None => 1.0,
        }
    }

    /// Randomly decides whether to keep a record.
    pub(super) fn keeps(&self, data: &Dataset, row: u32, rng: &mut SecretRng) -> bool {
        let probability = self.keep_probability(data, row);
        // Scales the probability by 2^64. Multiplying by a power of two is exact, and the conversion truncates.
        probability >= 1.0 || rng.next_u64() < (probability * 18_446_744_073_709_551_616.0) as u64
    }
}

/// Returns whether a record's binary label is positive.
pub(super) fn is_positive(data: &Dataset, row: u32) -> bool {
    data.label(row) > 0.5
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contribution::gradients::UnitChunk;
    use crate::contribution::{AttemptContext, compute_lanes};
    use crate::fixtures::groups::{Table, data, federation, job};
    use tributary_training::BuiltInTrainer;

    /// In the test table, nine of ten women have a negative label and nine of ten men a positive one, so these
    /// probabilities keep a fraction 0.505 of the records.
    const REPAIR: &str =
        "\n[repair]\nby = \"sex\"\nkeep = [[0.5, 1.0], [1.0, 0.4]]\nshare = 0.505\n";

    #[test]
    fn samples_have_the_planned_rate() {
        let federation = federation(&job(REPAIR), [Table::Correlated; 5]);
        let (job, data) = (&federation.job, data(&federation, 0));
        let operation = job.plan().main().without_noise();
        let mut trainer = BuiltInTrainer::new(&job.spec().model, 1, 1);
        let mut rng = SecretRng::danger_deterministic([6; 32]);
        let state = job.initial_state();
        let mut mean_sample_size = |job| {
            let attempt = AttemptContext { job, ..(&operation, 0).into() };
            let mut rows =
                || compute_lanes(attempt, &data, &mut trainer, &state, None, None, &mut rng);
            // For a trainer without a cache, `rows.cached` counts all rows of the sample.
            (0..100).map(|_| rows().unwrap().rows.cached).sum::<usize>() as f64 / 100.0
        };
        let (repaired, unrepaired) = (mean_sample_size(Some((job, 0))), mean_sample_size(None));
        let repair = Repair::from_spec(job.spec()).unwrap();
        // Both the holdout fraction and the sampling rate of this job are 0.5.
        let training_rows = (0..data.len() as u32).filter(|row| !data.is_held_out(*row, 0.5));
        let (expected_kept, records) =
            training_rows.fold((0.0, 0.0), |(expected_kept, records), row| {
                (expected_kept + repair.keep_probability(&data, row), records + 1.0)
            });
        // The tolerance is five standard errors of the mean.
        assert!(
            (repaired - 0.5 * expected_kept).abs() < 3.5,
            "{repaired} of {}",
            0.5 * expected_kept
        );
        assert!((unrepaired - 0.5 * records).abs() < 3.5, "{unrepaired} of {}", 0.5 * records);
        // Five times this agency's mean sample size is about the planned batch size, which is a total over the five
        // agencies.
        assert!((5.0 * repaired / job.plan().batch - 1.0).abs() < 0.12, "{repaired}");
    }

    #[test]
    fn retain_drops_units_that_lose_all_records() {
        let mut persons = UnitChunk { rows: vec![0, 1, 2, 3, 4], lengths: Some(vec![2, 1, 2]) };
        persons.retain(|row| row % 2 == 1);
        assert_eq!((persons.rows, persons.lengths), (vec![1, 3], Some(vec![1, 1])));
        let mut records = UnitChunk { rows: vec![5, 6], lengths: None };
        records.retain(|row| row == 6);
        assert_eq!(records.rows, [6]);
    }
}
