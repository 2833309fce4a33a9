//! `/answers/JOB`: the answer to a question as soon as it is there, and what it waits for until then.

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

/// What the button says that leads to asking once more.
pub const AGAIN: &str = "Ask again, at the full cost";

/// The page; it is read again by itself until there is an answer, or nobody will give one.
///
/// # Errors
/// For a job that there is not, or that trains a model; for an answer that does not hold, or from the store.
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
    Ok(PageContent { reload, ..PageContent::new("Question and answer", main) })
}

/// The answer for programs, or a figure of it as a picture.
///
/// # Errors
/// As [`page`], and where there is no answer yet.
pub async fn file(
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let none =
        || Problem::unknown("The question's page has links to its answer once that is there.");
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

/// The answer of a question that is done, with whom it is from and what it has cost.
///
/// # Errors
/// If the answer does not hold, or from the store.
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

/// A button that leads to asking once more, for those who may ask.
pub fn again(visitor: &Visitor, id: &str, words: &str) -> Markup {
    html! {
        @if visitor.admits("/answers/{job}/again") {
            form action={ "/answers/" (id) "/again" } { button type="submit" { (words) } }
        }
    }
}

/// Who gives no answer.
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
                p { "The agencies count. Mostly this takes a second or two." }
            } @else {
                ul { @for line in &lines { li { (line) } } }
            }
        }
    }
}

/// Seconds until it is looked again: an answer takes a second or two, a person days.
fn pause(age: u64) -> u32 {
    u32::try_from(age / 10).unwrap_or(u32::MAX).clamp(1, 30)
}
