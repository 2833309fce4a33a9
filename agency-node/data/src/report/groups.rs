//! Counts a job's usable rows in each fairness group. Rows in no group are counted as "other" and excluded from
//! comparisons.

use std::fmt::{self, Formatter};

use super::Codes;
use tributary_value::number::format_thousands;

use super::display::ReportDisplay;
use crate::source::Row;
use crate::table::groups::{GroupColumn, GroupColumns};
use tributary_value::matching::is_missing;

/// Row counts by the groups of one sensitive attribute.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupReport {
    /// The column.
    pub column: String,
    /// The name and row count of each group.
    pub groups: Vec<(String, u64)>,
    /// Number of rows in no group, including those counted in `missing`.
    pub other: u64,
    /// Number of rows that are in no group because the attribute is missing.
    pub missing: u64,
    /// The attribute's values that belong to no group, with their frequencies.
    pub codes: Codes,
}

impl GroupReport {
    /// Creates an empty report for each sensitive attribute.
    pub(super) fn for_all_attributes(columns: &GroupColumns<'_>) -> Vec<Self> {
        let report = |column: &GroupColumn<'_>| Self {
            column: column.spec.column.clone(),
            groups: column.spec.names().into_iter().map(|name| (name, 0)).collect(),
            ..Self::default()
        };
        columns.iter().map(report).collect()
    }

    /// Counts a row in the given group of the column. A `group` beyond the last index of `groups` means that the row is
    /// in no group.
    pub(super) fn add(&mut self, column: &GroupColumn<'_>, group: u8, row: &Row) {
        if let Some((_, rows)) = self.groups.get_mut(usize::from(group)) {
            *rows += 1;
            return;
        }
        self.other += 1;
        let (cell, mut scratch) = (row.cell(column.at), Vec::new());
        let text = cell.text(&mut scratch);
        if text.is_empty() || (is_missing(text) && !cell.is_invalid()) {
            self.missing += 1;
        } else {
            self.codes.add(text)
        }
    }

    /// Returns whether the column has non-missing cells but no row is in any of the groups.
    pub fn is_unmatched(&self) -> bool {
        self.other > self.missing && self.groups.iter().all(|(_, rows)| *rows == 0)
    }

    /// Returns a warning for the data steward if some rows are in no group.
    pub(super) fn remark(&self) -> Option<String> {
        let Self { column, groups, other, .. } = self;
        let rows = other + groups.iter().map(|(_, rows)| rows).sum::<u64>();
        (*other > 0).then(|| {
            format!(
                "{column}: {} of {} rows are in none of the groups that the job compares",
                format_thousands(*other),
                format_thousands(rows)
            )
        })
    }
}

impl ReportDisplay<'_> {
    pub(super) fn write_groups(&self, f: &mut Formatter<'_>, report: &GroupReport) -> fmt::Result {
        let GroupReport { column, groups, other, missing, codes } = report;
        writeln!(f, "groups by {column}")?;
        for (name, rows) in groups {
            writeln!(f, "  {:>12}  {name:?}", format_thousands(*rows))?;
        }
        writeln!(f, "  {:>12}  other: in none of these groups", format_thousands(*other))?;
        if report.is_unmatched() {
            writeln!(f, "    no row is in any of the job's groups: is a code table missing?")?;
        }
        let description = format!("cells of {column} in none of the job's groups");
        self.write_unlisted_values(f, &description, other - missing, &codes.most_frequent())
    }
}
