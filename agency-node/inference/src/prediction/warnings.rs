//! Warnings about inputs that make predictions unreliable: absent columns, numbers out of range and unknown categories,
//! and about rows without a prediction.

use std::cmp::Reverse;
use std::collections::HashMap;

use tributary_data::dataset::CategoryCoverage;
use tributary_data::source::{Defect, Notes};
use tributary_data::{DataError, Dataset, Skipped};
use tributary_job::account::{Change, Entry};
use tributary_job::spec::{DataSpec, FeatureSpec};
use tributary_value::matching::{ValueIndex, unaccented};

use super::labelled::{NumberRange, RowProblem, TableObservations, TextCounts, UnscoredRow};
use crate::error::InferenceError;
use crate::source::Source;

/// Maximum number of unreadable rows that a warning describes.
const MAX_DESCRIBED_ROWS: usize = 5;

/// Fraction of out-of-bounds values at which a column is reported. It is above 0 because a few new rows always exceed
/// the range of the training data.
const NOTABLE_SHARE_OUTSIDE: f64 = 0.01;

/// An unknown category is frequent if it has at least this fraction of a column's values, and [`MIN_FREQUENT_CELLS`]
/// cells. Rarer ones are expected, because a model's list omits rare values.
const FREQUENT_SHARE: f64 = 0.05;
const MIN_FREQUENT_CELLS: u64 = 10;

/// Maximum number of unknown categories that a warning names.
const MAX_NAMED_VALUES: usize = 5;

/// Returns one-line warnings about the columns that the model reads.
pub(super) fn input_warnings(
    spec: &DataSpec,
    data: &Dataset,
    observed: &TableObservations,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some((rows, line)) = observed.empty {
        warnings.push(format!(
            "the model's columns are all empty in {rows} of the rows, the first at line {line}: these rows still get a \
             prediction; remove them if they are notes below the table"
        ));
    }
    let mut without_input =
        observed.unscored.iter().filter(|row| row.problem == RowProblem::NoInput);
    if let Some(first) = without_input.next() {
        let (rows, first) = (without_input.count() + 1, first.index + 1);
        let input = if spec.has_arrays() {
            "array of the model's shape"
        } else if spec.has_vectors() {
            "vector of the model's length"
        } else {
            "text"
        };
        warnings.push(format!(
            "{rows} of the rows have no {input}, the first is row {first}: their predictions are NaN"
        ));
    }
    warnings.extend(word_warnings(spec, data));
    let (mut ranges, mut coverages) = (observed.ranges.iter(), data.category_coverage().iter());
    for (feature, outside) in spec.features.iter().zip(data.clamped()) {
        let columns: Vec<_> = feature.columns().zip(ranges.by_ref()).collect();
        match feature {
            FeatureSpec::Array { column, min, max, .. } if *outside > 0 => warnings.push(format!(
                "{column}: {outside} of the rows have values beyond the model's bounds, {min} to {max}, which are clamped"
            )),
            FeatureSpec::Vector { .. } | FeatureSpec::Words { .. } | FeatureSpec::Array { .. } => {}
            FeatureSpec::Category { column, values } => {
                let Some(&coverage) = coverages.next() else { continue };
                let texts = observed.categories.get(column);
                warnings.extend(
                    category_warning(column, coverage)
                        .or_else(|| notable_values_warning(column, values, texts?, coverage)),
                );
            }
            FeatureSpec::Numeric { min, max, .. } | FeatureSpec::Block { min, max, .. } => {
                let mut empty = columns.iter().filter(|(_, range)| range.count == 0);
                if let Some((name, _)) = empty.next() {
                    warnings.push(match empty.count() {
                        0 => absent_column_warning(name),
                        more => {
                            format!(
                                "{}; the same applies to {more} more columns of its block",
                                absent_column_warning(name)
                            )
                        }
                    });
                }
                let name = match &columns[..] {
                    [(first, _), .., (last, _)] => format!("columns {first:?} to {last:?}"),
                    _ => format!("column {:?}", feature.name()),
                };
                let is_date = spec.date_part(feature.name()).is_some();
                let ranges = columns
                    .iter()
                    .map(|(_, range)| if is_date { rounded(**range) } else { **range });
                let advice = if is_date {
                    "The model does not extend a trend beyond the period on which it was trained"
                } else {
                    "Check the unit, and codes for missing values"
                };
                let warning = range_warning(&name, (*min, *max), ranges, *outside);
                warnings.extend(warning.map(|warning| format!("{warning}. {advice}")));
            }
        }
    }
    warnings
}

