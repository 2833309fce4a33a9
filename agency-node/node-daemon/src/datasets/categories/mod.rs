//! Groups records into categories by their cells. Texts are used as they are, and numbers with many distinct values are
//! grouped into bands.
//!
//! This module is independent of the model. Its memory per record does not grow with text length.

pub mod effects;

use std::collections::HashMap;

use tributary_data::records::SelectedRecords;
use tributary_data::source::{Number, Row};
use tributary_data::{DataError, Dataset};
use tributary_job::spec::{DataSpec, GroupSpec, printable};

/// Maximum number of distinct texts per column that get their own category. Further texts share one category.
const MAX_DISTINCT_TEXTS: usize = 1000;

/// Maximum number of distinct numbers before bands are used.
const MAX_DISTINCT_NUMBERS: usize = 12;

/// Number of quantile bins (bands), each with about the same number of records.
const BANDS: usize = 6;

/// Maximum displayed length of a cell, in characters.
const MAX_CELL_CHARS: usize = 60;

/// Loads a job's records. Also returns the categories of the columns `names`, and each record's line number.
///
/// # Errors
/// Fails if the table cannot be read, or lacks a column.
pub fn load(
    table: &SelectedRecords,
    spec: &DataSpec,
    names: &[String],
) -> Result<(Dataset, Vec<ColumnCategories>, Vec<u64>), DataError> {
    let mut columns: Vec<Column> = names.iter().map(|name| Column::new(name)).collect();
    let mut line_numbers = Vec::new();
    let (data, _) = table.load_with_extra_columns(spec, names, |row| {
        line_numbers.push(row.line());
        columns.iter_mut().enumerate().for_each(|(at, column)| column.push(row, at));
    })?;
    Ok((data, columns.into_iter().map(Column::finish).collect(), line_numbers))
}

/// Accumulates a column's cells as the records are read.
struct Column {
    name: String,
    /// The code of each distinct text, numbered in order of first appearance.
    texts: HashMap<String, u32>,
    /// Each record's text code, or `MAX_DISTINCT_TEXTS` for texts beyond the limit.
    codes: Vec<u32>,
    /// Each record's numeric value, or NaN if it has none.
    numbers: Vec<f64>,
    scratch: Vec<u8>,
}

/// The categories of a column.
pub struct ColumnCategories {
    name: String,
    names: Vec<String>,
    /// Each record's category, as an index into `names`.
    by_record: Vec<u32>,
}

impl Column {
    /// Creates an empty column.
    fn new(name: &str) -> Self {
        let (texts, codes, numbers) = (HashMap::new(), Vec::new(), Vec::new());
        Self { name: display_text(name.trim()), texts, codes, numbers, scratch: Vec::new() }
    }

    /// Adds the cell at index `at` of the next record.
    fn push(&mut self, row: &Row, at: usize) {
        self.numbers.push(match row.number(at) {
            Number::Finite(number) => number,
            Number::Missing | Number::Invalid => f64::NAN,
        });
        let text = display_text(&String::from_utf8_lossy(row.cell(at).text(&mut self.scratch)));
        let next = self.texts.len();
        let code = match self.texts.get(&text) {
            Some(code) => *code,
            None if next >= MAX_DISTINCT_TEXTS => MAX_DISTINCT_TEXTS as u32,
            None => *self.texts.entry(text).or_insert(next as u32),
        };
        self.codes.push(code);
    }

    /// Returns the categories after all records have been added.
    fn finish(self) -> ColumnCategories {
        let Self { name, texts, codes, numbers, .. } = self;
        let finite = numbers.iter().filter(|number| number.is_finite()).count();
        if texts.len() > MAX_DISTINCT_NUMBERS && 2 * finite > numbers.len() {
            let bands = GroupSpec { column: name, values: Vec::new(), edges: edges(&numbers) };
            let mut names = bands.names();
            // The category of cells that are missing or not numeric.
            names.push("no number".to_owned());
            let record_bands =
                numbers.iter().map(|number| bands.group_for_number(*number).into()).collect();
            return ColumnCategories { name: bands.column, names, by_record: record_bands };
        }
        let mut names = vec![String::new(); texts.len()];
        for (text, code) in texts {
            if let Some(name) = names.get_mut(code as usize) {
                *name = if text.is_empty() { "missing".to_owned() } else { text };
            }
        }
        names.resize(MAX_DISTINCT_TEXTS, String::new());
        names.push("any other".to_owned());
        ColumnCategories { name, names, by_record: codes }
    }
}

