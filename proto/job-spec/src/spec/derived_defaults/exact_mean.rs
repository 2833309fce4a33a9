//! The defaults of a job with `training.exact_mean`, which runs a published algorithm. It gets none of the refinements that
//! other jobs get by default, because they would change that algorithm. Local training without noise always has its encoding.

use super::{JobSpec, SAMPLING_RATE, WrittenJob};
use crate::spec::training::Weighting;

/// The default clip norm with noise.
const PRIVATE_CLIP_NORM: f64 = 1.0;

impl JobSpec {
    /// Returns the clip norm of a job with the exact encoding that requests no clipping. It is only the
    /// range of the encoding, which must shrink as more agencies share the bits of a sum. Up to 2,000 agencies, one integer
    /// unit stays near 1e-9.
    #[must_use]
    pub fn encoding_range(&self) -> f64 {
        match self.agencies.len() {
            ..=64 => 1e6,
            65..=200 => 1e5,
            201..=640 => 1e4,
            _ => 1e3,
        }
    }
}

/// Replaces the derived settings that would change the algorithm.
pub(super) fn keep_steps_plain(job: &mut JobSpec, written: &WrittenJob) {
    if !job.training.exact_mean {
        let privacy = &job.privacy;
        let is_plain = !privacy.mode.is_private() && privacy.adaptive_clip.is_none();
        if job.training.local.is_some() && is_plain {
            job.privacy.clip_norm = written.stated.clip_norm.unwrap_or(job.encoding_range());
        }
        return;
    }
    let JobSpec { training: stated, privacy: stated_privacy, .. } = written.to_incomplete();
    let is_private = job.privacy.mode.is_private();
    let clip_norm = if is_private { PRIVATE_CLIP_NORM } else { job.encoding_range() };
    job.privacy.clip_norm = written.stated.clip_norm.unwrap_or(clip_norm);
    job.privacy.adaptive_clip = stated_privacy.adaptive_clip;
    if !is_private {
        job.privacy.sampling_rate = written.stated.sampling_rate.unwrap_or(SAMPLING_RATE);
    }
    let training = &mut job.training;
    training.final_learning_rate = stated.final_learning_rate;
    training.pretrained_learning_rate = stated.pretrained_learning_rate;
    training.new_layers = stated.new_layers;
    training.calibration_rounds = stated.calibration_rounds;
    training.tail_rounds = stated.tail_rounds;
    training.centring_rounds = stated.centring_rounds;
    training.shrinkage = stated.shrinkage;
    training.max_agency_weight = stated.max_agency_weight;
}

/// Weights model updates by their agencies' records where that is possible, unless a strategy chooses the weights.
pub(super) fn choose_weighting(job: &mut JobSpec) {
    if job.can_weight_updates() {
        let is_chosen_later = job.training.strategy.as_ref().is_some_and(|own| own.aggregate);
        let weighting = if is_chosen_later { Weighting::Equal } else { Weighting::Records };
        job.training.weighting.get_or_insert(weighting);
    }
}
