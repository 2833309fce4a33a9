//! Errors in tables, rows and mappings. They must not leave the agency, because the lines and columns that they name
//! depend on the data. They never include a cell's value.

mod context;

use std::path::PathBuf;

/// The message for text that is not UTF-8.
pub(crate) const NOT_UTF8: &str = "the text is not UTF-8: save the file as UTF-8, or set its encoding in the [file] \
    section of a mapping (encoding = \"windows-1252\")";

/// The message for a quoted cell that is never closed.
pub const UNCLOSED_QUOTE: &str =
    "a quotation mark (\") is never closed: double it inside a quoted field, or remove it";

/// An error reading a table. It must not leave the agency, because line numbers depend on the data.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The file cannot be opened or read.
    #[error("{}{source}", path_prefix(path))]
    Io {
        /// The file, or an empty path if it is unknown.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The database is unreachable or rejects the query.
    #[error("{0}")]
    Database(String),
    /// The store of prepared records cannot be written or read.
    #[error("the store of prepared records has failed: {0}")]
    Storage(String),
    /// The list of first months cannot be written or read.
    #[error("the list that keeps each person or record in its first period has failed: {0}")]
    FirstMonths(String),
    /// No header, or no row below it.
    #[error("the table is empty: it needs a header line and at least one row")]
    Empty,
    /// The file is not valid in its format.
    #[error("malformed table: {0}")]
    Malformed(String),
    /// A file of a folder lacks a column that another file has.
    #[error(
        "malformed table: the files in the folder do not form one table: {lacks} lacks the column {column:?} of {has}"
    )]
    PartLacksColumn {
        /// The column.
        column: String,
        /// A file without the column, relative to the folder.
        lacks: String,
        /// A file with the column, relative to the folder.
        has: String,
    },
    /// The file cannot be read as it is: it needs a setting or a conversion, is damaged, or exceeds a limit.
    #[error("{0}")]
    Unsupported(String),
    /// The file of a statistics package must first be converted.
    #[error("{}", .0.describe("tributary node dataset convert"))]
    Unconverted(Conversion),
    /// A row has a different number of cells from the header.
    #[error("{}the row has {found} {}, but the header has {expected}: quote fields that contain the \
        separator, and skip a note with --skip-rows COLUMN=TEXT and titles with --lines-above", line_prefix(*.line), if *.found == 1 { "cell" } else { "cells" })]
    Ragged {
        /// Line in the file, 1-based.
        line: u64,
        /// Number of cells in the header.
        expected: u64,
        /// Number of cells in this row.
        found: u64,
    },
    /// A row that cannot be read.
    #[error("malformed table: {}{problem}", line_prefix(*.line))]
    Unreadable {
        /// Line in the file, 1-based.
        line: u64,
        /// A description of the defect.
        problem: &'static str,
    },
    /// A record that is stored as a separate file is invalid.
    #[error("{file:?}: {problem}")]
    Record {
        /// The file, relative to the dataset's folder.
        file: String,
        /// A description of the problem.
        problem: String,
    },
    /// A column that was requested, for example by a job, is not in the header.
    #[error("the header has no column {column:?}{}", suggestion(.nearest))]
    MissingColumn {
        /// The column of the specification.
        column: String,
        /// The column name in the header that is most similar to the missing one, if any is similar.
        nearest: Option<String>,
    },
    /// A required column is not in the header, but its name appears on a later line.
    #[error(
        "the header has no column {column:?}, but line {line} has one: if that is the header, use --lines-above {}",
        .line.saturating_sub(1)
    )]
    HeaderBelow {
        /// The column of the specification.
        column: String,
        /// Line in the file, 1-based.
        line: u64,
    },
    /// A required column appears twice in the header.
    #[error("the header has two columns named {column:?}: rename one")]
    AmbiguousColumn {
        /// The column.
        column: String,
    },
    /// A column has an unsupported type.
    #[error("column {column:?} is {found}")]
    ColumnType {
        /// The column.
        column: String,
        /// A description of the column's type.
        found: String,
    },
    /// A rule of the mapping does not fit the table or the job.
    #[error(transparent)]
    Mapping(#[from] MappingError),
    /// A label is not one of the allowed values.
    #[error("{}column {column:?} is {problem}", line_prefix(*.line))]
    Label {
        /// Line in the file, 1-based.
        line: u64,
        /// The label's column.
        column: String,
        /// A description of the allowed values, from the specification.
        problem: String,
    },
    /// A duration is not a non-negative number.
    #[error("{}column {column:?} is not a duration: expected a non-negative number", line_prefix(*.line))]
    Duration {
        /// Line in the file, 1-based.
        line: u64,
        /// The durations' column.
        column: String,
    },
    /// A count's exposure (the time or population observed) is not a number above 0.
    #[error("{}column {column:?} is not an exposure: expected a positive number", line_prefix(*.line))]
    Exposure {
        /// Line in the file, 1-based.
        line: u64,
        /// The exposures' column.
        column: String,
    },
    /// No row is usable, and this one is the first whose vector is the cause.
    #[error("{}column {column:?} is not a list of {length} finite numbers, and no other row can be used either: \
        correct the column, or the length in the job", line_prefix(*.line))]
    Vector {
        /// Line in the file, 1-based.
        line: u64,
        /// The column of vectors.
        column: String,
        /// The length that the job states.
        length: usize,
    },
    /// A cell is not an array of the job's shape.
    #[error("{}column {column:?} {}, but the job reads the shape {shape:?}: correct the array, or the shape in the job",
        line_prefix(*.line), describe_array(.found.as_deref()))]
    Array {
        /// Line in the file, 1-based.
        line: u64,
        /// The column of arrays.
        column: String,
        /// The shape that the job states.
        shape: Vec<u32>,
        /// The cell's shape, if it is an array.
        found: Option<Vec<u32>>,
    },
    /// No row holds a usable conversation. The fields describe the first unusable row.
    #[error("{}no usable conversation in this row or any other: {problem}", line_prefix(*.line))]
    Conversation {
        /// Line in the file, 1-based.
        line: u64,
        /// The problem with that conversation.
        problem: ConversationError,
    },
    /// A row has no person identifier.
    #[error("{}column {column:?} is empty, so the row has no person identifier", line_prefix(*.line))]
    Person {
        /// Line in the file, 1-based.
        line: u64,
        /// The person identifier column.
        column: String,
    },
    /// A numeric cell is not a finite number.
    #[error("{}column {column:?} is not a finite number (leave it empty if missing)", line_prefix(*.line))]
    Number {
        /// Line in the file, 1-based.
        line: u64,
        /// The column.
        column: String,
    },
    /// No cell of a category column is one of the job's values.
    #[error("column {column:?}: no cell matches any of the values that the job lists")]
    Unmatched {
        /// The column.
        column: String,
    },
    /// A cell is derived from a date that cannot be parsed.
    #[error("{}column {column:?} is derived from a date that cannot be read: specify its format with \
        date(column, 'DD.MM.YYYY'), or in the mapping (date = \"DD.MM.YYYY\"); if a date is missing, \
        leave its cell empty", line_prefix(*.line))]
    Date {
        /// Line in the file, 1-based.
        line: u64,
        /// The column, as the job calls it.
        column: String,
    },
    /// The range of a feature's transformed bounds is zero or infinite in floating point.
    #[error("column {column:?}: the bounds are too close or too far apart for this transform")]
    Bounds {
        /// The column.
        column: String,
    },
    /// The job's tokenizer is missing or incompatible.
    #[error("tokenizer: {problem}")]
    Tokenizer {
        /// The problem and its remedy.
        problem: String,
    },
    /// The table has too many rows: the privacy analysis bounds floating-point rounding error only up to `limit` rows.
    #[error(
        "the table has more than {limit} rows; split it into several datasets. To use it only for queries, declare a \
         record count above {limit} with --declared-records"
    )]
    TooManyRows {
        /// The maximum number of rows.
        limit: usize,
    },
}

