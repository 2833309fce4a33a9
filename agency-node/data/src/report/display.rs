//! Renders a report for the terminal.

use std::fmt::{self, Display, Formatter};

use tributary_value::number::format_thousands;

use super::{ColumnReport, GroupReport, Report};
use crate::query::NOTABLE_FRACTION;

/// Maximum unlisted values that are shown per column.
const MAX_SHOWN_CODES: usize = 20;

/// The warning about missing cells in a column that is a training target.
const MISSING_TARGET_WARNING: &str = "missing, and the model learns the imputed value";

/// A report to be printed.
pub struct ReportDisplay<'a> {
    report: &'a Report,
    shows_codes: bool,
}

impl Report {
    /// Returns a displayable report. If `codes` is true, it includes the cell values that the job does not list. Only
    /// the data's owner may see these values.
    pub fn display(&self, codes: bool) -> ReportDisplay<'_> {
        ReportDisplay { report: self, shows_codes: codes }
    }
}

impl Report {
    /// Returns one-line warnings for the data steward about data that the job would ignore or alter. They contain no
    /// cell values.
    pub fn remarks(&self) -> Vec<String> {
        let share =
            |part: u64, total: u64| if total == 0 { 0.0 } else { part as f64 / total as f64 };
        let mut remarks = Vec::new();
        let rows = [
            (
                self.skipped.unknown_labels,
                "of the rows have a label that is not one of the job's values",
            ),
            (self.skipped.unreadable(), "of the rows cannot be read"),
        ];
        for (count, description) in rows {
            if share(count, self.rows) >= NOTABLE_FRACTION {
                remarks.push(format!("{:.0} % {description}", 100.0 * share(count, self.rows)));
            }
        }
        // All rows of one agency may legitimately have the same label, but the cause may also be that the agency spells
        // a label value differently from the job.
        remarks.extend(self.single_label_warning.clone());
        for column in &self.columns {
            let ColumnReport { column: name, cells, missing, invalid_dates, below, above, .. } =
                column;
            // These counts exclude the cells that derive from invalid dates, which are reported separately.
            let (non_numeric, unlisted) = column.without_dates();
            if column.is_unmatched() {
                remarks.push(format!("{name}: no cell matches any of the job's categories"));
                continue;
            }
            if column.is_target && share(*missing, *cells) >= NOTABLE_FRACTION {
                remarks.push(format!(
                    "{name}: {:.0} % {MISSING_TARGET_WARNING}",
                    100.0 * share(*missing, *cells)
                ));
            }
            for (count, description) in [
                (unlisted, "not among the job's categories"),
                (non_numeric, "not numbers"),
                (*invalid_dates, "derived from dates that cannot be read"),
                (below + above, "out of the job's bounds, and clamped to them"),
            ] {
                if share(count, cells - missing) >= NOTABLE_FRACTION {
                    remarks.push(format!(
                        "{name}: {:.0} % {description}",
                        100.0 * share(count, cells - missing)
                    ));
                }
            }
        }
        remarks.extend(self.groups.iter().filter_map(GroupReport::remark));
        remarks
    }
}

impl Display for ReportDisplay<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let report = self.report;
        writeln!(f, "rows")?;
        let mut line = |count: u64, description: &str| match count {
            0 => Ok(()),
            count => writeln!(f, "  {:>12}  {description}", format_thousands(count)),
        };
        line(report.rows + report.filtered + report.non_records, "in the table")?;
        line(report.non_records, "skipped: totals, notes or headers")?;
        line(report.filtered, "dropped by the mapping's row filter or the job's periods")?;
        line(report.skipped.ragged, "skipped: a different number of cells from the header")?;
        line(report.skipped.malformed, "skipped: cannot be read in this format")?;
        line(report.skipped.not_utf8, "skipped: a cell that is not UTF-8")?;
        line(
            report.skipped.unknown_labels,
            "skipped: the label is not one of the job's values, or not a number",
        )?;
        line(report.skipped.missing_person_ids, "skipped: the person identifier is missing")?;
        line(report.skipped.missing_keys, "skipped: the key is missing")?;
        line(report.skipped.no_durations, "skipped: the follow-up time is missing or below 0")?;
        line(report.skipped.no_exposures, "skipped: the exposure is missing or not above 0")?;
        line(report.skipped.missing_vectors, "skipped: a vector or array is missing")?;
        line(
            report.skipped.invalid_vectors,
            "skipped: a vector or array has the wrong shape or is not numeric",
        )?;
        line(
            report.skipped.over_person_limit,
            "skipped: beyond the job's limit of records per person",
        )?;
        line(report.over_record_limit, "skipped: beyond the maximum number of records per node")?;
        writeln!(f, "  {:>12}  used", format_thousands(report.used))?;
        if let Some(persons) = report.persons {
            writeln!(f, "  {:>12}  persons", format_thousands(persons))?;
        }
        if !report.labels.is_empty() {
            writeln!(f, "labels")?;
        }
        for (value, count) in &report.labels {
            writeln!(f, "  {:>12}  {value:?}", format_thousands(*count))?;
        }
        if let Some(warning) = &report.single_label_warning {
            writeln!(f, "    {warning}: is a code table missing?")?;
        }
        self.write_unlisted_values(
            f,
            "rows with an unlisted label",
            report.skipped.unknown_labels,
            &report.label_codes.most_frequent(),
        )?;
        writeln!(
            f,
            "columns\n  {:<24} {:>12} {:>12} {:>12} {:>12} {:>12} {:>12}",
            "", "cells", "missing", "not a number", "below min", "above max", "unlisted"
        )?;
        for column in &report.columns {
            self.write_column(f, column)?;
        }
        report.groups.iter().try_for_each(|groups| self.write_groups(f, groups))?;
        for unmapped in &report.unmapped {
            let mut codes: Vec<_> =
                unmapped.codes.iter().map(|(code, count)| (code.as_str(), *count)).collect();
            codes.sort_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(b.0)));
            let description =
                format!("codes of {} that its code table does not list", unmapped.column);
            self.write_unlisted_values(f, &description, unmapped.cells, &codes)?;
        }
        Ok(())
    }
}

