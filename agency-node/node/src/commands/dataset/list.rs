//! The `tributary node dataset list` command.

use tributary_arguments::Output;

use crate::budget_ledger::{BudgetLedger, describe_left};
use crate::commands::support::io::print_json;
use crate::data_dir::DataDir;

/// Prints each dataset's name, declared size, location, format and remaining budget, and whether it is retired or withdrawn.
pub(super) async fn list(dir: &DataDir, output: Output) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let retired = storage.retired().await?;
    let withdrawn = storage.withdrawn().await?;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let mut objects = Vec::new();
    for row in storage.datasets().await? {
        let format = row.records().map(|records| records.description());
        let retired_since = retired.get(&row.name);
        let withdrawal = withdrawn.get(&row.name);
        let (budget, periods) = (ledger.status(&row.name), ledger.period_budgets(&row.name));
        if output.is_json() {
            objects.push(serde_json::json!({
                "name": row.name, "declared_records": row.declared_records, "path": row.path,
                "format": format.as_ref().ok(), "problem": format.as_ref().err(), "retired": retired_since,
                "withdrawn": withdrawal.map(|row| row.since()),
                "withdrawal_reason": withdrawal.map(|row| &row.reason),
                "budget": budget, "periods": periods,
            }));
            continue;
        }
        let status_note = match withdrawal {
            Some(row) => Some(format!("; withdrawn since {}: {}", row.since(), row.reason)),
            None => retired_since.map(|since| format!("; retired since {since}")),
        };
        let budget_note = budget.filter(|budget| !budget.unprotected).map(|budget| {
            format!("; of its budget, {}", describe_left(budget.share_left, &periods))
        });
        println!(
            "{:<24} {:>12} declared  {} ({}){}",
            row.name,
            row.declared_records,
            row.path,
            format.unwrap_or_else(|problem| problem),
            status_note.or(budget_note).unwrap_or_default()
        );
    }
    if output.is_json() { print_json(&objects) } else { Ok(()) }
}
