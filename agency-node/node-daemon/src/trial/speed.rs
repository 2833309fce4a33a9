//! The speeds that this node's trials have measured, which correct the estimates that a steward sees.
//!
//! They come from synthetic records and are for display only, so a missing or damaged file counts as no measurement.

use std::io;
use std::path::Path;

use tributary_job::Job;

/// The file in the data directory. Each line holds a job's hash and a number, newest first.
const FILE: &str = "trials.txt";

/// The number of jobs whose speeds are kept.
const MAX_JOBS: usize = 100;

/// Stores this node's time for one of a job's rows of full length.
pub fn store_seconds_per_row(data_dir: &Path, job: &Job, seconds: f64) -> io::Result<()> {
    let (file, hash) = (data_dir.join(FILE), job.hash().to_string());
    let earlier = std::fs::read_to_string(&file).unwrap_or_default();
    let others = earlier.split_inclusive('\n').filter(|line| !line.starts_with(&hash));
    let mut text = format!("{hash} {seconds}\n");
    text.extend(others.take(MAX_JOBS - 1));
    tributary_files::replace(&file, text.as_bytes(), None)
}

/// Returns the stored time, if the job has had a trial.
pub fn read_seconds_per_row(data_dir: &Path, job: &Job) -> Option<f64> {
    let (text, hash) = (std::fs::read_to_string(data_dir.join(FILE)).ok()?, job.hash().to_string());
    let seconds: f64 =
        text.lines().find_map(|line| line.strip_prefix(&hash))?.trim().parse().ok()?;
    (seconds.is_finite() && seconds > 0.0).then_some(seconds)
}
