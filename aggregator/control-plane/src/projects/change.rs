//! Creates projects, changes their members and closes them. Callers are authorised before they reach this module.
//!
//! Each operation makes several separate database writes, and can be repeated after an interruption.

use tributary_catalogue::{StudyRequester, study_digest};
use tributary_daemon::process::ErrorCode;
use tributary_messages::{Diagnostic, note};
use tributary_store::{Store, StoreError, StoredProject, StoredStudy};
use tributary_value::calendar::format_utc_date;
use tributary_wire::Text;
use tributary_wire::control::ProjectChange;

use super::ending::{MembershipChange, end_work};
use super::{charter_submitter, status};
use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::jobs::departure::HELD_JOBS;
use crate::project_file::{GROUP_PREFIX, Project, ProjectDefinition, check_members};
use crate::unix_now;
use crate::view::View;

/// Applies a change on behalf of `who`, a role and name such as `operator/ada`, and returns notes for that user.
///
/// # Errors
/// [`OperationError::Invalid`] for invalid input, [`OperationError::Unknown`] for an unknown project or member, and
/// [`OperationError::Refused`] for a name that is taken.
pub async fn change(
    store: &Store,
    change: ProjectChange,
    who: &str,
    actor: &Actor,
) -> Result<Vec<Diagnostic>, OperationError> {
    let texts = |all: Vec<Text>| all.into_iter().map(Text::into_string).collect();
    match change {
        ProjectChange::Create(file) => create(store, &file, who, actor).await,
        ProjectChange::Members { project, add, remove } => {
            change_members(store, project.as_str(), (texts(add), texts(remove)), actor).await
        }
        ProjectChange::Close(project) => close(store, project.as_str(), actor).await,
    }
}

async fn create(
    store: &Store,
    file: &str,
    who: &str,
    actor: &Actor,
) -> Result<Vec<Diagnostic>, OperationError> {
    let now = unix_now();
    let requester = StudyRequester { by: who.to_owned(), on: format_utc_date(now) };
    let mut project = Project::from_toml(file, &requester).map_err(OperationError::Invalid)?;
    let (name, members) = (project.name.clone(), std::mem::take(&mut project.members));
    let mut definition = ProjectDefinition { project, asked: requester };
    let text =
        serde_json::to_string(&definition).map_err(|_| StoreError::Corrupt("project.text"))?;
    let mut notes = Vec::new();
    if store.put_project(&name, &text, &members).await? {
        notes.extend(unknown_members_note(store, &members).await?);
        tracing::info!(project = %name, %who, "project created");
        actor
            .log_event(store, AuditEvent::ProjectCreated { project: name.clone(), members })
            .await?;
    } else {
        let is_open_with_same_name =
            |stored: &StoredProject| stored.name == name && stored.closed_at.is_none();
        let existing = store.projects().await?.into_iter().find(is_open_with_same_name);
        let existing = existing.as_ref().map(ProjectDefinition::from_stored).transpose()?;
        definition = existing.filter(|existing| existing.project == definition.project).ok_or_else(|| {
            OperationError::Refused(format!(
                "name: an open or closed project is already named {name}, and agencies track spending by project \
                 name: choose another name"
            ))
        })?;
        notes.push(note!(
            "project",
            "the project already exists; `tributary project add` changes members"
        ));
    }
    for text in definition.project.charters(&definition.asked).map_err(OperationError::Invalid)? {
        let (hash, submitter) = (study_digest(text.as_bytes()).0, charter_submitter(&name));
        store.put_study(&StoredStudy { hash, text, submitter, at: now, ended_at: None }).await?;
    }
    let (offered, project) = (store.offered_datasets().await?, &definition.project);
    let is_offered = |dataset: &String| {
        offered
            .iter()
            .any(|offer| offer.dataset == *dataset && project.covers(&offer.agency, dataset))
    };
    let missing = project.datasets.iter().filter(|dataset| !is_offered(dataset));
    let missing: Vec<&str> = missing.map(String::as_str).collect();
    if !missing.is_empty() {
        notes.push(note!(
            "project",
            "none of the project's agencies offers {} yet",
            missing.join(", ")
        ));
    }
    Ok(notes)
}

