//! The `/studies` page: all studies, with a summary of the agencies' decisions.

pub mod close;
pub mod request;
pub mod study;

use maud::html;
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_render::{Table, Text};

use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// Renders the list, with the visitor's own studies first.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    let all = studies::all(&visitor.view()).await?.into_iter();
    let (own, others): (Vec<_>, Vec<_>) = all.partition(|study| visitor.owns(&study.submitter));
    let main = html! {
        @if visitor.may_open("/studies/new") {
            form action="/studies/new" { button type="submit" { "Request access to a dataset" } }
            section {
                h2 { "Yours" }
                @if own.is_empty() { p { "You have not requested a study yet." } } @else { (list("Your studies", &own)) }
            }
        }
        section {
            h2 { "Other users' studies" }
            @if others.is_empty() { p { "There are none that you may see." } } @else { (list("Studies of other users", &others)) }
        }
    };
    Ok(PageContent::new("Studies", main))
}

fn list(caption: &str, studies: &[StudyStatus]) -> Table {
    let row = |status: &StudyStatus| {
        let address = format!("/studies/{}", status.hash);
        [
            Text::link(&status.study.title, address),
            Text::from(&status.study.dataset),
            Text::from(status.summary()),
            Text::from(&status.submitter),
        ]
    };
    let headings = ["study", "dataset", "status", "requested by"];
    Table::new_text(caption, headings).rows(studies.iter().map(row))
}
