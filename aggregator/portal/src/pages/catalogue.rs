//! The `/catalogue` page and `/data.json` export, which list the datasets that agencies offer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::catalogue::{self, Entry, dcat, search};
use tributary_control_plane::query::{self, format_agency_count};
use tributary_control_plane::studies::catalogue_text as text;
use tributary_control_plane::text::join_truncated;
use tributary_render::forms::{self, Field};
use tributary_render::{Column, Tone, badge, facts, table};
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;
use tributary_wire::limits::MAX_TEXT_CHARS;

use crate::pages::queries::ask;
use crate::request::page_content::{self, ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// Maximum number of columns listed for a dataset.
const MAX_LISTED_COLUMNS: usize = 16;

/// The HTML table of a dataset's agencies is initially collapsed if it has more rows than this.
const MAX_EXPANDED_AGENCIES: usize = 8;

/// The search parameters.
#[derive(Debug, Default, Deserialize)]
pub struct Search {
    #[serde(default)]
    words: String,
}

/// Renders the datasets that match all search words, best match first, or all datasets for an empty search.
///
/// # Errors
/// Fails if there are too many search words, or the store fails.
pub async fn page(
    visitor: Visitor,
    Query(search): Query<Search>,
) -> Result<PageContent, ErrorPage> {
    let words = search.words.trim();
    let found =
        catalogue::find(&visitor.view(), &CatalogueSearch::Words(Text::clipped(words))).await?;
    let field = Field {
        name: "words",
        label: "Search for",
        hint: "Matches all words in names, titles, keywords, columns and descriptions.",
        value: words,
    };
    let main = html! {
        (forms::search("/catalogue", &field.text_input(), "Search"))
        @if words.chars().count() > MAX_TEXT_CHARS {
            p.problem { "Only the first " (MAX_TEXT_CHARS) " characters were used in the search." }
        }
        @if found.is_empty() {
            p { (tributary_render::message(text::no_results_message(words))) "." }
        }
        @for (name, entries) in text::group_by_key(found.iter().map(|entry| (entry.report.dataset.as_str(), entry))) {
            (dataset(&visitor, name, &entries, words))
        }
        p.note { "For import into other catalogues: " a href="/data.json" { "all datasets in DCAT-US" } "." }
    };
    Ok(PageContent::new("Catalogue", main))
}

/// Exports the whole catalogue in DCAT-US.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn export(visitor: Visitor) -> Result<Response, ErrorPage> {
    let found = catalogue::all(&visitor.view()).await?;
    let service = visitor.portal.service.clone();
    let catalog = run_throttled(async move { dcat::catalog(&found, &service).to_string() }).await?;
    Ok(page_content::file("application/json", catalog))
}

/// Renders one dataset with all agencies that have it, because queries and jobs refer to all of their tables by one
/// name.
fn dataset(visitor: &Visitor, name: &str, entries: &[&Entry], words: &str) -> Markup {
    let cards = || entries.iter().filter_map(|entry| entry.card.as_ref());
    let records =
        entries.iter().map(|entry| entry.report.declared_records).fold(0, u64::saturating_add);
    let titles: BTreeSet<&str> = cards().map(|card| card.title.as_str()).collect();
    // Show a common title only if all agencies use it.
    let title = titles.first().filter(|_| titles.len() == 1 && cards().count() == entries.len());
    let mut columns =
        vec![Column::Name("agency"), Column::Number("declared records"), Column::Text("terms")];
    columns.extend(title.is_none().then_some(Column::Text("title")));
    let row = |entry: &&Entry| {
        let card = entry.card.as_ref();
        vec![
            html! {
                div {
                    a href={ "/catalogue/" (entry.name()) } { (entry.name()) }
                    // Connection status is not public.
                    @if entry.report.away && visitor.member().is_some() { " " (badge(Tone::Waiting, "not connected")) }
                }
            },
            html! { (text::format_thousands(entry.report.declared_records)) },
            html! { (card.map(|card| card.terms.describe()).unwrap_or_default()) },
            // This cell is dropped if the table has no `title` column.
            html! { (card.map_or("The agency has published no card.", |card| card.title.as_str())) },
        ]
    };
    let rows: Vec<Vec<Markup>> = entries.iter().map(row).collect();
    let agencies = table(&format!("Agencies that have {name}"), &columns, &rows);
    let visible_columns =
        cards().flat_map(|card| card.columns.iter().filter(|(_, column)| !column.hidden));
    let visible_columns =
        summarise_columns(visible_columns.map(|(name, _)| name.as_str()), cards().count());
    let found = cards().flat_map(|card| search::matching_columns(card, words));
    let found = summarise_columns(found.map(|(name, _)| name), cards().count());
    let example = cards().find_map(query::example).filter(|_| visitor.may_open("/ask"));
    html! {
        section {
            h2 { (name) }
            p.note {
                (format_agency_count(entries.len())) ", " (text::format_thousands(records)) " declared records"
                @if let Some(title) = title { ": " (title) }
            }
            (facts(&[("columns", visible_columns), ("matching columns", found)]))
            @if entries.len() > MAX_EXPANDED_AGENCIES { details { summary { "All " (entries.len()) " agencies" } (agencies) } } @else { (agencies) }
            p.actions {
                @if let Some(sql) = example { a href=(ask::form_url(&sql)) { "Run a query on " (name) } }
                @if visitor.may_open("/studies/new") {
                    a href={ "/studies/new?dataset=" (name) } { "Request access to " (name) }
                }
            }
        }
    }
}

/// Lists columns, the most common first. `names` repeats a column's name once for each dataset card that has the
/// column. `cards` is the total number of cards.
fn summarise_columns<'a>(names: impl Iterator<Item = &'a str>, cards: usize) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    let mut counts: Vec<(&str, usize)> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let label = |(name, count): &(&str, usize)| {
        if *count == cards {
            (*name).to_owned()
        } else {
            format!("{name} (in {count} of {cards} dataset cards)")
        }
    };
    join_truncated(counts.iter().map(label), MAX_LISTED_COLUMNS).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_summary_counts_the_cards_of_a_column_that_some_cards_lack() {
        assert_eq!(
            summarise_columns(["age", "ward", "ward"].into_iter(), 2),
            "ward, age (in 1 of 2 dataset cards)"
        );
        let many: Vec<String> =
            (0..MAX_LISTED_COLUMNS + 3).map(|number| format!("c{number}")).collect();
        assert!(summarise_columns(many.iter().map(String::as_str), 1).ends_with(" and 3 more"));
    }
}
