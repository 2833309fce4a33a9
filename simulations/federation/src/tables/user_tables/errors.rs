//! Table errors for simulation users. Unlike errors at agencies, they may quote cells, and they refer to scenario
//! settings instead of an agency's mapping file and command-line options.

use std::io::BufRead as _;

use tributary_data::DataError;
use tributary_data::mapping::MappingError;
use tributary_data::source::survey::{Ambiguity, survey};
use tributary_data::source::{Format, Row, column_key};

use super::LocalRecords;
use crate::error::SimulationError;

/// The name and the value of the format setting with which a message ends.
type Suggestion = Option<(&'static str, &'static str)>;

/// Returns the advice for text that is not UTF-8.
fn encoding_advice(suggested: &mut Suggestion) -> &'static str {
    *suggested = Some(("encoding", "windows-1252"));
    "text that is not UTF-8: save the table as UTF-8 (Excel calls it \"CSV UTF-8\"), or name its encoding"
}

/// Advice for the unsupported MS-DOS encoding.
const DOS_ADVICE: &str = "text that is not UTF-8 and looks like an MS-DOS encoding, which is not supported: save the table as UTF-8";

/// Advice for backslash-escaped quotes, as Spark and MySQL write them.
const BACKSLASH_ADVICE: &str = "; quotation marks in cells are escaped with a backslash, but CSV doubles them: make the exporting program write \
 \"\" (Spark: .option(\"escape\", \"\\\"\")), or save the table as Parquet";

/// Advice for fixed-width columns.
const FIXED_WIDTH_ADVICE: &str = "; columns that are aligned with several blanks are fixed-width text: name its layout with --layout";

/// The phrase that directs users to the scenario's table settings.
const IN_SCENARIO: &str = "in the scenario, under [tables]";

/// Chooses the form of a table error that refers to command-line options instead of scenario settings.
pub fn with_options(error: SimulationError) -> SimulationError {
    match error {
        SimulationError::TableSetting { with_options: Some(problem), .. } => {
            SimulationError::table_setting(problem)
        }
        other => other,
    }
}

/// Maximum number of column names listed in a missing-column error.
const MAX_LISTED_COLUMNS: usize = 12;

impl LocalRecords {
    /// Returns an error that names the file, quotes the cell and recommends a setting.
    pub fn explain_error(&self, error: &DataError) -> SimulationError {
        let mut suggested = None;
        let mut text = match error {
            DataError::Unconverted(conversion) => conversion.describe("tributary convert"),
            DataError::Unreadable { line, .. } if error.is_not_utf8() => {
                let advice = if self.is_dos_encoded() {
                    DOS_ADVICE
                } else {
                    encoding_advice(&mut suggested)
                };
                format!("line {line}: {advice}")
            }
            DataError::Malformed(_) => self.renaming_advice().unwrap_or_else(|| error.to_string()),
            DataError::Mapping(MappingError { rule, problem }) => {
                format!("tables.{rule}: {problem}")
            }
            _ => error.in_folder(self.path()).as_ref().unwrap_or(error).to_string(),
        };
        if suggested.is_none() {
            text += &self.hint_for(error, &mut suggested).unwrap_or_default();
        }
        let name = self.path().display().to_string();
        let text = if text.contains(&name) { text } else { format!("{name}: {text}") };
        match suggested {
            Some((setting, value)) => SimulationError::TableSetting {
                problem: format!("{text} {IN_SCENARIO}: {setting} = {value:?}"),
                with_options: Some(format!("{text} with --{setting} {value:?}")),
            },
            None if matches!(error, DataError::Mapping(_)) => SimulationError::table_setting(text),
            None => SimulationError::Data(text),
        }
    }

    /// Returns an error for a column with an ambiguous format, which recommends a setting.
    pub(crate) fn ambiguity_error(&self, ambiguity: &Ambiguity) -> SimulationError {
        let Ambiguity { column, problem, problem_with_options, .. } = ambiguity;
        let place =
            if ambiguity.asks_for_setting { format!(" {IN_SCENARIO}") } else { String::new() };
        let path = self.path().display();
        SimulationError::TableSetting {
            problem: format!("{path}: column {column:?}: {problem}{place}"),
            with_options: Some(format!("{path}: column {column:?}: {problem_with_options}")),
        }
    }

    /// Returns advice to append to the message of `error`, if the file shows the probable cause.
    fn hint_for(&self, error: &DataError, suggested: &mut Suggestion) -> Option<String> {
        match error {
            DataError::Ragged { line, .. } | DataError::Unreadable { line, .. }
                if self.read_options().format == Format::Csv && self.has_backslashes(*line) =>
            {
                Some(BACKSLASH_ADVICE.to_owned())
            }
            DataError::Ragged { .. } if self.read_options().csv.delimiter == Some(b' ') => {
                Some(FIXED_WIDTH_ADVICE.to_owned())
            }
            DataError::MissingColumn { nearest, .. } => {
                self.header_hint(nearest.is_none(), suggested)
            }
            DataError::Ragged { expected, found, .. } if *found == expected + 1 => {
                Some("; if R wrote the file, omit the row names: row.names = FALSE".to_owned())
            }
            DataError::Label { line, column, .. } if self.cell(*line, column)?.is_empty() => {
                let rows = format!("rows = \"not missing(`{column}`)\"");
                Some(format!("; to leave such rows out, set {IN_SCENARIO}: {rows}"))
            }
            DataError::Number { line, column }
            | DataError::Label { line, column, .. }
            | DataError::Duration { line, column } => self.cell_hint(*line, column, suggested),
            _ => None,
        }
    }

