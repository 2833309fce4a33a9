//! The options of `simulate new`, and the columns that they name.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tributary_drafting::{EpsilonTarget, FAMILIES, Kind};

use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::TableFormat;

/// The options of `simulate new`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Path of the table: a CSV, JSON lines, fixed-width text, Excel or Parquet file, or a folder of Parquet files. The
    /// three text formats may be compressed with gzip or zip.
    #[arg(value_name = "TABLE")]
    pub table: PathBuf,
    /// The column to predict. With --base, the column of texts, answers or conversations to fine-tune on; --target may
    /// then be omitted if that column has a conventional name such as `text` or `messages`.
    #[arg(long, value_name = "COLUMN", required_unless_present = "base")]
    pub target: Option<String>,
    /// The pretrained language model to fine-tune: its name on the Hugging Face hub, or the local folder that contains
    /// it. With this option, TABLE may also be a folder of documents.
    #[arg(long, value_name = "MODEL", conflicts_with_all = [
        "duration", "positive", "kind", "exposure", "keep", "ignore", "category", "number", "keep_all", "family",
    ])]
    pub base: Option<String>,
    /// With --base, the template of the prompt that precedes each answer. A column name in braces is replaced by the
    /// row's value, as in "Summarize: {report}".
    #[arg(long, value_name = "TEXT", requires = "base")]
    pub prompt: Option<String>,
    /// With --base, the maximum tokens per record [default: 256, or 512 for conversations].
    #[arg(long, value_name = "TOKENS", requires = "base")]
    pub context: Option<u32>,
    /// The column with each row's follow-up time, for a time-to-event model. The target then states whether the event
    /// occurred.
    #[arg(long, value_name = "COLUMN")]
    pub duration: Option<String>,
    /// With --duration, the value of the target that means that the event happened.
    #[arg(long, value_name = "VALUE", requires = "duration", allow_hyphen_values = true)]
    pub event: Option<String>,
    /// The positive class: the target value whose probability is predicted. All other classes count as negative
    /// [default for a target with two classes: the one that means yes, or else the rarer one].
    #[arg(long, value_name = "VALUE", conflicts_with = "event", allow_hyphen_values = true)]
    pub positive: Option<String>,
    /// How to interpret the target column. By default, this is inferred from the column's values.
    #[arg(long, value_name = "KIND",
        value_parser = PossibleValuesParser::new(Kind::NAMES).try_map(|kind| kind.parse::<Kind>()))]
    pub kind: Option<Kind>,
    /// For a count target, the column with the exposure, such as time at risk or population.
    #[arg(long, value_name = "COLUMN")]
    pub exposure: Option<String>,
    /// The column that names each row's simulated agency. Each site (value of the column) with at least 20 rows becomes
    /// an agency, up to the 200 largest, and the other sites' rows are distributed among those agencies. If fewer than
    /// three sites have 20 rows, every site becomes an agency. By default, the rows are split at random among five
    /// agencies.
    #[arg(long, value_name = "COLUMN")]
    pub site: Option<String>,
    /// The column of person identifiers, for a table in which a person can have several rows. The privacy unit is then
    /// the person.
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Use a column as a feature even if it would be excluded automatically. If COLUMN is the target, keep its rare
    /// classes and extreme values. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub keep: Vec<String>,
    /// Exclude a column from the features. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub ignore: Vec<String>,
    /// Treat a column as categorical, even if its values are numbers. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub category: Vec<String>,
    /// Read a column as numbers, and treat non-numeric cells as missing. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub number: Vec<String>,
    /// Apply --keep to every candidate feature column that --ignore does not name, and keep every class of the target,
    /// however rare. The columns of --site, --person, --duration and --exposure do not become features.
    #[arg(long)]
    pub keep_all: bool,
    /// Epsilon of the privacy guarantee, or `none` to train without differential privacy.
    #[arg(long, value_name = "E", default_value_t)]
    pub epsilon: EpsilonTarget,
    /// The model family [default: trees].
    #[arg(long, value_name = "FAMILY", value_parser = PossibleValuesParser::new(FAMILIES))]
    pub family: Option<String>,
    /// Folder for job.toml, scenario.toml and decisions.json [default: tributary-NAME in the current folder, where NAME
    /// is derived from the table's file name].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Overwrite job.toml and scenario.toml if they already exist in the output folder.
    #[arg(long)]
    pub replace: bool,
    /// Format settings that cannot be detected from the file.
    #[command(flatten)]
    pub tables: TableFormat,
}

