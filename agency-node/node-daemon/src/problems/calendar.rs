//! Finds where a dataset's date of first entry and open periods differ from the federation's codebook. It reads no row.

use std::path::Path;

use tributary_job::period;

use super::problem::{Effect, Fix, Problem};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::datasets::codebooks;
use crate::state::storage::DatasetRow;

/// Returns the problems of a dataset whose codebook names a date of first entry.
pub fn find(data_dir: &Path, row: &DatasetRow, ledger: &BudgetLedger) -> Vec<Problem> {
    let name = &row.name;
    let codebook = codebooks::received(data_dir, name).unwrap_or_default();
    let is_divisible =
        ledger.account(name).is_some_and(|own| own.limit.unit != ProtectedUnit::Silo);
    let Some(agreed) = codebook.first_entry.filter(|_| is_divisible) else { return Vec::new() };
    let problem =
        |code, message, remedy| Problem::new(code, name, Effect::Attention, message, remedy);
    let with_command = |code, message, options: &str| {
        let command = format!("dataset period {name} {options}");
        problem(code, message, format!("Run `tributary node {command}`"))
            .with_fix(Fix::Node(command))
    };
    let (open, now) = (ledger.periods(name), codebooks::current_month());
    let due = codebook.calendar.map(|calendar| calendar.due(&open, now));

    let Some(rule) = ledger.date_rule(name) else {
        let options = match due {
            None => "--open PERIODS --confirm",
            // The first period has not begun.
            Some(due) if due.is_empty() && open.is_empty() => return Vec::new(),
            Some(_) => "--open-due --confirm",
        };
        let message = format!(
            "the codebook divides {name} into periods by {agreed}, but the data steward has not declared that this date \
             never changes, so jobs that name periods leave this agency out"
        );
        return vec![with_command("date_undeclared", message, options)];
    };
    let mut problems = Vec::new();
    if !codebooks::is_same_date(row, &rule.date, &agreed) {
        let message = format!(
            "{name} is dated by {rule}, but by {agreed} in the codebook, so its periods may mean something else than at \
             other agencies. Once a job has used the date, it cannot be replaced: then map the codebook's name to your column \
             if both are the same date, and otherwise tell the central team"
        );
        let options = format!("{} --confirm", codebooks::date_option(&agreed));
        problems.push(with_command("date_differs", message, &options));
    }
    if let Some(due) = due.filter(|due| !due.is_empty()) {
        let message = format!(
            "these periods of the codebook's calendar have begun, but are not open for {name}: {}",
            period::list(&due)
        );
        problems.push(with_command("periods_due", message, "--open-due"));
    }
    let unusable = codebook.calendar.map(|calendar| calendar.unusable(&open, now));
    if let Some(unusable) = unusable.filter(|unusable| !unusable.is_empty()) {
        let message = format!(
            "the open periods of {name} ({}) do not line up with the codebook's calendar, so a job that names one of \
             these leaves this agency out: {}",
            period::list(&open),
            period::list(&unusable)
        );
        let remedy = "Periods cannot be closed. Open later ones only with --open-due, which returns to the calendar, and ask \
                      the central team for a codebook whose `calendar.first` includes these periods";
        problems.push(problem("periods_differ", message, remedy.to_owned()));
    }
    problems
}
