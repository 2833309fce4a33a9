//! Turns a survey (a scan that infers a table's format) into the format that is stored with a dataset, or refuses the
//! table and names the missing settings.
//!
//! The sensitivity bounds require that two tables that differ by one row are parsed with the same format, or that one
//! of the tables is refused. The survey guarantees this for each column's format. This module guarantees it for the
//! file's structure, and gives declared settings precedence over inferred ones.

mod detection;
pub(super) mod stated;

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::spec::DataSpec;

pub use self::detection::detect_formats;
use self::stated::{StatedColumns, is_digits};
use super::Records;
use super::changes::numeric_job_columns;
use super::non_records::{examine_rows, layout_warnings, uncalculated_problem};
use crate::DataError;
use crate::error::UNCLOSED_QUOTE;
use crate::mapping::{Mapping, MappingError};
use crate::source::column_format::ColumnFormat;
use crate::source::non_records::{Depth, NonRecords};
use crate::source::survey::{Expectation, Findings, MAX_KEYS, Setting};
use crate::source::{
    ColumnType, CsvDialect, Format, PositionEvidence, Positions, Quoting, TransactionLog,
    column_key, part_encoding_problem,
};

/// Where the setting for rows that are not records belongs.
const FILE_SECTION: &str = "or under [file] of the mapping";

/// A table that can be registered.
#[derive(Debug)]
pub struct Registration {
    /// TOML to append to the owner's mapping; empty if there is nothing to store.
    pub stored: String,
    /// The survey's findings, except for settings that the mapping declares. Remaining `ambiguous` columns do not
    /// prevent registration.
    pub findings: Findings,
    /// Remarks on the rows that are skipped, and on rows that may be misread.
    pub remarks: Vec<String>,
}

/// Why a table cannot be registered.
#[derive(Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The table cannot be read.
    #[error(transparent)]
    Data(#[from] DataError),
    /// Some rows are not records. A total depends on every record, so one person would change two rows.
    #[error("{}", .0.message(FILE_SECTION))]
    NonRecords(Box<NonRecords>),
    /// The table's format cannot be inferred unambiguously.
    #[error(
        "the table's format has to be declared, because otherwise a single row or person could determine how all \
         other rows are parsed:\n\
         {problems}Check the settings below, add them to the mapping, and pass the mapping with --mapping FILE:\n\n\
         {lines}"
    )]
    NeedsSettings {
        /// One line for each problem.
        problems: String,
        /// TOML that resolves all the problems.
        lines: String,
    },
}

/// Settings that the owner has to add.
#[derive(Default)]
struct MissingSettings {
    problems: Vec<String>,
    /// Keys of the section `[file]`.
    file: Vec<String>,
    /// Complete TOML sections, one per ambiguous column.
    sections: Vec<String>,
}

impl MissingSettings {
    fn add_file_key(&mut self, problem: String, line: String) {
        self.problems.push(problem);
        self.file.push(line + "\n");
    }

    fn into_error(self) -> RegistrationError {
        let file = if self.file.is_empty() { "" } else { "[file]\n" };
        let lines = format!("{file}{}{}", self.file.concat(), self.sections.concat());
        RegistrationError::NeedsSettings {
            problems: self.problems.iter().map(|problem| format!("- {problem}\n")).collect(),
            lines: lines.trim_end().to_owned(),
        }
    }
}

impl Records {
    /// Surveys the table and works out the format to store with the mapping.
    ///
    /// # Errors
    /// If the table cannot be read, or needs settings.
    pub fn register(&self) -> Result<Registration, RegistrationError> {
        self.register_findings(self.examine(&Expectation::default(), &|_| false)?)
    }

    /// Like [`Records::register`], for a table to which a model is applied. What is `expected` settles the columns that the
    /// model reads as numbers or dates, unless the mapping declares their formats.
    ///
    /// # Errors
    /// If the table cannot be read, or needs settings.
    pub fn register_for_model(
        &self,
        spec: &DataSpec,
        expected: &Expectation<'_>,
    ) -> Result<Registration, RegistrationError> {
        let inputs = self.input_keys(&numeric_job_columns(spec));
        let is_input = |name: &str| inputs.contains(&column_key(name));
        self.register_findings(self.examine(expected, &is_input)?)
    }

