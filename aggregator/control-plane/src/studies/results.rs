//! Access to the model or answer of a study's job. Agencies approved one researcher's purpose, so other researchers
//! need their own study.

use tributary_daemon::process::ErrorCode;
use tributary_store::Store;
use tributary_transport::{Member, Role};

use super::resolve;
use crate::error::OperationError;
use crate::jobs::StoredJob;
use crate::view::View;

/// Checks that `member` may access a job's results. Operators and auditors always may, because they oversee the
/// federation.
///
/// # Errors
/// [`OperationError::Denied`] for a researcher who does not own the study, or if the stored job cannot be parsed.
pub async fn check_results(
    store: &Store,
    job: &StoredJob,
    member: &Member,
) -> Result<(), OperationError> {
    let who = member.to_string();
    if !matches!(member, Member::Person(Role::Researcher, _)) || job.submitter == who {
        return Ok(());
    }
    let Some(study) = &job.spec()?.study else { return Ok(()) };
    let study = resolve(&View::for_member(store, Some(member)), study).await?;
    if study.submitter == who {
        return Ok(());
    }
    Err(OperationError::Denied(
        ErrorCode::NotAuthorised,
        format!(
            "job {} belongs to a study of {}, and the agencies have approved only that study's purpose: ask for access \
         yourself (`tributary study request`)",
            job.id, study.submitter
        ),
    ))
}
