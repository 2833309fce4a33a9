//! Tells an agency's own staff how a dataset's rows fall into periods. The counts are exact, so the engine never sees them.

use std::collections::BTreeMap;

use tributary_data::periods::{PeriodCounts, PeriodFilter};
use tributary_job::period::Period;
use tributary_value::number::format_thousands;

use crate::budget_ledger::BudgetLedger;

/// Returns the filter for all open periods of a dataset, if its date is declared.
pub(crate) fn open_filter(ledger: &BudgetLedger, dataset: &str) -> Option<PeriodFilter> {
    let rule = ledger.date_rule(dataset)?.clone();
    Some(PeriodFilter { rule, periods: ledger.periods(dataset) })
}

/// Returns the periods that a job on a dataset can name, and that its card therefore lists.
pub(crate) fn offered(ledger: &BudgetLedger, dataset: &str) -> Vec<Period> {
    open_filter(ledger, dataset).map(|filter| filter.periods).unwrap_or_default()
}

/// Returns a label and a number of rows for each open period, and for each kind of unused row.
pub(crate) fn label_counts(counts: &PeriodCounts) -> Vec<[String; 2]> {
    let mut years = BTreeMap::<i32, u64>::new();
    for ((year, _), rows) in &counts.unopened {
        *years.entry(*year).or_default() += rows;
    }
    let mut lines = Vec::from_iter(
        counts.used.iter().map(|(period, rows)| (format!("open period {period}"), *rows)),
    );
    lines.extend(
        years
            .into_iter()
            .map(|(year, rows)| (format!("unused, in unopened months of {year}"), rows)),
    );
    lines.push(("unused, undated or unidentified".to_owned(), counts.undated));
    if counts.conflicting > 0 {
        lines.push(("unused, of persons in several periods".to_owned(), counts.conflicting));
    }
    lines.into_iter().map(|(label, rows)| [label, format_thousands(rows)]).collect()
}

/// Formats the counts for a terminal.
pub(crate) fn describe(dataset: &str, filter: &PeriodFilter, counts: &PeriodCounts) -> String {
    let heading =
        format!("rows of {dataset}, dated by {} (shown only at this agency):", filter.rule);
    label_counts(counts)
        .iter()
        .fold(heading, |text, [label, rows]| format!("{text}\n  {label}: {rows}"))
}

/// Describes the evidence that the declared date is not that of each person's registration, if there is any.
pub(crate) fn conflict_warning(counts: &PeriodCounts) -> Option<String> {
    (counts.conflicting > 0).then(|| {
        format!(
            "{} rows are left out, because their persons also have rows in another period. Give all rows of a person the date of \
             that person's registration. Do not delete the older rows instead, which would give the person a second budget",
            counts.conflicting
        )
    })
}
