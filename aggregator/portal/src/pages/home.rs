//! The home page: items that need attention, open jobs and recent changes. Anonymous visitors get sign-in instructions.

use std::collections::BTreeSet;

use maud::{Markup, html};
use tributary_control_plane::jobs::job_list::Found;
use tributary_control_plane::unix_now;
use tributary_render::{Tile, tiles};
use tributary_store::JobState;
use tributary_value::number::thousands;

use super::news::{self, DAYS, Item};
use crate::content::overview::Overview;
use crate::pages::jobs::progress;
use crate::request::page_content::{PageContent, Problem};
use crate::request::turns::in_turn;
use crate::request::visitor::{Visitor, how_to_sign_in};

/// Maximum number of entries per list.
const SHOWN: usize = 8;

/// Renders the home page.
///
/// # Errors
/// From the store.
pub async fn page(visitor: Visitor) -> Result<PageContent, Problem> {
    if visitor.member().is_none() {
        let main = html! { (parts(&visitor)) (how_to_sign_in()) };
        return Ok(PageContent::new("What you can do here", main));
    }
    let who = visitor.clone();
    let overview = in_turn(async move { Overview::of(&who).await }).await??;
    let now = unix_now();
    let attention = news::attention(&overview, now, |submitter| visitor.owns(submitter));
    let (undecided, new) = (news::undecided(&overview), news::new(&overview, now));
    let Overview { running, waiting, over, others, .. } = &overview;
    let over: Vec<Item> = over.iter().map(|(job, asks)| Item::job(job, asks.as_deref())).collect();
    let whose = if overview.of.is_some() { " of yours" } else { "" };
    let main = html! {
        (numbers(&overview, undecided.len()))
        @if !attention.is_empty() {
            section.attention { h2 { "What needs attention" } (list(&attention, attention.len(), "")) }
        }
        section {
            h2 { "Running and waiting" }
            @if running.fit + waiting.fit + undecided.len() == 0 { p { "No jobs or studies" (whose) "." } }
            @for (found, state) in [(running, "running"), (waiting, "waiting")] {
                (jobs(found, &address(&overview, state)))
            }
            (list(&undecided, SHOWN, "/studies"))
            (list(&news::unjoined(&overview), SHOWN, "/projects"))
            @if *others > 0 { p.note { a href="/jobs?state=open" { "Other users' running or waiting jobs: " (others) } } }
        }
        @if !over.is_empty() { section { h2 { "Latest results" (whose) } (list(&over, SHOWN, "")) } }
        @if !new.is_empty() { section { h2 { "New in the last " (DAYS) " days" } (list(&new, SHOWN, "")) } }
        (parts(&visitor))
    };
    Ok(PageContent::new("Overview", main))
}

/// Returns the URL of the full list of jobs in this state.
fn address(overview: &Overview, state: &str) -> String {
    let by = overview.of.as_ref().map(|member| format!("&by={member}"));
    format!("/jobs?state={state}{}", by.unwrap_or_default())
}

fn numbers(overview: &Overview, undecided: usize) -> Markup {
    let whose = if overview.of.is_some() { " of yours" } else { "" };
    let tile = |count: usize, thing: &str, words: &str, address: String| {
        let thing = match (count, thing.strip_suffix('y')) {
            (1, _) => thing.to_owned(),
            (_, Some(stem)) => format!("{stem}ies"),
            (_, None) => format!("{thing}s"),
        };
        Tile { number: thousands(count), words: format!("{thing}{words}"), address }
    };
    let datasets: BTreeSet<&str> =
        overview.datasets.iter().map(|entry| entry.report.dataset.as_str()).collect();
    let mut all = vec![
        tile(
            overview.running.fit,
            "job",
            &format!("{whose} running"),
            address(overview, "running"),
        ),
        tile(
            overview.waiting.fit,
            "job",
            &format!("{whose} waiting"),
            address(overview, "waiting"),
        ),
        tile(undecided, "study", &format!("{whose} waiting"), "/studies".to_owned()),
        tile(datasets.len(), "dataset", " on offer", "/catalogue".to_owned()),
    ];
    all.extend(overview.agencies.as_ref().map(|agencies| {
        let connected = agencies.iter().filter(|(_, is_connected)| *is_connected).count();
        let number = format!("{connected} of {}", agencies.len());
        Tile { number, ..tile(agencies.len(), "agency", " connected", String::new()) }
    }));
    tiles(&all)
}

fn jobs(found: &Found, all: &str) -> Markup {
    html! {
        @if !found.jobs.is_empty() {
            ul.items {
                @for job in &found.jobs {
                    li {
                        (Item::job(job, None))
                        @if job.state == JobState::Training && job.round > 0 { (progress::in_short(job)) }
                    }
                }
                (more(found.fit.saturating_sub(found.jobs.len()), all))
            }
        }
    }
}

/// Renders the first `limit` items. `all` is the URL of the full list, and may be empty.
fn list(items: &[Item], most: usize, all: &str) -> Markup {
    html! {
        @if !items.is_empty() {
            ul.items {
                @for item in items.iter().take(most) { li { (item) } }
                (more(items.len().saturating_sub(most), all))
            }
        }
    }
}

fn more(count: usize, address: &str) -> Markup {
    let words = format!("and {} more", thousands(count));
    html! {
        @if count > 0 { li { @if address.is_empty() { (words) } @else { a href=(address) { (words) } } } }
    }
}

/// Renders links to the site sections that the visitor may open.
fn parts(visitor: &Visitor) -> Markup {
    let parts: Vec<_> = visitor.sections().collect();
    html! {
        @if !parts.is_empty() {
            section {
                h2 { @if visitor.member().is_some() { "What you can do here" } @else { "Open to everybody" } }
                dl { @for (path, part) in parts { dt { a href=(path) { (part.title) } } dd { (part.about) } } }
            }
        }
    }
}
