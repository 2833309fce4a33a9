//! Projects: groups of users who work on the datasets of participating agencies, and whose work is hidden from
//! non-members.
//!
//! Agencies join by approving a charter (the project's terms) for each dataset. A charter is handled like a study (a
//! data access request). [`crate::view`] decides visibility; this module returns the projects in a view.

mod change;
mod check;
mod ending;
mod status;

use tributary_catalogue::Study;
use tributary_store::StoredStudy;
use tributary_value::calendar::format_utc_date;

use crate::error::OperationError;
use crate::project_file::Project;
use crate::view::View;
use crate::{studies, unix_now};

pub use change::change;
pub use check::{check_job, check_study, hidden_from};
pub use status::{ProjectStatus, choose_project, find_by_name};

/// Returns all visible projects, sorted by name, with the agencies' decisions on each project's charters.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn all(view: &View) -> Result<Vec<ProjectStatus>, OperationError> {
    let projects = view.projects().await?;
    if projects.is_empty() {
        return Ok(Vec::new());
    }
    let is_visible_charter = |stored: &StoredStudy| {
        projects.iter().any(|(project, _)| stored.submitter == charter_submitter(&project.name))
    };
    let mut charters = view.store().studies().await?;
    charters.retain(is_visible_charter);
    let mut charters = studies::statuses(view, charters).await?;
    charters.sort_by(|a, b| a.study.dataset.cmp(&b.study.dataset));
    let (today, mut all) = (format_utc_date(unix_now()), Vec::new());
    for (stored, is_member) in projects {
        let project = Project::from_stored(&stored)?;
        let is_project_charter =
            |study: &Study| study.charter_project() == Some(stored.name.as_str());
        all.push(ProjectStatus {
            is_member,
            is_over: stored.closed_at.is_some() || project.until < today,
            closed_on: stored.closed_at.map(format_utc_date),
            charters: charters
                .iter()
                .filter(|status| is_project_charter(&status.study))
                .cloned()
                .collect(),
            project,
        });
    }
    Ok(all)
}

/// Returns the status of the visible project with this name.
///
/// # Errors
/// As [`find_by_name`].
pub async fn status(view: &View, name: &str) -> Result<ProjectStatus, OperationError> {
    find_by_name(&all(view).await?, name).cloned()
}

/// Returns the submitter name under which a project's charters are stored. It differs from the creator's name, so that
/// the charters stay valid if the operator who created the project is revoked.
fn charter_submitter(project: &str) -> String {
    format!("project/{project}")
}

#[cfg(test)]
mod isolation_tests;
#[cfg(test)]
mod tests;
