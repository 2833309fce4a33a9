//! Project membership of agencies. Until an agency joins, it receives only the charter (the project's terms), and none
//! of the project's studies or jobs.
//!
//! A reply to a charter counts only if the agency sent it in its current session, because the agency may have left the
//! project while disconnected.

use std::collections::HashMap;

use tributary_catalogue::Study;
use tributary_control_plane::project_file::Project;
use tributary_control_plane::unix_now;
use tributary_job::JobSpec;
use tributary_store::{StoreError, StoredProject};
use tributary_value::calendar::format_utc_date;
use tributary_wire::reasons::WaitReason;
use tributary_wire::session::{StudyAnswer, StudyReply};

use super::Hub;
use super::waiting::Wait;

/// Expiry of an agency's memberships in Unix seconds, by project and dataset.
#[derive(Debug, Default)]
pub(super) struct ProjectMemberships(HashMap<String, HashMap<String, i64>>);

/// The reason why a job of a project cannot start.
pub(super) enum ProjectBlocker {
    /// Some of the job's agencies have not joined the project, but still can.
    AwaitingAgencies(Wait),
    /// The project has ended, so no agency can join.
    Ended(String),
}

impl ProjectMemberships {
    /// Records a reply if it concerns a project charter.
    pub(super) fn record_reply(&mut self, study: &Study, reply: &StudyReply) {
        let Some(project) = study.charter_project() else { return };
        let until = if reply.answer == StudyAnswer::Approved { reply.until } else { 0 };
        let datasets = self.0.entry(project.to_owned()).or_default();
        datasets.insert(study.dataset.clone(), i64::try_from(until).unwrap_or(i64::MAX));
    }

    /// Returns whether the agency has approved the project's charter for this dataset, and that approval has not
    /// expired.
    pub(super) fn is_member(&self, (project, dataset): (&str, &str)) -> bool {
        let until = self.0.get(project).and_then(|datasets| datasets.get(dataset));
        until.is_some_and(|until| *until > unix_now())
    }
}

impl Hub {
    /// Returns why a job cannot start, if some of its agencies have not joined its project.
    pub(super) fn project_blocker(
        &self,
        spec: &JobSpec,
        projects: &[StoredProject],
    ) -> Result<Option<ProjectBlocker>, StoreError> {
        let Some(name) = spec.project.as_deref() else { return Ok(None) };
        let has_not_joined = |agency: &&str| {
            let (session, project_dataset) =
                (self.sessions.get(*agency), (name, spec.dataset.as_str()));
            !session
                .is_some_and(|session| self.studies.has_joined(agency, session.id, project_dataset))
        };
        let not_joined: Vec<&str> =
            spec.agencies.iter().map(String::as_str).filter(has_not_joined).collect();
        if not_joined.is_empty() {
            return Ok(None);
        }
        let stored = projects.iter().find(|stored| stored.name == name);
        let open = stored.filter(|stored| stored.closed_at.is_none());
        let project = open.map(Project::from_stored).transpose()?;
        Ok(Some(if project.is_some_and(|project| project.until >= format_utc_date(unix_now())) {
            ProjectBlocker::AwaitingAgencies(Wait {
                reason: WaitReason::ProjectNotJoined {
                    agencies: not_joined.iter().map(|name| (*name).to_owned()).collect(),
                },
                text: format!(
                    "waiting for {} to join project {name}; `tributary project show {name}` shows their answers",
                    not_joined.join(", ")
                ),
            })
        } else {
            ProjectBlocker::Ended(format!("project {name} has ended"))
        }))
    }
}