    /// Like [`Records::register`], for a dataset whose privacy unit is a person. The inferred format must then be
    /// unaffected by removing any number of rows, because they may all belong to one person.
    ///
    /// # Errors
    /// If the table cannot be read, or needs settings.
    pub fn register_for_persons(&self) -> Result<Registration, RegistrationError> {
        let mut registration = self.examine(&Expectation::default(), &|_| false)?;
        let findings = &mut registration.findings;
        findings.ambiguous.append(&mut findings.ambiguous_for_persons);
        if findings.structure.positions == Some(Positions::Bytes) {
            let mut missing_settings = MissingSettings::default();
            let problem = "the positions of the layout seem to count bytes".to_owned();
            missing_settings.add_file_key(problem, "positions = \"bytes\"".to_owned());
            return Err(missing_settings.into_error());
        }
        self.register_findings(registration)
    }

    /// Refuses a table with rows that would be misread, and surveys any other. Nothing is stored yet.
    fn examine(
        &self,
        expected: &Expectation<'_>,
        is_settled: &dyn Fn(&str) -> bool,
    ) -> Result<Registration, RegistrationError> {
        TransactionLog::refuse(&self.path, self.mapping.part().pattern.as_ref())?;
        let (mut options, mut remarks, mut positions) = (self.survey_options(), Vec::new(), None);
        if self.has_inferred_formats() {
            if let Some(problem) = part_encoding_problem(&self.path, &options) {
                return Err(DataError::Unsupported(problem).into());
            }
            // The survey reports a file that cannot be read.
            if options.part.positions.is_none() && !self.mapping.has_detected_format() {
                match PositionEvidence::collect(&self.path, &options) {
                    Ok(PositionEvidence::Clear(unit)) => positions = Some(unit),
                    Ok(PositionEvidence::Unclear { line }) => {
                        let mut missing_settings = MissingSettings::default();
                        let setting = "positions = \"bytes\"  # or \"characters\"".to_owned();
                        missing_settings.add_file_key(PositionEvidence::problem(line), setting);
                        return Err(missing_settings.into_error());
                    }
                    Ok(PositionEvidence::Irrelevant) | Err(_) => {}
                }
                options.part.positions = positions;
            }
            let rows = examine_rows(&self.path, &options, &self.mapping, Depth::AllRows)
                .unwrap_or_default();
            if let Some(problem) = uncalculated_problem(&rows.uncalculated) {
                return Err(DataError::Unsupported(problem).into());
            }
            remarks.extend(rows.skipped.iter().map(|skipped| skipped.to_string()));
            let warnings = layout_warnings(&self.path, &options, &rows);
            remarks.extend(warnings.iter().map(|text| format!("warning: {text}")));
            if let Some(found) = rows.found {
                return Err(RegistrationError::NonRecords(Box::new(found)));
            }
        } else if options.part.skip_rows.as_ref().is_some_and(|rules| !rules.is_none()) {
            let problem =
                "applies only to a table in a file: use `rows` to leave out other records";
            return Err(DataError::from(MappingError::new("file.skip_rows", problem)).into());
        }
        if !self.has_inferred_formats() && *self.mapping.stated_format() != ColumnFormat::default()
        {
            let problem = "`decimal` and `date` apply only to a table in a file: declare a column's format under [written.NAME]";
            return Err(DataError::from(MappingError::new("file", problem)).into());
        }
        let findings = self.survey_with(options, expected, is_settled);
        let mut findings = findings.map_err(|error| self.to_registration_error(error))?;
        findings.structure.positions = positions;
        remarks.extend(self.picture_depth_warning().map(|text| format!("warning: {text}")));
        Ok(Registration { stored: String::new(), findings, remarks })
    }