    /// Returns the advice for JSON or Parquet under the name of a CSV file. Only a node has an option for the format.
    fn renaming_advice(&self) -> Option<String> {
        let mut file = self
            .file_contents()
            .next()?
            .ok()
            .filter(|_| self.read_options().format == Format::Csv && self.path().is_file())?;
        let (format, extension) = match file.fill_buf().ok()? {
            [b'{', b'"', ..] | [b'[', b'{', ..] => ("JSON", "jsonl"),
            start if start.starts_with(b"PAR1") => ("a Parquet file", "parquet"),
            _ => return None,
        };
        Some(format!("malformed table: {format}: its name should end in .{extension}"))
    }

    /// Returns whether a line of the file contains a backslash-escaped quotation mark.
    fn has_backslashes(&self, line: u64) -> bool {
        let Some(Ok(file)) = self.file_contents().next().filter(|_| self.path().is_file()) else {
            return false;
        };
        let mut lines = file.split(b'\n').skip(line.saturating_sub(1) as usize);
        let line = lines.next().and_then(Result::ok).unwrap_or_default();
        line.windows(2).any(|pair| pair == b"\\\"")
    }

    /// Returns whether the file appears to use an MS-DOS code page.
    fn is_dos_encoded(&self) -> bool {
        let found = self.open().and_then(|mut table| survey(table.as_mut(), &[]));
        found.is_ok_and(|found| found.is_dos_text)
    }

    /// Explains why an apparently present column was not found, or lists the available columns.
    fn header_hint(&self, has_no_similar_name: bool, suggested: &mut Suggestion) -> Option<String> {
        let names = self.open().ok()?.names()?;
        if names.iter().any(|name| name.contains(char::REPLACEMENT_CHARACTER)) {
            return Some(format!("; the header contains {}", encoding_advice(suggested)));
        }
        if let [name] = names.as_slice()
            && name.contains([' ', '"'])
        {
            let single_column_hint = format!("; the whole header was read as one column, {name:?}");
            return Some(match self.read_options().csv.delimiter {
                None if name.trim().contains("  ") => {
                    format!("{single_column_hint}{FIXED_WIDTH_ADVICE}")
                }
                Some(delimiter) => format!(
                    "{single_column_hint}, because the delimiter {:?} does not split it",
                    char::from(delimiter)
                ),
                None => {
                    *suggested = Some(("delimiter", " "));
                    format!(
                        "{single_column_hint}. If something other than a comma, semicolon, tab or bar separates the cells, name it"
                    )
                }
            });
        }
        let listed = names.iter().filter(|name| !name.is_empty()).take(MAX_LISTED_COLUMNS);
        let listed = listed.map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
        let more = if names.len() > MAX_LISTED_COLUMNS { " and others" } else { "" };
        has_no_similar_name.then(|| format!("; the columns are {listed}{more}"))
    }

    /// Quotes the rejected cell and describes its column's format.
    fn cell_hint(&self, line: u64, column: &str, suggested: &mut Suggestion) -> Option<String> {
        let cell = self.cell(line, column)?;
        let mut hint = format!("; the cell contains {cell:?}");
        let found = survey(self.open().ok()?.as_mut(), &self.mapping().missing()).ok()?;
        let is_this_column = |name: &String| column_key(name) == column_key(column);
        let column_format = found.column_formats.iter().find(|(name, _)| is_this_column(name));
        if let Some((_, column_format)) =
            column_format.filter(|_| !self.mapping().column_formats().keys().any(is_this_column))
        {
            let format_description = match (column_format.decimal, &column_format.date) {
                (Some(mark), _) => format!("uses {mark:?} as its decimal mark"),
                (_, Some(pattern)) => format!("holds dates like {pattern}"),
                _ => "uses t and f for true and false".to_owned(),
            };
            hint += &format!(
                " (the whole column {format_description}: save the table with plain numbers)"
            );
        } else if cell.contains(',')
            && cell.bytes().all(|b| b.is_ascii_digit() || b",.-".contains(&b))
        {
            *suggested = Some(("decimal", ","));
            hint += ". If the table uses decimal commas, set this";
        }
        Some(hint)
    }

    /// The text of one cell.
    fn cell(&self, line: u64, column: &str) -> Option<String> {
        let mut table = self.open().ok()?;
        table.select(&[column.to_owned()]).ok()?;
        let (mut row, mut scratch) = (Row::default(), Vec::new());
        while table.next(&mut row).ok()? {
            if row.line() == line {
                let text = row.cell(0).text(&mut scratch);
                return Some(String::from_utf8_lossy(text).into_owned());
            }
        }
        None
    }
}
