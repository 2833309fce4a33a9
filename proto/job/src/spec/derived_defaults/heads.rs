//! Provisional.

use super::{DefaultSettings, JobSpec};

pub(super) fn input_norm(job: &JobSpec) -> Option<f64> {
    job.model.embedding_norm()
}

pub(super) fn adjust(defaults: DefaultSettings, _: &JobSpec, _: f64, _: f64) -> DefaultSettings {
    defaults
}
