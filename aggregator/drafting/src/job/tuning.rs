//! Generates a starter job file for fine-tuning a pretrained language model. `simulate pin` completes it from the
//! model's files.

use toml::Value;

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
    /// A column of conversations.
    Conversations(String),
}

impl Texts {
    /// Returns the column of training texts or answers.
    pub fn column(&self) -> &str {
        match self {
            Self::Plain(column) | Self::Conversations(column) => column,
            Self::Answers { answer, .. } => answer,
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
            Self::Conversations(column) => format!(
                "The model learns the assistant's messages in column {column:?}. Each conversation is one record."
            ),
        }
    }
}

/// The contents of the job file.
#[derive(Debug, Clone)]
pub struct TuningDraft {
    /// The comment on the job file's first line, which says how the draft was generated.
    pub origin: String,
    /// The dataset's name, which is also used as the job's name.
    pub dataset: String,
    /// The agencies.
    pub agencies: Vec<String>,
    /// The base model: a name on the model hub, or a folder.
    pub base: String,
    /// The training texts.
    pub texts: Texts,
    /// Context length in tokens; `None` for the default.
    pub context: Option<u32>,
    /// The column that identifies persons, if the privacy unit is a person.
    pub person: Option<String>,
    /// The target epsilon; `None` for no differential privacy.
    pub epsilon: Option<f64>,
    /// The target delta.
    pub delta: f64,
}

impl TuningDraft {
    /// Generates the job file.
    pub fn to_toml(&self) -> String {
        let quoted = |text: &str| Value::from(text).to_string();
        let texts = match &self.texts {
            Texts::Plain(column) => format!("column = {}", quoted(column)),
            Texts::Answers { prompt, answer } => format!(
                "prompt = {}\nanswer = {}\n# Uses the base model's chat template if it has one.\nchat = \"auto\"",
                quoted(prompt),
                quoted(answer)
            ),
            Texts::Conversations(column) => format!("messages = {}", quoted(column)),
        };
        let context =
            self.context.map(|tokens| format!("context = {tokens}\n")).unwrap_or_default();
        let person = self.person.as_deref().map(quoted);
        let person = person
            .map(|column| format!("[data]\nperson_column = {column}\n\n"))
            .unwrap_or_default();
        let privacy = match self.epsilon {
            Some(epsilon) => {
                let mode = if self.person.is_some() { "person" } else { "record" };
                format!("mode = \"{mode}\"\nepsilon = {epsilon:?}\ndelta = {:e}", self.delta)
            }
            None => "mode = \"none\"".to_owned(),
        };
        format!(
            "# {}\nname = {dataset}\ndescription = {}\nagencies = {}\ndataset = {dataset}\n\n{person}\
             [data.text]\n{texts}\n{context}\n[model]\nbase = {}\n\n[privacy]\n{privacy}\n",
            self.origin,
            quoted(&format!(
                "Tunes a language model on the column {} of {}.",
                self.texts.column(),
                self.dataset
            )),
            Value::from(self.agencies.clone()),
            quoted(&self.base),
            dataset = quoted(&self.dataset),
        )
    }
}
