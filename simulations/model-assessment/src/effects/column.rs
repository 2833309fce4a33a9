//! Maps a model's columns to its inputs, and recovers column values in the table's own units.

use std::ops::Range;

use tributary_data::dataset::Columns;
use tributary_job::spec::{DataSpec, FeatureSpec, ModelSpec, Scale, Transform};

use super::Value;

/// Maximum number of points on a column's effect curve (the model's prediction against the column's value).
pub(super) const MAX_POINTS: usize = 20;

/// Maximum width of a feature block (a run of numbered columns) whose columns are individually meaningful. A wider
/// block is an image or a signal.
const MAX_BLOCK_WIDTH: u32 = 64;

/// Maximum decimal places tried when recovering a cell's original value from its scaled value.
const MAX_DECIMALS: i32 = 9;

/// A feature column, with its position in the dataset and in the model's inputs.
pub(super) struct Column<'a> {
    pub(super) name: String,
    /// The indices that the column occupies in a row's model inputs.
    pub(super) inputs: Range<usize>,
    /// The column's index in the dataset.
    pub(super) index: usize,
    kind: Kind<'a>,
}

enum Kind<'a> {
    /// A numeric column, with its public bounds and scaling.
    Number((f64, f64), Scale),
    /// A categorical column, with its values.
    Category(&'a [String]),
}

/// Returns the model's feature columns, or `None` for text, images, vectors and unlabelled data.
pub(super) fn columns<'a>(model: &ModelSpec, spec: &'a DataSpec) -> Option<Vec<Column<'a>>> {
    let is_wide = |feature: &FeatureSpec| matches!(feature, FeatureSpec::Block { count, .. } if *count > MAX_BLOCK_WIDTH);
    let is_image = matches!(model, ModelSpec::Cnn(_)) || spec.features.iter().any(is_wide);
    if is_image || spec.text.is_some() || !spec.has_single_label() || spec.features.is_empty() {
        return None;
    }
    let (mut columns, mut start) = (Vec::new(), 0);
    for feature in &spec.features {
        for name in feature.columns() {
            // The last argument of `Scale::new` selects the range `[-1, 1]` if it is true, and `[0, 1]` otherwise.
            let (kind, width) = match feature {
                FeatureSpec::Numeric { min, max, transform, .. } => {
                    let bounds = (*min, *max);
                    (Kind::Number(bounds, Scale::new(bounds, *transform, true)?), 1)
                }
                FeatureSpec::Block { min, max, .. } => {
                    let bounds = (*min, *max);
                    (Kind::Number(bounds, Scale::new(bounds, Transform::Identity, false)?), 1)
                }
                FeatureSpec::Category { values, .. } => (Kind::Category(values), values.len()),
                FeatureSpec::Vector { .. }
                | FeatureSpec::Words { .. }
                | FeatureSpec::Array { .. } => return None,
            };
            let (name, inputs, column_index) =
                (name.into_owned(), start..start + width, columns.len());
            columns.push(Column { name, inputs, index: column_index, kind });
            start += width;
        }
    }
    Some(columns)
}

impl Column<'_> {
    /// Returns the values at which the effect is measured, each with the index in `rows` of a row that has it. Missing
    /// cells are skipped.
    pub(super) fn values(&self, table: &Columns<'_>, rows: &[u32]) -> Vec<(Value, usize)> {
        let cells = rows.iter().enumerate().map(|(at, row)| (table.cell(*row, self.index), at));
        let cells: Vec<_> = cells.filter(|(cell, _)| !cell.is_nan()).collect();
        match &self.kind {
            Kind::Number(bounds, scale) => {
                let value = |(cell, at)| (Value::Number(recover_number(scale, *bounds, cell)), at);
                grid_points(cells).into_iter().map(value).collect()
            }
            Kind::Category(values) => most_frequent(values, &cells),
        }
    }
}

