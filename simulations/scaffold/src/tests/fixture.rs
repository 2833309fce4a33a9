//! Generates a table, runs `tributary new` on it, and loads the rows that the resulting scenario uses.

use clap::Parser;
use rand_chacha::ChaCha20Rng;
use tributary_drafting::{Ask, Decision, Topic};
use tributary_federation::draws::{stream, uniform};
use tributary_job::JobSpec;
use tributary_job::spec::{FeatureSpec, LabelValues, Transform};
use tributary_scenario_loader::scenario::Scenario;

use crate::{DraftContents, Options, write};

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    options: Options,
}

/// A seeded random number generator for the values of test tables.
pub struct Random(ChaCha20Rng);

impl Random {
    pub fn uniform(&mut self) -> f64 {
        uniform(&mut self.0)
    }

    /// A whole number from `low` to `high`, both included.
    pub fn between(&mut self, low: usize, high: usize) -> usize {
        low + (self.uniform() * (high - low + 1) as f64) as usize
    }

    /// 1 with this probability, otherwise 0.
    pub fn flip(&mut self, probability: f64) -> usize {
        usize::from(self.uniform() < probability)
    }

    /// Approximately standard normal.
    pub fn normal(&mut self) -> f64 {
        (0..12).map(|_| self.uniform()).sum::<f64>() - 6.0
    }
}

/// Returns a CSV table with `rows` rows. The closure `row` generates each row from its index.
pub fn table(
    header: &str,
    rows: usize,
    mut row: impl FnMut(usize, &mut Random) -> String,
) -> String {
    let mut random = Random(stream(7, "test table", &[]));
    (0..rows).fold(format!("{header}\n"), |text, at| text + &row(at, &mut random) + "\n")
}

/// The output of `tributary new`.
pub struct Drafted {
    pub job: JobSpec,
    pub job_text: String,
    pub decisions: Vec<Decision>,
    pub printed: String,
    pub folder: tempfile::TempDir,
}

/// Runs `tributary new --target y` with more `arguments`, which are separated by blanks.
pub fn run_new_with_prompts(table: &str, arguments: &str, ask: Ask<'_>) -> Result<Drafted, String> {
    run_in(tempfile::tempdir().unwrap(), ("t.csv", table), arguments, ask)
}

/// Runs `tributary new --target y` on a table with `card` beside it.
pub fn run_new_with_card(table: &str, card: &str, arguments: &str) -> Result<Drafted, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("t.card.toml"), card).unwrap();
    run_in(folder, ("t.csv", table), arguments, &mut |_| None)
}

/// Runs `tributary new --target y` on rows of JSON.
pub fn run_new_on_json(rows: &str, arguments: &str) -> Result<Drafted, String> {
    run_in(tempfile::tempdir().unwrap(), ("t.jsonl", rows), arguments, &mut |_| None)
}

/// Drafts a tuning job from rows of JSON, without the base model that writing the files would need.
pub fn draft_tuning(rows: &str, arguments: &[&str]) -> Result<DraftContents, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.jsonl");
    std::fs::write(&path, rows).unwrap();
    let fixed = ["new", path.to_str().unwrap(), "--base", "maker/model"];
    let options = CommandLine::parse_from(fixed.iter().chain(arguments)).options;
    crate::draft(&options, &options.for_job(), &mut |_| None).map_err(|error| error.to_string())
}

fn run_in(
    folder: tempfile::TempDir,
    (name, table): (&str, &str),
    arguments: &str,
    ask: Ask<'_>,
) -> Result<Drafted, String> {
    let [path, out] = [name, "new"].map(|name| folder.path().join(name));
    std::fs::write(&path, table).unwrap();
    let fixed = ["new", path.to_str().unwrap(), "--target", "y", "--out", out.to_str().unwrap()];
    let options =
        CommandLine::parse_from(fixed.into_iter().chain(arguments.split_whitespace())).options;
    let written = write(&options, ask).map_err(|error| error.to_string())?;
    let job_text = std::fs::read_to_string(out.join("job.toml")).unwrap();
    let job = JobSpec::from_toml(&job_text).unwrap();
    Ok(Drafted {
        job,
        job_text,
        decisions: written.decisions,
        printed: written.report_lines.join("\n"),
        folder,
    })
}

pub fn run_new(table: &str, arguments: &str) -> Drafted {
    run_new_with_prompts(table, arguments, &mut |_| None).unwrap()
}

pub fn run_new_error(table: &str, arguments: &str) -> String {
    run_new_with_prompts(table, arguments, &mut |_| None)
        .map(|drafted| drafted.printed)
        .unwrap_err()
}

impl Drafted {
    /// Returns the total number of training and test rows. Panics if the scenario's filter admits a row that the job
    /// cannot read.
    pub fn rows_used(&self) -> usize {
        let scenario = Scenario::load(&self.folder.path().join("new/scenario.toml")).unwrap();
        let data = scenario.data(&self.folder.path().join("out")).unwrap();
        let test = data.load(&self.job.agencies, &self.job.data).unwrap().test;
        let first_unlisted = self.job.data.class_count().map_or(u32::MAX, |count| count as u32);
        let unlisted: u64 = test.class_counts().range(first_unlisted..).map(|(_, rows)| rows).sum();
        let files = self.job.agencies.iter().map(|agency| data.train(agency)).chain([data.test()]);
        files.map(|file| std::fs::read_to_string(file).unwrap().lines().count() - 1).sum::<usize>()
            - unlisted as usize
    }

    pub fn feature(&self, column: &str) -> Option<&FeatureSpec> {
        self.job.data.features.iter().find(|feature| feature.columns().any(|name| name == column))
    }

    /// Returns a numeric feature's lower bound, upper bound and transform.
    pub fn scale(&self, column: &str) -> (f64, f64, Transform) {
        match self.feature(column) {
            Some(FeatureSpec::Numeric { min, max, transform, .. }) => (*min, *max, *transform),
            _ => panic!("{column} is not numeric: {}", self.printed),
        }
    }

    pub fn values(&self, column: &str) -> &[String] {
        match self.feature(column) {
            Some(FeatureSpec::Category { values, .. }) => values,
            _ => panic!("{column} is not categorical: {}", self.printed),
        }
    }

    pub fn positive(&self) -> &str {
        let LabelValues::Binary { positive, .. } = &self.job.data.label.values else {
            panic!("not two classes: {}", self.printed)
        };
        positive
    }

    pub fn classes(&self) -> &[String] {
        let LabelValues::Classes(classes) = &self.job.data.label.values else {
            panic!("no classes: {}", self.printed)
        };
        classes
    }

    /// The decision on this topic about this column.
    pub fn decision(&self, topic: Topic, column: &str) -> &Decision {
        let matches_topic = |decision: &&Decision| {
            decision.topic == topic && decision.column.as_deref() == Some(column)
        };
        let found = self.decisions.iter().find(matches_topic);
        found.unwrap_or_else(|| {
            panic!("no {topic:?} decision about column {column}: {}", self.printed)
        })
    }

    /// Returns the command-line option that overrides the decision, or an empty string if there is none.
    pub fn option(&self, topic: Topic, column: &str) -> &str {
        self.decision(topic, column).option.as_deref().unwrap_or_default()
    }

    pub fn has_warning(&self) -> bool {
        self.decisions.iter().any(|decision| decision.warning)
    }
}
