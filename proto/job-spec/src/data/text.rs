//! The text settings of a job: column, context length and tokenizer. All are public and never derived from records.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ChatFormat, DataSpec, FeatureSpec, LabelValues};
use crate::validation::{SpecError, check_sha256, require};

/// Maximum vocabulary size. All token IDs are exact in f32.
pub const MAX_VOCABULARY: u32 = 1 << 20;

/// Minimum context length. With fewer tokens, texts of ordinary size would become more windows than a node
/// may hold (`MAX_WINDOWS_PER_NODE`).
const MIN_CONTEXT: u32 = 8;

/// Maximum context length, in tokens.
pub const MAX_CONTEXT: u32 = 8192;

/// Conventional names of the end-of-text token. A job without `data.text.end` uses the first that its tokenizer has.
pub const END_TOKEN_NAMES: [&str; 5] =
    ["[SEP]", "</s>", "<|endoftext|>", "<|end_of_text|>", "<eos>"];

/// A text column, and how it is split into windows of tokens.
///
/// Without a label, a text is split into windows of `context` tokens (plus the next token for a decoder), and each
/// window is a record. Without a person column, each cell is split separately. With one, a person's cells are joined in
/// file order and split together. The separator is a line feed, or the end-of-text token of a tokenizer file. With a
/// label, each text is one record, truncated to the context length.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TextSpec {
    /// The source column, in UTF-8. If there is a prompt, this column holds the answers.
    #[serde(alias = "answer")]
    pub column: String,
    /// The context length, in tokens. With a pretrained base, pinning derives it from `data.text.characters`, the length of a
    /// long record.
    pub context: u32,
    /// The tokenizer.
    #[serde(alias = "tokeniser")]
    pub tokenizer: TokenizerSpec,
    /// Whether the model predicts masked tokens instead of the next token, for an encoder without a label; see
    /// `model.masking`. With the byte or character tokenizer, the mask token is appended to the vocabulary. With a
    /// tokenizer file, it is that file's `[MASK]` or `<mask>` token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub masked: bool,
    /// The prompt that precedes each answer and is excluded from the loss, with column names in braces, as in
    /// `"Summarise this report:\\n{report}\\n"`. Write `{{` or `}}` for a literal brace. With a prompt, each row is one
    /// record. If the prompt and answer together exceed the context, the prompt is limited to half of the context or to
    /// the space that the answer leaves, whichever is larger. The longest column values in the prompt are truncated to
    /// meet that limit, and the answer is truncated to the remaining space.
    ///
    /// With `messages`, the prompt is one column of messages, as in `"{prompt}"`. They begin the conversation and are
    /// not learned, as in TRL's conversational prompt-completion layout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt: Option<String>,
    /// The text that the model learns to write after each answer; by default the end-of-text token. Without a prompt,
    /// this setting must be a single token, which is used as the separator between texts. Special tokens may be written
    /// by name here and in `prompt`; for such names in the dataset's values, see `data.text_marks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// A second text column. The label states whether a row's two texts belong together, like a question and its
    /// answer. Each text gets half of the context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pair: Option<String>,
    /// A text that an encoder reads before each labelled text, such as E5's `"query: "`. Pinning sets the prompt that
    /// the base model was published with; `""` turns that off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Like `prefix`, for the second text of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pair_prefix: Option<String>,
    /// For a column of conversations: the fixed texts that the model's chat template puts around the messages. To
    /// generate this section, name the column in `data.text.messages` instead of `data.text.column`, then run
    /// `tributary model pin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conversation: Option<ChatFormat>,
    /// The call of transformers' tokenizer that the job reproduces. Pinning sets it for the base models whose tokens
    /// would otherwise differ, such as those that need a start token. Without it, a plain text gets no start token, and
    /// the parts of a prompt are tokenized separately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokenization: Option<Tokenization>,
    /// Whether a decoder's plain text without start tokens begins with its own first token, as in transformers, instead
    /// of the separator. That token is then not predicted. Pinning sets this for a base model without start tokens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omit_first_separator: bool,
    /// Whether truncation may drop the whole prompt to keep a long answer, as before manifest version 13. Job files
    /// cannot set it: `Job::data_spec` sets it from the version.
    #[serde(skip)]
    pub prefers_answer: bool,
}

/// A way of calling transformers' tokenizer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Tokenization {
    /// As `tokenizer(text)`: each text, window or prompt begins with the tokenizer's start tokens, and an answer
    /// continues its prompt.
    Text,
    /// As `apply_chat_template`: the template holds all special tokens, and an answer continues its prompt.
    Chat,
    /// As `tokenizer(prompt, text_target=answer)`: prompt and answer are separate texts, each with the tokenizer's
    /// special tokens.
    Seq2seq,
}

/// The tokenizer. It is public and never derived from records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum TokenizerSpec {
    /// One token per UTF-8 byte: 256 tokens, which cover any text.
    Bytes,
    /// One token per listed character, in the given order, plus one token for all unlisted characters.
    Characters {
        /// The characters, without duplicates. They must include a line feed.
        characters: String,
    },
    /// A Hugging Face `tokenizer.json`. If the job has a label, the tokenizer adds its special tokens to each text.
    /// Every node must have the file.
    File {
        /// SHA-256 of the file, hex.
        sha256: String,
        /// The vocabulary size, including added tokens. With `data.text.tokenization`, it omits the last added tokens
        /// if the base model has no embeddings for them. Their names are then read as plain text.
        vocabulary: u32,
    },
}

