//! The command-line options that all analyses share, on local files and at real agencies.

use std::path::PathBuf;
use std::str::FromStr;

use tributary_arguments::{Format, Output, SharedOption as _, parse_epsilon};
use tributary_job::spec::MAX_RECORDS_PER_PERSON;

/// The range of `--epsilon`. Outside it the noise multiplier would leave the range that agencies accept.
const EPSILON_RANGE: std::ops::RangeInclusive<f64> = 0.001..=64.0;

const DEFAULT_EPSILON: f64 = tributary_job::spec::DEFAULT_ANALYSIS_EPSILON;

/// The options that all analyses share.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "analysis-options")]
pub struct Options {
    /// The epsilon that the whole analysis spends at each agency (at delta 1e-6), or `none` for exact results without
    /// privacy protection [default: 1].
    #[arg(epsilon_option())]
    pub epsilon: Option<Epsilon>,
    /// Use only the rows that meet this SQL condition, such as "age >= 18 AND sex = 'female'".
    #[arg(long = "where", value_name = "CONDITION")]
    pub condition: Option<String>,
    /// Define a variable that is computed from each row and used like a column, such as "bmi = weight / height^2", "days
    /// = earliest(death, last_seen) - entry" or "band = cut(age, c(-Inf, 40, 60, Inf))". Repeat the option for several
    /// variables, which may use each other.
    #[arg(long, value_name = "NAME = EXPRESSION")]
    pub derive: Vec<String>,
    /// Weight the rows by overlap weights from a propensity model. FILE has the JSON of a logistic regression of the
    /// treatment. With `tributary table1`, the result is a covariate balance table, which by default compares the
    /// propensity model's covariates between the treatment groups.
    #[arg(long, value_name = "FILE")]
    pub overlap: Option<PathBuf>,
    /// The column with the person identifier. The person then becomes the privacy unit, and standard errors are
    /// clustered by person [default: the `person` of the dataset cards].
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Use at most N rows of each person, chosen at random if the person has more [default: all rows; 1 for
    /// synthesize, or if an agency runs release 0.4.0]. Not allowed with --epsilon none, which uses all rows.
    #[arg(long, value_name = "N", requires = "person",
        value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_RECORDS_PER_PERSON)))]
    pub records_per_person: Option<u32>,
    /// Show the data that would leave each agency, the privacy cost and the expected precision, without running the
    /// analysis.
    #[arg(plan_option())]
    pub plan: bool,
    /// Show a result that is withheld because it may be wrong, and mark it as unreliable.
    #[arg(long)]
    pub show_withheld: bool,
    /// The output format.
    #[command(flatten)]
    pub output: Output<OutputFormat>,
    /// Also write the result's plot to this SVG file.
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    pub svg: Option<PathBuf>,
}

/// The privacy cost of an analysis; `None` means no noise.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Epsilon(pub Option<f64>);

/// How a result is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable tables.
    #[value(alias = "text")]
    Table,
    /// The same tables in Markdown.
    Markdown,
    /// Comma-separated values.
    Csv,
    /// One JSON object.
    #[value(alias = "report")]
    Json,
}

impl Format for OutputFormat {
    const TEXT: Self = Self::Table;
    const JSON: Self = Self::Json;
}

impl Options {
    /// Returns the requested epsilon, or `None` for exact results.
    pub fn epsilon(&self) -> Option<f64> {
        self.epsilon.map_or(Some(DEFAULT_EPSILON), |epsilon| epsilon.0)
    }

    /// Checks the options against each other and the file system, before any privacy budget is spent.
    ///
    /// # Errors
    /// If the plot's folder does not exist, or an option would have no effect.
    pub fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.epsilon().is_some() || self.records_per_person.is_none(),
            "with --epsilon none, all rows of a person are used: remove --records-per-person"
        );
        let Some(path) = &self.svg else { return Ok(()) };
        anyhow::ensure!(!path.is_dir(), "--svg {} is a folder: name a file", path.display());
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        anyhow::ensure!(
            folder.is_none_or(std::path::Path::is_dir),
            "--svg {}: its folder does not exist; create it first",
            path.display()
        );
        Ok(())
    }
}

impl FromStr for Epsilon {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_in_range =
            |epsilon: &Option<f64>| epsilon.is_none_or(|epsilon| EPSILON_RANGE.contains(&epsilon));
        let epsilon = parse_epsilon(text).ok().filter(is_in_range);
        let (min, max) = EPSILON_RANGE.into_inner();
        epsilon.map(Self).ok_or_else(|| {
            format!("give a number from {min} to {max}, or `none` for exact results")
        })
    }
}