impl ColumnCategories {
    /// Returns a record's category.
    fn category(&self, record: u32) -> u32 {
        self.by_record.get(record as usize).copied().unwrap_or_default()
    }

    /// Returns the column name followed by the category's name.
    fn label(&self, category: u32) -> String {
        let name = self.names.get(category as usize).map_or("", String::as_str);
        format!("{} {name}", self.name)
    }
}

/// Truncates a text and replaces unprintable characters, for display in a terminal.
pub fn display_text(text: &str) -> String {
    printable(&text.chars().take(MAX_CELL_CHARS).collect::<String>())
}

/// Returns at least one band edge: approximate quantiles, rounded to two significant digits, or to more digits if two
/// digits would merge distinct quantiles, as in a column of calendar years.
fn edges(numbers: &[f64]) -> Vec<f64> {
    let mut sorted: Vec<f64> =
        numbers.iter().copied().filter(|number| number.is_finite()).collect();
    sorted.sort_unstable_by(f64::total_cmp);
    let quantile =
        |band: usize| sorted.get(band * sorted.len() / BANDS).copied().unwrap_or_default();
    let mut quantiles: Vec<f64> = (1..BANDS).map(quantile).collect();
    quantiles.dedup();
    let round_all = |decimals: usize| -> Vec<f64> {
        quantiles
            .iter()
            .map(|edge| format!("{edge:.decimals$e}").parse().unwrap_or(*edge))
            .collect()
    };
    let rounded = (1..15).map(round_all).find(|edges| edges.is_sorted_by(|low, high| low < high));
    rounded.unwrap_or(quantiles)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn categorise(cells: impl IntoIterator<Item = String>) -> ColumnCategories {
        let (mut column, mut row) = (Column::new("c"), Row::default());
        for cell in cells {
            row.start(1, 1);
            row.set_text(0, cell.as_bytes());
            column.push(&row, 0);
        }
        column.finish()
    }

    #[test]
    fn years_do_not_collapse_into_one_band() {
        let edges = edges(&(2005..2025).map(f64::from).collect::<Vec<_>>());
        assert_eq!(edges.len(), BANDS - 1);
        assert!(edges.iter().all(|edge| (2006.0..2025.0).contains(edge)), "{edges:?}");
    }

    #[test]
    fn distinct_texts_become_sanitised_categories_up_to_the_limit() {
        let categories = categorise(["a", "", "2017", "a", "\u{1b}[2J"].map(str::to_owned));
        let labels: Vec<String> =
            (0..5).map(|record| categories.label(categories.category(record))).collect();
        assert_eq!(labels, ["c a", "c missing", "c 2017", "c a", "c  [2J"]);
        let many = categorise((0..1100).map(|i| format!("code {i}")));
        assert_eq!(many.label(many.category(999)), "c code 999");
        assert_eq!(many.label(many.category(1050)), "c any other");
    }

    #[test]
    fn many_numbers_are_in_bands_of_about_equal_size() {
        let mut cells: Vec<String> = (0..600).map(|i| (i * i).to_string()).collect();
        cells.push("soon".into());
        let categories = categorise(cells);
        let mut sizes = std::collections::BTreeMap::new();
        (0..601).for_each(|record| *sizes.entry(categories.category(record)).or_insert(0) += 1);
        assert!(
            sizes.len() == BANDS + 1 && sizes.values().all(|n| *n == 1 || (80..=120).contains(n))
        );
        assert_eq!(categories.label(categories.category(0)), "c < 10000");
        assert_eq!(categories.label(categories.category(150)), "c 10000 to 40000");
        assert_eq!(categories.label(categories.category(600)), "c no number");
        assert_eq!(edges(&[-0.123, -0.123, 5.0]), [-0.12, 5.0]);
        assert_eq!(edges(&[f64::NAN]), [0.0]);
    }
}