/// Returns warnings about the texts that have no words, or more than the model reads.
fn word_warnings(spec: &DataSpec, data: &Dataset) -> Vec<String> {
    let changed = if spec.has_words() { data.row_account(spec, false).changed } else { Vec::new() };
    let mut warnings = Vec::new();
    for (feature, blank) in spec.features.iter().zip(data.missing()) {
        let (column, Some(words)) = (feature.name(), feature.words()) else { continue };
        warnings.extend((*blank > 0).then(|| {
            format!("column {column:?} has no words in {blank} of the rows: they are predicted without that text")
        }));
        let is_cut = |entry: &&Entry<Change>| {
            entry.reason == Change::Cut && entry.column.as_deref() == Some(column)
        };
        warnings.extend(changed.iter().find(is_cut).map(|cut| {
            format!(
                "column {column:?} has more than {} distinct words in {} of the rows: the model ignores the later ones",
                words.max_words, cut.rows.count
            )
        }));
    }
    warnings
}

/// Returns a warning if the model predicts counts per unit of exposure (such as time at risk) and the exposure value is
/// missing in some rows.
pub(super) fn exposure_warning(spec: &DataSpec, observed: &TableObservations) -> Option<String> {
    let rows = observed.rows - observed.unscored.len();
    let column = spec.label.exposure.as_ref().filter(|_| observed.given_exposures < rows)?;
    let problem = match observed.given_exposures {
        0 => format!("the table has no column {column:?}, or no value in it"),
        given => format!("column {column:?} is empty in {} of the rows", rows - given),
    };
    Some(format!("{problem}: the count is predicted for an exposure of 1"))
}

/// Returns warnings about what a mapping, and reading as jobs do, has left out or changed.
pub(super) fn reading_warnings(notes: &Notes, skipped: &Skipped) -> Vec<String> {
    let mut warnings = Vec::new();
    if notes.filtered > 0 {
        warnings.push(format!(
            "the mapping's rule `rows` leaves out {} of the rows: they are not in the output",
            notes.filtered
        ));
    }
    if let Some((rows, line)) = notes.blank_rows {
        warnings.push(format!(
            "{rows} of the rows are empty, the first at line {line}: they are not in the output"
        ));
    }
    warnings.extend(notes.non_records.map(|rows| rows.to_string()));
    for codes in notes.unmapped.iter().filter(|codes| codes.cells > 0) {
        warnings.push(format!(
            "column {:?}: the mapping does not list the codes of {} of the cells",
            codes.column, codes.cells
        ));
    }
    if skipped.bad_numbers > 0 {
        warnings.push(format!(
            "{} of the cells in numeric columns are not numbers: as in jobs, they count as missing",
            skipped.bad_numbers
        ));
    }
    let others = Skipped { bad_numbers: 0, ..*skipped };
    warnings.extend(others.any().then(|| format!("the table has {others}")));
    warnings
}

/// Describes the invalid rows, which jobs skip.
pub(super) fn unscored_warning(
    source: &dyn Source,
    observed: &TableObservations,
    spec: &DataSpec,
) -> Option<String> {
    let to_error = |&UnscoredRow { line, problem, .. }: &UnscoredRow| match problem {
        RowProblem::NoInput => None,
        RowProblem::Defect(Defect::Ragged { expected, found }) => {
            Some(DataError::Ragged { line, expected, found })
        }
        RowProblem::Defect(Defect::Malformed(problem) | Defect::File(problem)) => {
            Some(DataError::Unreadable { line, problem })
        }
        RowProblem::Exposure => {
            Some(DataError::Exposure { line, column: spec.label.exposure.clone()? })
        }
    };
    let describe = |error| match source.explain(error) {
        InferenceError::Data(problem) => format!("\n  {problem}"),
        other => format!("\n  {other}"),
    };
    let errors = || observed.unscored.iter().filter_map(to_error);
    let (rows, first) = (errors().count(), errors().take(MAX_DESCRIBED_ROWS).map(describe));
    (rows > 0).then(|| {
        let first: String = first.collect();
        format!("{rows} of the rows cannot be read, so their predictions are NaN:{first}")
    })
}

