//! The TOML structure of a mapping file. Unknown fields are rejected.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::FileSettings;
use super::identities::KeyRule;
use super::sql_settings::SqlSettings;
use crate::source::column_format::ColumnFormat;
use crate::source::{ColumnType, Positions, Quoting, TextRule};

/// A mapping file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Fields {
    /// The format of the data file.
    #[serde(default)]
    pub file: FileSettings,
    /// The settings under which a database evaluates the dataset's SQL statement.
    #[serde(default)]
    pub database: SqlSettings,
    /// Missing-value codes. `"-99"` applies to every column, and `"smoker=9"` to that column of the data file.
    #[serde(default)]
    pub missing: Vec<String>,
    /// A filter expression. Only rows for which it is true are used.
    pub rows: Option<String>,
    /// Whether jobs may use source columns that have no rule under `columns`; `keep` if left out.
    #[serde(default)]
    pub unmapped: Unmapped,
    /// The file format that was detected at registration. `dataset add` writes this section.
    #[serde(default)]
    pub found: DetectedFormat,
    /// How to parse source columns whose cells are ambiguous, such as `1,234` or `3/4/2020`. Each key is a column name
    /// in the data file.
    #[serde(default)]
    pub written: BTreeMap<String, ColumnFormat>,
    /// Rules that derive columns from those of the data file. Each key is the column name that jobs use.
    #[serde(default)]
    pub columns: BTreeMap<String, Column>,
    /// What rows with the same key are. `dataset key --repeats` writes this section.
    pub key: Option<KeyRule>,
    /// The columns whose values the agency has accepted although they do not fit the card, with `--accept-misfit`. The node's
    /// checks list them, but do not fail.
    #[serde(default)]
    pub accepted_misfits: Vec<String>,
}

/// The file format that was detected at registration.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DetectedFormat {
    /// Number of lines, such as a title or notes, above the header of a CSV file.
    pub lines_above: Option<usize>,
    /// Number of header lines.
    pub header_lines: Option<usize>,
    /// The quoting convention of a CSV file. Takes precedence over `multiline` and `texts`.
    pub quoting: Option<Quoting>,
    /// Whether quoted cells span several lines.
    pub multiline: Option<bool>,
    /// The rule that distinguishes new rows from continuation lines of a quoted cell, so that a stray quotation mark
    /// affects only its own row.
    pub texts: Option<TextRule>,
    /// The column types at registration. They are stored because one new cell can change how an exporting program
    /// writes a whole column.
    pub types: Option<BTreeMap<String, ColumnType>>,
    /// The encoding of JSON lines or fixed-width text.
    pub encoding: Option<String>,
    /// Whether a JSON file is one array of records instead of JSON lines.
    #[serde(default)]
    pub json_array: bool,
    /// The unit of the positions of a fixed-width layout; `characters` if left out.
    pub positions: Option<Positions>,
    /// Whether a workbook's rows are skipped if one of their formulas summarises its own column, as AutoSum's does.
    #[serde(default)]
    pub skip_declared_rows: bool,
    /// Whether pictures are read as viewers show them: upright, and on white where they are transparent. Without it, their
    /// orientation and transparency are ignored.
    pub pictures_as_shown: Option<bool>,
    /// The columns of a folder of table files.
    pub columns: Option<Vec<String>>,
    /// The table's location in a workbook or archive.
    #[serde(default)]
    pub part: DetectedPart,
    /// The settings of the database at registration.
    #[serde(default)]
    pub database: SqlSettings,
}

/// The table's location in a workbook or archive at registration.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DetectedPart {
    /// The name of the worksheet that was selected automatically at registration.
    pub sheet: Option<String>,
    /// The name of the file in the zip archive that was selected automatically at registration.
    pub member: Option<String>,
}

/// The treatment of source columns that have no rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Unmapped {
    /// A job may use unmapped columns under their original names.
    #[default]
    Keep,
    /// Jobs cannot use unmapped columns.
    Hide,
}

/// The rule that defines one column.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Column {
    /// The name of the source column in the data file. If neither this nor `expr` is set, the source column has the
    /// same name as the rule.
    pub from: Option<String>,
    /// An expression over source columns, as an alternative to `from`.
    pub expr: Option<String>,
    /// Missing-value codes for this column, in addition to those in the top-level `missing`.
    #[serde(default)]
    pub missing: Vec<String>,
    /// The date pattern of the source column.
    pub date: Option<String>,
    /// The first year of the 100-year window in which a two-digit year (`YY` in `date`) is interpreted.
    pub first_year: Option<u16>,
    /// The decimal mark of the source column, `.` or `,`. It has the same meaning as `decimal` under `written`.
    pub decimal: Option<char>,
    /// A code table from source values to the values that jobs see. In a list of codes, it translates each code.
    pub values: Option<BTreeMap<String, String>>,
    /// The value that replaces codes that `values` does not list. If neither this nor `keep_others` is set, such codes
    /// are read as missing values.
    pub default: Option<String>,
    /// Whether codes that `values` does not list are kept unchanged.
    #[serde(default)]
    pub keep_others: bool,
    /// For lists of codes: the character between the codes, if it is not `;`, `|` or a comma.
    pub separator: Option<char>,
    /// For lists of codes that are written as a flag for each code, such as `[0, 1, 1]`: the code of each position.
    #[serde(default)]
    pub flags: Vec<String>,
    /// For lists of codes: whether an empty cell means that no code applies. Otherwise it is a missing label.
    #[serde(default)]
    pub empty_means_none: bool,
    /// A named unit conversion, such as `"F -> C"`.
    pub unit: Option<String>,
    /// A factor by which values are multiplied.
    pub scale: Option<f64>,
    /// A constant that is added after `scale` is applied.
    pub offset: Option<f64>,
}
