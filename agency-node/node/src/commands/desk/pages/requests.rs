//! The `/requests` page, which lists the jobs and studies that await a data steward's approval or have been decided.

use axum::Extension;
use axum::extract::Query;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_render::{Column, message, table};

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::requests::{RequestStatus, list_requests};
use crate::commands::support::context::CommandContext;

/// The filter of the request list.
#[derive(Debug, Default, Deserialize)]
pub struct RequestFilter {
    /// `yes` to include requests that have ended.
    #[serde(default)]
    all: String,
}

/// Renders the page.
pub async fn page(
    Extension(desk_request): RequestContext,
    Query(filter): Query<RequestFilter>,
) -> PageResult {
    run_blocking(async {
        let main = match CommandContext::load_quietly(&desk_request.desk.dir).await {
            Ok(context) => list(&context, filter.all == "yes").await.map_err(failure_page)?,
            // Without a policy nothing runs, and there is nothing to decide.
            Err(problem) => {
                html! { p.problem { "No job can run here: " (message(&format!("{problem:#}"))) } }
            }
        };
        Ok(PageContent::new("Requests", main))
    })
}

async fn list(context: &CommandContext, all: bool) -> anyhow::Result<Markup> {
    let mut requests = list_requests(context, all).await?;
    // Move the requests that need a decision to the top of the list.
    requests.sort_by_key(|request| request.state != "waits");
    let columns = ["request", "dataset", "status", "since", "reason"].map(Column::Text);
    let rows: Vec<Vec<Markup>> = requests.iter().map(row).collect();
    Ok(html! {
        @if rows.is_empty() {
            p { "There are no requests." }
        } @else {
            (table("Jobs and studies", &columns, &rows))
        }
        @if !all { p { a href="/requests?all=yes" { "Include requests that have ended" } } }
    })
}

fn row(state: &RequestStatus) -> Vec<Markup> {
    let RequestStatus { kind, hash, first_seen, .. } = state;
    let kind = if *kind == "job" { String::new() } else { format!("{kind}: ") };
    vec![
        html! {
            a href={ "/requests/" (hash) } { (kind) (state.label()) }
            @if let Some(query_description) = &state.asks { p.note { (query_description) } }
        },
        html! { (state.dataset) },
        html! { (state.state) },
        html! { (first_seen) },
        message(&state.why),
    ]
}