    fn register_findings(&self, examined: Registration) -> Result<Registration, RegistrationError> {
        if !self.has_inferred_formats() {
            return Ok(Registration { stored: self.picture_settings().to_owned(), ..examined });
        }
        let Registration { mut findings, remarks, .. } = examined;
        let mut missing_settings = MissingSettings::default();
        self.resolve_structure(&mut findings, &mut missing_settings);
        let stated = StatedColumns::find(&self.mapping, &mut findings, &mut missing_settings);
        resolve_columns(&self.mapping, &mut findings, &mut missing_settings);
        stated.declare(&mut findings.column_formats, &mut findings.types);
        if !missing_settings.problems.is_empty() {
            return Err(missing_settings.into_error());
        }
        let structure = if self.mapping.has_detected_format() {
            String::new()
        } else {
            findings.structure_toml()
        };
        // `[found.types]` is stored even if it is empty, because its presence makes the string functions of
        // expressions receive dates in canonical form.
        let types = match (self.mapping.has_column_types(), findings.types.is_empty()) {
            (true, _) => String::new(),
            (false, true) => "[found.types]\n".to_owned(),
            (false, false) => findings.types_toml(),
        };
        Ok(Registration {
            stored: structure + &types + &findings.written_toml() + &self.detected_part()?,
            findings,
            remarks,
        })
    }

    /// Converts a survey error to a registration error. For an unclosed quotation mark, the error suggests
    /// `quoting = "standard"`, because the survey also reports an unclosed quotation mark for a valid quoted cell with
    /// many lines that look like rows.
    fn to_registration_error(&self, error: DataError) -> RegistrationError {
        let is_unclosed =
            matches!(&error, DataError::Unreadable { problem, .. } if *problem == UNCLOSED_QUOTE);
        if !is_unclosed
            || self.mapping.has_detected_format()
            || self.read_options().csv.quoting.is_some()
        {
            return error.into();
        }
        let mut missing_settings = MissingSettings::default();
        let problem = format!(
            "{error}. The setting below helps only if a quoted cell really has many lines that look like rows"
        );
        missing_settings.add_file_key(problem, "quoting = \"standard\"".to_owned());
        missing_settings.into_error()
    }

    /// Determines the header position, quoting, encoding and folder columns, and collects the settings that the owner
    /// must declare.
    fn resolve_structure(&self, findings: &mut Findings, missing_settings: &mut MissingSettings) {
        if self.mapping.has_detected_format() {
            return;
        }
        let options = self.read_options();
        if let (Some(other), Some(dialect)) =
            (findings.structure.other_lines_above, findings.dialect)
        {
            let above = dialect.lines_above.unwrap_or(0);
            missing_settings.add_file_key(
                format!("the header may be line {} or line {}", above + 1, other + 1),
                format!("lines_above = {}  # or {}", above.max(other), above.min(other)),
            );
        }
        if let Some(dialect) = findings.dialect.filter(|dialect| dialect.delimiter.is_some()) {
            let quoting =
                options.csv.quoting.or_else(|| infer_quoting(dialect, findings, missing_settings));
            if quoting.is_some() {
                findings.dialect =
                    Some(CsvDialect { quoting, multiline: None, text_rule: None, ..dialect });
                findings.misread_multiline_rows = None;
            }
        }
        if let (Some(declared), Some(found)) = (options.encoding, findings.structure.encoding)
            && declared != found
        {
            missing_settings.add_file_key(
                format!(
                    "the start of the file indicates the encoding {}, but the mapping declares {}",
                    found.name(),
                    declared.name()
                ),
                format!("encoding = \"{}\"", found.name()),
            );
        }
        if let (None, Some(columns)) = (&options.folder_columns, &findings.structure.columns)
            && !findings.structure.tied_columns.is_empty()
        {
            let tied = &findings.structure.tied_columns;
            let all: Vec<&str> = columns.iter().chain(tied).map(String::as_str).collect();
            missing_settings.add_file_key(
                format!(
                    "only half of the rows are in files that have the columns {}, so a single row could decide \
                     whether the table has these columns",
                    tied.join(", ")
                ),
                format!("columns = {}", serde_json::Value::from(all)),
            );
        }
    }

    /// Returns whether column formats are inferred for this source. Texts and images have none, and database cells are
    /// never reinterpreted without a declaration.
    pub(super) fn has_inferred_formats(&self) -> bool {
        !self.is_external() && !matches!(self.read_options().format, Format::Texts | Format::Images)
    }
}

