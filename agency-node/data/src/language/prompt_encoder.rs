//! Prompt encoding for inference with a released language model, using the template and end marker that it was trained
//! with.

use tributary_job::spec::TextSpec;

use crate::assets::Assets;
use crate::error::DataError;
use crate::language::conversation::{ConversationEncoder, ConversationError, Message};
use crate::language::prompts::AnswerEncoder;
use crate::language::token_file::TextLayout;
use crate::language::tokens::Tokenizer;
use crate::source::Row;
use crate::source::names::push_unique_column;

/// Encodes prompts in a model's training format.
#[derive(Debug)]
pub struct PromptEncoder {
    tokenizer: Tokenizer,
    answers: AnswerEncoder,
    conversations: Option<ConversationEncoder>,
    columns: Vec<String>,
    start_tokens: Vec<u32>,
    has_answers: bool,
    omits_first_separator: bool,
}

impl PromptEncoder {
    /// Creates an encoder from a model's text specification. A tokenizer file is looked up in `assets`.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if that file is missing or does not match the specification.
    pub fn open(text: &TextSpec, assets: &Assets) -> Result<Self, DataError> {
        let tokenizer = Tokenizer::new(text, TextLayout::Windows, assets)?;
        let mut columns: Vec<String> = Vec::new();
        text.prompt_columns().for_each(|column| _ = push_unique_column(&mut columns, column));
        let answers = AnswerEncoder::new(text, &tokenizer, &columns);
        let conversations = ConversationEncoder::from_spec(text, &tokenizer);
        let start_tokens = tokenizer.start_tokens(text).to_vec();
        Ok(Self {
            tokenizer,
            answers,
            conversations,
            columns,
            start_tokens,
            has_answers: text.has_answers(),
            omits_first_separator: text.omit_first_separator,
        })
    }

    /// Returns the columns that the prompt template refers to.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Whether the tokenizer accepts a text. The other methods leave out a text that it does not.
    pub fn can_encode(&self, text: &str) -> bool {
        self.tokenizer.encode(text, &mut Vec::new())
    }

    /// Tokenizes the prompt template, filled with one whole text per column, in the order of `Self::columns`.
    pub fn encode_prompt(&self, cells: &[String]) -> Vec<u32> {
        let mut row = Row::default();
        row.start(1, self.columns.len());
        cells.iter().enumerate().for_each(|(at, cell)| row.set_text(at, cell.as_bytes()));
        self.answers.encode_prompt(&row, usize::MAX, &self.tokenizer).unwrap_or_default()
    }

    /// The tokens that precede the assistant's answer to these messages; `None` if the model was not trained on
    /// conversations.
    pub fn encode_conversation(
        &self,
        messages: &[Message],
    ) -> Option<Result<Vec<u32>, ConversationError>> {
        Some(self.conversations.as_ref()?.encode_prompt(messages, &self.tokenizer))
    }

    /// Tokenizes a text for the model to continue. It begins as the model's training records did, because a tuned
    /// model may be many times worse after another first token.
    pub fn encode_prefix(&self, text: &str, is_pretrained: bool) -> Vec<u32> {
        let mut tokens = self.start_tokens.clone();
        self.tokenizer.encode(text, &mut tokens);
        let reads_text_alone = if self.has_answers {
            is_pretrained && self.tokenizer.leading_special_tokens().is_empty()
        } else {
            self.omits_first_separator
        };
        if tokens.is_empty() || (self.start_tokens.is_empty() && !reads_text_alone) {
            tokens.insert(0, self.tokenizer.separator());
        }
        tokens
    }

    /// Returns the start tokens that the model was trained with. They must stay when a long text loses its beginning.
    pub fn start_tokens(&self) -> &[u32] {
        &self.start_tokens
    }

    /// Returns the token sequence that marks the end of an answer. The slice is empty if answers run to the end of the
    /// model's context window.
    pub fn end_tokens(&self) -> &[u32] {
        self.answers.end_tokens()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_training_context_does_not_cut_a_prompt() {
        let text = serde_json::json!({
            "column": "a", "context": 2, "tokenizer": { "kind": "bytes" }, "prompt": "{q}:"
        });
        let text = serde_json::from_value(text).unwrap();
        let encoder = PromptEncoder::open(&text, &Assets::default()).unwrap();
        assert_eq!(encoder.encode_prompt(&["x".repeat(5000)]).len(), 5001);
    }

    #[test]
    fn a_text_to_continue_begins_as_the_training_texts_did() {
        let encode = |omits: bool, prefix| {
            let text = serde_json::json!({
                "column": "a", "context": 8, "tokenizer": { "kind": "bytes" }, "omit_first_separator": omits
            });
            let text = serde_json::from_value(text).unwrap();
            PromptEncoder::open(&text, &Assets::default()).unwrap().encode_prefix(prefix, true)
        };
        let (separator, a) = (u32::from(b'\n'), u32::from(b'a'));
        assert_eq!(encode(true, "a"), [a]);
        assert_eq!(encode(false, "a"), [separator, a]);
        assert_eq!(encode(true, ""), [separator]);
    }
}
