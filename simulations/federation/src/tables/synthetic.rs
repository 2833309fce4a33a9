//! A small synthetic classification task, so that a scenario can run without downloads.
//!
//! The output is the same folder of CSV files as for real data, so loading, training and checking need no special case.
//! Each agency covers its own region of the input space, and none has enough data to learn how the label depends on the
//! features in all regions.

use std::fmt::Write as _;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use serde::Deserialize;

use crate::draws::{normal, uniform};
use crate::error::{SimulationError, make_folder, write_file};
use crate::tables::data::DataDir;

/// Values of the category column `kind`.
pub const KINDS: [&str; 3] = ["red", "green", "blue"];

/// On average, one in this many numeric cells is empty.
const EMPTY_ONE_IN: u64 = 50;

/// The `[synthetic]` section of a scenario. Columns: `x1` .. `xN` within ±4, `kind` (one of [`KINDS`]) and the label
/// `y` (`1` or `0`), drawn from a logistic model with one interaction.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Synthetic {
    /// Number of agencies. It must equal the length of the job's `agencies` list.
    pub agencies: usize,
    /// Number of training records per agency: one number for all, or a list in the order of the job's `agencies`.
    pub records: PerAgency,
    /// Number of numeric feature columns, at least 2.
    pub features: usize,
    /// Total number of held-out records, drawn from all agencies' populations in equal parts.
    #[serde(default = "default_test_records")]
    pub test_records: u32,
    /// Standard deviation of a numeric column's mean across agencies. Within an agency, the column's standard deviation
    /// is 1.
    #[serde(default = "default_spread")]
    pub spread: f64,
    /// Seed of the generator. The same seed gives the same files.
    pub seed: u64,
}

/// A number for each agency: one that all share, or a list in the order of the job's `agencies`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "a whole number for all agencies, or a list with one for each")]
pub enum PerAgency {
    /// One number for all agencies.
    All(u32),
    /// One number per agency.
    Each(Vec<u32>),
}

impl PerAgency {
    /// Returns one number per agency.
    ///
    /// # Errors
    /// If a list's length differs from `agencies`.
    pub fn expand(&self, agencies: usize) -> Result<Vec<u32>, String> {
        match self {
            Self::All(number) => Ok(vec![*number; agencies]),
            Self::Each(numbers) if numbers.len() == agencies => Ok(numbers.clone()),
            Self::Each(numbers) => Err(format!(
                "{} numbers for {agencies} agencies; give one per agency, or a single number for all",
                numbers.len()
            )),
        }
    }

    /// Returns the number for the agency with this index, or 0 if the list is too short.
    fn for_agency(&self, agency: usize) -> u32 {
        match self {
            Self::All(number) => *number,
            Self::Each(numbers) => numbers.get(agency).copied().unwrap_or_default(),
        }
    }
}

fn default_test_records() -> u32 {
    2000
}

fn default_spread() -> f64 {
    1.0
}

/// Writes `<agency>/train.csv`, and a `test.csv` to which all agencies contribute equally. `rows` creates an agency's
/// row generator from the agency's index and random stream. A generator appends one row to a table; its second argument
/// is true for the test table. `counts` gives each agency's number of training rows.
pub(crate) fn write_tables<S: FnMut(&mut String, bool)>(
    root: DataDir,
    agencies: &[String],
    (header, seed): (&str, u64),
    (counts, test_rows): (&PerAgency, u32),
    rows: impl Fn(usize, ChaCha20Rng) -> S,
) -> Result<DataDir, SimulationError> {
    let mut test = header.to_owned();
    let test_rows_per_agency = (test_rows as usize).div_ceil(agencies.len().max(1));
    for (index, agency) in agencies.iter().enumerate() {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        rng.set_stream(index as u64);
        let (mut row, mut train) = (rows(index, rng), header.to_owned());
        (0..counts.for_agency(index)).for_each(|_| row(&mut train, false));
        make_folder(&root.root().join(agency))?;
        write_file(&root.train(agency), train.as_bytes())?;
        (0..test_rows_per_agency).for_each(|_| row(&mut test, true));
    }
    write_file(&root.test(), test.as_bytes())?;
    Ok(root)
}

/// Returns whether `start`, the beginning of a CSV file, has a header line that this module generates.
pub fn is_synthetic(start: &str) -> bool {
    (2..=64).any(|features| header(features).lines().next() == start.lines().next())
}

impl Synthetic {
    /// Validates the settings, also against the number of agencies in the job.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the setting and its valid range.
    pub fn check(&self, agencies_in_job: usize) -> Result<(), String> {
        if self.agencies != agencies_in_job {
            return Err(format!(
                "synthetic.agencies: is {}, but the job names {agencies_in_job} agencies",
                self.agencies
            ));
        }
        let records =
            self.records.expand(self.agencies).map_err(|e| format!("synthetic.records: {e}"))?;
        if records.iter().any(|n| !(20..=1_000_000).contains(n)) {
            return Err("synthetic.records: each must be between 20 and 1,000,000".into());
        }
        if !(20..=1_000_000).contains(&self.test_records) {
            return Err("synthetic.test_records: must be between 20 and 1,000,000".into());
        }
        if !(2..=64).contains(&self.features) {
            return Err("synthetic.features: must be between 2 and 64".into());
        }
        if !(0.0..=3.0).contains(&self.spread) {
            return Err("synthetic.spread: must be between 0 and 3".into());
        }
        Ok(())
    }

