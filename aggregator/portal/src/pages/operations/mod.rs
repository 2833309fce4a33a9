//! `/operations`: the operator's page, with health, certificates, versions, agencies, people and projects.
//!
//! The page is read-only. It names the commands with which an operator makes changes.

mod health;
mod members;

use axum::extract::Query;
use maud::html;
use serde::Deserialize;
use tributary_control_plane::unix_now;
use tributary_render::forms::{self, Field};
use tributary_render::{Tile, tiles};
use tributary_value::number::format_thousands;

use crate::content::operations::{Access, Operations};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// The address of the page.
pub const PATH: &str = "/operations";

/// The filter for the tables.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Search {
    /// A part of the name of an agency, a person or a project.
    name: String,
}

/// Renders the operations page.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(
    visitor: Visitor,
    Query(search): Query<Search>,
) -> Result<PageContent, ErrorPage> {
    let now = unix_now();
    let read = async move { Operations::read(&visitor.portal, &visitor.view(), now).await };
    let state = run_throttled(read).await??;
    let field = Field {
        name: "name",
        label: "Find an agency, a person or a project",
        hint: "",
        value: &search.name,
    };
    let wanted = search.name.trim().to_lowercase();
    let main = html! {
        (tiles(&totals(&state)))
        (health::problems(&state, now))
        (health::certificates(&state, now))
        (health::versions(&state))
        (forms::search(&format!("{PATH}#agencies"), &field.text_input(), "Search"))
        (members::agencies(&state.agencies, &wanted))
        (members::people(&state.people, &wanted))
        (members::projects(&state.projects, &wanted))
    };
    Ok(PageContent::new("Operations", main))
}

fn totals(state: &Operations) -> Vec<Tile> {
    let enrolled = || state.agencies.iter().filter(|agency| !agency.report.revoked);
    let connected = enrolled().filter(|agency| agency.session.is_some()).count();
    let people = state.people.iter().filter(|person| person.access == Access::Enrolled).count();
    let projects = state.projects.iter().filter(|project| !project.is_over).count();
    [
        (format!("{connected} of {}", enrolled().count()), "agencies connected", "#agencies"),
        (format_thousands(people), "roles held by people", "#people"),
        (format_thousands(projects), "open projects", "#projects"),
        (format_thousands(state.open_jobs.len()), "jobs running or waiting", "/jobs?state=open"),
    ]
    .map(|(number, words, address)| Tile { number, words: words.into(), address: address.into() })
    .into()
}
