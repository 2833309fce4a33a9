//! The speed that `tributary node model try` last measured, which corrects the estimate that a steward sees.
//!
//! It comes from synthetic records and is for display only, so a missing or damaged file counts as no measurement.

use std::io;
use std::path::Path;

use tributary_job::Job;

/// The file in the data directory. It holds a job's hash and a number.
const FILE: &str = "trial.txt";

/// Stores this node's time for a job's gradient, as a multiple of the time that plans assume.
pub(crate) fn store_relative_time(data_dir: &Path, job: &Job, factor: f64) -> io::Result<()> {
    let line = format!("{} {factor}\n", job.hash());
    tributary_files::replace(&data_dir.join(FILE), line.as_bytes(), None)
}

/// Returns the stored multiple, if the last trial was of this job.
pub(crate) fn read_relative_time(data_dir: &Path, job: &Job) -> Option<f64> {
    let line = std::fs::read_to_string(data_dir.join(FILE)).ok()?;
    let factor: f64 = line.strip_prefix(&job.hash().to_string())?.trim().parse().ok()?;
    (factor.is_finite() && factor > 0.0).then_some(factor)
}
