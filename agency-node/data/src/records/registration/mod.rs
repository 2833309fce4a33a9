//! Turns a survey into the format that is stored with a dataset, or refuses the table and names the missing settings.
//!
//! Two tables that differ by one row must be read alike, or one of them must be refused. The survey guarantees that for each
//! column. This module does so for the structure of the file, and lets declared settings win over inferred ones.

use std::collections::{BTreeMap, BTreeSet};

use super::Records;
use crate::DataError;
use crate::error::UNCLOSED_QUOTE;
use crate::mapping::Mapping;
use crate::source::column_format::ColumnFormat;
use crate::source::survey::{Findings, MAX_KEYS, Setting};
use crate::source::{ColumnType, CsvDialect, Format, Quoting, column_key};

/// A table that can be registered.
#[derive(Debug)]
pub struct Registration {
    /// TOML to append to the owner's mapping; empty if there is nothing to store.
    pub stored: String,
    /// The survey's findings, except for settings that the mapping declares. Remaining `ambiguous` columns do not
    /// prevent registration.
    pub findings: Findings,
}

/// Why a table cannot be registered.
#[derive(Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The table cannot be read.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The table does not show its format clearly enough.
    #[error(
        "its format has to be declared, or a single row or person could decide how all others are read:\n\
         {problems}Check these lines, add them to the mapping, and pass it with --mapping FILE:\n\n\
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
    /// Whole sections.
    sections: Vec<String>,
}

impl MissingSettings {
    fn file_key(&mut self, problem: String, line: String) {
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
        self.register_findings(self.survey().map_err(|error| self.explain(error))?)
    }

    /// As [`Records::register`], for a budget that protects persons: the table must be read like one that lacks any number
    /// of its rows.
    ///
    /// # Errors
    /// If the table cannot be read, or needs settings.
    pub fn register_for_persons(&self) -> Result<Registration, RegistrationError> {
        let mut findings = self.survey().map_err(|error| self.explain(error))?;
        findings.ambiguous.append(&mut findings.ambiguous_for_persons);
        self.register_findings(findings)
    }

    fn register_findings(&self, mut findings: Findings) -> Result<Registration, RegistrationError> {
        if !self.has_inferred_formats() {
            return Ok(Registration { stored: String::new(), findings });
        }
        let mut needed = MissingSettings::default();
        self.resolve_structure(&mut findings, &mut needed);
        resolve_columns(&self.mapping, &mut findings, &mut needed);
        if !needed.problems.is_empty() {
            return Err(needed.into_error());
        }
        let structure = if self.mapping.has_detected_format() {
            String::new()
        } else {
            findings.structure_toml()
        };
        // The section is stored even if it is empty, because expressions depend on whether it exists.
        let types = match (self.mapping.has_column_types(), findings.types.is_empty()) {
            (true, _) => String::new(),
            (false, true) => "[found.types]\n".to_owned(),
            (false, false) => findings.types_toml(),
        };
        Ok(Registration {
            stored: structure + &types + &findings.written_toml() + &self.detected_part()?,
            findings,
        })
    }

    /// Adds the setting that accepts a valid text of many row-like lines, which a survey takes for a stray quotation mark.
    fn explain(&self, error: DataError) -> RegistrationError {
        let is_unclosed =
            matches!(&error, DataError::Unreadable { problem, .. } if *problem == UNCLOSED_QUOTE);
        if !is_unclosed
            || self.mapping.has_detected_format()
            || self.read_options().csv.quoting.is_some()
        {
            return error.into();
        }
        let mut needed = MissingSettings::default();
        let problem = format!(
            "{error}. A setting helps only if a text really has many lines that look like rows"
        );
        needed.file_key(problem, "quoting = \"standard\"".to_owned());
        needed.into_error()
    }

