//! The card of a dataset as others see it in the catalogue.

use std::collections::{BTreeMap, BTreeSet};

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

/// Renders what `card` changes in the card whose canonical text is `before`. Renders nothing for a first card.
pub(super) fn render_changes(before: &str, card: &DatasetCard) -> Markup {
    let Ok(before) = DatasetCard::from_canonical(before) else { return Markup::default() };
    let [old, new] = [&before, card].map(list_settings);
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));
    let shown =
        |settings: &BTreeMap<String, String>, key| settings.get(key).cloned().unwrap_or_default();
    let rows: Vec<[String; 3]> =
        changed.map(|key| [key.clone(), shown(&old, key), shown(&new, key)]).collect();
    let table = Table::new_text("Changes to the card", ["key", "before", "after"]);
    html! {
        @if rows.is_empty() { p { "This changes nothing on the card." } } @else { div.message { (table.rows(rows)) } }
    }
}

/// Returns the values that a card's author writes, by their dotted keys.
fn list_settings(card: &DatasetCard) -> BTreeMap<String, String> {
    let written = card.to_toml().ok().and_then(|text| text.parse::<toml::Table>().ok());
    let (mut pending, mut settings) =
        (Vec::from_iter(written.unwrap_or_default()), BTreeMap::new());
    while let Some((key, value)) = pending.pop() {
        match value {
            toml::Value::Table(table) if !table.is_empty() => {
                pending.extend(
                    table.into_iter().map(|(name, value)| (format!("{key}.{name}"), value)),
                );
            }
            value => _ = settings.insert(key, value.to_string()),
        }
    }
    settings
}
