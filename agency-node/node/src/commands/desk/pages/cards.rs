//! `/cards`: which datasets others can find in the catalogue.

use std::collections::BTreeMap;

use axum::Extension;
use maud::html;
use tributary_catalogue::DatasetCard;
use tributary_render::{Table, Text};

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::state::storage::DatasetRow;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let datasets = storage.datasets().await.map_err(failure_page)?;
        let cards = storage.cards().await.map_err(failure_page)?;
        let table = Table::new_text("Dataset cards", ["dataset", "title", "card"]);
        let table = table.rows(datasets.iter().map(|dataset| row(dataset, &cards)));
        let main = html! {
            p { "A card tells others what a dataset is and what it may be used for. You write the card, and the node \
                signs it." }
            @if datasets.is_empty() {
                p { "No dataset is registered." }
            } @else {
                (table)
            }
        };
        Ok(PageContent::new("Cards", main))
    })
}

fn row(dataset: &DatasetRow, cards: &BTreeMap<String, String>) -> [Text; 3] {
    let card = cards.get(&dataset.name).map(|text| DatasetCard::from_canonical(text));
    let (title, version) = match card {
        None => (String::new(), "none".to_owned()),
        Some(Ok(card)) => {
            let version = format!("version {}, dated {}", card.facts.version, card.facts.date);
            (card.title, version)
        }
        Some(Err(_)) => (String::new(), "cannot be read: publish it again".to_owned()),
    };
    let address = format!("/cards/{}", dataset.name);
    [Text::link(&dataset.name, address), Text::from(title), Text::from(version)]
}
