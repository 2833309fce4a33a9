//! The rows that do not look like records, and the messages about them.

use std::collections::BTreeMap;

use super::rules::SkipRows;
use crate::source::signature::shell_word;

/// What a row seems to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Labels,
    Header,
    /// A header with the columns in another order. Skipping it would mix up the columns of the rows below.
    OtherHeader,
    Total,
    /// A statistic other than a sum, or a row of a second table.
    Summary,
    Note,
}

/// How sure a finding is. A certain finding stops a command, and a doubtful one gives a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    Doubtful,
    Certain,
}

/// A row that does not look like a record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Suspect {
    pub(super) kind: Kind,
    pub(super) certainty: Certainty,
}

/// The rows of a table that do not look like records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NonRecords {
    /// Whether the table must not be used until its owner has decided. Otherwise a warning suffices.
    pub is_certain: bool,
    /// The lines and what they look like. It contains no cell.
    pub problem: String,
    /// The setting that skips these rows and no record, if there is one. It may contain the caption of such a row.
    pub skip_rows: Option<SkipRows>,
    /// The setting that confirms that these rows are records.
    pub keep_rows: SkipRows,
}

impl NonRecords {
    /// Returns the problem and its remedies. `section` is where the setting belongs if it is not given as an option.
    pub fn message(&self, section: &str) -> String {
        let option =
            |setting: &SkipRows| format!("--skip-rows {}", shell_word(&setting.to_string()));
        let remedy = match &self.skip_rows {
            Some(setting) => format!(
                "To skip such rows, use {} ({section}: skip_rows = {})",
                option(setting),
                toml::Value::from(setting.to_string())
            ),
            None => "No rule can skip such rows: export the table without them".to_owned(),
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
            Kind::Labels => {
                ("a second header row of labels or units", "header rows of labels or units")
            }
            Kind::Header => ("a repeated header", "repeated headers"),
            Kind::OtherHeader => (
                "a header with other columns or another order",
                "headers with other columns or another order",
            ),
            Kind::Total => ("a total of other rows", "totals of other rows"),
            Kind::Summary => ("a summary of other rows", "summaries of other rows"),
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
    format!("not every row seems to be a record: {}", phrases.collect::<Vec<_>>().join("; "))
}
