//! The marks that authors put into training texts: weights of messages, and the names of special tokens.
//!
//! What a mark does depends only on the job and on the mark's own row. See `DataSpec::text_marks`.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use tributary_job::spec::{END_TOKEN_NAMES, TextSpec};

use crate::error::ConversationError;
use crate::language::tokens::Tokenizer;

/// The keys that say whether a message is learned, each with the value that means yes.
const SWITCHES: [(&str, bool); 8] = [
    ("weight", true),
    ("train", true),
    ("training", true),
    ("trainable", true),
    ("loss", true),
    ("loss_weight", true),
    ("loss_scale", true),
    ("masked", false),
];

/// The keys that exclude a part of a message, or whose name does not say which value excludes it.
const UNSUPPORTED_KEYS: [&str; 4] = ["mask", "loss_mask", "train_detail", "training_detail"];

/// Returns whether an assistant's message is to be learned. A null counts as absent, because Parquet gives all messages the
/// same keys.
pub(super) fn is_learned(message: &Value) -> Result<bool, ConversationError> {
    let mut learns = true;
    for (key, value) in
        message.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null())
    {
        let key = key.trim().to_ascii_lowercase();
        if let Some((_, yes)) = SWITCHES.iter().find(|(name, _)| *name == key) {
            learns &= parse_switch(value).ok_or(ConversationError::Mask)? == *yes;
        }
        let mut parts = value.as_array().into_iter().flatten();
        let excludes_part = matches!(key.as_str(), "content" | "value")
            && parts.any(|part| is_learned(part) != Ok(true));
        if excludes_part || UNSUPPORTED_KEYS.contains(&key.as_str()) {
            return Err(ConversationError::Mask);
        }
    }
    Ok(learns)
}

fn parse_switch(value: &Value) -> Option<bool> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase);
    match text.trim() {
        "1" | "1.0" | "true" => Some(true),
        "0" | "0.0" | "false" => Some(false),
        _ => None,
    }
}

/// The names of a tokenizer's special tokens.
#[derive(Debug, Default)]
pub(super) struct SpecialNames {
    /// The names of the tokens that begin or end a text, which the job adds itself.
    frame: Vec<String>,
    /// The names that would be spelled with ordinary tokens. Their first characters and their lengths speed up the search.
    spelled: HashSet<String>,
    initials: Vec<char>,
    lengths: BTreeSet<usize>,
}

impl SpecialNames {
    pub(super) fn new(text: &TextSpec, tokenizer: &Tokenizer) -> Self {
        let mut names = Self::default();
        let Tokenizer::File(file) = tokenizer else { return names };
        for (name, id) in file.special_tokens().iter().filter(|(name, _)| !name.trim().is_empty()) {
            let is_end = END_TOKEN_NAMES.contains(&name.as_str())
                || text.end.as_ref().is_some_and(|end| end.contains(name));
            if is_end || tokenizer.leading_special_tokens().contains(id) {
                names.frame.push(name.clone());
            }
            // Some tokenizers, such as T5's, also have their special tokens as ordinary pieces.
            let mut tokens = Vec::new();
            tokenizer.encode(name, &mut tokens);
            if !tokens.contains(id) {
                names.initials.extend(name.chars().next());
                names.lengths.insert(name.len());
                names.spelled.insert(name.clone());
            }
        }
        names.initials.sort_unstable();
        names.initials.dedup();
        names
    }

    /// Returns a text without the start and end tokens around it.
    pub(super) fn without_frame<'a>(&self, mut text: &'a str) -> &'a str {
        let strip = |text: &'a str, name: &str| {
            text.trim_end().strip_suffix(name).or_else(|| text.trim_start().strip_prefix(name))
        };
        while let Some(rest) = self.frame.iter().find_map(|name| strip(text, name)) {
            text = rest.trim();
        }
        text
    }

    /// Whether a text has a name that would be spelled with ordinary tokens.
    pub(super) fn occur_in(&self, text: &str) -> bool {
        text.match_indices(self.initials.as_slice()).any(|(at, _)| {
            let mut candidates = self.lengths.iter().filter_map(|length| text.get(at..at + length));
            candidates.any(|candidate| self.spelled.contains(candidate))
        })
    }
}
