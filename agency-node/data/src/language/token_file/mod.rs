//! A wrapper for Hugging Face's `tokenizer.json` that encodes text and resolves special tokens.
//!
//! The wrapper's behaviour depends only on that file and the job's settings.

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use tokenizers::AddedToken;
use tributary_job::spec::{ChatPart, END_TOKEN_NAMES, TextSpec};

mod cache;
mod limits;
mod vocabulary;

pub use self::cache::TokenizerCache;
pub use self::vocabulary::Vocabulary;
use crate::assets::Assets;
use crate::error::DataError;

/// Conventional names of the mask token.
const MASK_TOKEN_NAMES: [&str; 3] = ["[MASK]", "<mask>", "<|mask|>"];

/// A token, and whether it counts towards the loss.
pub(crate) type MarkedToken = (u32, bool);

/// A segment of a prompt template.
#[derive(Debug)]
pub(crate) enum PromptSegment {
    /// A special token.
    Token(u32),
    /// Text.
    Text(String),
    /// The cell at this column index.
    Cell(usize),
}

/// How texts are arranged into rows of tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextLayout {
    /// A labelled text is one row, truncated to the context length and enclosed in the special tokens.
    SingleRow,
    /// Texts are concatenated and split into windows. The caller adds the special tokens.
    Windows,
}

/// A loaded `tokenizer.json`.
#[derive(Debug)]
pub(crate) struct TokenizerFile {
    tokenizer: tokenizers::Tokenizer,
    /// A copy of the tokenizer that recognises special tokens in its input, for [`Self::encode_parts`].
    special_token_aware: Option<tokenizers::Tokenizer>,
    /// The same tokenizer without truncation, if `tokenizer` truncates.
    untruncated: Option<tokenizers::Tokenizer>,
    layout: TextLayout,
    separator: u32,
    mask: u32,
    /// The token for what the vocabulary lacks.
    unknown: Option<u32>,
    /// Special tokens before and after a text.
    frame: [Vec<u32>; 2],
    /// All special tokens by their names, the longest first.
    special_tokens: Vec<(String, u32)>,
    special_ids: HashSet<u32>,
}

impl TokenizerFile {
    /// Loads the tokenizer with this SHA-256 and checks its vocabulary size.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if the file is missing, is not a tokenizer, has a different vocabulary size, or lacks a
    /// required special token.
    pub(crate) fn open(
        (sha256, vocabulary): (&str, u32),
        text: &TextSpec,
        layout: TextLayout,
        assets: &Assets,
    ) -> Result<Self, DataError> {
        let refuse = |problem: String| DataError::Tokenizer { problem };
        let path = assets.find("tokenizer", sha256).map_err(|e| refuse(e.to_string()))?;
        let name = path.display();
        let to_error = |e: tokenizers::Error| refuse(format!("{name}: {e}"));
        let mut file = cache::cached_or_parse(sha256, || {
            let text_of_file = std::fs::read(&path).map_err(|e| refuse(format!("{name}: {e}")))?;
            limits::check(&text_of_file).map_err(|problem| refuse(format!("{name} {problem}")))?;
            tokenizers::Tokenizer::from_bytes(&text_of_file).map_err(to_error)
        })?;
        let found = file.get_vocab_size(true);
        let omitted = vocabulary::added_tokens_from(&file, vocabulary);
        let Some(omitted) =
            omitted.filter(|tokens| tokens.is_empty() || text.tokenization.is_some())
        else {
            return Err(refuse(format!(
                "{name} has {found} tokens, but the job specifies {vocabulary}"
            )));
        };
        if !omitted.is_empty() {
            // The name of a special token in a record is plain text, so no record produces these tokens.
            let special: Vec<_> = omitted.iter().map(|token| token.clone().special(true)).collect();
            file.add_special_tokens(&special);
        }
        file.with_padding(None);
        let truncation = (layout == TextLayout::SingleRow).then(|| tokenizers::TruncationParams {
            max_length: text.max_tokens() as usize,
            ..tokenizers::TruncationParams::default()
        });
        file.with_truncation(None).map_err(to_error)?;
        let untruncated = truncation.is_some().then(|| file.clone());
        file.with_truncation(truncation).map_err(to_error)?;
        let joins_parts =
            text.conversation.is_some() || (text.has_answers() && text.tokenization.is_some());
        let mut out = Self {
            special_token_aware: joins_parts.then(|| file.clone()),
            frame: vocabulary::frame(untruncated.as_ref().unwrap_or(&file)),
            unknown: vocabulary::unknown_token(&file),
            tokenizer: file,
            untruncated,
            layout,
            separator: 0,
            mask: 0,
            special_tokens: Vec::new(),
            special_ids: HashSet::new(),
        };
        if let Some(end) = text.end.as_ref().filter(|_| text.has_own_separator()) {
            out.separator = out.find_token(&[end]).ok_or_else(|| {
                refuse(format!("{name} has no token {end:?}, which data.text.end names"))
            })?;
        } else if layout == TextLayout::Windows && text.conversation.is_none() {
            out.separator = out.end_of_text(&path)?;
        }
        if text.masked {
            out.mask = out.find_token(&MASK_TOKEN_NAMES).ok_or_else(|| {
                let names = MASK_TOKEN_NAMES.join(", ");
                refuse(format!(
                    "{name} has no mask token ({names}), which a masked language model needs"
                ))
            })?;
        }
        if layout == TextLayout::Windows {
            let added = out.tokenizer.get_added_tokens_decoder().into_iter();
            let special = added.filter(|(_, token)| token.special && !token.content.is_empty());
            out.special_tokens = special.map(|(id, token)| (token.content, id)).collect();
            out.special_tokens.sort_by_key(|(name, id)| (std::cmp::Reverse(name.len()), *id));
            out.special_ids = out.special_tokens.iter().map(|(_, id)| *id).collect();
        }
        if let Some(token) = omitted.iter().find(|token| out.is_in_every_record(token, text)) {
            return Err(refuse(format!(
                "the job uses the token {:?} of {name}, for which the base model has no embedding: remove it from \
                 [data.text], or choose another base model",
                token.content
            )));
        }
        // Treat the name of a special token in a record as plain text.
        out.tokenizer.set_encode_special_tokens(true);
        out.untruncated.iter_mut().for_each(|file| file.set_encode_special_tokens(true));
        Ok(out)
    }

