//! The list of releases: users read it and name models by it, operators recall models, and nodes follow it.
//!
//! `tributary-model-files` defines the list's format. This module sends no model.

mod listing;
mod recalled;
mod registry;
#[cfg(test)]
mod tests;

use tributary_job::spec::is_printable;
use tributary_model_files::release_list::{CURRENT, Recall, Release, ReleaseList};
use tributary_secagg::Identity;
use tributary_store::{Store, StoreError};
use tributary_transport::Member;
use tributary_value::calendar::format_utc_date;
use tributary_wire::limits::MAX_TEXT_CHARS;
use tributary_wire::v1::{FollowReply, FollowRequest};

pub(crate) use self::listing::refresh;
pub use self::recalled::check_not_recalled;
pub(crate) use self::registry::Registry;
use crate::audit::{Actor, AuditEvent};
use crate::error::{OperationError, invalid};
use crate::jobs::{StoredJob, cancellation, job_names};
use crate::models::lineage;
use crate::view::View;
use crate::{studies, unix_now};

/// Returns the visible releases that `model` names, or all if it is empty, oldest first. A release has no quality if
/// `member` may not see its job's results.
///
/// # Errors
/// From the store.
pub async fn list(
    view: &View,
    member: Option<&Member>,
    model: &str,
) -> Result<Vec<Release>, OperationError> {
    let (store, mut releases) = (view.store(), Vec::new());
    for entry in refresh(store).await?.entries {
        if !(model.is_empty() || entry.release.is_named(model))
            || !view.sees_project(entry.project()).await?
        {
            continue;
        }
        let mut release = entry.release;
        if let Some(member) = member {
            let may_see_results = match view.job(&release.job).await? {
                Some(job) => studies::check_results(store, &job, member).await.is_ok(),
                None => false,
            };
            if !may_see_results {
                release.quality.clear();
            }
        }
        releases.push(release);
    }
    Ok(releases)
}

/// Like [`job_names::resolve_job`], but also accepts a release's address.
///
/// # Errors
/// If no visible job or release has this name.
pub async fn resolve_job(view: &View, name: &str) -> Result<StoredJob, OperationError> {
    if !name.contains('@') {
        return job_names::resolve_job(view, name).await;
    }
    let release = Box::pin(find(view, name)).await?;
    job_names::find_by_id(view, &release.job).await
}

/// Recalls a release, and returns it together with those that build on it. A second recall changes nothing.
///
/// # Errors
/// If the reason is invalid, or `model` does not name one version.
pub async fn recall(
    view: &View,
    model: &str,
    reason: &str,
    actor: &Actor,
) -> Result<Vec<Release>, OperationError> {
    let (store, reason) = (view.store(), reason.trim().to_owned());
    if !(1..=MAX_TEXT_CHARS).contains(&reason.chars().count()) || !reason.chars().all(is_printable)
    {
        return Err(invalid(format!(
            "the reason must be 1 to {MAX_TEXT_CHARS} printable characters on one line"
        )));
    }
    // Repeating such a command would recall the version before it too.
    if model.is_empty() || model.ends_with(CURRENT) {
        return Err(invalid(
            "a recall cannot be undone: name the version by its number, as in NAME@2",
        ));
    }
    let Release { job, hash, recall: earlier, .. } = find(view, model).await?;
    if earlier.is_none() {
        let recall =
            Recall { job: job.clone(), date: format_utc_date(unix_now()), reason: reason.clone() };
        Registry::update_entry(store, &hash, &|entry| entry.release.recall = Some(recall.clone()))
            .await?;
        actor.log_event(store, AuditEvent::ModelRecalled { job, reason }).await?;
    }
    cancel_dependent_jobs(view, actor).await?;
    let mut releases = list(view, None, "").await?;
    releases.retain(|release| release.hash == hash || release.builds_on.contains(&hash));
    Ok(releases)
}

/// Answers a node's request for its signed list, after merging the list that the node returns.
///
/// # Errors
/// [`OperationError::Invalid`] if this aggregator has not signed that list for the agency, and from the store.
pub async fn follow(
    store: &Store,
    identity: &Identity,
    agency: &str,
    request: FollowRequest,
) -> Result<FollowReply, OperationError> {
    if !request.held.is_empty() {
        let held = ReleaseList::from_signed(&request.held, identity.verifying_key(), agency)
            .map_err(invalid)?;
        Registry::update(store, &|registry| registry.merge(&held)).await?;
        tracing::warn!(%agency, "the list of releases was stale, and was completed from the agency's signed copy");
    } else if store.release_list_revision().await?.as_ref() == Some(&request.revision) {
        return Ok(FollowReply { revision: request.revision, list: Vec::new() });
    }
    let registry = Registry::load(store).await?;
    let list = select_for(store, &registry, agency).await?.sign(identity).map_err(invalid)?;
    Ok(FollowReply { revision: registry.revision, list })
}

/// Returns the part of the list to which an agency is entitled.
pub(crate) async fn select_for(
    store: &Store,
    registry: &Registry,
    agency: &str,
) -> Result<ReleaseList, StoreError> {
    let mut enrolled_at = i64::MIN;
    if registry.entries.iter().any(|entry| entry.open_after.is_some()) {
        let enrolled = store.agencies().await?.into_iter().find(|enrolled| enrolled.name == agency);
        enrolled_at = enrolled.map_or(i64::MIN, |enrolled| enrolled.enrolled_at);
    }
    let entries = registry.entries.iter().filter(|entry| entry.is_for(agency, enrolled_at));
    Ok(ReleaseList {
        agency: agency.to_owned(),
        releases: entries.map(|entry| entry.release.clone()).collect(),
    })
}

/// Cancels the unfinished jobs that build on a recalled model, because their budget would be wasted.
async fn cancel_dependent_jobs(view: &View, actor: &Actor) -> Result<(), OperationError> {
    let (store, who) = (view.store(), "the recall of the model that it builds on");
    for queued in store.queue().await? {
        let job = job_names::find_by_id(view, &queued.id).await?;
        let parent = match &job.from_job {
            Some(id) => store.job(id).await?.and_then(|parent| lineage::planned_job(&parent).ok()),
            None => None,
        };
        let outcome = match check_not_recalled(store, parent.as_ref(), job.spec().ok()).await {
            Err(OperationError::Refused(_)) => {
                cancellation::cancel(store, &job.id, who, None, actor).await
            }
            other => other,
        };
        // The cancellation is refused if the job has just ended.
        if let Err(error @ OperationError::Store(_)) = outcome {
            return Err(error);
        }
    }
    Ok(())
}

async fn find(view: &View, model: &str) -> Result<Release, OperationError> {
    match list(view, None, model).await?.as_slice() {
        [release] => Ok(release.clone()),
        _ => Err(OperationError::Unknown(format!(
            "{model} does not name one release: give NAME@VERSION, as in `tributary model list`"
        ))),
    }
}
