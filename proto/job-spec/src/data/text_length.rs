//! Derives a job's context and windows from the public length of its texts, which counts characters.
//!
//! Drafts, pinning and the comparison of a table with its card share these rules. This module reads no record and no model.

use super::{DataSpec, MAX_CONTEXT, MAX_RECORDS_PER_PERSON};

/// The share of a column's texts that may exceed its length.
pub const LONGER_SHARE: f64 = 0.05;

/// The characters that a token of a subword tokenizer is assumed to cover. English prose has between four and five.
pub const CHARACTERS_PER_TOKEN: u32 = 4;

/// A derived context is a multiple of this many tokens.
const CONTEXT_STEP: u32 = 256;

/// The longest window of a plain or labelled text. A trainer's memory grows with the window, but not with their number.
const MAX_WINDOW_TOKENS: u32 = 512;

/// The room for a chat template with its system message, and for the end token.
const TEMPLATE_TOKENS: u32 = 64;

/// The number of long texts that a round reads of one person. How many a person has is not public.
const TEXTS_PER_PERSON: u32 = 4;

/// How a job turns a row into model inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextKind {
    /// A plain text, which is split into windows.
    Document,
    /// A text with a label, of which one window is read.
    Labelled,
    /// A prompt with its answer, which must fit the context together.
    Answer,
    /// A conversation, which must fit the context.
    Conversation,
}

impl TextKind {
    /// Returns the context of short texts, which is also assumed for texts of unknown length.
    #[must_use]
    pub fn short_context(self) -> u32 {
        if self == Self::Conversation { 2 * CONTEXT_STEP } else { CONTEXT_STEP }
    }

    /// Returns roughly how many characters fit [`Self::short_context`].
    #[must_use]
    pub fn short_characters(self) -> u32 {
        self.short_context() * CHARACTERS_PER_TOKEN
    }

    /// Returns the context for rows whose texts have this many tokens, unless the base has a shorter one.
    #[must_use]
    pub fn context(self, tokens: u32) -> u32 {
        let tokens = tokens.min(MAX_CONTEXT);
        let needed = match self {
            Self::Document | Self::Labelled => tokens.min(MAX_WINDOW_TOKENS),
            Self::Answer => tokens + TEMPLATE_TOKENS,
            // The template marks every message.
            Self::Conversation => tokens + tokens / 4 + TEMPLATE_TOKENS,
        };
        needed.next_multiple_of(CONTEXT_STEP).clamp(self.short_context(), MAX_CONTEXT)
    }

    /// Whether rows of this length need more than [`Self::short_context`].
    #[must_use]
    pub fn is_long(self, characters: u32) -> bool {
        self.context(characters.div_ceil(CHARACTERS_PER_TOKEN)) > self.short_context()
    }
}

/// Returns `data.max_windows_per_text` for a job that should read this many windows of each text.
#[must_use]
pub fn windows_per_unit(windows_per_text: u32, has_persons: bool) -> u32 {
    let texts = if has_persons { TEXTS_PER_PERSON } else { 1 };
    windows_per_text.max(1).saturating_mul(texts).min(MAX_RECORDS_PER_PERSON)
}

/// Returns a sentence if records of this many tokens do not fit the context.
#[must_use]
pub fn describe_cut(tokens: u32, context: u32) -> Option<String> {
    (tokens > context)
        .then(|| format!("A long record has about {tokens} tokens, and will be cut to {context}."))
}

impl DataSpec {
    /// Whether the job's context is longer than that of short texts.
    #[must_use]
    pub fn has_long_texts(&self) -> bool {
        self.text.as_ref().is_some_and(|text| {
            let kind = if text.conversation.is_some() {
                TextKind::Conversation
            } else {
                TextKind::Document
            };
            text.context > kind.short_context()
        })
    }
}
