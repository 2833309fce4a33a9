//! Warnings about inputs that make predictions unreliable: absent columns, numbers out of range and unknown categories.

use tributary_data::Dataset;
use tributary_data::dataset::CategoryCoverage;
use tributary_job::spec::{DataSpec, FeatureSpec};

use super::labelled::{NumberRange, TableObservations};

/// Fraction of out-of-bounds values at which a column is reported. It is above 0 because a few new rows always exceed
/// the range of the training data.
const NOTABLE_SHARE_OUTSIDE: f64 = 0.01;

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
    if let Some(first) = observed.without_input.first() {
        let (rows, first) = (observed.without_input.len(), first + 1);
        let input = if spec.has_vectors() { "vector of the model's length" } else { "text" };
        warnings.push(format!(
            "{rows} of the rows have no {input}, the first is row {first}: their predictions are NaN"
        ));
    }
    if data.is_empty() {
        return warnings;
    }
    let (mut ranges, mut coverages) = (observed.ranges.iter(), data.category_coverage().iter());
    for (feature, outside) in spec.features.iter().zip(data.clamped()) {
        let columns: Vec<_> = feature.columns().zip(ranges.by_ref()).collect();
        match feature {
            FeatureSpec::Vector { .. } => {}
            FeatureSpec::Category { column, .. } => {
                warnings.extend(
                    coverages.next().and_then(|coverage| category_warning(column, *coverage)),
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

/// Returns a warning if the model predicts counts per unit of exposure (such as time at risk) and the exposure value is
/// missing in some rows.
pub(super) fn exposure_warning(spec: &DataSpec, observed: &TableObservations) -> Option<String> {
    let column =
        spec.label.exposure.as_ref().filter(|_| observed.given_exposures < observed.rows)?;
    let problem = match observed.given_exposures {
        0 => format!("the table has no column {column:?}, or no value in it"),
        given => format!("column {column:?} is empty in {} of the rows", observed.rows - given),
    };
    Some(format!("{problem}: the count is predicted for an exposure of 1"))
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