    fn resolve_structure(&self, findings: &mut Findings, needed: &mut MissingSettings) {
        if self.mapping.has_detected_format() {
            return;
        }
        let options = self.read_options();
        if let (Some(other), Some(dialect)) =
            (findings.structure.other_lines_above, findings.dialect)
        {
            let above = dialect.lines_above.unwrap_or(0);
            needed.file_key(
                format!("the header may be line {} or line {}", above + 1, other + 1),
                format!("lines_above = {}  # or {}", above.max(other), above.min(other)),
            );
        }
        if let Some(dialect) = findings.dialect.filter(|dialect| dialect.delimiter.is_some()) {
            let quoting = options.csv.quoting.or_else(|| infer_quoting(dialect, findings, needed));
            if quoting.is_some() {
                findings.dialect =
                    Some(CsvDialect { quoting, multiline: None, text_rule: None, ..dialect });
                findings.lost_texts = None;
            }
        }
        if let (Some(declared), Some(found)) = (options.encoding, findings.structure.encoding)
            && declared != found
        {
            needed.file_key(
                format!("the first row is marked as {}, not as {}", found.name(), declared.name()),
                format!("encoding = \"{}\"", found.name()),
            );
        }
        if let (None, Some(columns)) = (&options.folder_columns, &findings.structure.columns)
            && !findings.structure.tied_columns.is_empty()
        {
            let tied = &findings.structure.tied_columns;
            let all: Vec<&str> = columns.iter().chain(tied).map(String::as_str).collect();
            needed.file_key(
                format!("only half of the rows are in files that have {}", tied.join(", ")),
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

/// The quoting of a CSV file. `None` keeps the rule in `dialect`, where every row has a quoted text and so no line of a
/// text can pass for a row.
fn infer_quoting(
    dialect: CsvDialect,
    findings: &Findings,
    needed: &mut MissingSettings,
) -> Option<Quoting> {
    let quotes = findings.structure.quotes;
    let has_multiline = dialect.multiline == Some(true);
    if let Some(line) = quotes.stray_mark {
        needed.file_key(
            format!(
                "line {line} has a quotation mark outside of a quoted text. Together with a mark that another row leaves \
                 open it would hide all rows between them. It is safest to export the table again with proper quoting"
            ),
            if has_multiline {
                "quoting = \"standard\"  # accepts that risk".to_owned()
            } else {
                "quoting = \"single-line\"  # if no text ever has a line break".to_owned()
            },
        );
    } else if let (Some(escape), Some(literal)) = (quotes.backslash, quotes.literal_backslash) {
        needed.file_key(
            format!("a backslash escapes a quotation mark in line {escape}, but seems to be text in line {literal}"),
            "quoting = \"backslash\"  # or \"standard\"".to_owned(),
        );
    } else if dialect.text_rule.is_some_and(|rule| rule.quoted) && findings.lost_texts.is_none() {
        return None;
    }
    Some(if quotes.backslash.is_some() { Quoting::Backslash } else { Quoting::Standard })
}

/// Replaces inferred formats by declared ones, and collects the columns that still need a setting.
fn resolve_columns(mapping: &Mapping, findings: &mut Findings, needed: &mut MissingSettings) {
    let sections: BTreeSet<String> =
        mapping.column_formats().keys().map(|n| column_key(n)).collect();
    let declared: BTreeMap<String, (String, ColumnFormat)> = mapping.declared_formats();
    let is_inferred =
        |name: &String| mapping.infers_formats() && !declared.contains_key(&column_key(name));
    let Findings { column_formats: written, types, typed, optional, ambiguous, outliers, .. } =
        findings;
    // Without the types that the survey proposes, no format is optional.
    let has_type =
        |name: &String| !mapping.has_column_types() || mapping.column_type(name).is_some();
    written.retain(|name, _| is_inferred(name) && !(optional.contains(name) && has_type(name)));
    types.retain(|name, _| is_inferred(name) || typed.contains(name));
    outliers.retain(|(name, _)| is_inferred(name));
    ambiguous.retain(|ambiguity| {
        let is_stored = ambiguity.setting == Setting::Type && mapping.has_column_types();
        is_inferred(&ambiguity.column) && mapping.exposes(&ambiguity.column) && !is_stored
    });
    let typed: BTreeSet<String> = typed.iter().map(|name| column_key(name)).collect();
    for (key, (name, format)) in declared {
        // Neither the type nor the format of a declared column may depend on its cells.
        let is_digits = |pattern: &String| pattern.bytes().all(|byte| b"YMDhms".contains(&byte));
        let has_numbers = format.decimal.is_some() || format.date.as_ref().is_some_and(is_digits);
        if has_numbers && !typed.contains(&key) {
            types.insert(name.clone(), ColumnType::Numbers);
        }
        // What one rule declares also holds for other rules that read the column.
        let date = format.date.filter(|pattern| orders_day_and_month(pattern));
        let shared = ColumnFormat { decimal: format.decimal, date, ..ColumnFormat::default() };
        if !sections.contains(&key) && shared != ColumnFormat::default() {
            written.insert(name, shared);
        }
    }
    for ambiguity in ambiguous.iter().filter(|ambiguity| ambiguity.setting != Setting::FirstYear) {
        needed.problems.push(format!("{}: {}", ambiguity.column, ambiguity.problem));
        needed.sections.push(ambiguity.section());
    }
    if findings.has_untracked_columns && mapping.infers_formats() {
        needed.file_key(
            format!("the rows have more than {MAX_KEYS} different keys, so their formats cannot be inferred"),
            "infer_formats = false".to_owned(),
        );
    }
}

/// Whether a pattern reads dates such as `3/4/2020`, for which a survey would otherwise infer one.
fn orders_day_and_month(pattern: &str) -> bool {
    let has_order = pattern.starts_with(['D', 'M']) && pattern.contains(['/', '-']);
    has_order && pattern.contains("YYYY") && !pattern.contains("MON")
}

#[cfg(test)]
mod tests;