    /// The token that ends a text and separates it from the next.
    pub(crate) fn separator(&self) -> u32 {
        self.separator
    }

    /// Returns the names and IDs of a language model's special tokens, the longest name first.
    pub(crate) fn special_tokens(&self) -> &[(String, u32)] {
        &self.special_tokens
    }

    /// Returns the mask token.
    pub(crate) fn mask(&self) -> u32 {
        self.mask
    }

    /// Returns the special tokens that the tokenizer adds before and after a text.
    pub(crate) fn frame_tokens(&self) -> [&[u32]; 2] {
        let [before, after] = &self.frame;
        [before, after]
    }

    /// Appends the tokens of a text. Returns false if tokenization fails.
    pub(crate) fn encode(&self, text: &str, out: &mut Vec<u32>) -> bool {
        // The researcher chooses the tokenizer. A panic on one text must drop only that row, because other parties
        // would notice a node failure.
        let encode = || self.tokenizer.encode(text, self.layout == TextLayout::SingleRow);
        match catch_unwind(AssertUnwindSafe(encode)) {
            Ok(Ok(encoding)) => out.extend_from_slice(encoding.get_ids()),
            Ok(Err(_)) | Err(_) => return false,
        }
        true
    }

    /// Returns the number of tokens of a labelled text before truncation.
    pub(crate) fn untruncated_len(&self, text: &str) -> Option<usize> {
        let file = self.untruncated.as_ref()?;
        Some(catch_unwind(AssertUnwindSafe(|| file.encode(text, true))).ok()?.ok()?.len())
    }

    /// Returns how many letters of a text become the unknown token, and how many are tokenized. Returns `None` if the text's
    /// `tokens` lack that token.
    pub(crate) fn count_unknown_letters(
        &self,
        text: &str,
        tokens: &[u32],
    ) -> Option<(usize, usize)> {
        let unknown = self.unknown.filter(|unknown| tokens.contains(unknown))?;
        let encoding =
            catch_unwind(AssertUnwindSafe(|| self.tokenizer.encode(text, false))).ok()?.ok()?;
        // Several tokens may cover one letter, as the pieces of a decomposed syllable do.
        let mut is_unknown = vec![None; text.len()];
        for (token, &(start, end)) in encoding.get_ids().iter().zip(encoding.get_offsets()) {
            for byte in is_unknown.get_mut(start..end).unwrap_or_default() {
                *byte.get_or_insert(false) |= *token == unknown;
            }
        }
        let letters = text.char_indices().filter(|(_, character)| character.is_alphabetic());
        let letters = letters.filter_map(|(at, _)| is_unknown[at]);
        Some(letters.fold((0, 0), |(found, all), letter| (found + usize::from(letter), all + 1)))
    }