impl ReportDisplay<'_> {
    fn write_column(&self, f: &mut Formatter<'_>, column: &ColumnReport) -> fmt::Result {
        let ColumnReport { cells, missing, non_numeric, below, above, unlisted, .. } = *column;
        let format_count =
            |n: u64, applies: bool| if applies { format_thousands(n) } else { "-".to_owned() };
        let numeric = !column.is_category;
        writeln!(
            f,
            "  {:<24} {:>12} {:>12} {:>12} {:>12} {:>12} {:>12}",
            column.column,
            format_thousands(cells),
            format_thousands(missing),
            format_count(non_numeric, numeric),
            format_count(below, numeric),
            format_count(above, numeric),
            format_count(unlisted, column.is_category),
        )?;
        let share = |n: u64| if cells == 0 { 0.0 } else { n as f64 / cells as f64 };
        let percent = |n: u64| format!("{:.0} %", share(n) * 100.0);
        if column.is_unmatched() {
            writeln!(
                f,
                "    no cell matches any of the job's categories: does the mapping lack a code table?"
            )?;
        } else if share(unlisted) >= NOTABLE_FRACTION {
            let amount = percent(unlisted);
            writeln!(
                f,
                "    {amount} not among the job's categories: the model treats them as missing"
            )?;
        }
        if cells > 0 && missing == cells {
            writeln!(f, "    empty in every row: is the column's name right?")?;
        } else if share(below + above) >= NOTABLE_FRACTION {
            let amount = percent(below + above);
            writeln!(f, "    {amount} out of the job's bounds: check the unit of measurement")?;
        }
        if column.is_target && missing < cells && share(missing) >= NOTABLE_FRACTION {
            let amount = percent(missing);
            writeln!(
                f,
                "    {amount} {MISSING_TARGET_WARNING}: rows = \"not missing(..)\" in the mapping leaves such rows out"
            )?;
        }
        if column.invalid_dates > 0 {
            let amount = format_thousands(column.invalid_dates);
            writeln!(
                f,
                "    {amount} cell(s) derived from a date that cannot be read: set the file's date format in the \
                 mapping, as in date = \"DD.MM.YYYY\", with MON for a month's name. For two-digit years, use YY with \
                 first_year = 1930, the start of their 100-year range"
            )?;
        }
        let (non_numeric, _) = column.without_dates();
        if share(non_numeric) >= NOTABLE_FRACTION {
            let amount = percent(non_numeric);
            let hint = if 2 * column.decimal_commas > non_numeric {
                "set decimal = \",\" in the mapping if the file writes 1,5 for 1.5"
            } else {
                "list the values that mean missing, or add a code table"
            };
            writeln!(f, "    {amount} not numbers: {hint}")?;
        }
        let description = format!("cells of {} not among the job's categories", column.column);
        self.write_unlisted_values(f, &description, unlisted, &column.codes.most_frequent())
    }

    pub(super) fn write_unlisted_values(
        &self,
        f: &mut Formatter<'_>,
        description: &str,
        cells: u64,
        codes: &[(&str, u64)],
    ) -> fmt::Result {
        if cells == 0 {
            return Ok(());
        }
        writeln!(f, "    {}  {description}", format_thousands(cells))?;
        if !self.shows_codes {
            return Ok(());
        }
        for (code, count) in codes.iter().take(MAX_SHOWN_CODES) {
            writeln!(f, "      {:>12}  {code:?}", format_thousands(*count))?;
        }
        match codes.len().saturating_sub(MAX_SHOWN_CODES) {
            0 => Ok(()),
            more => writeln!(f, "      and {more} more"),
        }
    }
}
