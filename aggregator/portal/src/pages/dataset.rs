//! The `/catalogue/AGENCY/DATASET` page: a dataset card as HTML and in machine-readable formats, with the actions
//! available to the visitor.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use tributary_control_plane::catalogue::{self, Entry, croissant, dcat};
use tributary_control_plane::studies::catalogue_text as text;
use tributary_control_plane::view::View;
use tributary_control_plane::{query, studies};
use tributary_wire::control::CatalogueSearch;

use crate::pages::queries::ask;
use crate::pages::training;
use crate::request::page_content::{self, ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// The machine-readable formats, as file name and label.
const FORMATS: [(&str, &str); 3] = [
    ("card.json", "the card with its signature"),
    ("dcat-us.json", "DCAT-US"),
    ("croissant.json", "Croissant"),
];

/// Renders the whole dataset card.
///
/// # Errors
/// If the dataset is not in the catalogue.
pub async fn page(
    visitor: Visitor,
    Path((agency, dataset)): Path<(String, String)>,
) -> Result<PageContent, ErrorPage> {
    let entry = entry(&visitor.view(), &agency, &dataset).await?;
    let (name, access) = (entry.name(), access(&visitor, &entry).await?);
    let main = html! {
        (text::card_section(&entry).for_page())
        (access)
        @if entry.card.is_some() {
            section {
                h2 { "Machine-readable formats" }
                ul {
                    @for (format, label) in FORMATS {
                        li { a href={ "/catalogue/" (name) "/" (format) } { (label) } }
                    }
                }
            }
        }
    };
    let title = entry.card.as_ref().map_or(name, |card| card.title.clone());
    Ok(PageContent::new(title, main))
}

/// Returns the card in a machine-readable format.
///
/// # Errors
/// If the dataset or format is unknown.
pub async fn file(
    visitor: Visitor,
    Path((agency, dataset, format)): Path<(String, String, String)>,
) -> Result<Response, ErrorPage> {
    let entry = entry(&visitor.view(), &agency, &dataset).await?;
    let not_found =
        || ErrorPage::not_found("The dataset's page has links to the available formats.");
    let card = || entry.card.as_ref().ok_or_else(not_found);
    let (content_type, value) = match format.as_str() {
        "card.json" => ("application/json", entry.to_json()),
        "dcat-us.json" => {
            ("application/json", dcat::dataset(&entry, card()?, &visitor.portal.service))
        }
        "croissant.json" => ("application/ld+json", croissant::dataset(&entry, card()?)),
        _ => return Err(not_found()),
    };
    Ok(page_content::file(content_type, value.to_string()))
}

async fn entry(view: &View, agency: &str, dataset: &str) -> Result<Entry, ErrorPage> {
    let not_found = || ErrorPage::not_found("No agency offers this dataset: check the catalogue.");
    let wanted =
        CatalogueSearch::parse_dataset(&format!("{agency}/{dataset}")).map_err(|_| not_found())?;
    let found = catalogue::find(view, &wanted).await?;
    found.into_iter().next().ok_or_else(not_found)
}

/// Renders the visitor's access to a dataset, with links to request access, train or query. Empty for visitors who may
/// not request access.
async fn access(visitor: &Visitor, entry: &Entry) -> Result<Markup, ErrorPage> {
    if !visitor.may_open("/studies/new") {
        return Ok(Markup::default());
    }
    let mut own_studies = studies::all(&visitor.view()).await?;
    own_studies.retain(|study| !study.is_over && visitor.owns(&study.submitter));
    let best_study = text::best_study(entry, &own_studies);
    let example = entry.card.as_ref().and_then(query::example);
    let example = example.filter(|_| visitor.may_open("/ask"));
    Ok(html! {
        section {
            h2 { "Access and actions" }
            p {
                @if let Some((study, decision)) = best_study {
                    "Your " a href={ "/studies/" (study.hash) } { "study " (study.short_hash()) } ": " (decision.describe()) "."
                } @else if text::needs_study(entry) {
                    "You have no study yet. The dataset's terms require one: a data steward approves a study once, \
                     for many jobs."
                } @else {
                    "You have no study, and the dataset's terms do not require one. A study lets a data steward \
                     approve many jobs at once."
                }
            }
            form action="/studies/new" {
                input type="hidden" name="dataset" value=(entry.report.dataset.as_str());
                button type="submit" { "Request access" }
            }
            @if entry.card.is_some() {
                (training::button(visitor, &[("dataset", entry.report.dataset.as_str())], "Train a model"))
            }
            @if let Some(sql) = example {
                p { "An example query:" }
                p { a.text href=(ask::form_url(&sql)) { (sql) } }
            }
        }
    })
}
