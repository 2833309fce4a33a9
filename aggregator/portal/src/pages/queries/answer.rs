//! The `/answers/JOB` page: a query's answer, or its progress until the answer is available.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::response::Response;
use maud::{Markup, html};
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{StoredJob, job_names, queue};
use tributary_control_plane::planning::selection::MIN_AGENCIES;
use tributary_control_plane::query::{
    AnswerContent, ProgressMessages, RECONNECT_GRACE, WaitOutcome,
};
use tributary_control_plane::{studies, unix_now};
use tributary_messages::withheld::Withheld;
use tributary_render::message;
use tributary_store::JobState;

use super::{analysis, preview, question, rendering, study_hint};
use crate::content::answers::{LoadedAnswer, load_answer, query_spec};
use crate::pages::jobs::job::RefreshParams;
use crate::request::page_content::{self, ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// The label of the button that repeats a query.
pub const REPEAT_LABEL: &str = "Run again, at the full privacy cost";

/// Renders the page, which refreshes itself until the query ends.
///
/// # Errors
/// If the job is unknown or not a query, if its evidence fails verification, or on a store error.
pub async fn page(
    visitor: Visitor,
    Path(id): Path<String>,
    Query(params): Query<RefreshParams>,
) -> Result<PageContent, ErrorPage> {
    let job = job_names::find_by_id(&visitor.view(), &id).await?;
    studies::check_results(&visitor.view(), &job).await?;
    let (spec, status) = (query_spec(&job)?, queue::status_of(&visitor.view(), &job).await?);
    let age = u64::try_from(unix_now().saturating_sub(job.submitted_at)).unwrap_or(0);
    let elapsed = Duration::from_secs(age);
    let ended = WaitOutcome::from_status(&status, elapsed >= RECONNECT_GRACE);
    let (main, button) = match &ended {
        Ok(Some(WaitOutcome::Done)) => {
            let entries = catalogue::all(&visitor.view()).await?;
            (render_answer(&visitor, job.clone(), &entries).await?, Some(REPEAT_LABEL))
        }
        Ok(Some(ended @ WaitOutcome::Refused(_))) => {
            let has_others = spec.agencies.len() > MIN_AGENCIES;
            (no_answer_section(ended), has_others.then_some("Run at the other agencies"))
        }
        Ok(Some(ended)) => (no_answer_section(ended), Some("Run again at the connected agencies")),
        Ok(None) => {
            let study_suggestion = study_hint::while_waiting(&visitor, spec, &status).await?;
            (html! { (waiting(&status, elapsed)) (study_suggestion) }, None)
        }
        Err(error) => {
            (html! { p.problem { (message(&error.to_string())) "." } }, Some("Run again"))
        }
    };
    let main = html! {
        (main)
        @if let Some(label) = button { (repeat_button(&visitor, &id, label)) }
        (question::section(&visitor, spec, &status))
        p { a href={ "/jobs/" (id) } { "View job" } ": " (id) }
    };
    let is_open = matches!(status.state, JobState::Waiting | JobState::Training);
    let reload = (is_open && !params.is_refresh_disabled()).then(|| refresh_seconds(age));
    Ok(PageContent { reload, ..PageContent::new("Query and answer", main) })
}

/// Serves a download: the answer as a data file, or one of its charts as an image.
///
/// # Errors
/// As [`page`], and if there is no answer yet.
pub async fn file(
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, ErrorPage> {
    let not_found =
        || ErrorPage::not_found("The query's page links to its answer once that is available.");
    let job = job_names::find_by_id(&visitor.view(), &id).await?;
    query_spec(&job)?;
    let wanted = rendering::AnswerFile::from_name(&name);
    if job.state != JobState::Done || (wanted.is_none() && !analysis::is_file(&name)) {
        return Err(not_found());
    }
    let entries = catalogue::all(&visitor.view()).await?;
    let loaded = load_answer(&visitor, job, &entries).await?;
    if let Some(withheld) = &loaded.withheld {
        return Err(ErrorPage::with_content(
            StatusCode::CONFLICT,
            "There is no answer",
            explain(withheld),
        ));
    }
    let file = match &loaded.verified.content {
        AnswerContent::Table(answer) => {
            wanted.and_then(|wanted| wanted.render_content(&loaded, answer))
        }
        AnswerContent::Analysis(outcome) => analysis::file(&loaded, outcome, &name),
    };
    let (media_type, text) = file.ok_or_else(not_found)?;
    Ok(page_content::download(media_type, &format!("{id}-{name}"), Body::from(text)))
}

/// Renders a finished query's answer, with the contributing agencies and the cost.
///
/// # Errors
/// If the evidence fails verification, or on a store error.
async fn render_answer(
    visitor: &Visitor,
    job: StoredJob,
    entries: &[Entry],
) -> Result<Markup, ErrorPage> {
    let LoadedAnswer { verified, cost, mut warnings, coverage, report, withheld } =
        load_answer(visitor, job, entries).await?;
    let (figures, files) = match (&withheld, &verified.content, &report) {
        (None, AnswerContent::Table(answer), _) => rendering::answer(&verified, answer),
        (None, AnswerContent::Analysis(outcome), Some(report)) => {
            analysis::result(&verified.job, report, outcome)
        }
        _ => {
            warnings.clear();
            (withheld.as_ref().map(explain).unwrap_or_default(), Markup::default())
        }
    };
    let cost = cost.map(|cost| format!(" {}", preview::describe_cost(&cost))).unwrap_or_default();
    let (agencies, attempts) = (verified.describe_agencies(None), verified.failed_attempts() + 1);
    Ok(html! {
        section {
            h2 { "The answer" }
            @for warning in &warnings { p.problem { (message(warning.trim_end_matches('.'))) "." } }
            (figures)
            p { (agencies) ", on " (verified.day()) "." (verified.describe_person_limit()) (cost) }
            p { (message(&coverage.describe())) }
            @if attempts > 1 { p.note { "The query took " (attempts) " attempts, each with at most the stated privacy cost." } }
            (files)
        }
    })
}

/// Renders the reasons for which a result is withheld.
fn explain(withheld: &Withheld) -> Markup {
    html! { @for line in withheld.lines() { p.problem { (message(&line)) } } }
}

/// Renders the button that repeats a query, if the visitor may submit one.
pub fn repeat_button(visitor: &Visitor, id: &str, label: &str) -> Markup {
    html! {
        @if visitor.may_open("/answers/{job}/again") {
            form action={ "/answers/" (id) "/again" } { button type="submit" { (label) } }
        }
    }
}

/// Renders the agencies that prevented an answer, with the reason.
fn no_answer_section(ended: &WaitOutcome) -> Markup {
    let (agencies, why) = ended.blocking_agencies().unwrap_or_default();
    html! {
        section {
            h2 { "No answer" }
            p.problem { (message(&format!("{}: {why}.", agencies.join(", ")))) }
        }
    }
}

fn waiting(status: &JobStatus, elapsed: Duration) -> Markup {
    let lines = ProgressMessages::default().new_lines(status, elapsed);
    html! {
        section {
            h2 { "No answer yet" }
            @if lines.is_empty() {
                p { "The agencies are computing. This usually takes a second or two." }
            } @else {
                ul { @for line in &lines { li { (message(line)) } } }
            }
        }
    }
}

/// Returns the refresh interval in seconds. It grows with the query's age, because an answer takes seconds and an
/// approval days.
fn refresh_seconds(age: u64) -> u32 {
    u32::try_from(age / 10).unwrap_or(u32::MAX).clamp(1, 30)
}
