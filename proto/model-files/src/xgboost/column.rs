//! Converts a model's columns for export to XGBoost, which restricts feature names and stores values as 32-bit floats.

use std::collections::HashSet;

use tributary_job::family::trees::{bin, edges};
use tributary_job::spec::{DataSpec, FeatureSpec, Scale};

/// Up to this magnitude a 32-bit float holds every whole number.
const MAX_EXACT_INTEGER: f64 = 16_777_216.0;

/// A column counts as imprecise if fewer than this many distinct 32-bit floats lie between its bounds. The number
/// allows eight floats for each evenly spaced bin.
const MIN_FLOATS_IN_RANGE: f64 = 1024.0;

/// The form in which numeric values are passed to XGBoost, which stores them as 32-bit floats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inputs {
    /// Raw table values. Two numbers that round to the same f32 always take the same branch in XGBoost, even if the
    /// original model separates them.
    AsInTable,
    /// Values converted by [`Column::encode`], so that each takes the same branch as in the original model at every
    /// split.
    Encoded,
}

/// One input column of the exported model.
#[derive(Debug, Clone)]
pub struct Column {
    /// The feature name in XGBoost.
    pub name: String,
    /// The values that the job lists for a categorical column; empty for a numeric one.
    pub(super) values: Vec<String>,
    /// `None` for a categorical column.
    pub(super) number: Option<NumericColumn>,
}

/// How a numeric column is split.
#[derive(Debug, Clone)]
pub(super) struct NumericColumn {
    scale: Scale,
    /// The offset that is subtracted from values and thresholds to preserve their precision in f32.
    offset: f64,
    /// The smallest XGBoost input that falls into each bin.
    pub(super) thresholds: Vec<f32>,
    /// Whether the model treats a missing value like a value that `scale` maps to 0.
    pub(super) missing_is_zero: bool,
}

impl Column {
    /// The columns of a model, in order.
    #[must_use]
    pub fn all(data: &DataSpec, inputs: Inputs) -> Vec<Self> {
        let mut columns = Vec::new();
        for feature in &data.features {
            let offset = offset(feature).filter(|_| inputs == Inputs::Encoded);
            let number = Scale::from_feature(feature).map(|scale| {
                let offset = offset.unwrap_or(0.0);
                let thresholds = thresholds(scale, offset, inputs);
                NumericColumn {
                    scale,
                    offset,
                    thresholds,
                    missing_is_zero: !feature.is_standardised(),
                }
            });
            let values = match feature {
                FeatureSpec::Category { values, .. } => values.as_slice(),
                _ => &[],
            };
            columns.extend(feature.columns().map(|name| Self {
                name: match offset {
                    Some(offset) if offset < 0.0 => format!("{name} + {}", -offset),
                    Some(offset) => format!("{name} - {offset}"),
                    None => name.into_owned(),
                },
                values: values.to_vec(),
                number: number.clone(),
            }));
        }
        make_names_acceptable(&mut columns);
        columns
    }

    /// Encodes a table value for [`Inputs::Encoded`]. Returns `None` for a categorical column.
    #[must_use]
    pub fn encode(&self, cell: f64) -> Option<f32> {
        let NumericColumn { scale, offset, thresholds, .. } = self.number.as_ref()?;
        if cell.is_nan() {
            return Some(f32::NAN);
        }
        // A cardinality of 0 denotes a numeric column.
        let bin = bin(0, scale.apply(cell));
        let lowest = thresholds.get(bin).copied().unwrap_or(f32::MIN);
        let highest = thresholds.get(bin + 1).copied().unwrap_or(f32::MAX).next_down();
        Some(((cell - offset) as f32).min(highest).max(lowest))
    }
}

/// Returns the names of the features whose magnitude is so large relative to their range that f32 cannot distinguish
/// nearby values.
pub(super) fn imprecise_features(data: &DataSpec) -> impl Iterator<Item = &str> {
    data.features.iter().filter(|feature| offset(feature).is_some()).map(FeatureSpec::name)
}

/// The number to subtract from a feature that loses precision in 32 bits, such as dates written as 20180116.
fn offset(feature: &FeatureSpec) -> Option<f64> {
    let (FeatureSpec::Numeric { min, max, .. } | FeatureSpec::Block { min, max, .. }) = *feature
    else {
        return None;
    };
    let (largest, range) = (min.abs().max(max.abs()), max - min);
    let loses_integers = largest > MAX_EXACT_INTEGER && largest > 2.0 * range;
    let has_few_floats = range < MIN_FLOATS_IN_RANGE * largest * f64::from(f32::EPSILON);
    (loses_integers || has_few_floats).then_some(min)
}

