//! Generates a starter job file for fine-tuning a pretrained language model. Submission completes it from
//! the model's files.

use toml::Value;
use tributary_decisions::LeftOut;
use tributary_job::spec::BoundsFrom;

use super::prediction::{left_out_comment, quoted};
use super::{JobSettings, RecordLength};

/// A draft holds out this many records, which give the gain over the base to within 0.1 bits per token at epsilon 1,
/// or to within 0.3 without a record key.
const HELD_OUT_RECORDS: f64 = 2000.0;

/// The smallest and the largest share of the records that a draft holds out, in percent.
const HOLDOUT_PERCENT: [f64; 2] = [1.0, 10.0];

/// The lines that mark a length which was read from records.
const LENGTH_FROM_TABLE: &str = "# The length below was read from the table, and epsilon does not cover it. For a real job, enter a publicly\n\
    # known one, then delete the next line.\nbounds_from = \"table\"";

/// The structure of a dataset's texts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Texts {
    /// A column of whole texts.
    Plain(String),
    /// A column of answers. The model learns to continue each record's prompt with that record's answer.
    Answers {
        /// The text before the answer, in which `{name}` stands for the record's value in the column `name`.
        prompt: String,
        /// The column of answers.
        answer: String,
    },
    /// A column of answers to the prompt on which an earlier job tuned the base.
    Inherited(String),
    /// A column of conversations.
    Conversations(String),
    /// Conversations whose leading messages and whose continuation are in separate columns.
    Continuations {
        /// The column of leading messages, which the model does not learn.
        prompt: String,
        /// The column of the following messages.
        completion: String,
    },
}

impl Texts {
    /// Returns the column of training texts or answers.
    pub fn column(&self) -> &str {
        match self {
            Self::Plain(column) | Self::Inherited(column) | Self::Conversations(column) => column,
            Self::Answers { answer, .. } => answer,
            Self::Continuations { completion, .. } => completion,
        }
    }

    /// A sentence on what the model learns.
    pub fn describe(&self) -> String {
        match self {
            Self::Plain(column) => {
                format!("The model is trained on the full texts in column {column:?}.")
            }
            Self::Answers { prompt, answer } => {
                format!(
                    "The model learns column {answer:?} as the answer to the prompt {prompt:?}."
                )
            }
            Self::Inherited(answer) => format!(
                "The model learns column {answer:?} with the prompt of its base, and reads no other column."
            ),
            Self::Conversations(column) => format!(
                "The model learns the assistant's messages in column {column:?}. Each conversation is one record."
            ),
            Self::Continuations { prompt, completion } => format!(
                "The model learns the assistant's messages in column {completion:?}, which follow the messages in column \
                 {prompt:?}. Each conversation is one record."
            ),
        }
    }
}

/// The contents of the job file.
#[derive(Debug, Clone)]
pub struct TuningDraft {
    /// The settings that do not depend on the columns.
    pub settings: JobSettings,
    /// The base model: a name on the model hub, or a folder.
    pub base: String,
    /// The training texts.
    pub texts: Texts,
    /// The length of the texts.
    pub length: RecordLength,
    /// The column that identifies persons, if the privacy unit is a person.
    pub person: Option<String>,
    /// Whether the job ends by comparing its model with the base on held-out records.
    pub is_evaluated: bool,
    /// The columns that the job does not use.
    pub left_out: Vec<LeftOut>,
}

impl TuningDraft {
    /// Generates the job file.
    pub fn to_toml(&self) -> String {
        let texts = match &self.texts {
            Texts::Plain(column) => format!("column = {}", quoted(column)),
            Texts::Answers { prompt, answer } => format!(
                "prompt = {}\nanswer = {}\n# Uses the base model's chat template if it has one.\nchat = \"auto\"",
                quoted(prompt),
                quoted(answer)
            ),
            Texts::Inherited(_) => "# Every omitted setting is that of the base.".to_owned(),
            Texts::Conversations(column) => format!("messages = {}", quoted(column)),
            Texts::Continuations { prompt, completion } => {
                format!(
                    "prompt = {}\nmessages = {}",
                    quoted(&format!("{{{prompt}}}")),
                    quoted(completion)
                )
            }
        };
        let texts = [vec![texts], self.length.to_toml_lines()].concat().join("\n");
        let mut data = Vec::from_iter(
            self.person.as_ref().map(|column| format!("person_column = {}", quoted(column))),
        );
        if self.length.source() == BoundsFrom::Table {
            data.push(LENGTH_FROM_TABLE.to_owned());
        }
        let data = if data.is_empty() {
            String::new()
        } else {
            format!("[data]\n{}\n\n", data.join("\n"))
        };
        let privacy = match self.settings.epsilon {
            Some(epsilon) => {
                let mode = if self.person.is_some() { "person" } else { "record" };
                format!(
                    "mode = \"{mode}\"\nepsilon = {epsilon:?}\ndelta = {:e}",
                    self.settings.delta
                )
            }
            None => "mode = \"none\"".to_owned(),
        };
        let percent = (100.0 * HELD_OUT_RECORDS / self.settings.records.max(1) as f64).ceil();
        let holdout = percent.clamp(HOLDOUT_PERCENT[0], HOLDOUT_PERCENT[1]) / 100.0;
        let evaluation = self.is_evaluated.then(|| {
            format!(
                "\n# This share of the records is held out to compare the model with its base.\n[evaluation]\n\
                 holdout = {holdout}\n"
            )
        });
        let evaluation = evaluation.unwrap_or_default();
        let passes = "# How often each text is read. Fewer passes are faster, but leave more noise in the model.\n\
                      passes = \"auto\"\n";
        format!(
            "# {}\nname = {dataset}\ndescription = {}\nagencies = {}\ndataset = {dataset}\n{passes}\n{data}\
             [data.text]\n{texts}\n\n[model]\nbase = {}\n\n[privacy]\n{privacy}\n{evaluation}{}",
            self.settings.origin,
            quoted(&format!(
                "Tunes a language model on the column {} of {}.",
                self.texts.column(),
                self.settings.dataset
            )),
            Value::from(self.settings.agencies.clone()),
            quoted(&self.base),
            left_out_comment(&self.left_out),
            dataset = quoted(&self.settings.dataset),
        )
    }
}
