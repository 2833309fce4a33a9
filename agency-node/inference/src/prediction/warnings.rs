//! Warnings about a table that was predicted. Those about changed rows come from the row account. This module adds what an
//! account does not hold: empty columns, the range of a column's numbers, and the lines of rows without a prediction.

use std::cmp::Reverse;
use std::collections::HashMap;

use tributary_data::source::{Defect, Notes};
use tributary_data::{DataError, Dataset, TextProblem};
use tributary_job::RowChecks;
use tributary_job::account::{Change, ColumnRole, Entry, ListedIn, RowAccount};
use tributary_job::spec::{DataSpec, FeatureSpec};
use tributary_value::matching::{ValueIndex, is_missing, unaccented};

use super::labelled::{NumberRange, RowProblem, TableObservations};
use crate::error::InferenceError;
use crate::source::Source;

/// Fraction of out-of-bounds values at which a column is reported. It is above 0 because a few new rows always exceed
/// the range of the training data.
const NOTABLE_SHARE_OUTSIDE: f64 = 0.01;

/// Fraction of the rows at which unknown categories are reported. Fewer are expected, because a model's list omits rare
/// values. A warning names a value that has this fraction alone, and [`MIN_FREQUENT_CELLS`] cells.
const FREQUENT_SHARE: f64 = 0.05;
const MIN_FREQUENT_CELLS: u64 = 10;

/// Maximum number of unknown categories that a warning names.
const MAX_NAMED_VALUES: usize = 5;

/// The totals of the batches' datasets.
#[derive(Default)]
pub(super) struct CellCounts {
    /// The clamped cells of each feature.
    pub clamped: Vec<u64>,
    /// The empty cells of each feature of numbers or words.
    pub missing: Vec<u64>,
    /// The cells with a value, of each feature of categories.
    pub categories: Vec<u64>,
    /// The records whose texts say nothing.
    blank_texts: usize,
}

impl CellCounts {
    pub fn add(&mut self, data: &Dataset) {
        let add = |totals: &mut Vec<u64>, counts: &[u64]| {
            totals.resize(counts.len(), 0);
            totals.iter_mut().zip(counts).for_each(|(total, count)| *total += count);
        };
        add(&mut self.clamped, data.clamped());
        add(&mut self.missing, data.missing());
        let values = data.category_coverage().iter().map(|cells| cells.listed + cells.unlisted);
        add(&mut self.categories, &Vec::from_iter(values));
        let is_blank = |record: &u32| data.text_problem(*record) == Some(TextProblem::Blank);
        self.blank_texts += (0..data.len() as u32).filter(is_blank).count();
    }
}

/// Returns the account's warnings about changed rows, except for clamped numbers, of which [`input_warnings`] says more.
pub(super) fn change_warnings(
    spec: &DataSpec,
    account: &RowAccount,
    observed: &TableObservations,
) -> Vec<String> {
    let warn = |entry: &Entry<Change>| {
        let column = entry.column.as_deref().unwrap_or_default();
        let named = name_unknown_values(spec, column, observed)
            .filter(|_| entry.reason == Change::Unlisted);
        let min_share = match entry.reason {
            Change::Clamped => return None,
            Change::Unlisted if named.is_none() => FREQUENT_SHARE,
            Change::Filled => RowChecks(spec).warning_share(entry.reason, column),
            _ => 0.0,
        };
        let alone = RowAccount { changed: vec![entry.clone()], ..account.clone() };
        let warning =
            alone.change_warnings(|_| min_share, |_| ColumnRole::Predicted, ListedIn::Job);
        Some(warning.first()?.clone() + &named.unwrap_or_default())
    };
    account.changed.iter().filter_map(warn).collect()
}

