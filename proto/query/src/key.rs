//! Grouping keys: listed texts, listed numbers, or bands of equal width.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Column;

/// The partition of rows into cells by one column. The cells are public and independent of the data: one for each
/// listed value, one for all other values, and one for missing values. Bands have no "other" cell: a number outside all
/// bands goes to the nearest band, and a band wholly outside the column's bounds is not shown as a group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Key {
    /// One group per listed value of a text column.
    Values {
        /// The column.
        column: String,
    },
    /// One group per listed value of a numeric column.
    Numbers {
        /// The column.
        column: String,
        /// The numbers, ascending.
        values: Vec<f64>,
    },
    /// Bands of equal width: band k contains the numbers x with `floor(x / width) = k`.
    Bands {
        /// A column of numbers.
        column: String,
        /// Width of a band.
        width: f64,
        /// The index k of the first band.
        first: i64,
        /// Number of bands.
        count: u32,
        /// The multiplier in SQL's `FLOOR(x / width) * times`: band k is labelled `k * times`.
        times: f64,
    },
}

/// The label of a group in an answer.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Label {
    /// A value of a text column, or a formatted date.
    Text(String),
    /// A value of a text column whose listed values are `false` and `true`.
    #[serde(rename = "truth")]
    Boolean(bool),
    /// A listed number, or `k * times` for band k.
    Number(f64),
    /// The column's value is missing: SQL's NULL.
    Missing,
    /// All values and groups that are not shown separately.
    Others,
}

impl Key {
    /// Returns the name of the key's column.
    pub fn column(&self) -> &str {
        match self {
            Self::Values { column } | Self::Numbers { column, .. } | Self::Bands { column, .. } => {
                column
            }
        }
    }

    /// Returns the number of cells. The last is for missing values.
    pub fn cells(&self, columns: &BTreeMap<String, Column>) -> usize {
        match self {
            Self::Values { column } => columns.get(column).map_or(0, |c| c.values().len()) + 2,
            Self::Numbers { values, .. } => values.len() + 2,
            Self::Bands { count, .. } => *count as usize + 1,
        }
    }

    /// Returns the index of the cell that contains a number; `None` if the key lists values and the number is not among
    /// them.
    pub fn cell_for_number(&self, number: f64) -> Option<usize> {
        match self {
            Self::Values { .. } => None,
            // Adding 0.0 normalises negative zero.
            Self::Numbers { values, .. } => {
                values.binary_search_by(|value| value.total_cmp(&(number + 0.0))).ok()
            }
            Self::Bands { width, first, count, .. } => {
                let band = (number / width).floor() - *first as f64;
                Some(band.clamp(0.0, f64::from(count.saturating_sub(1))) as usize)
            }
        }
    }

    /// Returns a cell's label.
    pub fn label(&self, cell: usize, columns: &BTreeMap<String, Column>) -> Label {
        if cell + 1 >= self.cells(columns) {
            return Label::Missing;
        }
        let number = |column: &String, number: f64| {
            let name = columns.get(column).and_then(|column| column.format_value(number));
            name.map_or(Label::Number(number), Label::Text)
        };
        match self {
            Self::Values { column } => {
                let values = columns.get(column).map(Column::values).unwrap_or_default();
                match values.get(cell) {
                    Some(text) if Column::is_boolean(values) => Label::Boolean(text == "true"),
                    Some(text) => Label::Text(text.clone()),
                    None => Label::Others,
                }
            }
            Self::Numbers { column, values } => {
                values.get(cell).map_or(Label::Others, |value| number(column, *value))
            }
            Self::Bands { column, width, first, times, .. } => {
                let band = *first as f64 + cell as f64;
                let bounds = columns.get(column).and_then(Column::bounds);
                let is_within = |(min, max): (f64, f64)| {
                    ((min / width).floor()..=(max / width).floor()).contains(&band)
                };
                if bounds.is_none_or(is_within) {
                    // Adding 0.0 normalises negative zero.
                    Label::Number(band * times + 0.0)
                } else {
                    Label::Others
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_map_to_bands_and_outliers_to_the_nearest_band() {
        let column = "x".to_owned();
        let bands = Key::Bands { column, width: 15.0, first: -2, count: 5, times: 15.0 };
        for (number, start) in
            [(-30.0, -30.0), (-0.1, -15.0), (0.0, 0.0), (44.9, 30.0), (99.0, 30.0), (-99.0, -30.0)]
        {
            let cell = bands.cell_for_number(number).unwrap();
            assert_eq!(bands.label(cell, &BTreeMap::new()), Label::Number(start), "{number}");
        }
        assert_eq!(bands.cells(&BTreeMap::new()), 6);
        assert_eq!(bands.label(5, &BTreeMap::new()), Label::Missing);
    }

    #[test]
    fn listed_values_come_first_then_others_then_what_is_missing() {
        let text = |values: &[&str]| Column::Text {
            values: values.iter().map(|value| (*value).to_owned()).collect(),
        };
        let columns = BTreeMap::from([
            ("port".to_owned(), text(&["JFK", "LGA"])),
            ("late".to_owned(), text(&["false", "true"])),
        ]);
        let labels = |key: &Key| -> Vec<Label> {
            (0..key.cells(&columns)).map(|cell| key.label(cell, &columns)).collect()
        };
        let port = Label::Text("JFK".into());
        let found = labels(&Key::Values { column: "port".into() });
        assert_eq!(found, [port, Label::Text("LGA".into()), Label::Others, Label::Missing]);
        let found = labels(&Key::Values { column: "late".into() });
        assert_eq!(found[..2], [Label::Boolean(false), Label::Boolean(true)]);
        let months = Key::Numbers { column: "m".into(), values: vec![0.0, 7.0] };
        assert_eq!(labels(&months)[1..3], [Label::Number(7.0), Label::Others]);
        let cells = [-0.0, 7.0, 8.0].map(|number| months.cell_for_number(number));
        assert_eq!(cells, [Some(0), Some(1), None]);
    }
}