/// Infers the quoting convention of a CSV file. Returns `None` if every row has a quoted cell, because a continuation
/// line of a cell then cannot be mistaken for a row. The caller then keeps `dialect.text_rule` for reading multi-line
/// cells.
fn infer_quoting(
    dialect: CsvDialect,
    findings: &Findings,
    missing_settings: &mut MissingSettings,
) -> Option<Quoting> {
    let quotes = findings.structure.quotes;
    let has_multiline = dialect.multiline == Some(true);
    if let Some(line) = quotes.stray_mark {
        missing_settings.add_file_key(
            format!(
                "line {line} has a quotation mark outside a quoted field. Together with an unclosed quotation mark \
                 in another row, it would merge all rows between them into one cell. It is safest to export the \
                 table again with proper quoting"
            ),
            if has_multiline {
                "quoting = \"standard\"  # accepts that risk".to_owned()
            } else {
                "quoting = \"single-line\"  # if no field ever contains a line break".to_owned()
            },
        );
    } else if let (Some(escape), Some(literal)) = (quotes.backslash, quotes.literal_backslash) {
        missing_settings.add_file_key(
            format!("a backslash escapes a quotation mark in line {escape}, but seems to be a literal character in \
                line {literal}"),
            "quoting = \"backslash\"  # or \"standard\"".to_owned(),
        );
    } else if dialect.text_rule.is_some_and(|rule| rule.quoted)
        && findings.misread_multiline_rows.is_none()
    {
        return None;
    }
    Some(if quotes.backslash.is_some() { Quoting::Backslash } else { Quoting::Standard })
}

/// Discards the inferred format of each column for which the mapping declares one, and collects the columns that still
/// need a setting.
fn resolve_columns(
    mapping: &Mapping,
    findings: &mut Findings,
    missing_settings: &mut MissingSettings,
) {
    let sections: BTreeSet<String> =
        mapping.column_formats().keys().map(|n| column_key(n)).collect();
    let declared: BTreeMap<String, (String, ColumnFormat)> = mapping.declared_formats();
    let is_inferred =
        |name: &String| mapping.infers_formats() && !declared.contains_key(&column_key(name));
    let Findings { column_formats, types, typed, optional, ambiguous, outliers, .. } = findings;
    // `optional` lists the columns whose format was inferred from only a few cells. Drop such a format if the column
    // has a stored type, which suffices to read the cells.
    let has_type =
        |name: &String| !mapping.has_column_types() || mapping.column_type(name).is_some();
    column_formats
        .retain(|name, _| is_inferred(name) && !(optional.contains(name) && has_type(name)));
    // `typed` lists the columns whose type comes from the file's schema rather than from their cells.
    types.retain(|name, _| is_inferred(name) || typed.contains(name));
    outliers.retain(|(name, _)| is_inferred(name));
    ambiguous.retain(|ambiguity| {
        let is_stored = ambiguity.setting == Setting::Type && mapping.has_column_types();
        is_inferred(&ambiguity.column) && mapping.exposes(&ambiguity.column) && !is_stored
    });
    let typed: BTreeSet<String> = typed.iter().map(|name| column_key(name)).collect();
    for (key, (name, format)) in declared {
        // If the mapping declares a column's format, the stored type and format must not depend on the column's cells.
        let has_numbers = format.decimal.is_some() || format.date.as_deref().is_some_and(is_digits);
        if has_numbers && !typed.contains(&key) {
            types.insert(name.clone(), ColumnType::Numbers);
        }
        // A format that one mapping rule declares also applies to the other rules that read the column.
        let date = format.date.clone().filter(|_| format.orders_day_and_month());
        let shared_format =
            ColumnFormat { decimal: format.decimal, date, ..ColumnFormat::default() };
        if !sections.contains(&key) && shared_format != ColumnFormat::default() {
            column_formats.insert(name, shared_format);
        }
    }
    // An unknown century of two-digit years (`FirstYear`) does not prevent registration, because such cells are read as
    // texts regardless of other rows.
    for ambiguity in ambiguous.iter().filter(|ambiguity| ambiguity.setting != Setting::FirstYear) {
        missing_settings.problems.push(format!("{}: {}", ambiguity.column, ambiguity.problem));
        missing_settings.sections.push(ambiguity.section());
    }
    if findings.has_untracked_columns && mapping.infers_formats() {
        missing_settings.add_file_key(
            format!("the rows have more than {MAX_KEYS} different keys, so their formats cannot be inferred"),
            "infer_formats = false".to_owned(),
        );
    }
}

#[cfg(test)]
mod tests;