/// Returns one-line warnings about empty inputs, and numbers out of range.
pub(super) fn input_warnings(
    spec: &DataSpec,
    cells: &CellCounts,
    observed: &TableObservations,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some((rows, line)) = observed.empty {
        warnings.push(format!(
            "the model's columns are all empty in {rows} of the rows, the first at line {line}: these rows still get a \
             prediction; remove them if they are notes below the table"
        ));
    }
    if cells.blank_texts > 0 && !spec.has_words() {
        warnings.push(format!(
            "the text has no words, or is a marker such as N/A, in {} of the rows: their predictions do not rest on it",
            cells.blank_texts
        ));
    }
    let (mut ranges, mut categories) = (observed.ranges.iter(), cells.categories.iter());
    for ((feature, outside), blank) in spec.features.iter().zip(&cells.clamped).zip(&cells.missing)
    {
        let columns: Vec<_> = feature.columns().zip(ranges.by_ref()).collect();
        match feature {
            FeatureSpec::Array { column, min, max, .. } if *outside > 0 => warnings.push(format!(
                "{column}: {outside} of the rows have values beyond the model's bounds, {min} to {max}, which are clamped"
            )),
            FeatureSpec::Words { column, .. } if *blank > 0 => warnings.push(format!(
                "column {column:?} has no words in {blank} of the rows: they are predicted without that text"
            )),
            FeatureSpec::Vector { .. } | FeatureSpec::Words { .. } | FeatureSpec::Array { .. } => {}
            FeatureSpec::Category { column, .. } => {
                warnings.extend((categories.next() == Some(&0)).then(|| absent_column_warning(column)));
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

/// Returns a warning if the model predicts counts per unit of exposure (such as time at risk) and the exposure value is
/// missing in some rows.
pub(super) fn exposure_warning(spec: &DataSpec, observed: &TableObservations) -> Option<String> {
    let rows = observed.records;
    let column = spec.label.exposure.as_ref().filter(|_| observed.given_exposures < rows)?;
    let problem = match observed.given_exposures {
        0 => format!("the table has no column {column:?}, or no value in it"),
        given => format!("column {column:?} is empty in {} of the rows", rows - given),
    };
    Some(format!("{problem}: the count is predicted for an exposure of 1"))
}

/// Returns warnings about what a mapping or the file's reader has left out or changed.
pub(super) fn reading_warnings(notes: &Notes) -> Vec<String> {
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
    warnings
}

/// Describes the rows without a prediction, which jobs skip.
pub(super) fn unscored_warnings(
    source: &dyn Source,
    observed: &TableObservations,
    spec: &DataSpec,
) -> impl Iterator<Item = String> + use<> {
    let to_error = |&(line, problem): &(u64, RowProblem)| match problem {
        RowProblem::NoInput { .. } => None,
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
    let (without_input, first) = observed.without_input.unwrap_or_default();
    let rows = observed.rows - observed.records - without_input;
    let invalid = (rows > 0).then(|| {
        let first: String =
            observed.invalid_rows.iter().filter_map(to_error).map(describe).collect();
        format!("{rows} of the rows cannot be read, so their predictions are NaN:{first}")
    });
    let input = if spec.has_arrays() {
        "array of the model's shape"
    } else if spec.has_vectors() {
        "vector of the model's length"
    } else {
        "text"
    };
    invalid.into_iter().chain((without_input > 0).then(|| {
        format!("{without_input} of the rows have no {input}, the first is row {first}: their predictions are NaN")
    }))
}

/// Widens a range of decimal years to three decimals, for display.
fn rounded(NumberRange { count, far, min, max }: NumberRange) -> NumberRange {
    NumberRange {
        far,
        count,
        min: (min * 1000.0).floor() / 1000.0,
        max: (max * 1000.0).ceil() / 1000.0,
    }
}

fn absent_column_warning(column: &str) -> String {
    format!("column {column:?} is absent or empty in every row: the model reads it as missing")
}

/// A category that the model does not list, and that is no rare value.
pub(super) struct UnknownValue<'a> {
    text: String,
    pub cells: u64,
    /// The model's value from which it differs only in case, accents or spaces.
    resembled: Option<&'a String>,
}

/// Returns a column's unknown categories that are frequent or resemble one of the model's, the most frequent first.
pub(super) fn list_unknown_values<'a>(
    spec: &'a DataSpec,
    column: &str,
    observed: &TableObservations,
) -> Vec<UnknownValue<'a>> {
    let feature = spec.features.iter().find(|feature| feature.name() == column);
    let (Some(texts), Some(FeatureSpec::Category { values, .. })) =
        (observed.categories.get(column), feature)
    else {
        return Vec::new();
    };
    let index = ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
    let plain = |text: &str| unaccented(text).replace(' ', "");
    let by_plain: HashMap<_, _> = values.iter().map(|value| (plain(value), value)).collect();
    let mut unknown: Vec<_> = texts.iter().map(|(text, cells)| (text.as_slice(), *cells)).collect();
    unknown.retain(|&(text, _)| !is_missing(text) && index.find(text).is_none());
    unknown.sort_unstable_by_key(|&(text, cells)| (Reverse(cells), text));
    let describe = |(text, cells): (&[u8], u64)| {
        let text = String::from_utf8_lossy(text).into_owned();
        let is_frequent =
            cells >= MIN_FREQUENT_CELLS && cells as f64 >= FREQUENT_SHARE * observed.records as f64;
        let resembled = by_plain.get(&plain(&text)).copied();
        (is_frequent || resembled.is_some()).then_some(UnknownValue { text, cells, resembled })
    };
    unknown.into_iter().filter_map(describe).collect()
}

/// Returns a sentence that names the first of [`list_unknown_values`].
fn name_unknown_values(
    spec: &DataSpec,
    column: &str,
    observed: &TableObservations,
) -> Option<String> {
    let describe = |UnknownValue { text, cells, resembled }| match resembled {
        Some(value) => format!("{text:?} ({cells}) resembles {value:?}"),
        None => format!("{text:?} ({cells})"),
    };
    let unknown = list_unknown_values(spec, column, observed).into_iter();
    let named: Vec<_> = unknown.map(describe).take(MAX_NAMED_VALUES).collect();
    (!named.is_empty()).then(|| format!(" Among the values: {}.", named.join(", ")))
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
        far: a.far + b.far,
        min: a.min.min(b.min),
        max: a.max.max(b.max),
    })?;
    let are_many = outside as f64 >= NOTABLE_SHARE_OUTSIDE * found.count as f64;
    (outside > 0 && (are_many || found.far > 0)).then(|| {
        format!(
            "{name}: {outside} of {} values are outside the model's range of {min} to {max} and count as the nearest \
             bound; the table's values range from {} to {}",
            found.count, found.min, found.max
        )
    })
}
