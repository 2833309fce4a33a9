//! The options of an adaptation.

use std::path::{Path, PathBuf};

/// The folder of the adapted model, if the user names none.
pub const DEFAULT_FOLDER: &str = "adapted";

/// The default of `--passes`.
pub(super) const DEFAULT_PASSES: f32 = 10.0;

/// The training and the output of an adaptation.
#[derive(Debug, Clone, clap::Args)]
pub struct Request {
    /// The folder for the adapted model, which must be empty or not exist yet [default: `adapted`. A node keeps the
    /// adaptation of a job's model itself, and makes `adapted` a link to it].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// For a classifier, labelled records on which the shared model has not trained. They first serve as the validation
    /// set for choosing --strength, and the adapted model then learns from them too [default: at a node, those that the
    /// job held out]. For a language model, the validation texts for early stopping and for choosing the strength and
    /// the learning rate [default: a tenth of DATA].
    #[arg(long, value_name = "FILE")]
    pub validation: Option<PathBuf>,
    /// The records on which the models are scored [default for a language model: at a node, those that the job held out; else
    /// a tenth of DATA].
    #[arg(long, value_name = "FILE")]
    pub test: Option<PathBuf>,
    /// A further column for a classifier to learn, which the job never had. With =VALUE, the new target is binary, with
    /// VALUE as its positive class; but if COLUMN is one of the job's multi-label targets, VALUE is added to its
    /// labels. Repeat the option for several.
    #[arg(long, value_name = "COLUMN[=VALUE]")]
    pub target: Vec<String>,
    /// A further target whose cells list any number of codes, if the command does not find that by itself. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub multilabel: Vec<String>,
    /// A further target whose values are classes, even if they look like numbers or lists. Repeatable.
    #[arg(long, value_name = "COLUMN")]
    pub category: Vec<String>,
    /// How the targets that list codes are written.
    #[command(flatten)]
    pub lists: tributary_arguments::ListOptions,
    /// The weight of a classifier's shared scores, or of a language model's shared adapters, from 0 to 1 [default: the best
    /// on the validation records].
    #[arg(long, value_name = "FACTOR", value_parser = parse_share)]
    pub strength: Option<f32>,
    /// For a language model, the initial learning rate of both the adapted model and the local-only baseline ("alone")
    /// [default: derived from the model; a lower rate is also tried for the adapted model].
    #[arg(long, value_name = "RATE", value_parser = parse_positive)]
    pub learning_rate: Option<f32>,
    /// Maximum number of a language model's passes over the training texts. Validation usually ends the training earlier.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PASSES, value_parser = parse_positive)]
    pub passes: f32,
    /// Do not train the model "alone", which serves only for comparison.
    #[arg(long)]
    pub no_alone: bool,
    /// Seed of a language model's split, the order of the texts, and the initial adapters of the model "alone".
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

impl Request {
    /// Returns the folder for the adapted model.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.out.as_deref().unwrap_or(Path::new(DEFAULT_FOLDER))
    }
}

fn parse_positive(text: &str) -> Result<f32, &'static str> {
    let number = text.parse().ok().filter(|number: &f32| number.is_finite() && *number > 0.0);
    number.ok_or("must be a positive number")
}

fn parse_share(text: &str) -> Result<f32, &'static str> {
    let number = text.parse().ok().filter(|number: &f32| (0.0..=1.0).contains(number));
    number.ok_or("must be between 0 and 1")
}