    /// Writes `<agency>/train.csv` and `test.csv` into `root`.
    ///
    /// # Errors
    /// From the file system.
    pub fn write(&self, agencies: &[String], root: DataDir) -> Result<DataDir, SimulationError> {
        let (header, counts) = (header(self.features), (&self.records, self.test_records));
        write_tables(root, agencies, (&header, self.seed), counts, |_, mut rng| {
            let centre = (0..self.features).map(|_| self.spread * normal(&mut rng)).collect();
            let mut source = RowGenerator { rng, features: self.features, centre };
            move |table: &mut String, _: bool| source.append_row(table)
        })
    }
}

fn header(features: usize) -> String {
    (1..=features).map(|i| format!("x{i},")).collect::<String>() + "kind,y\n"
}

/// Generates rows from one agency's distribution.
struct RowGenerator {
    rng: ChaCha20Rng,
    features: usize,
    /// The mean of each numeric feature at this agency, before clamping.
    centre: Vec<f64>,
}

impl RowGenerator {
    fn append_row(&mut self, table: &mut String) {
        // The constants below are arbitrary coefficients of the logistic model that generates the label.
        let mut logit = -0.4;
        let mut values = Vec::with_capacity(self.features);
        for i in 0..self.features {
            let value = (self.centre[i] + normal(&mut self.rng)).clamp(-4.0, 4.0);
            // Weights fall off: the first columns matter most.
            let weight = if i % 2 == 0 { 1.2 } else { -0.9 } / (1.0 + i as f64 / 2.0);
            logit += weight * value;
            values.push(value);
        }
        let kind = (self.rng.next_u32() % KINDS.len() as u32) as usize;
        logit += [0.8, 0.0, -0.8][kind];
        logit += 0.6 * values[0] * values[1];
        let positive = uniform(&mut self.rng) < 1.0 / (1.0 + (-logit).exp());
        for value in values {
            if !self.rng.next_u64().is_multiple_of(EMPTY_ONE_IN) {
                let _ = write!(table, "{value:.4}");
            }
            table.push(',');
        }
        let _ = writeln!(table, "{},{}", KINDS[kind], u8::from(positive));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> Synthetic {
        Synthetic {
            agencies: 2,
            records: PerAgency::Each(vec![40, 30]),
            features: 3,
            test_records: 50,
            spread: 1.0,
            seed: 7,
        }
    }

    #[test]
    fn same_seed_generates_the_same_files() {
        let names = ["a".to_owned(), "b".to_owned()];
        let read = |seed| {
            let dir = tempfile::tempdir().unwrap();
            let data = DataDir::new(dir.path());
            let data = Synthetic { seed, ..spec() }.write(&names, data).unwrap();
            data.check(&names).unwrap();
            let read = |path| std::fs::read_to_string(path).unwrap();
            [read(data.train("a")), read(data.train("b")), read(data.test())]
        };
        let [a, b, test] = read(7);
        assert_eq!([a.clone(), b.clone(), test.clone()], read(7));
        assert_ne!(a, read(8)[0]);
        assert_eq!(a.lines().next(), Some("x1,x2,x3,kind,y"));
        assert_eq!([a.lines().count(), b.lines().count(), test.lines().count()], [41, 31, 51]);
        assert!(a.lines().any(|l| l.ends_with(",1")) && a.lines().any(|l| l.ends_with(",0")));
    }

    #[test]
    fn single_record_count_applies_to_every_agency() {
        let text = "agencies = 2\nrecords = 25\nfeatures = 2\nseed = 1\n";
        let read = |text: &str| toml::from_str::<Synthetic>(text);
        let all = read(text).unwrap();
        assert_eq!(all.check(2), Ok(()));
        let each = read(&text.replace("25", "[25, 25]")).unwrap();
        let files = |spec: &Synthetic| {
            let dir = tempfile::tempdir().unwrap();
            let data = spec.write(&["a".into(), "b".into()], DataDir::new(dir.path())).unwrap();
            [data.train("a"), data.train("b")].map(|path| std::fs::read_to_string(path).unwrap())
        };
        assert_eq!(files(&all), files(&each));
        assert_eq!(files(&all)[1].lines().count(), 26);
        let error = read(&text.replace("25", "\"many\"")).unwrap_err().to_string();
        assert!(error.contains("a whole number for all agencies"), "{error}");
    }

    #[test]
    fn validation_errors_name_the_field() {
        let problem = |change: fn(&mut Synthetic)| {
            let mut spec = spec();
            change(&mut spec);
            spec.check(2).unwrap_err()
        };
        assert!(spec().check(3).unwrap_err().contains("synthetic.agencies"));
        for records in [vec![40], vec![40, 3]] {
            let spec = Synthetic { records: PerAgency::Each(records), ..spec() };
            assert!(spec.check(2).unwrap_err().contains("synthetic.records"));
        }
        assert!(problem(|s| s.records = PerAgency::All(3)).contains("synthetic.records"));
        assert!(problem(|s| s.features = 1).contains("synthetic.features"));
        assert!(problem(|s| s.spread = f64::NAN).contains("synthetic.spread"));
        assert!(problem(|s| s.test_records = 1).contains("synthetic.test_records"));
    }
}
