//! Presents the medians and quartiles of a Table 1.

use serde_json::{Value, json};
use tributary_analysis_rounds::descriptive::Quantile;
use tributary_render::Table;

use super::difference::TOO_FEW_RECORDS;
use super::table::Table1Statistics;
use crate::descriptive::display::{decimals_for, format_fixed, format_interval};

/// The first quartile, the median and the third quartile of one column in each group; `None` where they are withheld.
pub(super) struct QuartileLine(pub(super) Vec<Option<[Quantile; 3]>>);

impl QuartileLine {
    /// Returns "median (Q1 to Q3)" for each group, or the `placeholder`.
    pub(super) fn cells(&self, placeholder: &str) -> Vec<String> {
        let cell = |[first, median, third]: [Quantile; 3]| {
            format_interval([median.estimate, first.estimate, third.estimate], self.decimals())
        };
        self.0.iter().map(|group| group.map_or(placeholder.to_owned(), cell)).collect()
    }

    /// Returns the largest margin that noise gives a quartile.
    pub(super) fn noise(&self) -> Option<f64> {
        self.quantiles().map(|quantile| quantile.noise).reduce(f64::max)
    }

    fn quantiles(&self) -> impl Iterator<Item = &Quantile> {
        self.0.iter().flatten().flatten()
    }

    /// Returns the decimal places that show three digits of the interquartile range, or fewer if the others would be noise
    /// or no figure has more.
    fn decimals(&self) -> usize {
        let Some([first, median, third]) = self.0.iter().flatten().next() else { return 0 };
        let range = third.estimate - first.estimate;
        let most = decimals_for(if range > 0.0 { range } else { median.estimate.abs() }, 3);
        let most = if median.noise > 0.0 { most.min(decimals_for(median.noise, 1)) } else { most };
        let suffices = |decimals: &usize| {
            let mut values =
                self.quantiles().flat_map(|found| [found.estimate, found.low, found.high]);
            values.all(|value| format_fixed(value, *decimals).parse() == Ok(value))
        };
        (0..most).find(suffices).unwrap_or(most)
    }
}

/// Returns the table of the quartiles' intervals, or `None` if there are no quartiles.
pub(super) fn interval_table(statistics: &Table1Statistics) -> Option<Table> {
    let mut rows = Vec::new();
    for block in &statistics.blocks {
        let Some(line) = &block.quartiles else { continue };
        for (group, quartiles) in statistics.groups.iter().zip(&line.0) {
            let format = |Quantile { estimate, low, high, .. }: Quantile| {
                format_interval([estimate, low, high], line.decimals())
            };
            rows.extend(quartiles.map(|quartiles| {
                let [first, median, third] = quartiles.map(format);
                [block.column.clone(), group.name.label.clone(), median, first, third]
            }));
        }
    }
    let headings = ["Characteristic", "Group", "Median (95 % CI)", "Q1 (95 % CI)", "Q3 (95 % CI)"];
    (!rows.is_empty()).then(|| Table {
        numeric_columns: 2..5,
        ..Table::new_text("Medians and quartiles", headings).rows(rows)
    })
}

/// Returns an object for each column and group.
pub(super) fn to_json(statistics: &Table1Statistics) -> Vec<Value> {
    let mut objects = Vec::new();
    for block in &statistics.blocks {
        let groups = statistics.groups.iter().zip(block.quartiles.iter().flat_map(|line| &line.0));
        objects.extend(groups.map(|(group, quartiles)| {
            let [first, median, third] = quartiles.map_or([None; 3], |found| found.map(Some));
            json!({
                "column": block.column, "group": group.name.levels, "q1": first, "median": median, "q3": third,
                "withheld": quartiles.is_none().then_some(TOO_FEW_RECORDS),
            })
        }));
    }
    objects
}
