//! Ends a project's unfinished jobs and studies: all of them when the project closes, or those of removed members, who
//! lose access and so could no longer cancel their own jobs or close their own studies.

use tributary_catalogue::Study;
use tributary_store::{JobState, Store, StoreError};
use tributary_transport::{Member, Role};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::jobs::{cancellation, departure};
use crate::project_file::GROUP_PREFIX;
use crate::{studies, unix_now};

/// A change of a project's members.
pub(super) struct MembershipChange<'a> {
    pub(super) before: &'a [String],
    pub(super) after: &'a [String],
}

/// The identifiers of the jobs and studies that were ended. `studies` stays empty when the whole project closes.
#[derive(Default)]
pub(super) struct EndedWork {
    pub(super) jobs: Vec<String>,
    /// The started training jobs of removed members, which are held instead.
    pub(super) held: Vec<String>,
    pub(super) studies: Vec<String>,
}

impl MembershipChange<'_> {
    /// Whether the change removes a submitter's access. Operators have access to every project.
    async fn removes(&self, store: &Store, submitter: &str) -> Result<bool, StoreError> {
        if matches!(submitter.parse::<Member>(), Ok(Member::Person(Role::Operator, _))) {
            return Ok(false);
        }
        let groups = store.groups_of(submitter).await?.into_iter();
        let mut names: Vec<String> = groups.map(|group| format!("{GROUP_PREFIX}{group}")).collect();
        names.push(submitter.to_owned());
        let is_in = |members: &[String]| names.iter().any(|name| members.contains(name));
        Ok(is_in(self.before) && !is_in(self.after))
    }
}

/// Ends jobs and studies of the project `name`: those of the members that `leaving` removes or, if `leaving` is `None`,
/// all of them, including the charters (the studies that agencies approve to join the project). The jobs' reason is
/// "cancelled by `who`", where `who` names the cause, such as "the end of project X".
pub(super) async fn end_work(
    store: &Store,
    name: &str,
    leaving: Option<&MembershipChange<'_>>,
    who: &str,
    actor: &Actor,
) -> Result<EndedWork, OperationError> {
    let (queue, projects) = (store.queue().await?, store.project_jobs().await?);
    let (now, mut ended) = (unix_now(), EndedWork::default());
    for job in queue {
        let is_open = matches!(job.state, JobState::Waiting | JobState::Training);
        let is_in_project = projects.get(&job.id).is_some_and(|project| project == name);
        if is_open && is_in_project && is_affected(store, leaving, &job.submitter).await? {
            if leaving.is_some() && departure::hold_if_started(store, &job.id, actor).await? {
                ended.held.push(job.id);
                continue;
            }
            match cancellation::cancel(store, &job.id, who, None, actor).await {
                Ok(()) => ended.jobs.push(job.id),
                // The job finished in the meantime.
                Err(OperationError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    for stored in store.studies().await? {
        let Ok(study) = Study::from_canonical(&stored.text) else { continue };
        if study.project.as_deref() != Some(name)
            || (leaving.is_some() && studies::is_over(&study, now))
            || !is_affected(store, leaving, &stored.submitter).await?
        {
            continue;
        }
        // Closing a project is one audit event that covers all its studies.
        if store.close_study(&stored.hash, now).await? && leaving.is_some() {
            let study = hex::encode(stored.hash);
            ended.studies.push(study.chars().take(studies::SHORT_HASH_DIGITS).collect());
            actor.log_event(store, AuditEvent::AccessClosed { study }).await?;
        }
    }
    Ok(ended)
}

async fn is_affected(
    store: &Store,
    leaving: Option<&MembershipChange<'_>>,
    submitter: &str,
) -> Result<bool, StoreError> {
    match leaving {
        Some(leaving) => leaving.removes(store, submitter).await,
        None => Ok(true),
    }
}