/// Returns all distinct cells if there are few, and otherwise quantiles. A cell is a scaled value with the index of its
/// row in the sample.
fn grid_points(mut cells: Vec<(f32, usize)>) -> Vec<(f32, usize)> {
    let distinct = |mut cells: Vec<(f32, usize)>| {
        cells.dedup_by(|a, b| a.0 == b.0);
        cells
    };
    cells.sort_by(|a, b| a.0.total_cmp(&b.0));
    let all = distinct(cells.clone());
    if all.len() <= MAX_POINTS {
        return all;
    }
    // Use the midpoints of `MAX_POINTS` quantile bins rather than the extremes, so that outliers do not stretch the
    // axis.
    let quantiles = |cells: &[(f32, usize)]| {
        let at = |part: usize| cells.get((2 * part + 1) * cells.len() / (2 * MAX_POINTS)).copied();
        distinct((0..MAX_POINTS).filter_map(at).collect())
    };
    let found = quantiles(&cells);
    // If nearly all rows share one value, the quantiles coincide. Then use quantiles of the distinct values.
    if found.len() > 2 { found } else { quantiles(&all) }
}

/// Returns the most frequent values, in descending order of frequency, each with the index of the first sampled row
/// that has it. A cell is a category's index in `values` with the index of its row in the sample.
fn most_frequent(values: &[String], cells: &[(f32, usize)]) -> Vec<(Value, usize)> {
    let mut found: Vec<(usize, usize, &String)> = Vec::new();
    for (code, value) in values.iter().enumerate() {
        let mut matching_cells = cells.iter().filter(|(cell, _)| *cell as usize == code);
        if let Some((_, first)) = matching_cells.next() {
            found.push((matching_cells.count() + 1, *first, value));
        }
    }
    found.sort_by_key(|(count, ..)| std::cmp::Reverse(*count));
    found.truncate(MAX_POINTS);
    found.into_iter().map(|(_, at, value)| (Value::Category(value.clone()), at)).collect()
}

/// Returns the shortest decimal that `scale` maps to `cell`. That decimal is most likely the table's original value.
fn recover_number(scale: &Scale, (min, max): (f64, f64), cell: f32) -> f64 {
    let exact = f64::from(scale.min_value_for(cell)).clamp(min, max);
    let rounded = (0..=MAX_DECIMALS).map(|decimals| {
        let power = 10_f64.powi(decimals);
        // Adding 0.0 normalises negative zero.
        (exact * power).round() / power + 0.0
    });
    let mut fits = rounded.filter(|value| scale.contains(*value) && scale.apply(*value) == cell);
    fits.next().unwrap_or(exact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recover_number_inverts_scaling() {
        for (bounds, transform, numbers) in [
            ((0.0, 24.0), Transform::Identity, [0.0, 17.0, 6.25, 24.0]),
            ((-40.0, 50.0), Transform::Identity, [-40.0, -0.1, 21.7, 50.0]),
            ((0.0, 1e6), Transform::Log1p, [0.0, 3.5, 1234.0, 1e6]),
        ] {
            let scale = Scale::new(bounds, transform, true).unwrap();
            let back = numbers.map(|number| recover_number(&scale, bounds, scale.apply(number)));
            assert_eq!(back, numbers);
        }
    }

    #[test]
    fn grid_uses_all_distinct_values_or_quantiles() {
        let grid = |cells: Vec<f32>| {
            let cells = cells.into_iter().enumerate().map(|(at, cell)| (cell, at)).collect();
            grid_points(cells).into_iter().map(|(cell, _)| cell).collect::<Vec<f32>>()
        };
        assert_eq!(grid(vec![3.0, 1.0, 3.0, 2.0]), [1.0, 2.0, 3.0]);
        let uniform_grid = grid((0..1000).map(|n| n as f32).collect());
        assert_eq!(
            (uniform_grid.len(), uniform_grid[0], uniform_grid[19]),
            (MAX_POINTS, 25.0, 975.0)
        );
        let mostly_zero_grid =
            grid((0..1000).map(|n| if n < 970 { 0.0 } else { n as f32 }).collect());
        assert!(mostly_zero_grid.len() > 10, "{mostly_zero_grid:?}");
    }

    #[test]
    fn the_most_frequent_categories_come_first() {
        let names = ["a", "b", "c"].map(str::to_owned);
        // No category has the index 9, so the last cell is ignored.
        let cells = [1.0, 1.0, 0.0, 9.0].into_iter().enumerate().map(|(at, cell)| (cell, at));
        let found = most_frequent(&names, &cells.collect::<Vec<_>>());
        let wanted = [("b", 0), ("a", 2)].map(|(name, at)| (Value::Category(name.into()), at));
        assert_eq!(found, wanted);
    }
}
