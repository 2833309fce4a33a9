//! The `/jobs` page: all jobs, newest first, with a search form.

pub mod cancel;
pub mod hold;
pub mod job;
pub mod model;
pub(crate) mod progress;
mod result;
mod waiting;

use std::collections::BTreeSet;

use axum::extract::Query;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::job_list::{self, JobFilter, JobMatches};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_model_files::release_list::Release;
use tributary_model_files::release_list::page::badges;
use tributary_render::forms::Field;
use tributary_render::{Column, message, nowrap, table};
use tributary_store::JobState;
use tributary_value::number::format_thousands;

use crate::pages::models;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// Jobs on one page.
const PAGE_SIZE: usize = 100;

/// The filter and pagination parameters.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ListParams {
    /// The search terms.
    words: String,
    dataset: String,
    state: String,
    /// The user name of the submitter.
    by: String,
    /// `yes` to include retired jobs: finished jobs that were hidden from lists by `job retire` or by archiving.
    all: String,
    /// The number of matching jobs to skip, counted from the newest.
    after: String,
}

/// Renders the job list.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(
    visitor: Visitor,
    Query(params): Query<ListParams>,
) -> Result<PageContent, ErrorPage> {
    let view = visitor.view();
    let after = params.after.parse().unwrap_or(0);
    let filter = JobFilter {
        words: params.words,
        dataset: params.dataset,
        state: params.state,
        by: params.by,
        retired: params.all == "yes",
    };
    let wanted = filter.clone();
    let loaded = run_throttled(async move {
        let listed = job_list::list_jobs(&view).await?;
        let found = job_list::find(&view, &listed, &wanted, after, PAGE_SIZE).await?;
        let (mut datasets, mut has_retired) = (BTreeSet::new(), false);
        for job in listed {
            has_retired |= job.retired;
            datasets.insert(job.topic.dataset);
        }
        Ok::<_, OperationError>((found, datasets, has_retired && !wanted.retired))
    });
    let (found, datasets, has_retired) = loaded.await??;
    let releases = models::load_states(&visitor).await?;
    let rows: Vec<Vec<Markup>> =
        found.jobs.iter().map(|job| row(job, models::find_by_job(&releases, &job.id))).collect();
    let columns = [
        Column::Text("job"),
        Column::Name("dataset"),
        Column::Text("status"),
        Column::Name("submitted by"),
        Column::Name("submitted at"),
    ];
    let may_query = visitor.may_open("/ask");
    let main = html! {
        @if found.total > 0 || !filter.is_empty() { (form(&filter, &datasets)) }
        @if rows.is_empty() {
            (empty_list(&found, may_query))
        } @else {
            (table("Jobs, newest first", &columns, &rows))
            (pagination(&filter, &found, after))
        }
        @if has_retired { p { a href="/jobs?all=yes" { "Include retired jobs" } } }
    };
    Ok(PageContent::new("Jobs", main))
}

fn row(job: &JobStatus, release: Option<&Release>) -> Vec<Markup> {
    let name = if job.purpose.is_empty() { &job.name } else { &job.purpose };
    // The reason for a job's state is not shown if the job succeeded.
    let why = if job.state == JobState::Done { "" } else { job.reason.as_str() };
    // The first 16 characters of an RFC 3339 timestamp are `YYYY-MM-DDTHH:MM`.
    let minute = job.submitted_at.get(..16).unwrap_or_default().replace('T', " ");
    vec![
        html! { div { a href={ "/jobs/" (job.id) } { (name) } div.note { (nowrap(&job.id)) } } },
        nowrap(&job.dataset),
        html! {
            div {
                (progress::compact_status(job))
                @if let Some(release) = release { " " (badges(release)) div.note { (nowrap(&release.address())) } }
                @if !why.is_empty() { div.note { (message(why)) } }
            }
        },
        nowrap(&job.submitter),
        nowrap(&minute),
    ]
}

/// Renders the search form.
fn form(filter: &JobFilter, datasets: &BTreeSet<String>) -> Markup {
    let words = Field {
        name: "words",
        label: "Search for",
        hint: "Matches all words in names, datasets and queries.",
        value: &filter.words,
    };
    let dataset = Field { name: "dataset", label: "Dataset", value: &filter.dataset, ..words };
    let state = Field { name: "state", label: "State", value: &filter.state, ..words };
    let by = Field {
        name: "by",
        label: "Submitted by",
        hint: "A user name, such as ada.",
        value: &filter.by,
    };
    let mut dataset_options = vec![("", "all")];
    dataset_options
        .extend(datasets.iter().filter(|name| !name.is_empty()).map(|name| (&**name, &**name)));
    let states = [
        ("", "all"),
        ("open", "waiting or running"),
        ("waiting", "waiting"),
        ("running", "running"),
        ("done", "done"),
        ("failed", "failed"),
    ];
    html! {
        form.filter role="search" action="/jobs" {
            (words.text_input())
            (Field { hint: "", ..dataset }.select(&dataset_options))
            (Field { hint: "", ..state }.select(&states))
            (by.text_input())
            @if filter.retired { input type="hidden" name="all" value="yes"; }
            button type="submit" { "Search" }
        }
    }
}

fn empty_list(found: &JobMatches, may_query: bool) -> Markup {
    html! {
        @if found.total > 0 {
            p { "None of " (format_thousands(found.total as u64)) " jobs matches. Try fewer words, or " a href="/jobs" { "show all jobs" } "." }
        } @else {
            p {
                "There are no jobs yet. "
                @if may_query { a href="/ask" { "Run a query" } " or " a href="/train" { "train a model" } "." }
                @else { "Researchers run queries and train models here." }
            }
        }
    }
}

/// Renders the pagination controls.
fn pagination(filter: &JobFilter, found: &JobMatches, after: usize) -> Markup {
    let last = after + found.jobs.len();
    let page_button = |words: &str, after: usize| {
        let after = after.to_string();
        let fields = [
            ("words", filter.words.as_str()),
            ("dataset", &filter.dataset),
            ("state", &filter.state),
            ("by", &filter.by),
            ("all", if filter.retired { "yes" } else { "" }),
            ("after", &after),
        ];
        html! {
            form action="/jobs" {
                @for (name, value) in fields {
                    @if !value.is_empty() { input type="hidden" name=(name) value=(value); }
                }
                button type="submit" { (words) }
            }
        }
    };
    html! {
        @if found.matching > found.jobs.len() {
            p { "Jobs " (after + 1) " to " (last) " of " (found.matching) "." }
        }
        @if last < found.matching { (page_button("Earlier jobs", last)) }
        @if after > 0 { (page_button("Later jobs", after.saturating_sub(PAGE_SIZE))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_says_what_to_do_next() {
        let none = |total| JobMatches { jobs: Vec::new(), matching: 0, total };
        for (page, part) in [
            (empty_list(&none(0), true), "href=\"/ask\""),
            (empty_list(&none(0), false), "Researchers run queries"),
            (empty_list(&none(4000), true), "None of 4,000 jobs matches"),
        ] {
            let page = page.into_string();
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
