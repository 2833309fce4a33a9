//! Projects: people who work together on datasets of agencies that have joined, and whose work others do not see.
//!
//! Agencies are asked by a charter for each dataset, which goes the way of studies. Who sees what is for [`crate::view`] to
//! say; here are the projects that a view shows.

mod change;
mod check;
mod ending;
mod status;

use tributary_job::catalogue::Study;
use tributary_store::StoredStudy;
use tributary_value::calendar::utc_day;

use crate::error::OperationError;
use crate::project_file::Project;
use crate::view::View;
use crate::{studies, unix_now};

pub use change::change;
pub use check::{check_job, check_study, hidden_from};
pub use status::{ProjectStatus, choose, named};

/// All projects by name, with what agencies say to them.
///
/// # Errors
/// From the store.
pub async fn all(view: &View) -> Result<Vec<ProjectStatus>, OperationError> {
    let projects = view.projects().await?;
    if projects.is_empty() {
        return Ok(Vec::new());
    }
    let is_seen = |stored: &StoredStudy| {
        projects.iter().any(|(project, _)| stored.submitter == submitter(&project.name))
    };
    let mut charters = view.store().studies().await?;
    charters.retain(is_seen);
    let mut charters = studies::statuses(view, charters).await?;
    charters.sort_by(|a, b| a.study.dataset.cmp(&b.study.dataset));
    let (today, mut all) = (utc_day(unix_now()), Vec::new());
    for (stored, is_member) in projects {
        let project = Project::of(&stored)?;
        let is_own = |study: &Study| study.charter_of() == Some(stored.name.as_str());
        all.push(ProjectStatus {
            is_member,
            is_over: stored.closed_at.is_some() || project.until < today,
            closed_on: stored.closed_at.map(utc_day),
            charters: charters.iter().filter(|status| is_own(&status.study)).cloned().collect(),
            project,
        });
    }
    Ok(all)
}

/// One project.
///
/// # Errors
/// As [`named`].
pub async fn status(view: &View, name: &str) -> Result<ProjectStatus, OperationError> {
    named(&all(view).await?, name).cloned()
}

/// Under which name a project's charters are kept: they do not end with the access of the operator who made it.
fn submitter(project: &str) -> String {
    format!("project/{project}")
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod walls_tests;
