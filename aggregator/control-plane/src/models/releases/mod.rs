//! The list of releases: users read it and name models by it, operators promote and recall models, and nodes
//! follow it.
//!
//! `tributary-model-files` defines the list's format. This module sends no model.

mod following;
mod listing;
mod recalled;
mod registry;
mod target;
#[cfg(test)]
mod tests;

use std::time::{SystemTime, UNIX_EPOCH};
use tributary_daemon::process::ErrorCode;

use tributary_job::spec::is_printable;
use tributary_model_files::release_list::{CURRENT, Recall, Release};
use tributary_transport::Member;
use tributary_value::calendar::format_utc_date;
use tributary_wire::limits::MAX_TEXT_CHARS;

pub use self::following::follow;
pub(crate) use self::following::select_for;
pub(crate) use self::listing::refresh;
pub use self::recalled::check_not_recalled;
pub(crate) use self::registry::Registry;
pub use self::target::{MAX_NAMED_COLUMNS, forecast, qualify_name};
use crate::audit::{Actor, AuditEvent};
use crate::error::{OperationError, invalid};
use crate::jobs::archived::check_not_archived;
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
        if member.is_some() {
            let may_see_results = match view.job(&release.job).await? {
                Some(job) => studies::may_have_results(view, &job).await?,
                None => false,
            };
            if !may_see_results {
                release.quality.clear();
                release.measured_on.clear();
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

/// Makes a release the current version of its name, and returns all versions.
///
/// Repeating a promotion records it again, so that it also outranks any that a restore has lost.
///
/// # Errors
/// If `model` does not name one version, or that is recalled, unfinished or archived.
pub async fn promote(
    view: &View,
    model: &str,
    actor: &Actor,
) -> Result<Vec<Release>, OperationError> {
    if model.is_empty() {
        return Err(invalid("name the version to promote, as in NAME@2"));
    }
    let (store, earlier) = (view.store(), find(view, model).await?);
    // The model of an archived job cannot be delivered.
    if let Some(job) = store.job(&earlier.job).await?.filter(|_| earlier.can_be_current()) {
        check_not_archived(&job)?;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let (order, date) = (now.as_millis() as u64, format_utc_date(unix_now()));
    Registry::update(store, &|registry| registry.promote(&earlier.hash, order, &date)).await?;
    let release = find(view, &earlier.hash).await?;
    if release.promotion_order() == earlier.promotion_order() {
        let text = format!(
            "only a finished model that is not recalled can be promoted: {} is {}",
            release.address(),
            release.describe_state()
        );
        return Err(match release.recall {
            Some(_) => OperationError::Denied(ErrorCode::ModelRecalled, text),
            None => OperationError::Refused(text),
        });
    }
    let event = AuditEvent::ModelPromoted { job: release.job.clone(), model: release.address() };
    actor.log_event(store, event).await?;
    let mut versions = list(view, None, "").await?;
    versions.retain(|version| version.name == release.name);
    Ok(versions)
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
            Err(OperationError::Denied(..)) => {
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
        _ => Err(OperationError::Unknown(
            ErrorCode::UnknownModel,
            format!(
                "{model} does not name one release: give NAME@VERSION, as in `tributary model list`"
            ),
        )),
    }
}