async fn change_members(
    store: &Store,
    name: &str,
    (added, removed): (Vec<String>, Vec<String>),
    actor: &Actor,
) -> Result<Vec<Diagnostic>, OperationError> {
    let before = status(&View::unrestricted(store), name).await?.project.members;
    let mut all = before.clone();
    // A mistyped name must not look like a successful removal.
    if let Some(non_member) = removed.iter().find(|member| !all.contains(member)) {
        let groups = store
            .groups_of(non_member)
            .await?
            .into_iter()
            .map(|group| format!("{GROUP_PREFIX}{group}"));
        let groups: Vec<String> = groups.filter(|group| all.contains(group)).collect();
        if !groups.is_empty() {
            return Err(OperationError::Refused(format!(
                "{non_member} is in {name} through {}: remove them from that group at the identity provider, remove the \
                 group from the project, or run `tributary aggregator role revoke {non_member}`",
                groups.join(", ")
            )));
        }
        return Err(OperationError::Unknown(
            ErrorCode::NotFound,
            format!(
                "{non_member} is not on the member list of {name}; `tributary project show {name}` lists the members"
            ),
        ));
    }
    all.extend(added.iter().cloned());
    all.retain(|member| !removed.contains(member));
    check_members(&all).map_err(OperationError::Invalid)?;
    let leaving = MembershipChange { before: &before, after: &all };
    // This text follows "cancelled by" in each job's end reason.
    let cancelled_by = format!("the removal of its submitter from project {name}");
    // End the removed members' jobs and studies before storing the new member list: once the members are off the list,
    // an interrupted removal cannot be repeated. End their jobs and studies again afterwards, to cover work submitted
    // in between.
    let mut ended = end_work(store, name, Some(&leaving), &cancelled_by, actor).await?;
    store.change_members(name, &added, &removed).await?;
    let ended_after_change = end_work(store, name, Some(&leaving), &cancelled_by, actor).await?;
    ended.jobs.extend(ended_after_change.jobs);
    ended.held.extend(ended_after_change.held);
    ended.studies.extend(ended_after_change.studies);
    let mut notes: Vec<_> = unknown_members_note(store, &added).await?.into_iter().collect();
    if !ended.held.is_empty() {
        notes.push(note!("project", "{HELD_JOBS}: {}", ended.held.join(", ")));
    }
    for (work_kind, all) in [("jobs", ended.jobs), ("studies", ended.studies)] {
        if !all.is_empty() {
            let all = all.join(", ");
            notes.push(note!(
                "project",
                "these {work_kind} of the removed members have ended: {all}"
            ));
        }
    }
    tracing::info!(project = %name, "project members changed");
    actor
        .log_event(store, AuditEvent::ProjectChanged { project: name.to_owned(), added, removed })
        .await?;
    Ok(notes)
}

/// Closes a project and ends its jobs and studies. Members can still see the results of its jobs.
async fn close(
    store: &Store,
    name: &str,
    actor: &Actor,
) -> Result<Vec<Diagnostic>, OperationError> {
    let (project, now) = (status(&View::unrestricted(store), name).await?.project, unix_now());
    if store.close_project(name, now).await? {
        tracing::info!(project = %name, "project closed");
        actor.log_event(store, AuditEvent::ProjectClosed { project: name.to_owned() }).await?;
    }
    let cancelled_by = format!("the end of project {name}");
    let ended = end_work(store, name, None, &cancelled_by, actor).await?.jobs;
    let mut notes = Vec::new();
    if !ended.is_empty() {
        notes.push(note!(
            "project",
            "these jobs were cancelled with the project: {}",
            ended.join(", ")
        ));
    }
    if project.hide_datasets {
        notes
            .push(note!("project", "the project's datasets are no longer hidden in the catalogue"));
    }
    Ok(notes)
}

/// Returns a note on those members who are not enrolled users.
async fn unknown_members_note(
    store: &Store,
    members: &[String],
) -> Result<Option<Diagnostic>, StoreError> {
    let known = store.persons().await?;
    let is_known = |member: &String| {
        member.starts_with(GROUP_PREFIX)
            || known.iter().any(|person| person.member == *member && person.revoked_at.is_none())
    };
    let unknown_members: Vec<&str> =
        members.iter().filter(|m| !is_known(m)).map(String::as_str).collect();
    Ok((!unknown_members.is_empty()).then(|| {
        note!(
            "project",
            "these members are not users yet: {}; membership starts when the user is granted access to the \
             aggregator",
            unknown_members.join(", ")
        )
    }))
}
