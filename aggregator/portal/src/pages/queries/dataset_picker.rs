//! The list of datasets above the query form. Picking a dataset shows its columns and starts the query from an example.

use std::collections::BTreeMap;

use maud::{Markup, html};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::drafting::dataset_entries;
use tributary_control_plane::query;
use tributary_render::Table;
use tributary_render::forms::Field;

use crate::content::query_form::QueryForm;
use crate::pages::fields::dataset_field;

/// The table of columns starts folded if it is longer than this.
const MAX_UNFOLDED_COLUMNS: usize = 12;

/// Returns an example query on a dataset, or an empty string if no agency describes the dataset.
pub fn example(entries: &[Entry], dataset: &str) -> String {
    let mut cards = dataset_entries(entries, dataset).filter_map(|entry| entry.card.as_ref());
    cards.find_map(query::example).unwrap_or_default()
}

/// Renders the list, and the columns of the current dataset, whose entries are `offering`.
pub fn render(entries: &[Entry], offering: &[&Entry], input: &QueryForm) -> Markup {
    let dataset = offering.first().map_or("", |entry| entry.report.dataset.as_str());
    let field = Field { name: "dataset", label: "Dataset", hint: "", value: dataset };
    let described = entries.iter().filter(|entry| entry.card.is_some());
    let Some(list) = dataset_field(described, field, None) else {
        return html! { p { "No agency has published a card for a dataset yet." } };
    };
    let mut columns = BTreeMap::new();
    let cards = offering.iter().filter_map(|entry| entry.card.as_ref());
    for (name, column) in cards.flat_map(|card| &card.columns).filter(|(_, column)| !column.hidden)
    {
        columns
            .entry(name)
            .or_insert_with(|| [name.clone(), column.describe_range(), column.about.clone()]);
    }
    let table = Table::new_text("Columns of the dataset", ["column", "values", "description"]);
    let table = table.rows(columns.into_values());
    let is_open = !input.dataset.is_empty() && table.rows.len() <= MAX_UNFOLDED_COLUMNS;
    html! {
        form.picker action="/ask" {
            (list)
            @for (name, value) in [("project", &input.project), ("study", &input.study)] {
                @if !value.is_empty() { input type="hidden" name=(name) value=(value); }
            }
            button type="submit" { "Start from an example" }
        }
        @if !table.rows.is_empty() {
            details.columns open[is_open] { summary { "Columns of " (dataset) } (table) }
        }
    }
}
