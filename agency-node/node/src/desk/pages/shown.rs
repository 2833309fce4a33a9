//! The card of a dataset as others see it in the catalogue.

use maud::{Markup, html};
use tributary_job::catalogue::{ColumnCard, DatasetCard};
use tributary_render::{Table, facts};
use tributary_value::number::thousands;

/// Renders a card with its title.
pub fn shown(card: &DatasetCard) -> Markup {
    let own = &card.facts;
    let mut said = card.in_words();
    said.insert(0, ("title", card.title.clone()));
    said.push(("records", format!("{} declared", thousands(own.records))));
    said.push(("card", format!("version {} of {}", own.version, own.date)));
    let row = |(name, column): (&String, &ColumnCard)| {
        [name.clone(), column.range(), column.about.clone()]
    };
    let table = Table::of_words("Columns of the dataset", ["column", "range", "about"]);
    let table = table.rows(card.columns.iter().map(row));
    html! {
        (facts(&said))
        @if !table.rows.is_empty() { h3 { "Columns" } (table) }
    }
}