/// How the user wants a column to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnOverride {
    Automatic,
    Keep,
    Ignore,
    Category,
    Number,
}

/// The columns that the options name, as indexes into the table.
#[derive(Debug)]
pub(super) struct Roles {
    pub target: usize,
    pub site: Option<usize>,
    pub person: Option<usize>,
    pub duration: Option<usize>,
    pub exposure: Option<usize>,
    /// Columns that `--keep` names.
    pub kept: Vec<usize>,
    /// How to read each column of the table, by index.
    pub readings: Vec<ColumnOverride>,
}

impl Roles {
    /// Finds the named columns.
    ///
    /// # Errors
    /// If a column does not exist, or two options contradict each other.
    pub fn new(options: &Options, table: &TextTable<'_>) -> Result<Self, SimulationError> {
        let column_index =
            |name: &Option<String>| name.as_ref().map(|name| table.column_index(name)).transpose();
        let mut roles = Self {
            target: table.column_index(options.target.as_deref().unwrap_or_default())?,
            site: column_index(&options.site)?,
            person: column_index(&options.person)?,
            duration: column_index(&options.duration)?,
            exposure: column_index(&options.exposure)?,
            kept: options
                .keep
                .iter()
                .map(|name| table.column_index(name))
                .collect::<Result<_, _>>()?,
            readings: vec![ColumnOverride::Automatic; table.names().len()],
        };
        let conflict = |name: &str, first: &str, second: &str| {
            SimulationError::Settings(format!(
                "{first} and {second} both name column {name:?}: name it in only one of these options"
            ))
        };
        let exclusive = [
            ("--target", Some(roles.target)),
            ("--person", roles.person),
            ("--duration", roles.duration),
            ("--exposure", roles.exposure),
        ];
        // For each column, the command-line option that names it, if any.
        let mut flags: Vec<Option<&str>> = vec![None; table.names().len()];
        for (flag, index) in exclusive.into_iter().filter_map(|(flag, index)| Some((flag, index?)))
        {
            if let Some(other) = flags[index].replace(flag) {
                return Err(conflict(&table.names()[index], other, flag));
            }
        }
        for (flag, names, reading) in [
            ("--ignore", &options.ignore, ColumnOverride::Ignore),
            ("--category", &options.category, ColumnOverride::Category),
            ("--number", &options.number, ColumnOverride::Number),
            ("--keep", &options.keep, ColumnOverride::Keep),
        ] {
            for name in names {
                let index = table.column_index(name)?;
                let is_allowed = match (flags[index], reading) {
                    (None, _) => true,
                    (Some(other), ColumnOverride::Ignore) => other == flag,
                    (Some(other), ColumnOverride::Keep) => other != "--ignore",
                    (Some(other), _) => {
                        other == flag || !["--ignore", "--category"].contains(&other)
                    }
                };
                if let Some(other) = flags[index].filter(|_| !is_allowed) {
                    return Err(conflict(name, other, flag));
                }
                if roles.readings[index] == ColumnOverride::Automatic {
                    (flags[index], roles.readings[index]) = (Some(flag), reading);
                }
            }
        }
        Ok(roles)
    }

    /// Returns why a column is not a feature, if it has another role. The site column is a feature only if `--keep`
    /// names it.
    pub fn other_role(&self, index: usize) -> Option<&'static str> {
        match Some(index) {
            index if index == self.person => Some("identifies the person"),
            index if index == self.duration => Some("holds the follow-up time"),
            index if index == self.exposure => Some("holds the exposure"),
            site if site == self.site && !self.kept.contains(&index) => {
                Some("identifies the agency")
            }
            _ => None,
        }
    }
}