fn suggestion(nearest: &Option<String>) -> String {
    nearest.as_ref().map(|name| format!("; did you mean {name:?}?")).unwrap_or_default()
}

impl DataError {
    /// Wraps an error of a [`RowStore`](crate::dataset::RowStore).
    pub fn from_store(error: impl std::fmt::Display) -> Self {
        Self::Storage(error.to_string())
    }

    /// Returns the error for a row that is not UTF-8 and has no declared encoding.
    pub fn not_utf8(line: u64) -> Self {
        Self::Unreadable { line, problem: NOT_UTF8 }
    }

    /// Returns whether the error is about text that is not UTF-8.
    pub fn is_not_utf8(&self) -> bool {
        matches!(self, Self::Unreadable { problem, .. } if *problem == NOT_UTF8)
    }

    /// Returns the line of the row that the error refers to.
    pub fn line(&self) -> Option<u64> {
        match self {
            Self::Ragged { line, .. }
            | Self::Unreadable { line, .. }
            | Self::Label { line, .. }
            | Self::Duration { line, .. }
            | Self::Exposure { line, .. }
            | Self::Vector { line, .. }
            | Self::Array { line, .. }
            | Self::Conversation { line, .. }
            | Self::Person { line, .. }
            | Self::Number { line, .. }
            | Self::Date { line, .. } => Some(*line),
            _ => None,
        }
    }
}

