//! Chooses the values that a job lists for a categorical column.
//!
//! A listed value appears in the job and in the model file, so only values that several persons share are listed.

use std::fmt;

use tributary_catalogue::{CategoryCard, ColumnCard};
use tributary_decisions::{Decision, Topic};
use tributary_job::spec::MAX_NAME_BYTES;
use tributary_value::matching::ValueIndex;
use tributary_value::number::format_thousands;

use crate::counts::{Column, MAX_COUNTED_PERSONS, Value};
use crate::wording::count_of_rows;

/// Lower limit of `Threshold::min_persons`, the number of persons who must share a value for the job to list it. This
/// limit takes effect in small tables.
const MIN_PERSONS: u64 = 3;

/// Upper limit of `Threshold::min_persons` for a job without differential privacy. The limit is low because, without
/// noise, a model can learn from rarer values.
const MAX_PERSONS_WITHOUT_NOISE: u64 = 5;

/// Maximum number of values listed for one column.
const MAX_VALUES: usize = 10_000;

/// Maximum number of listed category values and their maximum size in bytes, both summed over all columns. These maxima
/// keep the job within the limits on model inputs and file size.
const MAX_TOTAL: (usize, usize) = (80_000, 800_000);

/// How many persons must share a class or a category value before the job lists it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Threshold {
    pub min_persons: u64,
    /// False if the table has no person column, so that each row counts as a person.
    pub counts_persons: bool,
}

impl Threshold {
    /// Sets `min_persons` to `rows / 1000`, but to at least `MIN_PERSONS`, and to at most `MAX_COUNTED_PERSONS` with
    /// noise or `MAX_PERSONS_WITHOUT_NOISE` without.
    pub fn new(rows: u64, has_noise: bool, counts_persons: bool) -> Self {
        let max = if has_noise { MAX_COUNTED_PERSONS } else { MAX_PERSONS_WITHOUT_NOISE };
        Self { min_persons: (rows / 1000).clamp(MIN_PERSONS, max), counts_persons }
    }

    /// Returns whether enough persons share `value` for the job to list it.
    pub fn admits(self, value: &Value) -> bool {
        value.persons >= self.min_persons
    }

    /// The share of a column's non-missing cells whose value may be listed.
    pub fn coverage(self, column: &Column) -> f64 {
        let common = column.values().filter(|value| self.admits(value));
        common.map(|value| value.rows).sum::<u64>() as f64 / column.present().max(1) as f64
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.min_persons, if self.counts_persons { "persons" } else { "rows" })
    }
}

/// Returns a description that lists `values`.
pub(super) fn card(values: Vec<String>) -> ColumnCard {
    ColumnCard { category: Some(CategoryCard::from_values(values)), ..ColumnCard::default() }
}

/// Returns every value that meets the threshold, most frequent first. [`finish`] later truncates and sorts the list.
pub(super) fn common_values(column: &Column, threshold: Threshold) -> Vec<String> {
    let values = column.by_frequency().into_iter();
    let values =
        values.filter(|value| threshold.admits(value) && value.text.len() <= MAX_NAME_BYTES);
    values.map(|value| value.text.clone()).collect()
}

/// Indexes a list of values by their positions.
pub(super) fn index(values: &[String]) -> ValueIndex {
    ValueIndex::new((0..).zip(values.iter().map(String::as_str)))
}

/// Shortens the longest lists until the job fits its limits, sorts each list lexicographically, and reports for each
/// column how many rows have an unlisted value.
pub(super) fn finish(
    lists: Vec<(&Column, &mut Vec<String>)>,
    threshold: Threshold,
) -> Vec<Decision> {
    let fits = |limit: usize| {
        let values = lists.iter().flat_map(|(_, values)| values.iter().take(limit));
        // In the job file, each value also takes two quotes, a comma and a space.
        let (count, bytes) =
            values.fold((0, 0), |(count, bytes), value| (count + 1, bytes + value.len() + 4));
        count <= MAX_TOTAL.0 && bytes <= MAX_TOTAL.1
    };
    let mut limit = MAX_VALUES;
    while limit > 1 && !fits(limit) {
        limit = limit * 9 / 10;
    }
    let mut decisions = Vec::new();
    for (column, values) in lists {
        let why = if values.len() > limit {
            "more would exceed the job's size limit".to_owned()
        } else {
            format!("the others occur in fewer than {threshold}")
        };
        values.truncate(limit);
        values.sort();
        let listed = column.values().filter(|value| values.binary_search(&value.text).is_ok());
        let unlisted_rows = column.present() - listed.map(|value| value.rows).sum::<u64>();
        if unlisted_rows > 0 {
            let text = format!(
                "Column {:?} lists {} of its values; {why}. Unlisted values ({}) are read like empty cells.",
                column.name,
                format_thousands(values.len()),
                count_of_rows(unlisted_rows)
            );
            let decision = Decision::new(Topic::Category, &column.name, text);
            // Warn if more than half of the non-missing cells hold an unlisted value.
            decisions.push(decision.warn_if(2 * unlisted_rows > column.present()));
        }
    }
    decisions
}
