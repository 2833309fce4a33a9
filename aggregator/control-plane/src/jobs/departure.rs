//! Holds the started training job of a submitter who has lost access, because its privacy budget can be spent only once.
//! This module must stay independent of how the access was lost.

use tributary_store::{JobState, Store};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::unix_now;
use crate::view::View;

/// Introduces a list of such jobs for the operator.
pub(crate) const HELD_JOBS: &str =
    "jobs that are held for `tributary job resume` or `tributary job cancel`";

/// Holds the job and takes it from its submitter if it is a started training job, and returns whether it did. The caller
/// ends any other job.
pub(crate) async fn hold_if_started(
    store: &Store,
    id: &str,
    actor: &Actor,
) -> Result<bool, OperationError> {
    let Some(job) = View::unrestricted(store).job(id).await? else { return Ok(false) };
    let is_held = job.state == JobState::Training
        && !job.is_known_query()
        && store.hold_and_detach(id, &job.submitter, unix_now()).await?;
    if is_held {
        tracing::info!(job = %id, "job held, because its submitter has lost access");
        actor
            .log_event(store, AuditEvent::JobArranged { job: id.to_owned(), how: "held back" })
            .await?;
    }
    Ok(is_held)
}
