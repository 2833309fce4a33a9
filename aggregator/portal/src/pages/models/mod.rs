//! The `/models` page: the versions of each model with their state and quality, and an operator's decisions about them.

pub mod promote;
pub mod recall;

use maud::{Markup, html};
use tributary_control_plane::jobs::job_names;
use tributary_control_plane::models::releases;
use tributary_job::JobSpec;
use tributary_model_files::release_list::Release;
use tributary_model_files::release_list::page::{VersionRow, sections};
use tributary_render::operators::operator_note;

use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// The page's path.
pub const PATH: &str = "/models";

/// Renders the page.
///
/// # Errors
/// On a store error.
pub async fn page(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    let all = load_releases(&visitor, "").await?;
    let (view, mut rows) = (visitor.view(), Vec::new());
    let may_decide = visitor.may_open(recall::ROUTE);
    for release in &all {
        // A restore may have lost the job of a release that the agencies have returned.
        let job = job_names::find_by_id(&view, &release.job).await.ok();
        let spec = job.as_ref().and_then(|job| job.spec().ok());
        let mut cells = vec![
            html! { @if let Some(spec) = spec { (describe_target(spec)) } },
            html! { @if let Some(job) = &job { (job.submitter) } },
        ];
        cells.extend(
            may_decide
                .then(|| html! { div.decisions { (decision_links(&visitor, release, &all)) } }),
        );
        rows.push(VersionRow { cells, ..to_row(release) });
    }
    let headings: &[&str] =
        if may_decide { &["target", "owner", "decision"] } else { &["target", "owner"] };
    let main = html! {
        @if rows.is_empty() {
            p { "No model has been released yet. Every training job that ends adds a version here." }
        } @else {
            (sections(&rows, headings))
            (operator_note(
                "`tributary evaluate` compares two versions across agencies, and `tributary node model compare` does so \
                 at one agency without any privacy cost."
            ))
        }
    };
    Ok(PageContent::new("Models", main))
}

/// Returns the releases that `model` names, or all if it is empty, as the visitor may see them.
pub(super) async fn load_releases(
    visitor: &Visitor,
    model: &str,
) -> Result<Vec<Release>, ErrorPage> {
    let (view, member, model) = (visitor.view(), visitor.member().cloned(), model.to_owned());
    Ok(run_throttled(async move { releases::list(&view, member.as_ref(), &model).await }).await??)
}

/// Returns all releases that the visitor may see, for pages that show only their states and never their quality.
pub(super) async fn load_states(visitor: &Visitor) -> Result<Vec<Release>, ErrorPage> {
    let view = visitor.view();
    Ok(run_throttled(async move { releases::list(&view, None, "").await }).await??)
}

/// Returns the release of a job.
pub(super) fn find_by_job<'a>(all: &'a [Release], job: &str) -> Option<&'a Release> {
    all.iter().find(|release| release.job == job)
}

/// Renders the links to the decisions that the visitor may take about a release.
pub(super) fn decision_links(visitor: &Visitor, release: &Release, all: &[Release]) -> Markup {
    let promotion = promote::choose_verb(release, all).filter(|_| visitor.may_open(promote::ROUTE));
    let may_recall = release.recall.is_none() && visitor.may_open(recall::ROUTE);
    let link = |verb: &str, action: &str| {
        html! {
            " " a href={ (PATH) "/" (release.job) "/" (action) } aria-label={ (verb) " " (release.address()) } { (verb) } " "
        }
    };
    html! {
        @if let Some(verb) = promotion { (link(verb, "promote")) }
        @if may_recall { (link("Recall", "recall")) }
    }
}

/// Names what a job's model predicts.
pub(super) fn describe_target(spec: &JobSpec) -> String {
    let text = spec.data.text.as_ref().filter(|_| spec.data.is_language_model());
    text.map_or_else(|| spec.data.label.name(), |text| text.column.clone())
}

fn to_row(release: &Release) -> VersionRow {
    VersionRow {
        release: release.clone(),
        link: format!("{PATH}/{}", release.job),
        cells: Vec::new(),
    }
}

fn require_release<'a>(all: &'a [Release], job: &str) -> Result<&'a Release, ErrorPage> {
    find_by_job(all, job).ok_or_else(|| {
        ErrorPage::not_found("This job has no released model: see the list of models.")
    })
}
