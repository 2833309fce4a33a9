//! The options of `tributary evaluate` that local files and real agencies share.

use tributary_arguments::{DeviceOption, Output, SharedOption as _, parse_epsilon};
use tributary_drafting::EpsilonTarget;

// The command's description is in the command tree.
#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, Clone, clap::Args)]
pub struct EvaluateArgs {
    /// The dataset's name at the agencies, or the path of a local table or folder of documents or pictures.
    #[arg(value_name = "TABLE")]
    pub dataset: Option<String>,
    /// A model to evaluate: a language model's name on the Hugging Face hub or its folder, an earlier job, or the folder
    /// of a job's model. Repeatable. The others are compared with the first.
    #[arg(long = "model", value_name = "MODEL", required = true)]
    pub models: Vec<String>,
    /// The column of texts, answers or conversations [default: that of an earlier job, or the column with a conventional
    /// name such as `text` or `messages`].
    #[arg(long, value_name = "COLUMN")]
    pub target: Option<String>,
    /// The prompt that precedes each answer, with column names in braces, as in "Summarize: {report}" [default: that of
    /// an earlier job with the same target, or the columns with conventional names, such as `question`].
    #[arg(long, value_name = "TEXT")]
    pub prompt: Option<String>,
    /// The maximum number of tokens per record [default: that of an earlier job, or derived from the length of the texts].
    #[arg(long, value_name = "TOKENS")]
    pub context: Option<u32>,
    /// The column of person identifiers. Each person is then protected, and counts once in the metrics of a language
    /// model [default: that of an earlier job, or the cards' `person`; `none` ignores it].
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// For one local table, the column that names each row's simulated agency, as in `tributary new`.
    #[arg(long, value_name = "COLUMN")]
    pub site: Option<String>,
    /// The share of records on which all models are evaluated. A share above a job's `evaluation.holdout` includes
    /// records that it may have trained on [default: the smallest such setting among the jobs that trained on this
    /// dataset, or 1].
    #[arg(long, value_name = "SHARE", value_parser = parse_share)]
    pub holdout: Option<f64>,
    /// The privacy cost of evaluating all models, or `none` for results without differential privacy.
    #[arg(epsilon_option(), default_value = "1", value_parser = |text: &str| parse_epsilon(text).map(EpsilonTarget))]
    pub epsilon: EpsilonTarget,
    /// Show the jobs and their cost, without running them.
    #[arg(plan_option())]
    pub plan: bool,
    /// Show results that are withheld because they may be wrong, and mark them as unreliable.
    #[arg(long)]
    pub show_withheld: bool,
    /// The device for local files.
    #[command(flatten)]
    pub device: DeviceOption,
    /// The form of the results.
    #[command(flatten)]
    pub output: Output,
}

fn parse_share(text: &str) -> Result<f64, &'static str> {
    let share = text.parse().ok().filter(|share| *share > 0.0 && *share <= 1.0);
    share.ok_or("give a number above 0 and at most 1")
}
