//! The job of the demo: the file under `simulations/scenarios/demo/`, optionally with fewer agencies or another number
//! of rounds.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use toml::{Table, Value};
use tributary_launcher::min_allowed_survivors;

/// The default of `min_survivors` in a job file.
const DEFAULT_MIN_SURVIVORS: i64 = 5;

/// The job as it will be submitted.
#[derive(Debug)]
pub struct DemoJob {
    /// The text of the job file.
    pub text: String,
    /// Agencies in the order of the roster, which starts with the agency that has the most records.
    pub agencies: Vec<String>,
    /// Training rounds.
    pub rounds: u32,
    /// Name of the dataset at every agency.
    pub dataset: String,
    /// The job's `min_survivors`: the minimum number of agencies in a sum that may be unmasked. The protocol may
    /// require more agencies than this.
    pub survivor_floor: i64,
    /// Whether the number of rounds or agencies was changed, in which case the full demo's accuracy and privacy targets
    /// do not apply.
    pub is_shortened: bool,
}

impl DemoJob {
    /// Creates the job from its file, with optional overrides of the number of rounds and agencies.
    ///
    /// With fewer agencies than the file lists, `min_survivors` becomes the smallest value that the protocol allows,
    /// capped at 5. This tolerates a dropout if there are at least five agencies.
    pub fn new(template: &str, rounds: Option<u32>, agencies: Option<u16>) -> Result<Self> {
        let mut table: Table = template.parse().context("the demo's job file is not valid TOML")?;
        let file: File = table.clone().try_into().context("the demo's job file is incomplete")?;
        let File { agencies: mut names, dataset, training, secure_aggregation } = file;
        ensure!(names.len() >= 3, "the demo's job file must list at least three agencies");
        let floor = secure_aggregation.get("min_survivors").and_then(Value::as_integer);
        let mut survivor_floor = floor.unwrap_or(DEFAULT_MIN_SURVIVORS);
        let reduced_count = agencies.map(usize::from).filter(|count| *count < names.len());
        if let Some(count) = reduced_count {
            names.truncate(count);
            survivor_floor = lowest_min_survivors(count);
            table.insert("agencies".into(), names.clone().into());
            section(&mut table, "secure_aggregation")?
                .insert("min_survivors".into(), survivor_floor.into());
        }
        let rounds = rounds.unwrap_or(training.rounds);
        section(&mut table, "training")?.insert("rounds".into(), rounds.into());
        let is_shortened = reduced_count.is_some() || rounds != training.rounds;
        let text = if is_shortened { toml::to_string_pretty(&table)? } else { template.to_owned() };
        Ok(Self { text, agencies: names, rounds, dataset, survivor_floor, is_shortened })
    }
}

/// The fields of the job file that the demo reads.
#[derive(Deserialize)]
struct File {
    agencies: Vec<String>,
    dataset: String,
    training: Training,
    #[serde(default)]
    secure_aggregation: Table,
}

#[derive(Deserialize)]
struct Training {
    rounds: u32,
}

/// Returns the smallest `min_survivors` that the protocol allows, capped at the default of 5.
fn lowest_min_survivors(agencies: usize) -> i64 {
    (min_allowed_survivors(agencies) as i64).min(DEFAULT_MIN_SURVIVORS)
}

fn section<'a>(table: &'a mut Table, name: &str) -> Result<&'a mut Table> {
    let entry = table.entry(name).or_insert_with(|| Value::Table(Table::new()));
    entry.as_table_mut().with_context(|| format!("{name} in the demo's job file is not a table"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tributary_flights::{AGENCIES, columns};
    use tributary_job::JobSpec;
    use tributary_job::spec::FeatureSpec;

    use super::*;

    const TEMPLATE: &str = include_str!("../../../simulations/scenarios/demo/flights-trees.toml");

    #[test]
    fn the_demos_job_is_valid_and_fits_the_data() {
        let spec = JobSpec::from_toml(TEMPLATE).unwrap();
        assert_eq!(spec.agencies, AGENCIES);
        assert_eq!(spec.data.label.column, columns::LABEL);
        let known: BTreeSet<_> = columns::COLUMNS.iter().map(|c| c.name).collect();
        for feature in &spec.data.features {
            for column in feature.columns() {
                assert!(known.contains(&*column) && column != columns::LABEL, "{column}");
            }
            if let FeatureSpec::Category { column, values } = feature {
                assert!(values.iter().all(|value| !value.is_empty()), "{column}");
            }
        }
        assert!(spec.privacy.epsilon.is_some_and(|epsilon| epsilon <= 2.0));
        assert!(spec.privacy.delta <= 1e-6);
    }

    #[test]
    fn job_file_is_unchanged_without_overrides() {
        let job = DemoJob::new(TEMPLATE, None, Some(10)).unwrap();
        assert_eq!(job.text, TEMPLATE);
        assert!(!job.is_shortened);
        assert_eq!((job.agencies.len(), job.rounds, &*job.dataset), (10, 200, "flights"));
    }

    #[test]
    fn a_shortened_job_is_still_valid() {
        for count in 3..10 {
            let job = DemoJob::new(TEMPLATE, Some(20), Some(count)).unwrap();
            let spec = JobSpec::from_toml(&job.text).unwrap();
            assert_eq!(spec.agencies, AGENCIES[..usize::from(count)]);
            assert_eq!((spec.training.rounds, job.rounds), (20, 20));
            assert!(job.is_shortened);
            let full = JobSpec::from_toml(TEMPLATE).unwrap();
            assert_eq!(spec.data, full.data);
        }
    }

    #[test]
    fn min_survivors_allows_a_dropout_with_five_or_more_agencies() {
        let floors: Vec<i64> = (3..=10).map(lowest_min_survivors).collect();
        assert_eq!(floors, [3, 4, 4, 5, 5, 5, 5, 5]);
    }

    #[test]
    fn a_broken_file_is_refused() {
        assert!(DemoJob::new("agencies = 3", None, None).is_err());
        assert!(DemoJob::new("agencies = ['a','b','c']", None, None).is_err());
        assert!(DemoJob::new("nonsense", None, None).is_err());
    }
}
