//! The command-line options that `tributary new` and `tributary job new` share.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tributary_arguments::{SharedOption as _, parse_epsilon};
use tributary_settings::edit::Setting;

use crate::hours::parse_hours;
use crate::{EpsilonTarget, FAMILIES, JobOptions, Kind, TuningOptions};

/// What a drafted job learns, and from which columns.
#[derive(Debug, Clone, clap::Args)]
#[command(about = None, long_about = None)]
pub struct DraftArgs {
    /// The column to predict. With a language model as --base, the column of texts, answers or conversations to fine-tune on.
    /// With --base, --target may be omitted if the column has a conventional name: `text`, `messages` or `label`. Repeat the
    /// option, or write `a,b`, for several targets. Each of these must then be a multiclass, binary or multi-label column,
    /// and may be empty in a row or absent at an agency.
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["base", "network"])]
    pub target: Vec<String>,
    /// Use a column of texts as a hashed bag of words, in addition to the other features. The model is then linear, and
    /// each class's initial weights favour the words of its title (see --codes) or name. Repeatable; name the most
    /// informative column first. If --base is a text encoder, the model also reads the texts' embedding.
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,
    /// A public list of the target's classes, such as diagnosis codes: a table with the columns `code` (the class) and
    /// `title` (its description), and a column `target` if the job has several targets. The list replaces the values on the
    /// dataset cards, and every listed code is learned, however rare.
    #[arg(long, value_name = "FILE")]
    pub codes: Option<PathBuf>,
    /// A target whose cells list any number of codes, as in `0801;0850`, `a|b` or `["a", "b"]`. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub multilabel: Vec<String>,
    /// Train your own network: FILE is what `tributary.export(...).save(FILE)` writes in Python for a module and
    /// its loss. The network names the columns that it reads.
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::fs::read_to_string(path), conflicts_with_all = [
        "target", "base", "duration", "exposure", "positive", "kind", "family", "keep", "keep_all", "ignore", "category",
        "text", "codes", "multilabel",
    ])]
    pub network: Option<String>,
    /// The pretrained model: its name on the Hugging Face hub, or the local folder that contains it. A language model is
    /// fine-tuned, and an encoder of texts or pictures gets a classifier. MODEL may also be an earlier job, or the folder of
    /// a run or release, whose model is then trained further.
    #[arg(long, value_name = "MODEL", conflicts_with_all = [
        "duration", "exposure", "category", "keep_all", "family",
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
    /// The type of the target column. By default, it is inferred from the column's card or values.
    #[arg(long, value_name = "KIND",
        value_parser = PossibleValuesParser::new(Kind::NAMES).try_map(|kind| kind.parse::<Kind>()))]
    pub kind: Option<Kind>,
    /// For a count target, the column with the exposure, such as time at risk or population.
    #[arg(long, value_name = "COLUMN")]
    pub exposure: Option<String>,
    /// The column of person identifiers, for data in which a person can have several rows. Differential privacy then protects
    /// all of a person's rows together [default: the card's `person`; `none` ignores it].
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Use a column as a feature even if it would be excluded automatically. The features of a column of dates are the
    /// decimal year (such as 2021.5), month, weekday and, if present, the hour. If COLUMN is the target, keep its rare
    /// classes and extreme values. With --base, add the column to the prompt, or make it the encoder's input.
    /// Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub keep: Vec<String>,
    /// Apply --keep to every candidate feature column that --ignore does not name, and keep every class of the target,
    /// however rare. Columns with another role, such as --person, do not become features.
    #[arg(long)]
    pub keep_all: bool,
    /// Exclude a column from the features or the prompt. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub ignore: Vec<String>,
    /// Treat a column as categorical, even if its values are numbers. At real agencies, the cards must list its values or
    /// state that they are whole numbers. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub category: Vec<String>,
    /// Epsilon of the privacy guarantee, or `none` to train without differential privacy [default: 2, or less if real
    /// agencies' published limits or the study require it].
    #[arg(epsilon_option(), value_parser = |text: &str| parse_epsilon(text).map(EpsilonTarget))]
    pub epsilon: Option<EpsilonTarget>,
    /// The model family [default: trees, or mlp with --text or several targets. Real agencies get mlp, or cox with
    /// --duration, if more of them allow it than allow trees].
    #[arg(long, value_name = "FAMILY", value_parser = PossibleValuesParser::new(FAMILIES))]
    pub family: Option<String>,
}

/// Changes to single settings of a drafted job.
#[derive(Debug, Clone, clap::Args)]
#[command(about = None, long_about = None)]
pub struct Changes {
    /// Change a setting of the job, as in `--set training.rounds=25`, or of a simulation's scenario, as in
    /// `--set partition.agencies=8`. VALUE is TOML or plain text. Repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub settings: Vec<Setting>,
    /// Remove a setting or a section of the job or the scenario. Repeatable.
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// Limit the job's estimated time, on one processor core of the largest agency, to this many hours. If necessary,
    /// the command lowers the held-out share, the sampling rate or the number of rounds, and reports by what factor the
    /// noise in the mean update grows.
    #[arg(long, value_name = "HOURS", value_parser = parse_hours, allow_negative_numbers = true)]
    pub hours: Option<f64>,
}

impl DraftArgs {
    /// Returns the choices about the target and the columns. The caller reads the file of --codes.
    pub fn to_options(&self) -> JobOptions {
        let Self {
            target,
            text,
            multilabel,
            network,
            base,
            prompt,
            context,
            duration,
            event,
            positive,
            kind,
            exposure,
            person,
            keep,
            keep_all,
            ignore,
            category,
            family,
            codes: _,
            epsilon: _,
        } = self.clone();
        let mut targets = target.into_iter();
        JobOptions {
            target: targets.next(),
            more_targets: targets.collect(),
            text,
            multilabel,
            network,
            duration,
            event,
            positive,
            kind,
            exposure,
            person,
            keep,
            keep_all,
            ignore,
            category,
            family,
            tuning: TuningOptions { base, prompt, context, ..TuningOptions::default() },
            ..JobOptions::default()
        }
    }
}