fn describe_array(shape: Option<&[u32]>) -> String {
    let other = || "is not a rectangular array of numbers".to_owned();
    shape.map_or_else(other, |shape| format!("has the shape {shape:?}"))
}

/// The conversion that a file needs.
#[derive(Debug)]
pub struct Conversion {
    /// The name of the file's format.
    pub(crate) format: &'static str,
    /// The arguments of the command that converts it.
    pub(crate) arguments: String,
}

impl Conversion {
    /// Returns the advice for the user of a program that converts files with `command`.
    pub fn describe(&self, command: &str) -> String {
        let Self { format, arguments } = self;
        format!(
            "it is {format}. Convert it with `{command} {arguments}`, and use the new file. The conversion needs Python \
             with pyreadstat (pip install pyreadstat)"
        )
    }
}

/// An error in a mapping or one of its rules. It names the rule and never includes a cell's value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("mapping: {rule}: {problem}")]
pub struct MappingError {
    /// The rule's key in the mapping file, such as `columns.age`.
    pub rule: String,
    /// The problem and its remedy.
    pub problem: String,
}

impl MappingError {
    /// The `rule` of an error about the mapping as a whole.
    pub const WHOLE_FILE: &'static str = "the file";

    /// Creates an error about a rule.
    pub fn new(rule: impl Into<String>, problem: impl Into<String>) -> Self {
        Self { rule: rule.into(), problem: problem.into() }
    }
}

/// Returns the message prefix that identifies a row. [`DataError::with_file`] replaces the prefix with the file's name
/// if the dataset has one file per record.
pub(crate) fn line_prefix(line: u64) -> String {
    format!("line {line}: ")
}

/// Returns the message prefix that identifies a file.
fn path_prefix(path: &std::path::Path) -> String {
    if path.as_os_str().is_empty() { String::new() } else { format!("{}: ", path.display()) }
}

/// The reason why a cell is not a usable conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConversationError {
    /// The cell is not a JSON list of objects.
    #[error(
        r#"expected a JSON list of messages, such as [{{"role": "user", "content": "..."}}, ...]"#
    )]
    NotAList,
    /// A message has no role, or one that is not supported.
    #[error("a message has a role other than system, user and assistant")]
    UnknownRole,
    /// A message has no text, or has parts that are not text.
    #[error("a message has no text as its content; images and tool calls are not supported")]
    NotText,
    /// There is no assistant message to train on.
    #[error("there is no assistant message to learn")]
    NoAnswer,
    /// An assistant message has a weight other than 0 and 1, or a mask that cannot be honoured.
    #[error(
        "a message has a weight other than 0 and 1, or a key such as mask, loss_mask or train_detail: mark whole messages with \
         \"weight\": 0 or 1"
    )]
    Mask,
    /// Too many messages precede the first assistant message.
    #[error("more than 16 messages precede the first assistant message")]
    LateAnswer,
    /// The chat template refuses the order of the roles.
    #[error("the model's chat template does not allow this order of roles")]
    Order,
}
