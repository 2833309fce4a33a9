//! The defaults of adaptive clipping, and of the search for the noise that meets a target epsilon.

use tributary_dp::JobPrivacy;

use super::{JobSpec, WrittenJob, networks};
use crate::spec::AdaptiveClip;

/// Sets the omitted settings of a job with this many records.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob, records: u64) {
    let search = networks::clip_search(job, written, records);
    job.privacy.adaptive_clip = job.privacy.adaptive_clip.or(search).or(widening(job, written));
    let is_large = |epsilon| JobPrivacy::is_large_target(epsilon, job.privacy.delta);
    job.privacy.least_noise |=
        !written.only_evaluates() && job.privacy.epsilon.is_some_and(is_large);
}

/// Returns the default of `privacy.adaptive_clip` without noise. A custom network's gradients can have any scale, whereas
/// the other families standardise their inputs and labels.
fn widening(job: &JobSpec, written: &WrittenJob) -> Option<AdaptiveClip> {
    networks::whole_network(job)?;
    let sums_gradients = job.training.local.is_none() && !job.only_evaluates();
    let is_open = written.stated.clip_norm.is_none() && !job.privacy.mode.is_private();
    (is_open && sums_gradients).then(AdaptiveClip::widening)
}
