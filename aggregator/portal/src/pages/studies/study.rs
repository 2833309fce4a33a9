//! The `/studies/HASH` page: a study, each agency's decision, and the study's jobs.

use axum::extract::Path;
use maud::html;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::StoredJob;
use tributary_control_plane::jobs::queue::QueuePositions;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::planning::forecast::Spending;
use tributary_control_plane::studies;
use tributary_control_plane::view::View;
use tributary_job::Operation;
use tributary_render::{Table, Text};

use super::close::may_close;
use crate::pages::training;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// Renders the study's page.
///
/// # Errors
/// If the study is unknown, or on a store error.
pub async fn page(visitor: Visitor, Path(hash): Path<String>) -> Result<PageContent, ErrorPage> {
    let view = visitor.view();
    let loaded = run_throttled(async move {
        let study = studies::status(&view, &hash).await?;
        let jobs = jobs(&view, &study.hash).await?;
        let spending = Spending::for_study(&view, &study.hash, &[]).await?;
        Ok::<_, OperationError>((study, jobs, spending))
    });
    let (study, jobs, spending) = loaded.await??;
    let [request, decisions] = study.sections();
    let request = request.facts([("budget", spending.describe(study.study.epsilon))]);
    // `approved()` lists the agencies that have approved the study, and `/ask` is the query form.
    let may_submit = !study.is_over
        && !study.approved().is_empty()
        && visitor.owns(&study.submitter)
        && visitor.may_open("/ask");
    let main = html! {
        (request.for_page())
        (decisions.for_page())
        section {
            h2 { "Jobs" }
            @if jobs.is_empty() { p { "No job has used this study yet." } } @else { (list(&jobs)) }
        }
        @if may_submit {
            form action="/ask" {
                input type="hidden" name="study" value=(study.hash);
                button type="submit" { "Run a query under this study" }
            }
        }
        @if may_submit && study.study.operations.contains(&Operation::MAIN) {
            @let fields = [("dataset", study.study.dataset.as_str()), ("study", &study.hash)];
            (training::button(&visitor, &fields, "Train a model under this study"))
        }
        @if may_close(&visitor, &study) {
            form action={ "/studies/" (study.hash) "/close" } { button type="submit" { "Close this study" } }
        }
    };
    Ok(PageContent::new(study.study.title.clone(), main))
}

/// The jobs that name a study, newest first, and whether each is a query.
async fn jobs(view: &View, hash: &str) -> Result<Vec<(JobStatus, bool)>, OperationError> {
    let (jobs, positions) = (view.jobs_containing(hash).await?, QueuePositions::load(view).await?);
    let to_entry = |job: &StoredJob| {
        let spec = job.spec().ok().filter(|spec| spec.study.as_deref() == Some(hash))?;
        Some((positions.status(job), spec.query.is_some()))
    };
    Ok(jobs.iter().rev().filter_map(to_entry).collect())
}

fn list(jobs: &[(JobStatus, bool)]) -> Table {
    let row = |(status, is_query): &(JobStatus, bool)| {
        let section = if *is_query { "answers" } else { "jobs" };
        let address = format!("/{section}/{}", status.id);
        [Text::link(&status.id, address), Text::from(status.describe_state())]
    };
    let table = Table::new_text("Jobs of the study, newest first", ["job", "status"]);
    table.rows(jobs.iter().map(row))
}
