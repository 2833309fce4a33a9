//! Selects the validation records, which end a training and choose among models.
//!
//! They are a tenth of the records, or of the persons if those are known. No test record is among them.

use tributary_job::spec::DataSpec;

use super::Method;
use crate::local::Source;

/// One in this many records is used for validation.
const VALIDATION_INTERVAL: usize = 10;
/// Approximate number of contiguous blocks into which a table is divided.
const BLOCK_COUNT: usize = 100;
/// Number of folds into which a cross-validation divides the training rows.
const TRAINING_FOLDS: usize = 3;

/// The training rows and the validation rows of a dataset.
pub type ValidationSplit = (Vec<u32>, Vec<u32>);

/// Holds out a tenth of each dataset's rows, or all rows of a tenth of the people, as identified by the job or by
/// `positions`, which has for each row a pseudo-random number of its person, between 0 and 1.
///
/// Adjacent rows are often similar (the flights of one day, for example), so holding out single rows would
/// favour models that memorise. With `Method::Best`, which chooses among models, a split that is not by person
/// therefore holds out contiguous blocks of rows.
pub fn split(
    sources: &[Source<'_>],
    positions: Option<&[Vec<f64>]>,
    method: Method,
) -> Vec<ValidationSplit> {
    // A job holds out the persons with the lowest keys, so the tenth begins where the sources' persons do.
    let has_rows_below = |percent: &u32| {
        let share = f64::from(percent + 1) / 100.0;
        sources.iter().any(|Source { dataset, rows }| {
            rows.len() == dataset.len() || rows.iter().any(|row| dataset.is_held_out(*row, share))
        })
    };
    let first_percent =
        || (0..100).find(has_rows_below).map_or(10, |absent| absent + (100 - absent) / 10);
    // The split depends only on the person, so a person who is held out is held out at every agency.
    let by_person = |percent: u32| -> Vec<ValidationSplit> {
        let share = f64::from(percent) / 100.0;
        let split_dataset = |(index, source): (usize, &Source<'_>)| -> ValidationSplit {
            let is_validation = |row: u32| match positions {
                Some(positions) => positions[index][row as usize] < share,
                None => source.dataset.is_held_out(row, share),
            };
            source.rows.iter().copied().partition(|row| !is_validation(*row))
        };
        sources.iter().enumerate().map(split_dataset).collect()
    };
    let has_training_and_validation = |parts: &Vec<ValidationSplit>| {
        let has_training_rows = parts.iter().any(|(training_rows, _)| !training_rows.is_empty());
        has_training_rows && parts.iter().any(|(_, validation)| !validation.is_empty())
    };
    let has_person_ids =
        positions.is_some() || sources.iter().all(|source| source.dataset.persons().is_some());
    // With few people, a share of 10 % may select nobody. Use the smallest whole percentage from 10 upwards that
    // selects at least one person.
    let person_splits = has_person_ids
        .then(|| (first_percent()..100).map(by_person).find(has_training_and_validation))
        .flatten();
    // Without person identifiers, or with only one person, fall back to holding out rows.
    let block_rows = |records: usize| match method {
        Method::Brief | Method::Cyclic => 1,
        Method::Best => (records / BLOCK_COUNT).max(1),
    };
    let split_dataset =
        |source: &Source<'_>| hold_out_every_tenth(source.rows, block_rows(source.rows.len()));
    person_splits.unwrap_or_else(|| sources.iter().map(split_dataset).collect())
}

/// Returns the splits without the rows whose label is none of a classifier's classes.
pub(super) fn keep_listed(
    sources: &[Source<'_>],
    splits: &[ValidationSplit],
    data: &DataSpec,
) -> Vec<ValidationSplit> {
    let mut splits = splits.to_vec();
    let Some(classes) = data.class_count() else { return splits };
    for (Source { dataset, .. }, (training, validation)) in sources.iter().zip(&mut splits) {
        for rows in [training, validation] {
            rows.retain(|row| (dataset.label(*row) as usize) < classes);
        }
    }
    splits
}

/// Returns the training records and the validation records of the sources.
pub(super) fn select<'a>(
    sources: &[Source<'a>],
    splits: &'a [ValidationSplit],
) -> [Vec<Source<'a>>; 2] {
    let sides = sources.iter().zip(splits).map(|(source, (training, validation))| {
        (Source { rows: training, ..*source }, Source { rows: validation, ..*source })
    });
    let (training, validation) = sides.unzip();
    [training, validation]
}

/// Returns a fold, counted from 1, for each training row. A person's rows, or else adjacent rows, share their fold.
pub(super) fn training_folds(Source { dataset, rows }: Source<'_>) -> Vec<usize> {
    let block_rows = (rows.len() / BLOCK_COUNT).max(1);
    let mut groups: Vec<usize> = (0..dataset.len()).map(|row| row / block_rows).collect();
    if let Some(persons) = dataset.persons().filter(|persons| persons.len() > TRAINING_FOLDS) {
        for person in 0..persons.len() {
            persons
                .all_rows_of(person as u32)
                .iter()
                .for_each(|row| groups[*row as usize] = person);
        }
    }
    rows.iter().map(|row| 1 + groups[*row as usize] % TRAINING_FOLDS).collect()
}

/// Holds out every tenth block of `block_rows` rows.
fn hold_out_every_tenth(rows: &[u32], block_rows: usize) -> ValidationSplit {
    let (mut training_rows, mut validation) = (Vec::with_capacity(rows.len()), Vec::new());
    for (index, block) in rows.chunks(block_rows).enumerate() {
        let is_validation = index % VALIDATION_INTERVAL == VALIDATION_INTERVAL - 1;
        let destination = if is_validation { &mut validation } else { &mut training_rows };
        destination.extend_from_slice(block);
    }
    (training_rows, validation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tenth_block_is_held_out_for_validation() {
        let (training_rows, validation) = hold_out_every_tenth(&Vec::from_iter(0..25), 1);
        assert_eq!(validation, [9, 19]);
        assert_eq!(training_rows.len() + validation.len(), 25);
        assert!(hold_out_every_tenth(&[0, 1, 2], 1).1.is_empty());
        assert_eq!(hold_out_every_tenth(&Vec::from_iter(0..45), 2).1, [18, 19, 38, 39]);
    }
}
