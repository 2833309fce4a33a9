//! `/cards`: which datasets others can find in the catalogue.

use std::collections::BTreeMap;

use axum::Extension;
use maud::html;
use tributary_job::catalogue::DatasetCard;
use tributary_render::{Table, Text};

use super::{PageResult, VisitContext, run_blocking};
use crate::desk::PageContent;
use crate::desk::gate::refused;
use crate::state::storage::DatasetRow;

/// Renders the page.
pub async fn page(Extension(visit): VisitContext) -> PageResult {
    run_blocking(async {
        let storage = visit.storage().await?;
        let datasets = storage.datasets().await.map_err(refused)?;
        let cards = storage.cards().await.map_err(refused)?;
        let table = Table::new_text("Cards of datasets", ["dataset", "title", "card"]);
        let table = table.rows(datasets.iter().map(|dataset| row(dataset, &cards)));
        let main = html! {
            p { "A card tells others what a dataset is and what it may be used for. You write it, the node signs it." }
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
            let version = format!("version {} of {}", card.facts.version, card.facts.date);
            (card.title, version)
        }
        Some(Err(_)) => (String::new(), "cannot be read: publish it again".to_owned()),
    };
    let address = format!("/cards/{}", dataset.name);
    [Text::link(&dataset.name, address), Text::from(title), Text::from(version)]
}
