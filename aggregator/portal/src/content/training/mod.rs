//! Checks and submits a job that comes from the browser, through the same [`submission`] as `tributary job submit`.
//!
//! A drafted job and an uploaded one take the same path: both are the text of a job file, with a project and a study.

pub mod bases;
pub mod choices;

use tokio::sync::Mutex;
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{job_list, job_names};
use tributary_control_plane::planning::drafting::unpinned_base;
use tributary_control_plane::projects;
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_control_plane::submission::{self, Preview};
use tributary_job::spec::text_length::{CHARACTERS_PER_TOKEN, describe_cut};
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::note;
use tributary_store::JobState;

use crate::request::error::{FieldError, PortalError, attribute_to_field};
use crate::request::visitor::Visitor;

/// Lets only one submission run at a time, so that a form that is submitted twice queues only one job: the second
/// request finds the first request's job as a duplicate.
static SUBMISSIONS: Mutex<()> = Mutex::const_new(());

/// A job file as posted by a form, with the selected project and study.
#[derive(Debug, Clone, Default)]
pub struct JobText {
    /// The job file.
    pub toml: String,
    /// The project's name, or the string `"none"` for no project. An empty string selects the first of these that
    /// exists: the job file's project, the study's project, or the user's only open project that covers the job's
    /// dataset and agencies.
    pub project: String,
    /// The study's hash. If empty, it is taken from the job file.
    pub study: String,
}

/// The predicted outcome of submitting a job now.
pub struct Review {
    /// The job file, with its base model pinned.
    pub toml: String,
    /// The job before its defaults are chosen, with its project and study.
    spec: WrittenJob,
    /// The job with resolved defaults, its plan, notes and predicted refusals.
    pub preview: Preview,
    /// The job's study, if it has one.
    pub study: Option<StudyStatus>,
    /// The identifier of the visitor's waiting or running job with the same settings.
    pub duplicate: Option<String>,
}

/// Checks a job without storing anything.
///
/// # Errors
/// A validation error for the field `job`, `project` or `study`, or a store error.
pub async fn review(visitor: &Visitor, job: &JobText) -> Result<Review, PortalError> {
    let (view, (member, _)) = (visitor.view(), visitor.require_member()?);
    let (store, submitter) = (view.store(), member.to_string());
    let toml = match unpinned_base(&job.toml) {
        Some(base) => visitor.portal.pinner.pin(&job.toml, &base).await,
        None => Ok(job.toml.clone()),
    };
    let toml = toml.map_err(|problem| FieldError::new("job", problem))?;
    let mut spec =
        WrittenJob::from_toml(&toml).map_err(|error| FieldError::new("job", error.to_string()))?;
    let study = find_study(visitor, non_blank(&job.study).or(spec.study.as_deref())).await?;
    spec.study = study.as_ref().map(|status| status.hash.clone());
    let file_project = spec.project.take();
    let study_project = study.as_ref().and_then(|status| status.study.project.as_deref());
    let wanted = non_blank(&job.project).or(file_project.as_deref()).or(study_project);
    let all = projects::all(&view).await?;
    let project = projects::choose_project(&all, wanted, &spec.dataset, &spec.agencies);
    if let Some(project) = project.map_err(attribute_to_field("project"))? {
        let named = spec.in_project(project.name());
        spec = named.map_err(|error| FieldError::new("job", error.to_string()))?;
    }
    let mut preview = submission::preview(store, &spec, None, &submitter)
        .await
        .map_err(attribute_to_field("job"))?;
    preview.notes.extend(cut_note(&job.toml, &spec).map(|text| note!("texts_cut", "{text}")));
    // The queue quota applies to everyone except operators.
    if required_owner(member).is_some() {
        match submission::check_queue_quota(store, &submitter).await {
            Err(OperationError::Refused(why)) => preview.refusals.push(why),
            other => other?,
        }
    }
    let duplicate = find_open_duplicate(visitor, &preview.spec, &submitter).await?;
    Ok(Review { toml, spec, preview, study, duplicate })
}

/// Returns a note if the length that the unpinned `job_file` states exceeds the pinned job's context.
fn cut_note(job_file: &str, pinned: &WrittenJob) -> Option<String> {
    let text = pinned.data.text.as_ref().filter(|_| !pinned.data.has_documents())?;
    let job: toml::Table = job_file.parse().ok()?;
    let characters = job.get("data")?.get("text")?.get("characters")?.as_integer()?;
    describe_cut(u32::try_from(characters).ok()?.div_ceil(CHARACTERS_PER_TOKEN), text.context)
}

/// Queues a job and returns its identifier. If an identical job of the visitor is already waiting or running, its
/// identifier is returned instead.
///
/// # Errors
/// As [`review`], and predicted refusals as a validation error for the field `job`.
pub async fn submit(visitor: &Visitor, job: &JobText) -> Result<String, PortalError> {
    let _submission_guard = SUBMISSIONS.lock().await;
    let Review { spec, preview, duplicate, .. } = review(visitor, job).await?;
    if let Some(id) = duplicate {
        return Ok(id);
    }
    if !preview.refusals.is_empty() {
        return Err(FieldError::new("job", preview.refusals.join("\n")).into());
    }
    let (portal, actor) = (&visitor.portal, visitor.actor()?);
    let queued = submission::submit(&portal.store, &spec, None, actor.name(), &actor).await;
    let id = queued.map_err(attribute_to_field("job"))?.id;
    portal.submitted.notify_one();
    Ok(id)
}

/// Returns the signed-in user's studies that have not ended, whether or not they are approved.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn own_studies(visitor: &Visitor) -> Result<Vec<StudyStatus>, OperationError> {
    let mut own = studies::all(&visitor.view()).await?;
    own.retain(|status| !status.is_over && visitor.owns(&status.submitter));
    Ok(own)
}

async fn find_study(
    visitor: &Visitor,
    hash: Option<&str>,
) -> Result<Option<StudyStatus>, PortalError> {
    let Some(hash) = hash else { return Ok(None) };
    studies::status(&visitor.view(), hash).await.map(Some).map_err(attribute_to_field("study"))
}

async fn find_open_duplicate(
    visitor: &Visitor,
    spec: &JobSpec,
    submitter: &str,
) -> Result<Option<String>, OperationError> {
    let (view, text) = (visitor.view(), spec.to_full_toml().ok());
    let mut open = job_list::list_jobs(&view).await?;
    open.retain(|job| matches!(job.state, JobState::Waiting | JobState::Training));
    for queued in open.iter().filter(|job| job.submitter == submitter && job.name == spec.name) {
        let stored = job_names::find_by_id(&view, &queued.id).await?;
        if stored.from_job.is_none()
            && stored.spec().is_ok_and(|stored_spec| stored_spec.to_full_toml().ok() == text)
        {
            return Ok(Some(queued.id.clone()));
        }
    }
    Ok(None)
}

/// A field's text, unless it is blank.
fn non_blank(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}
