//! Warnings about inputs that make predictions unreliable: absent columns, numbers out of range and unknown categories.

use tributary_data::Dataset;
use tributary_data::dataset::CategoryCoverage;
use tributary_job::spec::{DataSpec, FeatureSpec};

use super::labelled::{NumberRange, TableObservations};

/// From this share on, numbers outside a column's bounds are reported. A few new rows always exceed the old extremes.
const NOTABLE_SHARE_OUTSIDE: f64 = 0.01;

/// Warnings about the model's columns, a line each.
pub(super) fn about_inputs(
    spec: &DataSpec,
    data: &Dataset,
    seen: &TableObservations,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some((rows, line)) = seen.empty {
        warnings.push(format!(
            "the model's columns are empty in {rows} of the rows, the first at line {line}: each has a prediction; \
             remove them if they are notes below the table"
        ));
    }
    if let Some(first) = seen.without_text.first() {
        let (rows, first) = (seen.without_text.len(), first + 1);
        warnings.push(format!(
            "{rows} of the rows have no text, the first is row {first}: their predictions are NaN"
        ));
    }
    if data.is_empty() {
        return warnings;
    }
    let (mut ranges, mut lists) = (seen.ranges.iter(), data.category_coverage().iter());
    for (feature, outside) in spec.features.iter().zip(data.clamped()) {
        let columns: Vec<_> = feature.columns().zip(ranges.by_ref()).collect();
        match feature {
            FeatureSpec::Category { column, .. } => {
                warnings.extend(lists.next().and_then(|list| about_category(column, *list)));
            }
            FeatureSpec::Numeric { min, max, .. } | FeatureSpec::Block { min, max, .. } => {
                let mut empty = columns.iter().filter(|(_, range)| range.count == 0);
                if let Some((name, _)) = empty.next() {
                    warnings.push(match empty.count() {
                        0 => absent(name),
                        more => {
                            format!("{}; so are {more} more columns of its block", absent(name))
                        }
                    });
                }
                let name = match &columns[..] {
                    [(first, _), .., (last, _)] => format!("columns {first:?} to {last:?}"),
                    _ => format!("column {:?}", feature.name()),
                };
                let ranges = columns.iter().map(|(_, range)| **range);
                warnings.extend(about_range(&name, (*min, *max), ranges, *outside));
            }
        }
    }
    warnings
}

/// A warning if the model counts per exposure and rows have none.
pub(super) fn about_exposure(spec: &DataSpec, seen: &TableObservations) -> Option<String> {
    let column = spec.label.exposure.as_ref().filter(|_| seen.given_exposures < seen.rows)?;
    let problem = match seen.given_exposures {
        0 => format!("the table has no column {column:?}, or no value in it"),
        given => format!("column {column:?} is empty in {} of the rows", seen.rows - given),
    };
    Some(format!("{problem}: the count is predicted for an exposure of 1"))
}

fn absent(column: &str) -> String {
    format!("column {column:?} is absent or empty in every row: the model reads it as missing")
}

fn about_category(
    column: &str,
    CategoryCoverage { listed, unlisted }: CategoryCoverage,
) -> Option<String> {
    match (listed, unlisted) {
        (0, 0) => Some(absent(column)),
        (0, _) => Some(format!("the model knows none of the values in {column:?}")),
        _ if unlisted < listed => None,
        _ => Some(format!(
            "column {column:?}: {unlisted} of {} values are unknown to the model and count as missing",
            listed + unlisted
        )),
    }
}

/// Warns if many values are out of bounds, or if any value exceeds a bound by more than `max - min`.
fn about_range(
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
             bound; the table has {} to {}. Check the unit, and codes for missing values",
            found.count, found.min, found.max
        )
    })
}
