//! The `/answers/JOB` page: a query's answer, or its progress until the answer is available.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{StoredJob, arrange, job_names};
use tributary_control_plane::query::{AnswerContent, Ended, PATIENCE, Words};
use tributary_control_plane::unix_now;
use tributary_store::JobState;

use super::{analysis, drawn, offer};
use crate::content::answers::{Given, give, question};
use crate::pages::jobs::job::Choice;
use crate::request::page_content::{self, PageContent, Problem};
use crate::request::visitor::Visitor;

/// The label of the button that repeats a query.
pub const AGAIN: &str = "Ask again, at the full cost";

/// Renders the page, which refreshes itself until the query ends.
///
/// # Errors
/// If the job is unknown or not a query, if its evidence fails verification, or from the store.
pub async fn page(
    visitor: Visitor,
    Path(id): Path<String>,
    Query(choice): Query<Choice>,
) -> Result<PageContent, Problem> {
    let job = job_names::job(&visitor.view(), &id).await?;
    let (spec, status) = (question(&job)?, arrange::status_of(&visitor.view(), &job).await?);
    let age = u64::try_from(unix_now().saturating_sub(job.submitted_at)).unwrap_or(0);
    let since = Duration::from_secs(age);
    let ended = Ended::of(&status, since >= PATIENCE);
    let (main, button) = match &ended {
        Ok(Some(Ended::Done)) => {
            let entries = catalogue::all(&visitor.view()).await?;
            (shown(&visitor, job.clone(), &entries).await?, Some(AGAIN))
        }
        Ok(Some(ended)) => (without(ended), Some("Ask the others")),
        Ok(None) => {
            let offer = offer::while_waiting(&visitor, spec, &status).await?;
            (html! { (waiting(&status, since)) (offer) }, None)
        }
        Err(error) => (html! { p.problem { (error.to_string()) "." } }, Some("Ask again")),
    };
    let main = html! {
        (main)
        @if let Some(words) = button { (again(&visitor, &id, words)) }
        section {
            h2 { "What was asked" }
            @for line in spec.describe_question() { p { (line) } }
        }
        p { a href={ "/jobs/" (id) } { "Its job" } ": " (id) }
    };
    let goes_on = matches!(status.state, JobState::Waiting | JobState::Training);
    let reload = (goes_on && !choice.stays()).then(|| pause(age));
    Ok(PageContent { reload, ..PageContent::new("Query and answer", main) })
}

/// Downloads the answer as data, or one of its charts as an image.
///
/// # Errors
/// As [`page`], and where there is no answer yet.
pub async fn file(
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let none =
        || Problem::unknown("The query's page links to its answer once that is available.");
    let job = job_names::job(&visitor.view(), &id).await?;
    question(&job)?;
    let wanted = drawn::File::named(&name);
    if job.state != JobState::Done || (wanted.is_none() && !analysis::is_file(&name)) {
        return Err(none());
    }
    let entries = catalogue::all(&visitor.view()).await?;
    let given = give(&visitor, job, &entries).await?;
    let file = match &given.answered.content {
        AnswerContent::Table(answer) => wanted.and_then(|wanted| wanted.of(&given, answer)),
        AnswerContent::Analysis(outcome) => analysis::file(&given, outcome, &name),
    };
    let (kind, text) = file.ok_or_else(none)?;
    Ok(page_content::download(kind, &format!("{id}-{name}"), Body::from(text)))
}

/// Renders a finished query's answer, with the contributing agencies and the cost.
///
/// # Errors
/// If the evidence fails verification, or from the store.
pub async fn shown(
    visitor: &Visitor,
    job: StoredJob,
    entries: &[Entry],
) -> Result<Markup, Problem> {
    let Given { answered, cost, warnings } = give(visitor, job, entries).await?;
    let (figures, files) = match &answered.content {
        AnswerContent::Table(answer) => drawn::answer(&answered, answer),
        AnswerContent::Analysis(outcome) => analysis::result(&answered.job, outcome),
    };
    let cost = cost.map(|cost| format!(" Cost to each agency: {cost}.")).unwrap_or_default();
    let (agencies, attempts) = (answered.agencies(None), answered.failed_attempts() + 1);
    Ok(html! {
        section {
            h2 { "The answer" }
            @for warning in &warnings { p.problem { (warning) "." } }
            (figures)
            p { (agencies) ", on " (answered.day()) "." (answered.rows_of_persons()) (cost) }
            @if attempts > 1 { p.note { "It took " (attempts) " attempts, each at this cost at most." } }
            (files)
        }
    })
}

/// Renders the button that repeats a query, if the visitor may submit one.
pub fn again(visitor: &Visitor, id: &str, words: &str) -> Markup {
    html! {
        @if visitor.admits("/answers/{job}/again") {
            form action={ "/answers/" (id) "/again" } { button type="submit" { (words) } }
        }
    }
}

/// Renders the agencies that prevented an answer, with the reason.
fn without(ended: &Ended) -> Markup {
    let (agencies, why) = ended.without().unwrap_or_default();
    html! {
        section {
            h2 { "No answer" }
            p.problem { (agencies.join(", ")) ": " (why) "." }
        }
    }
}

fn waiting(status: &JobStatus, since: Duration) -> Markup {
    let lines = Words::default().new_lines(status, since);
    html! {
        section {
            h2 { "No answer yet" }
            @if lines.is_empty() {
                p { "The agencies are computing. This usually takes a second or two." }
            } @else {
                ul { @for line in &lines { li { (line) } } }
            }
        }
    }
}

/// Returns the refresh interval in seconds. It grows with the query's age, because an answer takes seconds and an
/// approval days.
fn pause(age: u64) -> u32 {
    u32::try_from(age / 10).unwrap_or(u32::MAX).clamp(1, 30)
}
