//! `/datasets`: the registered datasets, their status, and how their tables fit their cards.

use axum::Extension;
use maud::html;
use tributary_render::operators::operator_note;
use tributary_render::{Table, Text};
use tributary_value::number::format_thousands;

use super::{PageResult, RequestContext, run_blocking};
use crate::budget_ledger::{BudgetLedger, describe_left};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::failure_page;
use crate::commands::status::DatasetState;
use crate::problems::OpenProblems;

/// Renders the page.
pub async fn page(Extension(desk_request): RequestContext) -> PageResult {
    run_blocking(async {
        let storage = desk_request.storage().await?;
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await.map_err(failure_page)?)
            .map_err(failure_page)?;
        let datasets = DatasetState::load_all(&storage, &ledger).await.map_err(failure_page)?;
        let list = OpenProblems::load(&storage).await.map_err(failure_page)?;
        let headings =
            ["dataset", "declared records", "file", "format", "budget account", "status"];
        let table = Table::new_text("Registered datasets", headings);
        let table = table.rows(datasets.iter().map(|dataset| row(dataset, &ledger, &list)));
        let names = Vec::from_iter(datasets.iter().map(|dataset| dataset.row.name.as_str()));
        let fits = super::fit::sections(&desk_request, &list, &names, "/datasets").await?;
        let main = html! {
            @if datasets.is_empty() {
                p { "No dataset is registered." (operator_note("`tributary node dataset add` registers one.")) }
            } @else {
                div.message { (Table { numeric_columns: 1..2, ..table }) }
                p.note { "File paths and formats are not shared with other parties." }
                (fits)
            }
        };
        Ok(PageContent::new("Datasets", main))
    })
}

fn row(dataset: &DatasetState, ledger: &BudgetLedger, list: &OpenProblems) -> [Text; 6] {
    let row = &dataset.row;
    let read_as = row.records().map_or_else(|problem| problem, |records| records.description());
    let status = match (&dataset.withdrawn, &dataset.retired, list.for_dataset(&row.name).next()) {
        (Some(since), _, _) => format!("withdrawn since {since}"),
        (None, Some(since), _) => format!("retired since {since}"),
        (None, None, Some(problem)) => format!("open problem: {}", problem.code),
        (None, None, None) => "available to jobs while the node runs".to_owned(),
    };
    let account = ledger.account_name(&row.name).unwrap_or("no budget");
    let budget = match ledger.status(&row.name).filter(|budget| !budget.unprotected) {
        Some(budget) => {
            let left = describe_left(budget.share_left, &ledger.period_budgets(&row.name));
            format!("{account}: {left}")
        }
        None => account.to_owned(),
    };
    [
        Text::link(&row.name, format!("/cards/{}", row.name)),
        Text::from(format_thousands(row.declared_records)),
        Text::from(&row.path),
        Text::from(read_as),
        Text::from(budget),
        Text::from(status),
    ]
}