    /// Tokenizes the concatenated parts as one text, as the Python library `transformers` does, and recognises special
    /// tokens by name. Returns `None` if tokenization fails, if a record's content contains a special token, or if the
    /// job tokenizes its parts separately.
    pub(crate) fn encode_parts(&self, parts: &[ChatPart<'_>]) -> Option<Vec<MarkedToken>> {
        let file = self.special_token_aware.as_ref()?;
        let text: String = parts.iter().map(|part| part.text).collect();
        let encoding = catch_unwind(AssertUnwindSafe(|| file.encode(text, false))).ok()?.ok()?;
        // For each byte of the text, the part that it belongs to.
        let part_of_byte: Vec<&ChatPart<'_>> =
            parts.iter().flat_map(|part| std::iter::repeat_n(part, part.text.len())).collect();
        let mark = |(token, &(start, end)): (&u32, &(usize, usize))| {
            // If the tokenizer trims offsets, a token that consists of spaces has an empty span just after those
            // spaces.
            let start = if start >= end { start.saturating_sub(1) } else { start };
            let covered = part_of_byte.get(start..end).unwrap_or_default();
            let is_injected =
                self.special_ids.contains(token) && covered.iter().any(|part| part.is_content);
            (!is_injected).then(|| (*token, covered.iter().any(|part| part.is_learned)))
        };
        encoding.get_ids().iter().zip(encoding.get_offsets()).map(mark).collect()
    }

    /// Returns whether the first word of a text is tokenized as if a space preceded it, as in SentencePiece.
    pub(crate) fn adds_prefix_space(&self) -> bool {
        let mut tokens = Vec::new();
        self.encode("a", &mut tokens);
        let first = tokens.first().and_then(|token| self.tokenizer.id_to_token(*token));
        // SentencePiece writes a space as U+2581.
        first.is_some_and(|token| token.starts_with('\u{2581}'))
    }

    /// Splits a text into special tokens and the plain text between them.
    pub(crate) fn split_template(&self, mut text: &str) -> Vec<PromptSegment> {
        let mut pieces = Vec::new();
        let present: Vec<_> =
            self.special_tokens.iter().filter(|(name, _)| text.contains(name)).collect();
        loop {
            let found = present.iter();
            let found = found.filter_map(|(name, id)| Some((text.find(name)?, name, *id)));
            // If several names start at the same position, the longest wins, because the list is sorted longest first.
            let Some((at, name, id)) = found.min_by_key(|(at, ..)| *at) else { break };
            let (before, after) = text.split_at(at);
            pieces.extend((!before.is_empty()).then(|| PromptSegment::Text(before.to_owned())));
            pieces.push(PromptSegment::Token(id));
            text = &after[name.len()..];
        }
        pieces.extend((!text.is_empty()).then(|| PromptSegment::Text(text.to_owned())));
        pieces
    }

    /// Decodes tokens to text. Special tokens are written by name or omitted.
    pub(crate) fn decode(
        &self,
        tokens: &[u32],
        names_special_tokens: bool,
    ) -> Result<String, DataError> {
        let to_error = |e: tokenizers::Error| DataError::Tokenizer { problem: e.to_string() };
        self.tokenizer.decode(tokens, !names_special_tokens).map_err(to_error)
    }

    /// Returns whether the job's settings or the tokenizer add this token to the records.
    fn is_in_every_record(&self, token: &AddedToken, text: &TextSpec) -> bool {
        let around_messages = text.conversation.iter().flat_map(|format| format.texts());
        let mut fixed_texts =
            around_messages.chain(text.prompt.as_deref()).chain(text.end.as_deref());
        let mut fixed_tokens = self.frame.iter().flatten().chain([&self.separator, &self.mask]);
        let id = self.tokenizer.token_to_id(&token.content);
        fixed_texts.any(|fixed| fixed.contains(&token.content))
            || fixed_tokens.any(|fixed| Some(*fixed) == id)
    }

    fn find_token(&self, names: &[&str]) -> Option<u32> {
        names.iter().find_map(|name| self.tokenizer.token_to_id(name))
    }

    /// Finds the end-of-text token by its conventional names, falling back to a line feed if that is a single token.
    fn end_of_text(&self, path: &Path) -> Result<u32, DataError> {
        let mut line_feed = Vec::new();
        self.encode("\n", &mut line_feed);
        let line_feed_token = <[u32; 1]>::try_from(line_feed).map(|[token]| token).ok();
        self.find_token(&END_TOKEN_NAMES).or(line_feed_token).ok_or_else(|| {
            let (name, names) = (path.display(), END_TOKEN_NAMES.join(", "));
            let problem =
                format!("{name} has no end-of-text token ({names}) and no line feed token");
            DataError::Tokenizer { problem }
        })
    }
}

#[cfg(test)]
mod tests;
