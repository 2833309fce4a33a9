//! Chooses and groups the rows of a comparison.
//!
//! This module reads no files and needs no trainer.

use std::collections::HashMap;

use tributary_data::{Dataset, Persons};
use tributary_job::spec::DataSpec;
use tributary_training::local::Source;

use crate::learning::hash_content;

/// Equal records are taken for copies if their number exceeds that of coincidences by this many standard deviations.
const COINCIDENCE_DEVIATIONS: f64 = 4.0;

/// Returns for each row of `own` whether it was copied into `test`.
///
/// Different records can be equal, especially in a table of categories. Removing those would weaken the agency's model, so
/// none is removed unless the test table repeats `own` more often than `own` repeats itself.
pub(super) fn find_copied(own: &Dataset, test: &Dataset, warnings: &mut Vec<String>) -> Vec<bool> {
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

/// Removes the rows whose label is none of a classifier's classes, because no output could learn from them.
pub(super) fn remove_unlisted(
    dataset: &Dataset,
    data: &DataSpec,
    rows: &mut Vec<u32>,
    warnings: &mut Vec<String>,
) {
    let (Some(classes), before) = (data.class_count(), rows.len()) else { return };
    rows.retain(|row| (dataset.label(*row) as usize) < classes);
    if rows.len() < before {
        warnings.push(format!("{} training records were left out, because their labels are not among the model's classes.", before - rows.len()));
    }
}

/// Counts records, and the windows of a text as one.
pub(super) fn count_records(source: Source<'_>) -> usize {
    source.dataset.texts().map_or(source.rows.len(), |texts| group(source.rows, Some(texts)).len())
}

/// Groups ascending rows by their person or text. Without `units`, each row is a group.
pub(super) fn group<'a>(rows: &'a [u32], units: Option<&'a Persons>) -> Vec<&'a [u32]> {
    let Some(units) = units else { return rows.chunks(1).collect() };
    let groups = (0..units.len() as u32).map(|unit| units.all_rows_of(unit));
    groups.filter(|group| group.iter().all(|row| rows.binary_search(row).is_ok())).collect()
}
