//! The rows that do not look like records, and the messages about them.

use std::collections::BTreeMap;

use tributary_value::terminal::shell_word;

use super::rules::SkipRows;

/// What a row seems to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The first of many rows that have more cells than the header, which is therefore a title.
    TrueHeader,
    Labels,
    Header,
    /// A header with the columns in another order. Skipping it would mix up the columns of the rows below.
    OtherHeader,
    Total,
    Note,
}

/// The rows of a table that do not look like records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NonRecords {
    /// The lines and what they look like. It contains no cell.
    pub problem: String,
    /// How to leave these rows out.
    pub(super) remedy: Remedy,
    /// The setting that confirms that these rows are records.
    pub(super) keep_rows: SkipRows,
}

/// How to leave out the rows that are not records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Remedy {
    /// A setting that skips them and no record. It may contain the caption of such a row.
    Rules(SkipRows),
    /// The owner has to write the rules.
    OwnRules,
    /// The number of lines above the true header.
    LinesAbove(u64),
    Export,
}

impl NonRecords {
    /// Returns the problem and its remedies. `section` is where the setting belongs if it is not given as an option.
    pub fn message(&self, section: &str) -> String {
        let option =
            |setting: &SkipRows| format!("--skip-rows {}", shell_word(&setting.to_string()));
        let remedy = match &self.remedy {
            Remedy::Rules(setting) => format!(
                "To skip such rows, use {} ({section}: skip_rows = {})",
                option(setting),
                toml::Value::from(setting.to_string())
            ),
            Remedy::OwnRules => "To skip such rows, name a value that only they have and that the dataset card does not \
                list. --skip-rows takes COLUMN=TEXT, where a * at the start or the end of the text matches anything"
                .to_owned(),
            Remedy::LinesAbove(lines) => {
                format!("If it is, use --lines-above {lines} ({section}: lines_above = {lines})")
            }
            Remedy::Export => "Export the table with one header".to_owned(),
        };
        format!("{}. {remedy}. If they are records, use {}", self.problem, option(&self.keep_rows))
    }
}

/// Describes the rows of each kind by their lines.
pub(super) fn describe(rows: &BTreeMap<u64, Kind>) -> String {
    let mut by_kind: BTreeMap<Kind, Vec<u64>> = BTreeMap::new();
    rows.iter().for_each(|(line, kind)| by_kind.entry(*kind).or_default().push(*line));
    let phrases = by_kind.into_iter().map(|(kind, lines)| {
        let (one, several) = match kind {
            Kind::TrueHeader => ("the header of a table below a title", "headers"),
            Kind::Labels => {
                ("a second header row of labels or units", "header rows of labels or units")
            }
            Kind::Header => ("a repeated header", "repeated headers"),
            Kind::OtherHeader => (
                "a header with other columns or another order",
                "headers with other columns or another order",
            ),
            Kind::Total => ("a total of other rows", "totals of other rows"),
            Kind::Note => ("a note", "notes"),
        };
        match lines.as_slice() {
            [line] if kind == Kind::Labels => format!(
                "line {line} looks like {one} (if it is the real header, use --lines-above {})",
                line.saturating_sub(1)
            ),
            [line] => format!("line {line} looks like {one}"),
            [first, second] => format!("lines {first} and {second} look like {several}"),
            [first, .., last] => {
                format!(
                    "{} lines, from line {first} to line {last}, look like {several}",
                    lines.len()
                )
            }
            [] => String::new(),
        }
    });
    let phrases = phrases.collect::<Vec<_>>().join("; ");
    let has_totals = rows.values().any(|kind| *kind == Kind::Total);
    let caveat =
        if has_totals { ". The table may have further totals that were not found" } else { "" };
    format!("not every row seems to be a record: {phrases}{caveat}")
}
