//! The options of `tributary new`.

use std::path::{Path, PathBuf};

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tributary_arguments::{Detail, ListOptions, SharedOption as _, parse_epsilon};
use tributary_drafting::hours::parse_hours;
use tributary_drafting::{CodeList, EpsilonTarget, FAMILIES, JobOptions, Kind, TuningOptions};
use tributary_federation::tables::user_tables::TableFormat;
use tributary_settings::edit::Setting;

/// The options of `tributary new`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Path of the table: a CSV, JSON lines, fixed-width text, Excel or Parquet file, or a folder of table files or of
    /// pictures. The three text formats may be compressed with gzip or zip. A dataset card beside it, named like `visits.card.toml` for
    /// `visits.csv`, decides how the columns that it describes are read.
    #[arg(value_name = "TABLE")]
    pub table: PathBuf,
    /// The column to predict. With a language model as --base, the column of texts, answers or conversations to
    /// fine-tune on. With --base, --target may be omitted if the column has a conventional name: `text`, `messages` or
    /// `label`. Repeat the option, or write `a,b`, for several targets. Each of these must then be a multiclass, binary
    /// or multi-label column, and any of its cells may be empty.
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["base", "network", "describe"])]
    pub target: Vec<String>,
    /// Use a column of texts as a hashed bag of words, in addition to the other features. The model is then linear, and
    /// each class's initial weights favour the words of its title (see --codes) or name. Repeatable; name the most
    /// informative column first. If --base is a text encoder, the model also reads the texts' embedding.
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,
    /// A public list of the target's classes, such as diagnosis codes: a table with the columns `code` (the class) and
    /// `title` (its description), and a column `target` if the job has several targets. Every listed code is learned,
    /// however rare.
    #[arg(long, value_name = "FILE")]
    pub codes: Option<PathBuf>,
    /// A target whose cells list any number of codes, as in `0801;0850`, `a|b` or `["a", "b"]`. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub multilabel: Vec<String>,
    /// How such targets are written.
    #[command(flatten)]
    pub lists: ListOptions,
    /// Train your own network: FILE is what `tributary.export(...).save(FILE)` writes in Python for a module and
    /// its loss. The network names the columns that it reads.
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::fs::read_to_string(path), conflicts_with_all = [
        "target", "base", "duration", "exposure", "positive", "kind", "family", "keep", "keep_all", "ignore", "category",
        "number", "text", "codes", "multilabel",
    ])]
    pub network: Option<String>,
    /// Print the columns as a network reads them, as JSON, and write nothing. The Python package uses this before it exports.
    #[arg(long, hide = true)]
    pub describe: bool,
    /// The pretrained model: its name on the Hugging Face hub, or the local folder that contains it. A language model is
    /// fine-tuned, and an encoder of texts or pictures gets a classifier. With this option, TABLE may also be a folder of
    /// documents. MODEL may also be the folder of an earlier run or release, whose model is then trained further.
    #[arg(long, value_name = "MODEL", conflicts_with_all = [
        "duration", "exposure", "category", "number", "keep_all", "family",
    ])]
    pub base: Option<String>,
    /// With --base, the template of the prompt that precedes each answer. A column name in braces is replaced by the
    /// row's value, as in "Summarize: {report}" [default: the columns with conventional names, such as `question`]. An
    /// empty TEXT means no prompt.
    #[arg(long, value_name = "TEXT", requires = "base")]
    pub prompt: Option<String>,
    /// With --base, the maximum tokens per record [default: derived from the length of the texts].
    #[arg(long, value_name = "TOKENS", requires = "base")]
    pub context: Option<u32>,
    /// Whether the draft only supplies the data settings of an evaluation.
    #[arg(skip)]
    pub is_evaluation: bool,
    /// The column with each row's follow-up time, for a time-to-event model. The target then states whether the event
    /// occurred.
    #[arg(long, value_name = "COLUMN")]
    pub duration: Option<String>,
    /// With --duration, the value of the target that means that the event happened.
    #[arg(long, value_name = "VALUE", requires = "duration", allow_hyphen_values = true)]
    pub event: Option<String>,
    /// The positive class: the target value whose probability is predicted. All other classes count as negative
    /// [default: the value that the dataset card gives as `event`. Otherwise, of two classes, the one that means yes;
    /// failing that, the second that the card lists or, if no card lists them, the rarer one].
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
    /// the person [default: the card's `person`; `none` ignores it].
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Use a column as a feature even if it would be excluded automatically. The features of a column of dates are the
    /// decimal year (such as 2021.5), month, weekday and, if present, the hour. If COLUMN is the target, keep its rare
    /// classes and extreme values. With --base, add the column to the prompt, or make it the encoder's input.
    /// Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub keep: Vec<String>,
    /// Exclude a column from the features or the prompt. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub ignore: Vec<String>,
    /// Treat a column as categorical, even if its values are numbers. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub category: Vec<String>,
    /// Read a column as numbers, and treat non-numeric cells as missing. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub number: Vec<String>,
    /// A column that held strings in the data frame from which the table was written. Repeatable.
    #[arg(long, value_name = "COLUMN", hide = true)]
    pub strings: Vec<String>,
    /// Apply --keep to every candidate feature column that --ignore does not name, and keep every class of the target,
    /// however rare. The columns of --site, --person, --duration and --exposure do not become features.
    #[arg(long)]
    pub keep_all: bool,
    /// Epsilon of the privacy guarantee, or `none` to train without differential privacy.
    #[arg(epsilon_option(), default_value_t, value_parser = |text: &str| parse_epsilon(text).map(EpsilonTarget))]
    pub epsilon: EpsilonTarget,
    /// The model family [default: trees, or mlp with --text or several targets].
    #[arg(long, value_name = "FAMILY", value_parser = PossibleValuesParser::new(FAMILIES))]
    pub family: Option<String>,
    /// Limit the job's estimated time, on one processor core of the largest agency, to this many hours. If necessary,
    /// the command lowers the held-out share, the sampling rate or the number of rounds, and reports by what factor the
    /// noise in the mean update grows.
    #[arg(long, value_name = "HOURS", value_parser = parse_hours, allow_negative_numbers = true)]
    pub hours: Option<f64>,
    /// Change a setting of the job or the scenario, as in `--set training.rounds=25` or `--set partition.agencies=8`.
    /// VALUE is TOML or plain text. Repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub settings: Vec<Setting>,
    /// Remove a setting or a section of the job or the scenario. Repeatable.
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// Folder for job.toml, scenario.toml and decisions.json [default: tributary-NAME in the current folder, where NAME
    /// is derived from the table's file name].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// A separate test table, with the same columns. All of TABLE is then used for training [default: a fifth of TABLE is
    /// held out].
    #[arg(long, value_name = "FILE")]
    pub test: Option<PathBuf>,
    /// Overwrite job.toml and scenario.toml if they already exist in the output folder.
    #[arg(replace_option())]
    pub replace: bool,
    /// Whether to print every decision.
    #[command(flatten)]
    pub detail: Detail,
    /// Format settings that cannot be detected from the file.
    #[command(flatten)]
    pub tables: TableFormat,
}

