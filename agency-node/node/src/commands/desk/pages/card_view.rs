//! The card of a dataset as others see it in the catalogue.

use maud::{Markup, html};
use tributary_catalogue::{ColumnCard, DatasetCard};
use tributary_render::{Table, facts};
use tributary_value::number::format_thousands;

/// Renders a card with its title.
pub fn render_card(card: &DatasetCard) -> Markup {
    let registration = &card.facts;
    let mut fields = card.display_fields();
    fields.insert(0, ("title", card.title.clone()));
    fields.push(("records", format!("{} declared", format_thousands(registration.records))));
    fields.push(("card", format!("version {}, dated {}", registration.version, registration.date)));
    let row = |(name, column): (&String, &ColumnCard)| {
        [name.clone(), column.describe_range(), column.about.clone()]
    };
    let table = Table::new_text("Columns of the dataset", ["column", "range", "description"]);
    let table = table.rows(card.columns.iter().map(row));
    html! {
        (facts(&fields))
        @if !table.rows.is_empty() { h3 { "Columns" } (table) }
    }
}
