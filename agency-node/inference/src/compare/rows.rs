//! Chooses and counts the rows of a comparison.
//!
//! This module reads no files and needs no trainer.

use std::collections::HashMap;

use tributary_data::Dataset;
use tributary_job::spec::DataSpec;
use tributary_training::local::Source;

use crate::learning::hash_content;

/// Equal records are taken for copies if their number exceeds that of coincidences by this many standard deviations.
const COINCIDENCE_DEVIATIONS: f64 = 4.0;

/// Returns for each row of `own` whether it was copied into `test`.
///
/// Different records can be equal, especially in a table of categories. Removing those would weaken the agency's model, so
/// none is removed unless the test table repeats `own` more often than `own` repeats itself.
pub(crate) fn find_copied(own: &Dataset, test: &Dataset, warnings: &mut Vec<String>) -> Vec<bool> {
    let mut rows_by_content: HashMap<u64, Vec<u32>> = HashMap::new();
    for row in 0..own.len() as u32 {
        rows_by_content.entry(hash_content(own, &[row])).or_default().push(row);
    }
    let unique =
        rows_by_content.values().filter(|rows| rows.len() == 1).count() as f64 / own.len() as f64;
    let expected = (1.0 - unique) * test.len() as f64;
    // The share of unique rows is an estimate too.
    let variance = expected * unique * (1.0 + test.len() as f64 / own.len() as f64);
    let find_copy = |row| rows_by_content.get_mut(&hash_content(test, &[row]))?.pop();
    let copies: Vec<u32> = (0..test.len() as u32).filter_map(find_copy).collect();
    let (mut is_copied, count) = (vec![false; own.len()], copies.len());
    let is_same_table = count == own.len() && count == test.len();
    if is_same_table || count as f64 > expected + COINCIDENCE_DEVIATIONS * variance.sqrt() {
        copies.iter().for_each(|row| is_copied[*row as usize] = true);
        warnings.push(format!(
            "{count} test records are also in the training table, so \"alone\" was trained without them. If the shared \
             model has learned from them, its scores are too good."
        ));
    }
    is_copied
}

/// Returns a warning if an adapted model has learned from more records than "alone" gets.
pub(super) fn describe_unequal(adapted: usize, alone: usize) -> Option<String> {
    (alone < adapted).then(|| {
        format!(
            "The adapted model has learned from {adapted} records, and \"alone\" from only {alone}, so the gain is overstated. \
             Give it the same records, including those of --validation, and test on others."
        )
    })
}

/// Returns the warning that "alone" has not learned the labels that a classifier does not list, if the records have any.
pub(super) fn describe_unlearned(
    Source { dataset, rows }: Source<'_>,
    data: &DataSpec,
) -> Option<String> {
    let classes = data.class_count()?;
    let count = rows.iter().filter(|row| dataset.label(**row) as usize >= classes).count();
    (count > 0).then(|| {
        format!(
            "\"alone\" was trained without the {count} records whose labels are not among the model's classes, because a \
             regression on all labels would not fit into the memory. For a fair comparison, use a sample of the table."
        )
    })
}

/// Returns how many labelled rows without a text go with some of a table's records. Those rows have no record and no side of a
/// split, so a part of the table gets its share of them.
pub(super) fn count_blanks(Source { dataset, rows }: Source<'_>) -> u64 {
    (dataset.labelled_blanks() * rows.len() as u64).div_ceil(dataset.len().max(1) as u64)
}

/// Counts records, and the windows of a text as one.
pub(super) fn count_records(Source { dataset, rows }: Source<'_>) -> usize {
    let Some(texts) = dataset.texts() else { return rows.len() };
    let windows = (0..texts.len() as u32).map(|text| texts.all_rows_of(text));
    windows.filter(|windows| windows.iter().all(|row| rows.binary_search(row).is_ok())).count()
}
