//! The home page: items that need attention, waiting and running jobs, and recent changes. Anonymous visitors get
//! sign-in instructions.

use std::collections::BTreeSet;

use maud::{Markup, html};
use tributary_control_plane::jobs::job_list::JobMatches;
use tributary_control_plane::unix_now;
use tributary_render::{Tile, tiles};
use tributary_store::JobState;
use tributary_value::number::format_thousands;

use super::home_items::{self, Item, RECENT_DAYS};
use crate::content::overview::Overview;
use crate::pages::jobs::progress;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::{Visitor, how_to_sign_in};

/// Maximum number of entries per list.
const MAX_ITEMS: usize = 8;

/// Renders the home page.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    if visitor.member().is_none() {
        let main = html! { (site_sections(&visitor)) (how_to_sign_in()) };
        return Ok(PageContent::new("What you can do here", main));
    }
    let viewer = visitor.clone();
    let overview = run_throttled(async move { Overview::load(&viewer).await }).await??;
    let now = unix_now();
    let attention = home_items::attention(&overview, now, |submitter| visitor.owns(submitter));
    let (undecided, recent_changes) =
        (home_items::pending_studies(&overview), home_items::recent_changes(&overview, now));
    let Overview { running, waiting, finished, other_open_jobs: others, .. } = &overview;
    let finished: Vec<Item> =
        finished.iter().map(|(job, product)| Item::job(job, Some(product))).collect();
    let owner_suffix = if overview.owner.is_some() { " of yours" } else { "" };
    let main = html! {
        (summary_tiles(&overview, undecided.len()))
        @if !attention.is_empty() {
            section.attention { h2 { "What needs attention" } (list(&attention, attention.len(), "")) }
        }
        section {
            h2 { "Running and waiting" }
            @if running.matching + waiting.matching + undecided.len() == 0 { p { "No jobs or studies" (owner_suffix) "." } }
            @for (found, state) in [(running, "running"), (waiting, "waiting")] {
                (jobs(found, &job_list_url(&overview, state)))
            }
            (list(&undecided, MAX_ITEMS, "/studies"))
            (list(&home_items::pending_projects(&overview), MAX_ITEMS, "/projects"))
            @if *others > 0 { p.note { a href="/jobs?state=open" { "Other users' running or waiting jobs: " (others) } } }
        }
        @if !finished.is_empty() { section { h2 { @if overview.owner.is_some() { "Your latest results" } @else { "Latest results" } } (list(&finished, MAX_ITEMS, "")) } }
        @if !recent_changes.is_empty() { section { h2 { "New in the last " (RECENT_DAYS) " days" } (list(&recent_changes, MAX_ITEMS, "")) } }
        (site_sections(&visitor))
    };
    Ok(PageContent::new("Overview", main))
}

/// Returns the URL of the untruncated list of jobs in this state. For a researcher, it lists only their own jobs.
fn job_list_url(overview: &Overview, state: &str) -> String {
    let by = overview.owner.as_ref().map(|member| format!("&by={member}"));
    format!("/jobs?state={state}{}", by.unwrap_or_default())
}

fn summary_tiles(overview: &Overview, undecided: usize) -> Markup {
    let owner_suffix = if overview.owner.is_some() { " of yours" } else { "" };
    let tile = |count: usize, noun: &str, suffix: &str, address: String| {
        let noun = match (count, noun.strip_suffix('y')) {
            (1, _) => noun.to_owned(),
            (_, Some(stem)) => format!("{stem}ies"),
            (_, None) => format!("{noun}s"),
        };
        Tile { number: format_thousands(count), words: format!("{noun}{suffix}"), address }
    };
    let datasets: BTreeSet<&str> =
        overview.datasets.iter().map(|entry| entry.report.dataset.as_str()).collect();
    let mut all = vec![
        tile(
            overview.running.matching,
            "job",
            &format!("{owner_suffix} running"),
            job_list_url(overview, "running"),
        ),
        tile(
            overview.waiting.matching,
            "job",
            &format!("{owner_suffix} waiting"),
            job_list_url(overview, "waiting"),
        ),
        tile(undecided, "study", &format!("{owner_suffix} waiting"), "/studies".to_owned()),
        tile(datasets.len(), "dataset", " available", "/catalogue".to_owned()),
    ];
    all.extend(overview.agencies.as_ref().map(|agencies| {
        let connected = agencies.iter().filter(|(_, is_connected)| *is_connected).count();
        let number = format!("{connected} of {}", agencies.len());
        Tile { number, ..tile(agencies.len(), "agency", " connected", String::new()) }
    }));
    tiles(&all)
}

fn jobs(found: &JobMatches, full_list_url: &str) -> Markup {
    html! {
        @if !found.jobs.is_empty() {
            ul.items {
                @for job in &found.jobs {
                    li {
                        (Item::job(job, None))
                        @if job.state == JobState::Training && job.round > 0 { (progress::compact_status(job)) }
                    }
                }
                (more_link(found.matching.saturating_sub(found.jobs.len()), full_list_url))
            }
        }
    }
}

/// Renders the first `limit` items. `full_list_url` is the URL of the full list, and may be empty.
fn list(items: &[Item], limit: usize, full_list_url: &str) -> Markup {
    html! {
        @if !items.is_empty() {
            ul.items {
                @for item in items.iter().take(limit) { li { (item) } }
                (more_link(items.len().saturating_sub(limit), full_list_url))
            }
        }
    }
}

fn more_link(count: usize, address: &str) -> Markup {
    let words = format!("and {} more", format_thousands(count));
    html! {
        @if count > 0 { li { @if address.is_empty() { (words) } @else { a href=(address) { (words) } } } }
    }
}

/// Renders links to the site sections that the visitor may open.
fn site_sections(visitor: &Visitor) -> Markup {
    let parts: Vec<_> = visitor.sections().collect();
    html! {
        @if !parts.is_empty() {
            section {
                h2 { @if visitor.member().is_some() { "What you can do here" } @else { "Public pages" } }
                dl { @for (path, part) in parts { dt { a href=(path) { (part.title) } } dd { (part.about) } } }
            }
        }
    }
}
