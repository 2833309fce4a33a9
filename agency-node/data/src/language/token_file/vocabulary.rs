//! The tokens of a `tokenizer.json`, and the special tokens that it puts around a text.
//!
//! This module reads only the tokenizer, never a record.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use tokenizers::{AddedToken, ModelWrapper, Tokenizer};

use super::END_TOKEN_NAMES;
use crate::error::DataError;

/// The vocabulary of a tokenizer file, used to fill in the tokenizer settings that a job file omits.
#[derive(Debug)]
pub struct Vocabulary(Tokenizer);

impl Vocabulary {
    /// Reads a `tokenizer.json`.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if the file is not a tokenizer.
    pub fn from_file(path: &Path) -> Result<Self, DataError> {
        let open = || -> tokenizers::Result<Self> {
            let mut tokenizer = Tokenizer::from_file(path)?;
            tokenizer.with_padding(None).with_truncation(None)?;
            Ok(Self(tokenizer))
        };
        open().map_err(|error| {
            let problem = format!("{}: {error}", path.display());
            DataError::Tokenizer { problem }
        })
    }

    /// The number of tokens, including the file's `added_tokens`.
    pub fn size(&self) -> u32 {
        u32::try_from(self.0.get_vocab_size(true)).unwrap_or(u32::MAX)
    }

    /// The name of a token.
    pub fn name(&self, id: u32) -> Option<String> {
        self.0.id_to_token(id)
    }

    /// Returns the ID of a token.
    pub fn id(&self, name: &str) -> Option<u32> {
        self.0.token_to_id(name)
    }

    /// The token that ends texts in a job without `data.text.end`, if the vocabulary has a token named in
    /// `END_TOKEN_NAMES`.
    pub fn default_end(&self) -> Option<u32> {
        END_TOKEN_NAMES.iter().find_map(|name| self.id(name))
    }

    /// Returns the names of the special tokens that the tokenizer puts before a text.
    pub fn start_tokens(&self) -> Vec<String> {
        let [before, _] = frame(&self.0);
        before.into_iter().filter_map(|id| self.name(id)).collect()
    }

    /// Returns the number of special tokens that the tokenizer puts after a text.
    pub fn count_closing_tokens(&self) -> usize {
        let [_, after] = frame(&self.0);
        after.len()
    }

    /// Returns whether a text begins with the name of a special token.
    pub fn begins_with_special_token(&self, text: &str) -> bool {
        let is_first = |token: AddedToken| token.special && text.starts_with(&token.content);
        self.0.get_added_tokens_decoder().into_values().any(is_first)
    }

    /// Returns whether the tokenizer puts a space before a text, so that a word has other tokens on its own than
    /// within a line.
    pub fn marks_first_word(&self) -> bool {
        // SentencePiece writes a space as U+2581, and byte-level BPE as U+0120.
        let has_space = |token: &String| token.starts_with(['\u{2581}', '\u{120}']);
        self.0
            .encode("a", false)
            .is_ok_and(|found| found.get_tokens().first().is_some_and(has_space))
    }

    /// Returns whether all tokens from the ID `first` on are added tokens, which a job may leave out.
    pub fn has_only_added_tokens_from(&self, first: u32) -> bool {
        added_tokens_from(&self.0, first).is_some()
    }
}

/// Returns the tokens from the ID `first` on. Returns `None` if one of them is not an added token, or if the tokenizer
/// has fewer than `first` tokens.
pub(super) fn added_tokens_from(tokenizer: &Tokenizer, first: u32) -> Option<Vec<AddedToken>> {
    let size = u32::try_from(tokenizer.get_vocab_size(true)).ok().filter(|size| *size >= first)?;
    let mut added = tokenizer.get_added_tokens_decoder();
    (first..size).map(|id| added.remove(&id)).collect()
}

/// Returns the token for what the vocabulary lacks, if there is one.
pub(super) fn unknown_token(tokenizer: &Tokenizer) -> Option<u32> {
    match tokenizer.get_model() {
        ModelWrapper::WordPiece(model) => tokenizer.token_to_id(&model.unk_token),
        ModelWrapper::WordLevel(model) => tokenizer.token_to_id(&model.unk_token),
        ModelWrapper::BPE(model) => tokenizer.token_to_id(model.unk_token.as_ref()?),
        // The library does not reveal this model's token, so the conventional names stand in.
        ModelWrapper::Unigram(_) => {
            ["<unk>", "[UNK]"].iter().find_map(|name| tokenizer.token_to_id(name))
        }
    }
}

/// Returns the special tokens that the tokenizer adds before and after a single text.
pub(super) fn frame(tokenizer: &Tokenizer) -> [Vec<u32>; 2] {
    let probe = catch_unwind(AssertUnwindSafe(|| tokenizer.encode("a", true)));
    let Ok(Ok(encoding)) = probe else { return Default::default() };
    let tokens = || encoding.get_ids().iter().zip(encoding.get_special_tokens_mask());
    if tokens().all(|(_, special)| *special == 1) {
        // The probe text produced only special tokens, so the leading ones cannot be distinguished from the
        // trailing ones.
        return Default::default();
    }
    let is_special = |(_, special): &(&u32, &u32)| **special == 1;
    let before = tokens().take_while(is_special).map(|(id, _)| *id).collect();
    let mut after: Vec<u32> = tokens().rev().take_while(is_special).map(|(id, _)| *id).collect();
    after.reverse();
    [before, after]
}
