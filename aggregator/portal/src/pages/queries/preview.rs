//! Renders a query's cost preview and result tables.

use maud::{Markup, html};
use tributary_control_plane::query::few_agencies_warning;
use tributary_render::{Table, scrolling};
use tributary_sql::show::{self, Cells, Heading};
use tributary_sql::{Cost, DELTA};

use crate::content::query_form::NewQuery;
use crate::pages::fields::form_message;

/// Renders a description of the data that leaves each agency, the privacy cost, the expected accuracy and the omitted
/// agencies.
pub fn costs(new_query: &NewQuery) -> Markup {
    let NewQuery { spec, forecast, omitted, warnings, reserved, study_budget } = new_query;
    html! {
        @for line in &forecast.description { p { (line) } }
        p {
            (describe_cost(&forecast.cost))
            @if let Some(reserved) = reserved.filter(|reserved| *reserved > 1.01 * forecast.cost.epsilon) {
                " To allow for failed attempts, the query needs epsilon " (format!("{reserved:.2}")) " to be left."
            }
        }
        @if let Some(budget) = study_budget { p { "In the study, " (budget) "." } }
        (cells("Expected accuracy", &show::widths(forecast)))
        @for warning in warnings { p.problem { (form_message(warning)) "." } }
        @if let Some(roster_warning) = few_agencies_warning(spec.agencies.len()) { p.problem { "Note: " (roster_warning) "." } }
        @if !omitted.is_empty() {
            h3 { "Omitted agencies" }
            ul { @for why in omitted { li { (form_message(why)) } } }
        }
    }
}

/// States the cost of one attempt as an epsilon, the unit of a study's limit.
pub fn describe_cost(cost: &Cost) -> String {
    format!("Cost to each agency: epsilon {:.2} at delta {DELTA:e}.", cost.epsilon)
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
