//! The `/projects` list, the `/projects/NAME` page with a project's agencies, studies and jobs, and the project
//! selector of forms.

use axum::extract::Path;
use maud::{Markup, html};
use tributary_catalogue::{Study, StudyRequester};
use tributary_control_plane::error::{OperationError, invalid};
use tributary_control_plane::jobs::job_list::{self, JobFilter};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_control_plane::view::View;
use tributary_render::operators::operator_note;
use tributary_render::{Table, Text, radio_buttons};

use super::fields::{hint, mark_invalid};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// Maximum number of jobs on a project's page.
const MAX_JOBS: usize = 100;

/// Renders the list of projects.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn list(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    let all = projects::all(&visitor.view()).await?;
    let row = |status: &ProjectStatus| {
        let link = Text::link(status.name(), format!("/projects/{}", status.name()));
        [link, Text::from(&status.project.title), Text::from(status.summary())]
    };
    let main = html! {
        @if all.is_empty() {
            p { "You have no projects. An operator creates one and adds its members." }
            (operator_note("`tributary project` manages projects."))
        } @else {
            (Table::new_text("Projects", ["project", "title", "status"]).rows(all.iter().map(row)))
        }
        p.note { "A project's work is visible to its members, operators and auditors." }
    };
    Ok(PageContent::new("Projects", main))
}

/// Renders one project.
///
/// # Errors
/// For a project that the visitor does not see, or on a store error.
pub async fn page(visitor: Visitor, Path(name): Path<String>) -> Result<PageContent, ErrorPage> {
    let view = visitor.view();
    let loaded = run_throttled(async move {
        let project = projects::status(&view, &name).await?;
        let mut studies = studies::all(&view).await?;
        studies.retain(|status| status.study.project.as_ref() == Some(&name));
        let mut jobs = job_list::list_jobs(&view).await?;
        jobs.retain(|job| job.project.as_ref() == Some(&name));
        let jobs = job_list::find(&view, &jobs, &JobFilter::default(), 0, MAX_JOBS).await?;
        Ok::<_, OperationError>((project, studies, jobs))
    });
    let (project, studies, found) = loaded.await??;
    let study = |status: &StudyStatus| {
        let link = Text::link(&status.study.title, format!("/studies/{}", status.hash));
        [link, Text::from(status.summary()), Text::from(&status.submitter)]
    };
    let job = |job: &JobStatus| {
        let link = Text::link(&job.id, format!("/jobs/{}", job.id));
        [
            link,
            Text::from(&job.purpose),
            Text::from(job.describe_state()),
            Text::from(&job.submitter),
        ]
    };
    let main = html! {
        @for section in project.sections() { (section.for_page()) }
        section {
            h2 { "Studies" }
            @if studies.is_empty() { p { "The project has no studies yet." } } @else {
                (Table::new_text("Studies of the project", ["study", "status", "requested by"]).rows(studies.iter().map(study)))
            }
        }
        section {
            h2 { "Jobs and queries" }
            @if found.jobs.is_empty() { p { "The project has no jobs yet." } } @else {
                (Table::new_text("Jobs of the project, newest first", ["job", "purpose", "status", "submitted by"])
                    .rows(found.jobs.iter().map(job)))
            }
            @if found.matching > MAX_JOBS { p { "For earlier jobs, see " a href="/jobs" { "all jobs" } "." } }
        }
        @if !project.is_over && visitor.may_open("/ask") {
            form action="/ask" {
                input type="hidden" name="project" value=(project.name());
                button type="submit" { "Run a query in this project" }
            }
            (super::training::button(&visitor, &[("project", project.name())], "Train a model in this project"))
        }
    };
    Ok(PageContent::new(project.project.title.clone(), main))
}

/// Renders a form's project selector. Empty if every project that the visitor may see has ended and there is no
/// `problem` to show.
pub(super) async fn field(
    view: &View,
    selected: &str,
    problem: Option<&str>,
) -> Result<Markup, ErrorPage> {
    let mut open = projects::all(view).await?;
    open.retain(|project| !project.is_over);
    if open.is_empty() && problem.is_none() {
        return Ok(Markup::default());
    }
    let mut choices = vec![("", "Your project with this dataset, if there is one".to_owned())];
    choices.extend(
        open.iter().map(|one| (one.name(), format!("{}: {}", one.name(), one.project.title))),
    );
    choices.push((NO_PROJECT, "No project: visible to all signed-in users".to_owned()));
    let choices: Vec<(&str, &str, bool)> =
        choices.iter().map(|(name, label)| (*name, label.as_str(), *name == selected)).collect();
    let full_hint =
        hint(problem, "Among researchers, only the project's members see its queries and answers.");
    Ok(mark_invalid(problem, &radio_buttons("project", "Project", &full_hint, &choices)))
}

/// Adds the selected project to a study file.
pub(super) async fn add_project_to_study(
    view: &View,
    selected: &str,
    file: &str,
    requester: StudyRequester,
) -> Result<String, OperationError> {
    let study = Study::from_toml(file, requester).map_err(invalid)?;
    let (all, wanted) =
        (projects::all(view).await?, Some(selected).filter(|name| !name.is_empty()));
    Ok(match projects::choose_project(&all, wanted, &study.dataset, &study.agencies)? {
        Some(project) => format!("project = \"{}\"\n{file}", project.name()),
        None => file.to_owned(),
    })
}
