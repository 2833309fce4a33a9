//! Synthetic income data, for demonstrating a model's bias by sex without downloads.
//!
//! The output is a folder of CSV files with the same layout as for real tables. Income depends on work, education and
//! sex roughly as in a census, and all agencies share one distribution. Rows of high-income women can be removed at
//! some agencies. This bias is hard to notice, because the remaining rows are correct and the model is still accurate
//! on them. This module is independent of jobs.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use rand_chacha::ChaCha20Rng;
use serde::Deserialize;

use crate::draws::{normal, uniform};
use crate::error::SimulationError;
use crate::tables::data::DataDir;
use crate::tables::synthetic::{PerAgency, write_tables};

const HEADER: &str = "age,school,hours,occupation,married,sex,income\n";

/// The `[synthetic_income]` section of a scenario. Columns: `age`, `school` (the level of education, 1 to 24), `hours`
/// a week, `occupation` (a code up to 9999, where lower codes are better paid), `married` (`yes` or `no`), `sex`
/// (`female` or `male`) and the label `income` (`high` or `low`).
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SyntheticIncome {
    /// Number of people per agency, before `lost` removes any: one number for all, or a list in the order of the job's
    /// `agencies`.
    pub people: PerAgency,
    /// Maps an agency's name to the fraction of high-income women whose rows are removed from its training table.
    /// Unlisted agencies lose no rows.
    #[serde(default)]
    pub lost: BTreeMap<String, f64>,
    /// Number of people in the test table, drawn from all agencies in equal parts. `lost` does not apply to this table.
    #[serde(default = "default_test_people")]
    pub test_people: u32,
    /// Seed of the generator. The same seed gives the same files.
    pub seed: u64,
}

fn default_test_people() -> u32 {
    4000
}

impl SyntheticIncome {
    /// Validates the settings, also against the agencies of the job.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the setting and its valid range.
    pub fn check(&self, agencies: &[String]) -> Result<(), String> {
        let people = self.people.expand(agencies.len());
        let people = people.map_err(|e| format!("synthetic_income.people: {e}"))?;
        if people.iter().chain([&self.test_people]).any(|n| !(20..=1_000_000).contains(n)) {
            let text =
                "synthetic_income: people and test_people must each be between 20 and 1,000,000";
            return Err(text.into());
        }
        for (agency, share) in &self.lost {
            if !agencies.contains(agency) {
                return Err(format!("synthetic_income.lost: agency {agency:?} is not in the job"));
            }
            if !(0.0..=1.0).contains(share) {
                return Err(format!(
                    "synthetic_income.lost: {agency}: must be a fraction between 0 and 1"
                ));
            }
        }
        Ok(())
    }

    /// Writes `<agency>/train.csv` and `test.csv` into `root`.
    ///
    /// # Errors
    /// From the file system.
    pub fn write(&self, agencies: &[String], root: DataDir) -> Result<DataDir, SimulationError> {
        let counts = (&self.people, self.test_people);
        write_tables(root, agencies, (HEADER, self.seed), counts, |index, mut rng| {
            let lost = self.lost.get(&agencies[index]).copied().unwrap_or_default();
            move |table: &mut String, is_test: bool| {
                append_person(&mut rng, if is_test { 0.0 } else { lost }, table)
            }
        })
    }
}

/// Draws a person and appends their row. The row of a high-income woman is removed with probability `removal_rate`.
/// Removal does not affect later draws.
fn append_person(rng: &mut ChaCha20Rng, removal_rate: f64, table: &mut String) {
    let (is_female, is_married) = (uniform(rng) < 0.48, uniform(rng) < 0.55);
    let mut clamped_normal = |mean: f64, spread: f64, low: f64, high: f64| {
        (mean + spread * normal(rng)).clamp(low, high).round()
    };
    let age = clamped_normal(42.0, 14.0, 17.0, 80.0);
    let school = clamped_normal(18.0, 3.0, 1.0, 24.0);
    let hours = clamped_normal(if is_female { 37.0 } else { 42.0 }, 9.0, 1.0, 80.0);
    let occupation = clamped_normal(if is_female { 5000.0 } else { 4000.0 }, 2000.0, 0.0, 9999.0);
    // A logistic model with invented coefficients on the standardised features.
    let mut log_odds = 0.5 * (age - 42.0) / 14.0 + 0.9 * (school - 18.0) / 3.0;
    log_odds += 0.6 * (hours - 40.0) / 9.0 - 0.7 * (occupation - 4500.0) / 2000.0;
    log_odds += if is_married { -0.1 } else { -0.5 };
    log_odds -= if is_female { 0.5 } else { 0.0 };
    let (is_high, is_removed) =
        (uniform(rng) < 1.0 / (1.0 + (-log_odds).exp()), uniform(rng) < removal_rate);
    if is_female && is_high && is_removed {
        return;
    }
    let married = if is_married { "yes" } else { "no" };
    let sex = if is_female { "female" } else { "male" };
    let income = if is_high { "high" } else { "low" };
    let _ = writeln!(table, "{age},{school},{hours},{occupation},{married},{sex},{income}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(lost: &[(&str, f64)]) -> SyntheticIncome {
        SyntheticIncome {
            people: PerAgency::All(2000),
            lost: lost.iter().map(|(agency, share)| ((*agency).to_owned(), *share)).collect(),
            test_people: 100,
            seed: 3,
        }
    }

    fn files(spec: &SyntheticIncome) -> [String; 3] {
        let (dir, names) = (tempfile::tempdir().unwrap(), ["a".to_owned(), "b".to_owned()]);
        let data = spec.write(&names, DataDir::new(dir.path())).unwrap();
        data.check(&names).unwrap();
        [data.train("a"), data.train("b"), data.test()]
            .map(|path| std::fs::read_to_string(path).unwrap())
    }

    #[test]
    fn lost_setting_removes_only_high_income_women_at_the_listed_agencies() {
        let (complete, biased) = (files(&spec(&[])), files(&spec(&[("b", 0.6)])));
        assert_eq!([&complete[0], &complete[2]], [&biased[0], &biased[2]]);
        assert_eq!([complete[0].lines().count(), complete[2].lines().count()], [2001, 101]);
        let mut remaining = biased[1].lines().peekable();
        let missing = complete[1].lines().filter(|line| remaining.next_if_eq(line).is_none());
        let missing: Vec<&str> = missing.collect();
        assert!(
            remaining.next().is_none() && missing.iter().all(|line| line.ends_with(",female,high"))
        );
        let women = complete[1].lines().filter(|line| line.ends_with(",female,high")).count();
        let share = missing.len() as f64 / women as f64;
        assert!((share - 0.6).abs() < 0.08, "{share} of {women}");
    }

    #[test]
    fn generation_is_deterministic_and_errors_name_the_field() {
        let (good, names) = (spec(&[("b", 0.5)]), ["a".to_owned(), "b".to_owned()]);
        assert_eq!(files(&good), files(&good));
        assert_ne!(files(&good), files(&SyntheticIncome { seed: 4, ..good.clone() }));
        let refused = |spec: SyntheticIncome| spec.check(&names).unwrap_err();
        assert_eq!(good.check(&names), Ok(()));
        assert!(refused(spec(&[("c", 0.5)])).contains("lost: agency \"c\""));
        assert!(refused(spec(&[("a", 1.5)])).contains("lost: a: must be a fraction"));
        let few = SyntheticIncome { people: PerAgency::Each(vec![50]), ..good.clone() };
        assert!(refused(few).contains("synthetic_income.people"));
        assert!(refused(SyntheticIncome { test_people: 3, ..good }).contains("test_people"));
    }
}
