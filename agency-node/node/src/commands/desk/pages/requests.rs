//! The `/requests` page, which lists the jobs and studies that await a data steward's approval or have been decided.

use axum::Extension;
use axum::extract::Query;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_render::{Column, Tone, badge, message, nowrap, table};

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::requests::{RequestStatus, list_requests};
use crate::commands::support::context::CommandContext;
use crate::consent::SHOW_HINT;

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
    let columns =
        ["request", "dataset", "requested by", "status", "received", "reason"].map(Column::Text);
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
        html! { (state.requester.as_deref().unwrap_or_default()) },
        state_badge(state),
        format_minute(first_seen),
        explain_state(state),
    ]
}

/// Renders a request's state.
pub(super) fn state_badge(status: &RequestStatus) -> Markup {
    let tone = match status.state {
        "waits" => Tone::Waiting,
        "approved" => Tone::Success,
        "over" => Tone::Plain,
        _ => Tone::Failure,
    };
    badge(tone, status.describe_state())
}

/// Renders the reason for a request's state, without the command that shows the request in a terminal.
pub(super) fn explain_state(status: &RequestStatus) -> Markup {
    let mut pieces = status.why.split(SHOW_HINT);
    let first = pieces.next().unwrap_or_default();
    let rest = pieces.map(|piece| piece.split_once('`').map_or(piece, |(_, after)| after));
    message(&std::iter::once(first).chain(rest).collect::<String>())
}

/// Renders an RFC 3339 time to the minute, on one line.
pub(super) fn format_minute(time: &str) -> Markup {
    nowrap(&time.get(.."YYYY-MM-DDThh:mm".len()).unwrap_or(time).replace('T', " "))
}
