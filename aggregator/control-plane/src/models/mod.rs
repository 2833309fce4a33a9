//! Job results: models, evidence, signed releases, lineage and fairness results.

pub mod archive;
pub mod base;
pub mod export;
pub mod fairness;
pub(crate) mod features;
pub(crate) mod inheritance;
pub mod job_status;
pub mod lineage;
pub mod predecessor;
pub mod prune;
pub mod published_sums;
pub mod releases;
pub mod signed_release;
pub(crate) mod tensors;
pub mod transfer;