impl FeatureSpec {
    /// Whether a model can read this feature beside `data.text`. The others are stored where a record's tokens are.
    #[must_use]
    pub fn fits_beside_text(&self) -> bool {
        self.is_standardised() || matches!(self, Self::Category { .. } | Self::Words { .. })
    }
}

impl TextSpec {
    pub(super) fn validate(&self, data: &DataSpec) -> Result<(), SpecError> {
        let problem = "only a classifier reads features beside a text: remove data.features";
        require(data.features.is_empty() || data.has_label(), "data.features", problem)?;
        let problem = "beside a text, a feature must be a standardised number, a category or words: remove the others";
        require(data.features.iter().all(FeatureSpec::fits_beside_text), "data.features", problem)?;
        require(
            !data.label.reads(&self.column),
            "data.text.column",
            "must differ from the label column",
        )?;
        let problem =
            format!("{}: must be between {MIN_CONTEXT} and {MAX_CONTEXT} tokens", self.context);
        require((MIN_CONTEXT..=MAX_CONTEXT).contains(&self.context), "data.text.context", problem)?;
        let problem =
            "masked tokens are predicted only without a label: remove `masked` or `data.label`";
        require(!self.masked || data.is_language_model(), "data.text.masked", problem)?;
        if let Some(pair) = &self.pair {
            let is_binary = matches!(data.label.values, LabelValues::Binary { .. });
            let problem =
                "needs a binary label that indicates whether the two texts belong together";
            require(is_binary, "data.text.pair", problem)?;
            let is_distinct_column = ![&self.column, &data.label.column].contains(&pair);
            require(
                is_distinct_column,
                "data.text.pair",
                "must differ from the text and label columns",
            )?;
        }
        self.check_prefixes(data)?;
        self.check_prompt(data)?;
        self.check_tokenization()?;
        require(
            !self.omit_first_separator || (data.has_documents() && !self.masked),
            "data.text.omit_first_separator",
            "applies only to a decoder's plain texts: remove it",
        )?;
        self.tokenizer.validate()
    }

    fn check_prefixes(&self, data: &DataSpec) -> Result<(), SpecError> {
        let problem = "applies only to texts with a label: remove it, or use data.text.prompt";
        require(self.prefix.is_none() || !data.is_language_model(), "data.text.prefix", problem)?;
        let problem = "applies only to pairs of texts: remove it, or set data.text.pair";
        require(
            self.pair_prefix.is_none() || self.pair.is_some(),
            "data.text.pair_prefix",
            problem,
        )?;
        let are_short = self.prefix.iter().chain(&self.pair_prefix).all(|text| text.len() <= 1024);
        require(are_short, "data.text.prefix", "a prefix may have at most 1,024 bytes")
    }

    /// Returns whether the job sets a prefix.
    pub(crate) fn has_prefix(&self) -> bool {
        self.prefix.is_some() || self.pair_prefix.is_some()
    }

    fn check_tokenization(&self) -> Result<(), SpecError> {
        let Some(tokenization) = self.tokenization else { return Ok(()) };
        let field = "data.text.tokenization";
        let has_file = matches!(self.tokenizer, TokenizerSpec::File { .. });
        require(has_file, field, "applies only to a tokenizer file: remove it")?;
        let suits_texts = match tokenization {
            Tokenization::Text => true,
            Tokenization::Chat => self.has_answers() || self.conversation.is_some(),
            Tokenization::Seq2seq => self.has_answers(),
        };
        require(
            suits_texts,
            field,
            "this value needs data.text.prompt: set the prompt, or use \"text\"",
        )
    }

    /// Returns the maximum number of tokens per text.
    pub fn max_tokens(&self) -> u32 {
        if self.pair.is_some() { self.context / 2 } else { self.context }
    }

    /// Returns the vocabulary size, including the mask token if there is one.
    pub fn vocabulary(&self) -> u32 {
        let tokens = self.tokenizer.vocabulary();
        match self.tokenizer {
            TokenizerSpec::Bytes | TokenizerSpec::Characters { .. } if self.masked => {
                tokens.saturating_add(1)
            }
            _ => tokens,
        }
    }
}

impl TokenizerSpec {
    /// Returns the vocabulary size. For bytes and characters this excludes the mask token.
    pub fn vocabulary(&self) -> u32 {
        match self {
            Self::Bytes => 256,
            Self::File { vocabulary, .. } => *vocabulary,
            Self::Characters { characters } => {
                u32::try_from(characters.chars().count()).unwrap_or(u32::MAX).saturating_add(1)
            }
        }
    }

    fn validate(&self) -> Result<(), SpecError> {
        let characters = match self {
            Self::Bytes => return Ok(()),
            Self::File { sha256, vocabulary } => {
                check_sha256("data.text.tokenizer.sha256", sha256)?;
                let (field, problem) = (
                    "data.text.tokenizer.vocabulary",
                    format!("must be between 2 and {MAX_VOCABULARY}"),
                );
                return require((2..=MAX_VOCABULARY).contains(vocabulary), field, problem);
            }
            Self::Characters { characters } => characters,
        };
        let field = "data.text.tokenizer.characters";
        let distinct: BTreeSet<char> = characters.chars().collect();
        let (count, limit) = (characters.chars().count(), MAX_VOCABULARY as usize);
        let problem = "characters must be distinct, and fewer than a million";
        require(distinct.len() == count && count < limit, field, problem)?;
        require(
            distinct.contains(&'\n'),
            field,
            "must include a line feed, which marks the end of a text",
        )
    }
}
