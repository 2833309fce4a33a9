//! Renders a query's cost preview and result tables.

use maud::{Markup, html};
use tributary_control_plane::query::few_agencies_warning;
use tributary_render::{Table, message, scrolling};
use tributary_sql::show::{self, Cells, Heading};

use crate::content::query_form::NewQuery;

/// Renders a description of the data that leaves each agency, the privacy cost, the expected accuracy and the omitted
/// agencies.
pub fn costs(new_query: &NewQuery) -> Markup {
    let NewQuery { spec, forecast, omitted, warnings } = new_query;
    html! {
        @for line in &forecast.description { p { (line) } }
        p { "Cost to each agency: " (forecast.cost.to_string()) "." }
        (cells("Expected accuracy", &show::widths(forecast)))
        @for warning in warnings { p.problem { (message(warning)) "." } }
        @if let Some(roster_warning) = few_agencies_warning(spec.agencies.len()) { p.problem { "Note: " (roster_warning) "." } }
        @if !omitted.is_empty() {
            h3 { "Omitted agencies" }
            ul { @for why in omitted { li { (message(why)) } } }
        }
    }
}

/// Renders as HTML the table cells that the command line prints as text.
pub fn cells(caption: &str, cells: &Cells) -> Markup {
    let headings = cells.columns.iter().map(|column| match &column.interval_of {
        Some(figure) => format!("{} of {figure}", column.text),
        None => column.text.clone(),
    });
    let is_text_column = |column: &Heading| column.is_text && column.interval_of.is_none();
    let first_numeric_column = cells.columns.iter().position(|column| !is_text_column(column));
    let numbers = first_numeric_column.unwrap_or(cells.columns.len())..cells.columns.len();
    let table = Table::new_text(caption, headings).rows(cells.rows.iter());
    scrolling(caption, &html! { (Table { numeric_columns: numbers, ..table }) })
}
