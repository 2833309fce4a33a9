//! Finds the persons that only the scenario knows, so that a baseline's validation set keeps their rows together.

use std::path::PathBuf;

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::DataDir;

/// Returns, for each row of the datasets that were read from `paths`, its person's *position*, a pseudo-random number between
/// 0 and 1. Rows whose position is below the validation fraction are held out. Returns `None` if the scenario does not
/// partition the data by person, or if the job has its own person column.
pub(super) fn person_positions(
    folder: &DataDir,
    paths: &[PathBuf],
    datasets: &[&Dataset],
) -> Result<Option<Vec<Vec<f64>>>, SimulationError> {
    let mut positions_by_table = Vec::new();
    for (path, data) in paths.iter().zip(datasets) {
        // Positions are unnecessary if the job identifies persons. They do not apply to a language model, where one
        // table row yields several records.
        if data.persons().is_some() || data.is_language_model() {
            return Ok(None);
        }
        match folder.person_positions(path)? {
            Some(positions) if positions.len() == data.len() => positions_by_table.push(positions),
            _ => return Ok(None),
        }
    }
    Ok(Some(positions_by_table))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tributary_federation::tables::data::all_rows;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};
    use tributary_training::alone::{Method, split};
    use tributary_training::local::Source;

    use super::*;

    #[test]
    fn person_is_on_the_same_side_of_the_split_at_all_agencies() {
        let x = FeatureSpec::numeric("x", 0.0, 1.0, Transform::Identity);
        let spec = DataSpec {
            person_column: Some("who".into()),
            ..DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![x])
        };
        let spec_without_person = DataSpec { person_column: None, ..spec.clone() };
        let (dir, agencies) = (tempfile::tempdir().unwrap(), ["a", "b"].map(str::to_owned));
        let plain = DataDir::new(dir.path());
        let partitioned_by_person = plain.clone().with_person_column(Some("who".into()));
        // Besides 200 persons, test two edge cases: two persons, of whom a tenth rounds to zero, and one person, who
        // must then be in both the training and the validation set.
        for people in [200, 2, 1] {
            for (path, rows_per_person) in
                [(plain.train("a"), 15), (plain.train("b"), 12), (plain.test(), 1)]
            {
                let row = |row: u32| format!("{},0.5,{}\n", row % people, row % 2);
                let rows: String = (0..rows_per_person * people).map(row).collect();
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, "who,x,y\n".to_owned() + &rows).unwrap();
            }
            // The person column comes from the job, or only from the scenario.
            for (data, spec) in [(&plain, &spec), (&partitioned_by_person, &spec_without_person)] {
                let tables = data.load(&agencies, spec).unwrap();
                let (paths, datasets) =
                    (["a", "b"].map(|name| data.train(name)), [0, 1].map(|at| &tables.silos[at].1));
                let positions = person_positions(data, &paths, &datasets).unwrap();
                let rows = [0, 1].map(|at| all_rows(&tables.silos[at].1));
                let silos =
                    [0, 1].map(|at| Source { dataset: &tables.silos[at].1, rows: &rows[at] });
                let (mut training_people, mut validation_people) =
                    (BTreeSet::new(), BTreeSet::new());
                for parts in split(&silos, positions.as_deref(), Method::Best) {
                    training_people.extend(parts.0.iter().map(|row| row % people));
                    validation_people.extend(parts.1.iter().map(|row| row % people));
                }
                let people_in_both_sets = training_people.intersection(&validation_people).count();
                assert_eq!(
                    (people_in_both_sets, validation_people.is_empty()),
                    (usize::from(people == 1), false),
                    "{people}"
                );
            }
        }
    }
}