/// Widens a range of decimal years to three decimals, for display.
fn rounded(NumberRange { count, min, max }: NumberRange) -> NumberRange {
    NumberRange { count, min: (min * 1000.0).floor() / 1000.0, max: (max * 1000.0).ceil() / 1000.0 }
}

fn absent_column_warning(column: &str) -> String {
    format!("column {column:?} is absent or empty in every row: the model reads it as missing")
}

fn category_warning(
    column: &str,
    CategoryCoverage { listed, unlisted }: CategoryCoverage,
) -> Option<String> {
    match (listed, unlisted) {
        (0, 0) => Some(absent_column_warning(column)),
        (0, _) => Some(format!("column {column:?}: all values are unknown to the model")),
        _ if unlisted < listed => None,
        _ => Some(format!(
            "column {column:?}: {unlisted} of {} values are unknown to the model and count as missing",
            listed + unlisted
        )),
    }
}

/// Names the unknown categories that are frequent, or that differ from one of the model's `values` only in case, accents
/// or spaces.
fn notable_values_warning(
    column: &str,
    values: &[String],
    texts: &TextCounts,
    CategoryCoverage { listed, unlisted }: CategoryCoverage,
) -> Option<String> {
    let index = ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
    let plain = |text: &str| unaccented(text).replace(' ', "");
    let by_plain: HashMap<_, _> = values.iter().map(|value| (plain(value), value)).collect();
    let mut unknown: Vec<_> = texts.iter().map(|(text, cells)| (text.as_slice(), *cells)).collect();
    unknown.retain(|&(text, cells)| cells <= unlisted && index.find(text).is_none());
    unknown.sort_unstable_by_key(|&(text, cells)| (Reverse(cells), text));
    let total = listed + unlisted;
    let describe = |(text, cells): (&[u8], u64)| {
        let text = String::from_utf8_lossy(text);
        let is_frequent =
            cells >= MIN_FREQUENT_CELLS && cells as f64 >= FREQUENT_SHARE * total as f64;
        match by_plain.get(&plain(&text)) {
            Some(value) => Some(format!("{text:?} ({cells}) resembles {value:?}")),
            None => is_frequent.then(|| format!("{text:?} ({cells})")),
        }
    };
    let named: Vec<_> = unknown.into_iter().filter_map(describe).take(MAX_NAMED_VALUES).collect();
    (!named.is_empty()).then(|| {
        format!(
            "column {column:?}: {unlisted} of {total} values are unknown to the model and count as missing: {}",
            named.join(", ")
        )
    })
}

/// Warns if many values are out of bounds, or if any value exceeds a bound by more than `max - min`. `outside` is the
/// number of out-of-bounds values.
fn range_warning(
    name: &str,
    (min, max): (f64, f64),
    ranges: impl Iterator<Item = NumberRange>,
    outside: u64,
) -> Option<String> {
    let found = ranges.reduce(|a, b| NumberRange {
        count: a.count + b.count,
        min: a.min.min(b.min),
        max: a.max.max(b.max),
    })?;
    let are_many = outside as f64 >= NOTABLE_SHARE_OUTSIDE * found.count as f64;
    let is_distant = (min - found.min).max(found.max - max) > max - min;
    (outside > 0 && (are_many || is_distant)).then(|| {
        format!(
            "{name}: {outside} of {} values are outside the model's range of {min} to {max} and count as the nearest \
             bound; the table's values range from {} to {}",
            found.count, found.min, found.max
        )
    })
}
