//! Finds the datasets that were registered without a statement that registration now requires: whether they are about the
//! people of another dataset, and whether a person can have several rows.

use std::collections::BTreeSet;

use tributary_ledger::Entry;

use super::problem::{Effect, Problem};
use crate::budget_ledger::{BudgetEntry, BudgetLedger, ProtectedUnit};

/// Returns a problem for each dataset that got a further budget without the statement that its records are new.
pub(super) fn find_budgets(entries: &[Entry], ledger: &BudgetLedger) -> Vec<Problem> {
    let mut registered =
        entries.iter().filter_map(|entry| match BudgetEntry::from_body(&entry.body) {
            Ok(BudgetEntry::Registered { dataset, .. }) => Some(dataset),
            _ => None,
        });
    let first = registered.next().unwrap_or_default();
    let is_unstated = |name: &String| {
        ledger.account_name(name) != ledger.account_name(&first) && !ledger.is_stated_separate(name)
    };
    let to_problem = |name: String| {
        let message = format!(
            "{name} has its own budget, so the same people or records in another dataset, such as {first}, would have two"
        );
        let remedy = format!(
            "If there may be any, merge the budgets (`tributary node dataset share-budget {name} --with OTHER`). \
             Otherwise state that all are new (`tributary node dataset separate-budget {name}`)"
        );
        Problem::new("unstated_budget", &name, Effect::Attention, message, remedy)
    };
    registered.filter(is_unstated).map(to_problem).collect()
}

/// Returns a problem for each of the `unasked` datasets whose budget protects single rows.
pub(super) fn find_units(unasked: &BTreeSet<String>, ledger: &BudgetLedger) -> Vec<Problem> {
    let protects_rows = |name: &&String| {
        ledger.account(name).is_some_and(|account| account.limit.unit == ProtectedUnit::Record)
    };
    let to_problem = |name: &String| {
        let message = format!(
            "the budget of {name} protects single rows, so a job can reveal a person who has many"
        );
        let remedy = format!(
            "If a person can have several rows, run `tributary node dataset unit {name} person --person COLUMN`. \
             Otherwise confirm the unit (`tributary node dataset unit {name} record`)"
        );
        Problem::new("unstated_person", name, Effect::Attention, message, remedy)
    };
    unasked.iter().filter(protects_rows).map(to_problem).collect()
}
