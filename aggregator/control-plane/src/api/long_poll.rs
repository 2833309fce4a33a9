//! Lets a status call wait briefly for its job to end, so that a client learns of the end at once and with few calls.
//!
//! The client asks for the wait in gRPC metadata.

use std::time::Duration;

use tonic::Request;
use tonic::metadata::MetadataValue;
use tributary_store::JobState;

use crate::error::OperationError;
use crate::models::releases;
use crate::view::View;

/// The gRPC metadata key whose presence asks for the wait.
const KEY: &str = "tributary-await-end";

/// The longest wait. It also delays a client's report on what a job is waiting for.
pub const MAX_WAIT: Duration = Duration::from_millis(500);

/// Makes a status request that waits for the job's end.
pub fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(KEY, MetadataValue::from_static("1"));
    request
}

/// Returns whether a request asks for the wait.
pub(super) fn is_requested<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(KEY)
}

/// Waits until a job has ended, for at most [`MAX_WAIT`]. A job that the view hides fails like an unknown one, without
/// a wait.
pub(super) async fn await_end(view: &View, name: &str) -> Result<(), OperationError> {
    let job = releases::resolve_job(view, name).await?;
    let has_ended = |state, _: &str| matches!(state, JobState::Done | JobState::Failed);
    view.store().wait_for_job_state(&job.id, MAX_WAIT, has_ended).await?;
    Ok(())
}
