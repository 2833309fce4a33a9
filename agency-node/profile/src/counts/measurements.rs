//! The sampled numbers of a column, separated from its sentinels.

use super::Column;
use crate::rules::sentinels::{FEATURE_STRICTNESS, Sentinels, Strictness};

/// The numbers of a column, without its sentinels.
#[derive(Debug, Clone)]
pub struct Measurements {
    /// The smallest number of the whole column that is not a sentinel.
    pub min: f64,
    /// The largest number of the whole column that is not a sentinel.
    pub max: f64,
    /// The numbers of the sampled rows, without sentinels, in ascending order.
    pub sorted: Vec<f64>,
    /// The values below `min` and above `max`, with their row counts.
    pub sentinels: Vec<(f64, u64)>,
}

impl Measurements {
    /// Separates the sentinels of a column from its other numbers. If `strictness` is `None`, every number is kept.
    pub fn new(column: &Column, strictness: Option<Strictness>) -> Self {
        let numbers = column.sample.iter().map(|cell| cell.number);
        let mut sorted: Vec<f64> = numbers.filter(|number| !number.is_nan()).collect();
        sorted.sort_unstable_by(f64::total_cmp);
        let Sentinels { min, max, values } = Sentinels::find(&column.numbers, &sorted, strictness);
        sorted.retain(|number| (min..=max).contains(number));
        Self { min, max, sorted, sentinels: values }
    }

    /// The mean of the sampled numbers.
    pub fn mean(&self) -> f64 {
        self.sorted.iter().sum::<f64>() / self.sorted.len().max(1) as f64
    }

    /// Whether there are sentinels and each lies below `min` or far above `max`, so that they cannot be top-coded
    /// values, such as an income of "99999 or more".
    pub fn has_remote_sentinels(&self) -> bool {
        let margin = FEATURE_STRICTNESS.gap * (self.max - self.min);
        let is_remote =
            |(number, _): &(f64, u64)| *number < self.min || *number > self.max + margin;
        !self.sentinels.is_empty() && self.sentinels.iter().all(is_remote)
    }

    /// The sentinels as they are written in options and mapping rules.
    pub fn sentinel_texts(&self) -> Vec<String> {
        self.to_sentinels().texts()
    }

    /// Describes the sentinels of `column` in one sentence, without a final full stop.
    pub fn describe_sentinels(&self, column: &str) -> String {
        format!("Column {column:?} {}", self.to_sentinels().describe())
    }

    fn to_sentinels(&self) -> Sentinels {
        Sentinels { min: self.min, max: self.max, values: self.sentinels.clone() }
    }
}
