//! Tokenizes public texts, such as the names of classes, as a classifier's records are tokenized.

use tributary_job::spec::TextSpec;

use crate::assets::Assets;
use crate::error::DataError;
use crate::language::token_file::TextLayout;
use crate::language::tokens::Tokenizer;

/// The tokenizer of a job with labelled texts.
#[derive(Debug)]
pub struct LabelledTokenizer(Tokenizer);

impl LabelledTokenizer {
    /// Opens the tokenizer that `text` names.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if its file is missing or does not match the specification.
    pub fn open(text: &TextSpec, assets: &Assets) -> Result<Self, DataError> {
        Tokenizer::new(text, TextLayout::SingleRow, assets).map(Self)
    }

    /// Returns a text's tokens, with the special ones, or `None` if it has none.
    pub fn encode(&self, text: &str) -> Option<Vec<u32>> {
        let mut tokens = Vec::new();
        (self.0.encode(text, &mut tokens) && !tokens.is_empty()).then_some(tokens)
    }

    /// Returns the numbers of special tokens before and after each text.
    pub fn frame_lengths(&self) -> [usize; 2] {
        match &self.0 {
            Tokenizer::File(file) => file.frame_tokens().map(<[u32]>::len),
            Tokenizer::Bytes | Tokenizer::Characters(_) => [0, 0],
        }
    }
}
