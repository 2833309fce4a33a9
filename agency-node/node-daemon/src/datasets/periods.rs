//! Tells an agency's own staff how a dataset's rows fall into periods and versions. The counts are exact, so the engine never sees them.

use std::collections::BTreeMap;

use tributary_data::mapping::identities::UnitCounts;
use tributary_data::periods::PeriodFilter;
use tributary_job::period::Period;
use tributary_value::number::format_thousands;

use crate::budget_ledger::BudgetLedger;

/// Returns the periods that a job on a dataset can name, and that its card therefore lists.
pub fn offered(ledger: &BudgetLedger, dataset: &str) -> Vec<Period> {
    ledger.open_filter(dataset).map(|filter| filter.periods).unwrap_or_default()
}

/// Returns a label and a number of rows for each open period, and for each kind of unused row. The list is empty if jobs
/// get all rows of a dataset without periods.
pub fn label_counts(counts: &UnitCounts) -> Vec<[String; 2]> {
    let mut years = BTreeMap::<i32, u64>::new();
    for ((year, _), rows) in &counts.periods.unopened {
        *years.entry(*year).or_default() += rows;
    }
    let used = counts.periods.used.iter();
    let mut lines =
        Vec::from_iter(used.map(|(period, rows)| (format!("open period {period}"), *rows)));
    if lines.is_empty() && counts.superseded + counts.unidentified > 0 {
        lines.push(("used".to_owned(), counts.used));
    }
    let mut others = vec![(
        "of these, kept in the first period of their person or record".to_owned(),
        counts.held,
    )];
    others.extend(
        years
            .into_iter()
            .map(|(year, rows)| (format!("unused, in unopened months of {year}"), rows)),
    );
    others.extend([
        ("unused, undated".to_owned(), counts.periods.undated),
        ("unused, without an identifier".to_owned(), counts.unidentified),
        ("unused, replaced by a later version".to_owned(), counts.superseded),
    ]);
    lines.extend(others.into_iter().filter(|(_, rows)| *rows > 0));
    lines.into_iter().map(|(label, rows)| [label, format_thousands(rows)]).collect()
}

/// Formats the lines of [`label_counts`] for a terminal.
pub fn describe(dataset: &str, filter: Option<&PeriodFilter>, lines: &[[String; 2]]) -> String {
    let dated = filter.map(|filter| format!(", dated by {}", filter.rule)).unwrap_or_default();
    let heading = format!("rows of {dataset}{dated} (shown only at this agency):");
    lines.iter().fold(heading, |text, [label, rows]| format!("{text}\n  {label}: {rows}"))
}