/// Returns the smallest XGBoost input that falls into each bin.
fn thresholds(scale: Scale, offset: f64, inputs: Inputs) -> Vec<f32> {
    let mut thresholds = vec![f32::MIN];
    let mut previous = f32::MIN;
    for edge in edges() {
        let rounded = *edge as f32;
        // The smallest f32 model input (a value after scaling) that is not below the bin edge.
        let input = if f64::from(rounded) < *edge { rounded.next_up() } else { rounded };
        let nearest = (scale.exact_min_value_for(input) - offset) as f32;
        // Table values on both sides of the bin edge may round to the f32 `nearest`. Of these, the one with the fewest
        // decimal digits (such as 0.7 or 2020) is the most likely to occur, so `nearest` is assigned to that value's
        // side.
        let likeliest = nearest.to_string().parse::<f64>().unwrap_or(f64::from(nearest));
        let is_left = scale.apply(likeliest + offset) < input;
        let mut threshold = if is_left { nearest.next_up() } else { nearest };
        if inputs == Inputs::Encoded {
            // Keep thresholds strictly increasing, so that every bin contains at least one f32.
            threshold = threshold.max(previous.next_up());
        }
        previous = threshold.clamp(f32::MIN, f32::MAX);
        thresholds.push(previous);
    }
    thresholds
}

/// Renames the columns whose names XGBoost rejects: duplicates, and names that contain `[`, `]` or `<`. Other names are
/// unchanged.
fn make_names_acceptable(columns: &mut [Column]) {
    let mut taken: HashSet<String> = columns.iter().map(|column| column.name.clone()).collect();
    let mut seen = HashSet::new();
    for column in columns {
        let mut name = column.name.replace('[', "(").replace(']', ")").replace('<', "lt");
        if name == column.name && seen.insert(name.clone()) {
            continue;
        }
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        column.name = name;
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::{LabelSpec, Transform};

    use super::*;

    fn spec(features: &[(&str, f64, f64)]) -> DataSpec {
        let numeric = |(name, min, max): &(&str, f64, f64)| {
            FeatureSpec::numeric(*name, *min, *max, Transform::Identity)
        };
        DataSpec::new(LabelSpec::binary("y", "1", "0"), features.iter().map(numeric).collect())
    }

    /// Returns whether XGBoost, given this input, takes the same branch as the model at every split.
    fn is_in_its_bin(column: &Column, cell: f64, input: f32) -> bool {
        let number = column.number.as_ref().unwrap();
        let found = number.thresholds.iter().filter(|threshold| input >= **threshold).count() - 1;
        found == bin(0, number.scale.apply(cell))
    }

    #[test]
    fn values_that_fit_f32_keep_their_bins_without_encoding() {
        for (min, max, steps_per_unit) in
            [(2019.0, 2021.0, 1.0), (1e7, 1e7 + 30.0, 1.0), (0.0, 1.4, 10.0)]
        {
            let column = &Column::all(&spec(&[("x", min, max)]), Inputs::AsInTable)[0];
            for cell in (-2..40).map(|at| min + f64::from(at) / steps_per_unit) {
                assert!(is_in_its_bin(column, cell, cell as f32), "{cell}");
            }
        }
    }

    #[test]
    fn encoded_numbers_always_keep_their_bins() {
        for (min, max) in [(20_180_101.0, 20_180_130.0), (-1.7e12, -1.6e12), (0.0, 1.0)] {
            let column = &Column::all(&spec(&[("x", min, max)]), Inputs::Encoded)[0];
            let cells = (-100..30_100).map(|at| min + (max - min) * f64::from(at) / 30_000.0);
            for cell in cells.chain([1e300, -1e300]) {
                let input = column.encode(cell).unwrap();
                assert!(input.is_finite() && is_in_its_bin(column, cell, input), "{cell}");
            }
        }
    }

    #[test]
    fn only_imprecise_columns_are_shifted() {
        let data =
            spec(&[("day", 20_180_101.0, 20_180_130.0), ("pay", 0.0, 1e9), ("y", 2019.0, 2021.0)]);
        assert_eq!(imprecise_features(&data).collect::<Vec<_>>(), ["day"]);
        let day = &Column::all(&data, Inputs::Encoded)[0];
        assert_eq!((&*day.name, day.encode(20_180_116.0)), ("day - 20180101", Some(15.0)));
    }

    #[test]
    fn forbidden_characters_are_replaced_and_names_stay_distinct() {
        let data = spec(&[("w [kg]", 0.0, 1.0), ("w (kg)", 0.0, 1.0), ("age<5", 0.0, 1.0)]);
        let names = Column::all(&data, Inputs::AsInTable).into_iter().map(|column| column.name);
        assert_eq!(names.collect::<Vec<_>>(), ["w (kg)_", "w (kg)", "agelt5"]);
    }
}
