//! The TOML structure of a mapping file. Unknown fields are rejected.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::source::column_format::ColumnFormat;
use crate::source::{ColumnType, Field, Format, Quoting, Shape, TextRule};

/// A mapping file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Fields {
    /// The format of the data file.
    #[serde(default)]
    pub file: File,
    /// Missing-value codes that apply to every column.
    #[serde(default)]
    pub missing: Vec<String>,
    /// A filter expression. Only rows for which it is true are used.
    pub rows: Option<String>,
    /// Whether jobs may use columns that have no rule; `keep` if left out.
    #[serde(default)]
    pub unmapped: Unmapped,
    /// The file format that was detected at registration. `dataset add` writes this section.
    #[serde(default)]
    pub found: DetectedFormat,
    /// Formats of source columns whose cells are ambiguous, by their names in the file.
    #[serde(default)]
    pub written: BTreeMap<String, ColumnFormat>,
    /// One rule per column of the job.
    #[serde(default)]
    pub columns: BTreeMap<String, Column>,
}

/// The format of the data file.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    /// The file format, if the file name does not indicate it.
    pub format: Option<Format>,
    /// The delimiter of a CSV file; detected from the header if left out.
    pub delimiter: Option<char>,
    /// The text encoding, such as `windows-1252`, if the file is not UTF-8 and has no byte order mark.
    pub encoding: Option<String>,
    /// The time zone for times that have an offset from UTC: `America/New_York`; UTC if left out.
    pub timezone: Option<String>,
    /// The worksheet of an Excel workbook that has several.
    pub sheet: Option<String>,
    /// The file to read in a zip archive that has several.
    pub member: Option<String>,
    /// The fields of fixed-width text.
    pub layout: Option<Vec<Field>>,
    /// Lines or rows above the header, or above the first record of fixed-width text.
    pub lines_above: Option<usize>,
    /// The quoting convention of a CSV file; inferred at registration if left out.
    pub quoting: Option<Quoting>,
    /// The columns of a folder of Parquet files. Defaults to the columns that most rows have at registration.
    pub columns: Option<Vec<String>>,
    /// With `false`, registration infers no decimal marks, date patterns or boolean spellings: only declared ones
    /// apply.
    pub infer_formats: Option<bool>,
    /// The shape to which the images of a folder are converted.
    pub picture: Option<Shape>,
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
    /// The columns of a folder of Parquet files.
    pub columns: Option<Vec<String>>,
    /// The table's location in a workbook or archive.
    #[serde(default)]
    pub part: DetectedPart,
}

/// The table's location in a workbook or archive at registration.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DetectedPart {
    /// The only worksheet of a workbook.
    pub sheet: Option<String>,
    /// The only table of a zip archive.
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
    /// The source column in the file.
    pub from: Option<String>,
    /// An expression over source columns, as an alternative to `from`.
    pub expr: Option<String>,
    /// Additional missing-value codes for this column.
    #[serde(default)]
    pub missing: Vec<String>,
    /// The date pattern of the source column.
    pub date: Option<String>,
    /// The first year of the 100-year window in which a two-digit year (`YY` in `date`) is interpreted.
    pub first_year: Option<u16>,
    /// The decimal mark, `.` or `,`; the same setting as under `written`.
    pub decimal: Option<char>,
    /// A code table from source values to the values that jobs see.
    pub values: Option<BTreeMap<String, String>>,
    /// The value for codes that are not in the table. Without this or `keep_others`, they become missing.
    pub default: Option<String>,
    /// Whether codes that are not in the table are kept unchanged.
    #[serde(default)]
    pub keep_others: bool,
    /// A named unit conversion, such as `"F -> C"`.
    pub unit: Option<String>,
    /// A factor by which values are multiplied.
    pub scale: Option<f64>,
    /// A constant that is added after `scale` is applied.
    pub offset: Option<f64>,
}
