//! Decodes tokens to text with the tokenizer that a model was trained with.

use tributary_job::spec::{TextSpec, TokenizerSpec};

use crate::assets::Assets;
use crate::error::DataError;
use crate::language::token_file::TextLayout;
use crate::language::tokens::Tokenizer;

/// A decoder from tokens to text.
#[derive(Debug)]
pub struct Detokenizer {
    tokenizer: Tokenizer,
    /// The alphabet of a character tokenizer; empty for other tokenizers.
    characters: Vec<char>,
    names_special_tokens: bool,
}

impl Detokenizer {
    /// Creates a detokenizer from a job's `data.text` settings. A tokenizer file is looked up in `assets`.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if a required file is missing or does not match the specification.
    pub fn open(text: &TextSpec, assets: &Assets) -> Result<Self, DataError> {
        Self::with_layout(text, TextLayout::Windows, assets)
    }

    /// Like [`Self::open`]. The tokenizer of labelled texts needs no end-of-text token.
    pub(super) fn with_layout(
        text: &TextSpec,
        layout: TextLayout,
        assets: &Assets,
    ) -> Result<Self, DataError> {
        let characters = match &text.tokenizer {
            TokenizerSpec::Characters { characters } => characters.chars().collect(),
            _ => Vec::new(),
        };
        Ok(Self {
            tokenizer: Tokenizer::new(text, layout, assets)?,
            characters,
            names_special_tokens: false,
        })
    }

    /// Makes [`Self::decode`] write special tokens by name instead of omitting them.
    pub(super) fn naming_special_tokens(self) -> Self {
        Self { names_special_tokens: true, ..self }
    }

    /// Returns the token that precedes the first text and separates consecutive texts.
    pub fn separator(&self) -> u32 {
        self.tokenizer.separator()
    }

    /// Decodes tokens, dropping any that do not form valid characters.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if a tokenizer that was loaded from a file cannot decode the tokens.
    pub fn decode(&self, tokens: &[u32]) -> Result<String, DataError> {
        match &self.tokenizer {
            Tokenizer::Bytes => {
                let bytes: Vec<u8> = tokens.iter().filter_map(|t| u8::try_from(*t).ok()).collect();
                Ok(String::from_utf8_lossy(&bytes).replace(char::REPLACEMENT_CHARACTER, ""))
            }
            Tokenizer::Characters(_) => {
                Ok(tokens.iter().filter_map(|t| self.characters.get(*t as usize)).collect())
            }
            Tokenizer::File(file) => file.decode(tokens, self.names_special_tokens),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_and_character_tokens_decode_to_text() {
        let open = |tokenizer| {
            let text = TextSpec {
                column: "t".into(),
                context: 8,
                tokenizer,
                masked: false,
                prompt: None,
                end: None,
                pair: None,
                conversation: None,
                tokenization: None,
                omit_first_separator: false,
                prefers_answer: false,
                prefix: None,
                pair_prefix: None,
            };
            Detokenizer::open(&text, &Assets::none()).unwrap()
        };
        // This alphabet has the tokens 0 to 2, so token 3 is dropped.
        let listed = open(TokenizerSpec::Characters { characters: "ab\n".into() });
        assert_eq!(
            (listed.decode(&[1, 3, 0, 2]).unwrap().as_str(), listed.separator()),
            ("ba\n", 2)
        );
        let bytes = open(TokenizerSpec::Bytes);
        // The last byte begins an incomplete UTF-8 sequence and is dropped.
        assert_eq!(bytes.decode(&[97, 0xc3, 0xa9, 0xc3]).unwrap(), "aé");
        assert_eq!(bytes.separator(), u32::from(b'\n'));
    }
}
