//! Warns the agency of person identifiers that differ only in spelling, and checks and logs its statement that they are exact.

use std::path::Path;

use tributary_data::identifier::IdentifierRule;
use tributary_messages::warning;
use tributary_profile::conformance::{self, Finding};

use crate::budget_ledger::BudgetLedger;
use crate::commands::support::context;
use crate::problems::units::describe_spelling_remedy;
use crate::state::storage::{DatasetRow, FirstMonthList, Storage};

/// Looks for several spellings of an identifier in a person column. Other checks report an unreadable table.
fn find_person_variants(row: &DatasetRow, person: &str) -> Option<Finding> {
    conformance::count_persons(&row.records().ok()?, person).ok()?.find_variants(person)
}

/// Prints the result of [`find_person_variants`].
pub(crate) fn warn_of_person_variants(row: &DatasetRow, person: Option<&str>) {
    if let Some(finding) = person.and_then(|person| find_person_variants(row, person)) {
        let remedy = describe_spelling_remedy(&row.name);
        warning!("identifier_column", "{}: {remedy}", finding.text).emit();
    }
}

/// Refuses a mapping whose rule for identifiers is not that of the stored lists of the dataset's budget.
pub(super) fn check_rule(
    data_dir: &Path,
    row: &DatasetRow,
    ledger: &BudgetLedger,
) -> anyhow::Result<()> {
    let budget = ledger.open_filter(&row.name).map(|filter| filter.budget);
    match FirstMonthList::new(data_dir, &row.name).find_conflict(rule_of(row), budget.as_ref())? {
        Some(conflict) => anyhow::bail!(
            "{conflict}. To tell two such persons or records apart, give one of them a new identifier in the export"
        ),
        None => Ok(()),
    }
}

/// Prints and logs the statement about exact identifiers, if a dataset that was `before` or is new has changed it.
pub(super) async fn audit_rule(
    storage: &Storage,
    before: Option<&DatasetRow>,
    row: &DatasetRow,
) -> anyhow::Result<()> {
    let statement = match rule_of(row) {
        rule if rule == before.map(rule_of).unwrap_or_default() => return Ok(()),
        IdentifierRule::Exact => "states",
        IdentifierRule::Canonical => "no longer states",
    };
    let outcome = format!("{}: the agency {statement} that its identifiers are exact", row.name);
    println!("{outcome}");
    context::audit_command(storage, "dataset key", &outcome).await
}

fn rule_of(row: &DatasetRow) -> IdentifierRule {
    row.records().map(|records| records.mapping().identifier_rule()).unwrap_or_default()
}
