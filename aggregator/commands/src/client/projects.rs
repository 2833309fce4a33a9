//! Client calls for projects.

use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_messages::note;
use tributary_wire::control::{ProjectChange, ProjectChanged};
use tributary_wire::{Text, v1};

use super::{Client, collect_stream, status_to_error};

impl Client {
    /// Returns the projects visible to the caller. The list is empty if the aggregator predates projects.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn projects(&mut self) -> anyhow::Result<Vec<ProjectStatus>> {
        let reply = self.client.list_projects(v1::ListProjectsRequest {}).await;
        let stream = reply.map_err(status_to_error)?.into_inner();
        collect_stream(stream)
            .await?
            .iter()
            .map(|report| ProjectStatus::from_remote_json(&report.json))
            .collect()
    }

    /// Selects a project as [`projects::choose_project`] does, and prints the choice if the user named none.
    ///
    /// # Errors
    /// If the call fails, or the project is unknown or ambiguous.
    pub async fn choose_project(
        &mut self,
        requested_name: Option<&str>,
        dataset: &str,
        agencies: &[String],
    ) -> anyhow::Result<Option<ProjectStatus>> {
        let visible_projects = self.projects().await?;
        let chosen =
            projects::choose_project(&visible_projects, requested_name, dataset, agencies)?;
        if let Some(project) = chosen.filter(|_| requested_name.is_none()) {
            note_default_project(project);
        }
        Ok(chosen.cloned())
    }

    /// Creates, changes or closes a project, and returns notes for the user.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn change_project(&mut self, change: ProjectChange) -> anyhow::Result<Vec<String>> {
        let reply = self.client.change_project(v1::ChangeProjectRequest::from(change)).await;
        let change_result = ProjectChanged::try_from(reply.map_err(status_to_error)?.into_inner())?;
        Ok(change_result.notes.into_iter().map(Text::into_string).collect())
    }
}

/// Tells the user which project was chosen for them.
pub fn note_default_project(project: &ProjectStatus) {
    note!(
        "project_chosen",
        "using your project {}; with `--project none`, all users could see what you submit",
        project.name()
    )
    .emit();
}
