//! Selects a baseline's validation set, which controls early stopping and model selection.
//!
//! The set holds a tenth of the records, or a tenth of the people if the job or scenario identifies them. The test
//! table is not used.

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::{Tables, all_rows};

use super::Contest;

/// One in this many records is used for validation.
const VALIDATION: usize = 10;
/// Approximate number of contiguous blocks into which a table is divided.
const STRETCHES: usize = 100;

/// The training rows and the validation rows of a dataset.
pub(super) type Parts = (Vec<u32>, Vec<u32>);

/// Returns, for each row of these agencies, the per-person value that decides its side of the split. Applies only if
/// the scenario partitioned by person and the job has no person column.
pub(super) fn places(
    tables: &Tables,
    agencies: &[usize],
) -> Result<Option<Vec<Vec<f64>>>, SimulationError> {
    let mut all = Vec::new();
    for (agency, data) in agencies.iter().map(|at| &tables.silos[*at]) {
        // For a language model, one table row yields several records.
        if data.persons().is_some() || data.is_language_model() {
            return Ok(None);
        }
        match tables.data.places(agency)? {
            Some(places) if places.len() == data.len() => all.push(places),
            _ => return Ok(None),
        }
    }
    Ok(Some(all))
}

/// Holds out a tenth of each dataset's rows, or all rows of a tenth of the people, as identified by the job or by
/// `places`. Adjacent rows are often similar (the flights of one day, for example), so holding out single rows would
/// favour models that memorise. Model selection therefore uses contiguous blocks.
pub(super) fn split(
    data: &[&Dataset],
    places: Option<&[Vec<f64>]>,
    contest: Contest,
) -> Vec<Parts> {
    // The side depends only on the person, so it is the same at every agency.
    let by_person = |percent: u32| -> Vec<Parts> {
        let share = f64::from(percent) / 100.0;
        let part = |(at, data): (usize, &&Dataset)| -> Parts {
            let is_aside = |row: u32| match places {
                Some(places) => places[at][row as usize] < share,
                None => data.is_held_out(row, share),
            };
            all_rows(data).into_iter().partition(|row| !is_aside(*row))
        };
        data.iter().enumerate().map(part).collect()
    };
    let has_both = |parts: &Vec<Parts>| {
        let fitted = parts.iter().any(|(fitted, _)| !fitted.is_empty());
        fitted && parts.iter().any(|(_, aside)| !aside.is_empty())
    };
    let known = places.is_some() || data.iter().all(|data| data.persons().is_some());
    // With few people, a tenth may be empty. Use the smallest share that selects at least one person.
    let found = known.then(|| (10..100).map(by_person).find(has_both)).flatten();
    // With only one person, fall back to holding out rows.
    let stretch = |records: usize| match contest {
        Contest::SameNetwork => 1,
        Contest::Best => (records / STRETCHES).max(1),
    };
    let part = |data: &&Dataset| every_tenth(data.len(), stretch(data.len()));
    found.unwrap_or_else(|| data.iter().map(part).collect())
}

/// Holds out every tenth block of `block_rows` rows.
fn every_tenth(records: usize, stretch: usize) -> (Vec<u32>, Vec<u32>) {
    let (mut fitted, mut aside) = (Vec::with_capacity(records), Vec::new());
    for row in 0..records {
        let is_aside = row / stretch % VALIDATION == VALIDATION - 1;
        let to = if is_aside { &mut aside } else { &mut fitted };
        to.push(row as u32);
    }
    (fitted, aside)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tributary_federation::tables::data::DataDir;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};

    use super::*;

    #[test]
    fn one_record_in_ten_is_set_aside_and_none_is_lost() {
        let (fitted, aside) = every_tenth(25, 1);
        assert_eq!(aside, [9, 19]);
        assert_eq!(fitted.len() + aside.len(), 25);
        assert!(every_tenth(3, 1).1.is_empty());
        assert_eq!(every_tenth(45, 2).1, [18, 19, 38, 39]);
    }

    #[test]
    fn nobody_is_trained_on_at_one_agency_and_set_aside_at_another() {
        let x = FeatureSpec::numeric("x", 0.0, 1.0, Transform::Identity);
        let spec = DataSpec {
            person_column: Some("who".into()),
            ..DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![x])
        };
        let unaware = DataSpec { person_column: None, ..spec.clone() };
        let (dir, agencies) = (tempfile::tempdir().unwrap(), ["a", "b"].map(str::to_owned));
        let plain = DataDir::new(dir.path());
        let dealt = plain.clone().of_persons(Some("who".into()));
        // With two persons a tenth rounds to zero, and a single person is in both the training and the validation set.
        for people in [200, 2, 1] {
            for (path, each) in [(plain.train("a"), 15), (plain.train("b"), 12), (plain.test(), 1)]
            {
                let row = |row: u32| format!("{},0.5,{}\n", row % people, row % 2);
                let rows: String = (0..each * people).map(row).collect();
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, "who,x,y\n".to_owned() + &rows).unwrap();
            }
            // The person column comes from the job, or only from the scenario.
            for (data, spec) in [(&plain, &spec), (&dealt, &unaware)] {
                let tables = data.load(&agencies, spec).unwrap();
                let places = places(&tables, &[0, 1]).unwrap();
                let silos: Vec<&Dataset> = tables.silos.iter().map(|(_, data)| data).collect();
                let (mut fitted, mut aside) = (BTreeSet::new(), BTreeSet::new());
                for parts in split(&silos, places.as_deref(), Contest::Best) {
                    fitted.extend(parts.0.iter().map(|row| row % people));
                    aside.extend(parts.1.iter().map(|row| row % people));
                }
                let both = fitted.intersection(&aside).count();
                assert_eq!((both, aside.is_empty()), (usize::from(people == 1), false), "{people}");
            }
        }
    }
}
