//! The default number of training rounds that measure something instead of taking a step.

use super::{JobSpec, WrittenJob};
use crate::spec::training::{centring_rounds, tail_rounds};

/// A job with at least this many default calibration rounds gives some of them to its final tail rounds.
const AMPLE_CALIBRATION_ROUNDS: u32 = 10;

/// Sets the tail rounds and the centring rounds, once the job's other rounds are known.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    let usual = tail_rounds::default_rounds(job);
    job.training.tail_rounds = job.training.tail_rounds.or(usual);
    if written.derives_calibration() && job.training.calibration_rounds >= AMPLE_CALIBRATION_ROUNDS
    {
        job.training.calibration_rounds -= job.training.tail_round_count().min(usual.unwrap_or(0));
    }
    if job.training.centring_rounds.is_none() && written.has_usual_steps() {
        job.training.centring_rounds = centring_rounds::default_rounds(job);
    }
}
