//! `/datasets`: the registered datasets, their status, and how their tables fit their cards.

use axum::Extension;
use maud::html;
use tributary_render::operators::operator_note;
use tributary_render::{Table, Text, message};
use tributary_value::number::format_thousands;

use super::{PageResult, RequestContext, run_blocking};
use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::share::unstated_budgets;
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::status::DatasetState;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await.map_err(failure_page)?)
            .map_err(failure_page)?;
        let datasets = DatasetState::load_all(&desk_request.desk.dir, &storage, &ledger)
            .await
            .map_err(failure_page)?;
        let headings =
            ["dataset", "declared records", "file", "format", "budget account", "status"];
        let table = Table::new_text("Registered datasets", headings);
        let table = table.rows(datasets.iter().map(|dataset| row(dataset, &ledger)));
        let offered = datasets.iter().filter(|dataset| dataset.is_offered());
        let offered = Vec::from_iter(offered.map(|dataset| &dataset.row));
        let fits = super::fit::sections(&desk_request, &storage, &offered, "/datasets").await?;
        let unstated = unstated_budgets(&storage).await.map_err(failure_page)?;
        let main = html! {
            @if datasets.is_empty() {
                p { "No dataset is registered." (operator_note("`tributary node dataset add` registers one.")) }
            } @else {
                div.message { (Table { numeric_columns: 1..2, ..table }) }
                p.note { "File paths and formats are not shared with other parties." }
                @for warning in offered.iter().filter_map(|row| unstated.get(&row.name)) { p.problem { (message(warning)) "." } }
                (fits)
            }
        };
        Ok(PageContent::new("Datasets", main))
    })
}

fn row(dataset: &DatasetState, ledger: &BudgetLedger) -> [Text; 6] {
    let row = &dataset.row;
    let read_as = row.records().map_or_else(|problem| problem, |records| records.description());
    let status = match (&dataset.withdrawn, &dataset.retired, &dataset.problem) {
        (Some(since), _, _) => format!("withdrawn since {since}"),
        (None, Some(since), _) => format!("retired since {since}"),
        (None, None, Some(problem)) => problem.clone(),
        (None, None, None) => "available to jobs".to_owned(),
    };
    [
        Text::link(&row.name, format!("/cards/{}", row.name)),
        Text::from(format_thousands(row.declared_records)),
        Text::from(&row.path),
        Text::from(read_as),
        Text::from(ledger.account_name(&row.name).unwrap_or("no budget")),
        Text::from(status),
    ]
}