impl Options {
    /// Returns the options that concern the job's target and columns.
    pub(super) fn for_job(&self) -> JobOptions {
        // Use an absolute path, because the job file is not in the current directory.
        let absolute = |base: &String| {
            let folder = Path::new(base).canonicalize().ok().filter(|path| path.is_dir());
            folder.map_or_else(|| base.clone(), |path| path.to_string_lossy().into_owned())
        };
        JobOptions {
            family: self.family.clone(),
            lists: Default::default(),
            target: self.target.first().cloned(),
            more_targets: self.target.iter().skip(1).cloned().collect(),
            unoffered: Vec::new(),
            multilabel: self.multilabel.clone(),
            codes: CodeList::default(),
            text: self.text.clone(),
            duration: self.duration.clone(),
            event: self.event.clone(),
            positive: self.positive.clone(),
            kind: self.kind,
            exposure: self.exposure.clone(),
            person: self.person.clone(),
            site: self.site.clone(),
            keep: self.keep.clone(),
            keep_all: self.keep_all,
            ignore: self.ignore.clone(),
            category: self.category.clone(),
            number: self.number.clone(),
            columns: Vec::new(),
            network: self.network.clone(),
            earlier: None,
            tuning: TuningOptions {
                base: self.base.as_ref().map(absolute),
                is_encoder: false,
                is_evaluation: self.is_evaluation,
                prompt: self.prompt.clone(),
                conversations: false,
                context: self.context,
            },
        }
    }
}
