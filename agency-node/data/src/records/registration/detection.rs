//! Detects the formats of those columns of an unregistered table that a local command reads.
//!
//! It uses the survey and the precedence of declared formats that registration uses. It differs in two respects: it leaves
//! the file's structure to the reader, and the caller decides which ambiguities are errors.

use std::collections::HashSet;

use super::{MissingSettings, resolve_columns};
use crate::DataError;
use crate::mapping::Mapping;
use crate::source::column_format::ColumnFormat;
use crate::source::survey::{
    Ambiguity, Expectation, Findings, Notation, Setting, select_all, survey_expecting,
};
use crate::source::{Table, column_key};

/// Detects the formats of `columns`, or of all columns, in the table that `open` returns. The findings cover only those
/// columns. Of the ambiguities they keep those about decimal marks and dates, which an [`Expectation`] can settle.
///
/// # Errors
/// If the table cannot be read, or has a defective row.
pub fn detect_formats(
    open: &dyn Fn() -> Result<Box<dyn Table>, DataError>,
    mapping: &Mapping,
    columns: Option<&[String]>,
    expected: &Expectation<'_>,
) -> Result<Findings, DataError> {
    let mut table = open()?;
    if table.names().is_none() {
        // Column-oriented JSON looks like a single row. Its reader refuses it only when that row is read by its keys.
        let mut start = open()?;
        for _ in 0..2 {
            start.next_texts(&mut |_, _| ())?;
        }
    }
    let names = columns.map(<[String]>::to_vec).or_else(|| table.names());
    let names = names.map(|names| without_typed(table.as_mut(), names, expected)).transpose()?;
    if names.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Findings::default());
    }
    let keys: Option<HashSet<String>> =
        names.as_ref().map(|names| names.iter().map(|name| column_key(name)).collect());
    let is_wanted = |name: &str| keys.as_ref().is_none_or(|keys| keys.contains(&column_key(name)));
    let mut others = table.names().unwrap_or_default();
    others.retain(|name| !is_wanted(name));
    let (declared, missing) = (mapping.declared_formats(), mapping.missing());
    let is_open = |name: &str| is_wanted(name) && !declared.contains_key(&column_key(name));
    let survey = |mut table: Box<dyn Table>, others: &[String]| {
        let names = names.as_deref().map(|names| [names, others].concat());
        survey_expecting(table.as_mut(), names, &missing, expected, &is_open)
    };
    // In a comma-separated file, "1,5" in another column may list two codes, so other columns are a last resort.
    let delimiter = table.notes().dialect.and_then(|dialect| dialect.delimiter);
    let uses_others = delimiter.is_some_and(|delimiter| delimiter != b',');
    let mut found = survey(table, if uses_others { &others } else { &[] })?;
    let lacks_mark =
        |found: &Ambiguity| found.setting == Setting::Decimal && is_open(&found.column);
    if !uses_others && !others.is_empty() && found.ambiguous.iter().any(lacks_mark) {
        found = survey(open()?, &others)?;
    }
    // No column types are stored that could stand in for a format.
    found.optional.clear();
    resolve_columns(mapping, &mut found, &mut MissingSettings::default());
    if !mapping.infers_formats() && expected.stated != ColumnFormat::default() {
        let open = found.columns.iter().filter(|name| is_open(name));
        found.column_formats.extend(open.map(|name| (name.clone(), expected.stated.clone())));
    }
    found.column_formats.retain(|name, _| is_wanted(name));
    found.possible_thousands.retain(|name, _| is_open(name));
    found.trailing_minus.retain(|name| is_wanted(name));
    found
        .ambiguous
        .retain(|found| lacks_mark(found) || (found.is_about_dates() && is_wanted(&found.column)));
    Ok(found)
}

/// Returns the columns whose cells can need a format. Those that a schema types cannot, unless whole numbers are dates.
fn without_typed(
    table: &mut dyn Table,
    mut names: Vec<String>,
    expected: &Expectation<'_>,
) -> Result<Vec<String>, DataError> {
    if expected.stated.date.is_none() && !expected.trained.iter().any(Notation::has_date_patterns) {
        names = select_all(table, names)?;
        let typed = table.notes().types;
        names.retain(|name| !typed.contains_key(name));
    }
    Ok(names)
}
