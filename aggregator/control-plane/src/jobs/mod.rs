//! Stored jobs: finding and listing them, their status and place in the queue, and the defaults that they are given.

pub mod archived;
pub mod cancellation;
pub(crate) mod departure;
pub mod job_list;
pub mod job_names;
pub mod omitted_settings;
pub mod queue;
pub mod reasons;
pub mod recovery;
pub mod resource_estimate;
pub mod status;
mod summary;

pub use crate::view::stored_job::{DamagedJob, StoredJob};
