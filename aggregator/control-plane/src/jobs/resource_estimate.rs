//! Estimates a job's memory and disk use at the aggregator from its plan, so that the submitter gets a note if the
//! model is large.

use std::num::NonZeroUsize;

use tributary_dp::Rotation;
use tributary_job::Plan;
use tributary_job::spec::TrainingSpec;
use tributary_messages::{Diagnostic, note};

/// The estimated memory or disk use, in bytes, above which the submitter gets a note.
const NOTE_THRESHOLD_BYTES: u64 = 1 << 30;

/// Peak resource use, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResourceEstimate {
    /// Peak memory.
    pub memory: u64,
    /// Disk space for the newest model state and the sums of all rounds, plus the database's write-ahead log and the
    /// scratch files.
    pub disk: u64,
}

impl ResourceEstimate {
    /// Estimates a job's memory and disk use with `uploads` concurrent uploads.
    ///
    /// During a round, memory contains the packed sum, plus the encoded model state while an agency fetches it. The
    /// peak is usually at a restart of the aggregator, when both the encoded and the decoded state are in memory.
    pub fn from_plan(plan: &Plan, training: &TrainingSpec, uploads: NonZeroUsize) -> Self {
        // `Plan::state_bytes` returns the minimum and the maximum size. The estimate uses the maximum.
        let (main_operation, state_bytes) = (plan.main(), plan.state_bytes(training).1 as u64);
        let packed_sum_bytes =
            main_operation.lanes().packed_bytes(main_operation.vector_len as usize) as u64;
        // With compact encoding, the aggregator undoes the rotation of up to three blocks at a time, in 64-bit values.
        let len = main_operation.vector_len as usize;
        let rotated = main_operation.step().map_or(0, |_| len.min(3 * Rotation::block_size(len)));
        let rotation_buffer = 8 * rotated as u64;
        let memory = state_bytes + state_bytes.max(packed_sum_bytes + rotation_buffer);
        // Scratch files hold the model state before and after a round, and the unfinished uploads.
        let scratch_bytes =
            packed_sum_bytes.saturating_mul(uploads.get() as u64).saturating_add(2 * state_bytes);
        // A round is written to the write-ahead log first, and then to the database.
        let stored_bytes = 2 * (state_bytes + packed_sum_bytes)
            + packed_sum_bytes.saturating_mul(plan.rounds.into());
        let disk = stored_bytes.saturating_add(scratch_bytes);
        Self { memory, disk }
    }

    /// Returns a note for the submitter, or `None` for a small job.
    pub fn to_note(self) -> Option<Diagnostic> {
        let Self { memory, disk } = self;
        let gigabytes = |bytes: u64| bytes as f64 / 1e9;
        (memory.max(disk) > NOTE_THRESHOLD_BYTES).then(|| {
            note!(
                "resources",
                "the aggregator needs up to {:.1} GB of memory for the job, and {:.1} GB of disk",
                gigabytes(memory),
                gigabytes(disk)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::family::{Mlp, ModelSpec};
    use tributary_job::plan::MAX_PARAMETERS;
    use tributary_job::{Job, JobSpec};

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    /// Returns the bytes of memory and disk per parameter for the largest possible model. Disk excludes sums and
    /// uploads.
    fn bytes_per_parameter(training: &str, uploads: usize) -> (u64, u64) {
        let job = JOB.replace("[training]\n", &format!("[training]\n{training}\n"));
        let mut spec = JobSpec::from_toml(&job).unwrap();
        spec.model = ModelSpec::Mlp(Mlp { hidden: vec![16_384, 16_370] });
        let manifest = crate::fixtures::jobs::manifest(spec);
        let job = Job::from_canonical(&manifest).unwrap();
        let plan = job.plan();
        let parameters = plan.layout.total() as f64;
        assert!(parameters > 0.999 * MAX_PARAMETERS as f64);
        let uploads = NonZeroUsize::new(uploads).unwrap();
        let ResourceEstimate { memory, disk } =
            ResourceEstimate::from_plan(plan, &job.spec().training, uploads);
        // One sum per round, two more copies of the sum that is being stored, and one vector per upload.
        let vectors = f64::from(plan.rounds + 2) + uploads.get() as f64;
        let vector_bytes_per_parameter = vectors * f64::from(plan.main().lane_bits()) / 8.0;
        let memory = (memory as f64 / parameters).round() as u64;
        (memory, (disk as f64 / parameters - vector_bytes_per_parameter).round() as u64)
    }

    #[test]
    fn guide_matches_the_estimate_for_the_largest_model() {
        let guide = include_str!("../../../../docs/reference/aggregator/jobs.md");
        let (default_optimiser, adam) =
            (bytes_per_parameter("", 4), bytes_per_parameter("optimiser = \"adam\"", 4));
        let text = format!(
            "| memory when the service restarts | {} bytes ({} in total with Adam",
            default_optimiser.0, adam.0
        );
        assert!(guide.contains(&text), "{text}");
        // The disk figure on that page includes 8 bytes per parameter for two copies of the sum on its way
        // into the database. The guide lists each upload's 4 bytes per parameter separately.
        let text = format!(
            "| disk | {} bytes ({} in total with Adam",
            default_optimiser.1 + 8,
            adam.1 + 8
        );
        assert!(guide.contains(&text), "{text}");
        assert_eq!(
            bytes_per_parameter("", 12),
            default_optimiser,
            "concurrent uploads need disk space but no memory"
        );
    }

    #[test]
    fn only_large_jobs_get_a_resource_note() {
        let estimate = |memory, disk| ResourceEstimate { memory, disk }.to_note();
        assert_eq!(estimate(1 << 20, 1 << 29), None);
        let text = estimate(11_800_000_000, 5_000_000_000).unwrap().text;
        assert!(text.contains("11.8 GB of memory") && text.contains("5.0 GB of disk"), "{text}");
    }
}
