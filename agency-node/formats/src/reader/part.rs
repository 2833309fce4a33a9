//! The settings that locate a table within a file: the worksheet, the archive member, the fixed-width layout and
//! the rows that do not belong to the table.

use serde::Serialize;
use tributary_value::terminal::printable;

use crate::error::DataError;
use crate::reader::non_records::SkipRows;
use crate::{Layout, Pattern, Positions};

/// Maximum number of names that a message lists.
const MAX_LISTED: usize = 12;

/// The location of a table within a file. The fields are the keys of the same names under `[file]` of a mapping.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Part {
    /// The worksheet of a workbook.
    pub sheet: Option<String>,
    /// The file within a zip archive.
    pub member: Option<String>,
    /// The fields of fixed-width text.
    pub layout: Option<Layout>,
    /// Number of rows above the header, or above the first record of fixed-width text.
    pub lines_above: Option<usize>,
    /// The unit of the layout's positions.
    pub positions: Option<Positions>,
    /// The rules for skipping rows that are not records.
    pub skip_rows: Option<SkipRows>,
    /// The files of a folder that hold the records.
    pub pattern: Option<Pattern>,
}

impl Part {
    /// Fills the unset fields of `self` from `fallback`.
    #[must_use]
    pub fn or(self, fallback: Self) -> Self {
        Self {
            sheet: self.sheet.or(fallback.sheet),
            member: self.member.or(fallback.member),
            layout: self.layout.or(fallback.layout),
            lines_above: self.lines_above.or(fallback.lines_above),
            positions: self.positions.or(fallback.positions),
            skip_rows: self.skip_rows.or(fallback.skip_rows),
            pattern: self.pattern.or(fallback.pattern),
        }
    }

    /// Returns the fields that are set, as keys of a mapping's `[file]` section.
    pub fn to_table(&self) -> toml::Table {
        toml::Table::try_from(self).unwrap_or_default()
    }
}

/// Builds the error for a file in which the setting `key` must select one of `names` but is absent or matches none.
pub(crate) fn choice_needed(problem: &str, key: &str, names: &[String]) -> DataError {
    let listed = names.iter().take(MAX_LISTED).map(|name| format!("\"{}\"", printable(name)));
    let more = if names.len() > MAX_LISTED { " and others" } else { "" };
    DataError::Unsupported(format!(
        "{problem}. Choose among {}{more} with --{key} or the setting `{key}`",
        listed.collect::<Vec<_>>().join(", ")
    ))
}
