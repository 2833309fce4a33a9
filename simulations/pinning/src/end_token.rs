//! Finds the token with which a model ends a text, so that adapters learn to stop where the `generate` method of
//! transformers stops.

use std::path::Path;

use serde_json::Value as Json;
use tributary_data::Vocabulary;
use tributary_hub_client::{CONFIG, GENERATION_CONFIG, TOKENIZER, TOKENIZER_CONFIG};
use tributary_job::family::pretrained::published_stop_tokens;

use super::template::{optional_json, special_token};

/// The tokens at which a base model stops.
#[derive(Debug)]
pub(super) struct StopTokens<'a> {
    vocabulary: &'a Vocabulary,
    /// The tokens that the model's settings list.
    listed: Vec<u32>,
    /// The one that ends a text: the tokenizer's end token, unless the model stops only at others.
    end: Option<u32>,
}

impl<'a> StopTokens<'a> {
    pub fn read(folder: &Path, config: &Json, vocabulary: &'a Vocabulary) -> Result<Self, String> {
        let listed =
            published_stop_tokens(&optional_json(&folder.join(GENERATION_CONFIG))?, config);
        let tokenizer = optional_json(&folder.join(TOKENIZER_CONFIG))?;
        let end = special_token(&tokenizer, "eos_token").and_then(|name| vocabulary.id(name));
        let end = end.filter(|id| listed.is_empty() || listed.contains(id));
        Ok(Self { vocabulary, end: end.or(listed.first().copied()), listed })
    }

    /// Returns the name of the model's end token if it differs from the one that a job uses by default
    /// (`Vocabulary::default_end`). The default can be wrong: in Qwen's vocabulary, for example, `</s>` is an ordinary
    /// token.
    pub fn non_default_end(&self) -> Option<String> {
        self.vocabulary.name(self.end.filter(|id| Some(*id) != self.vocabulary.default_end())?)
    }

    /// Returns the name of the model's end token if the model does not stop within `marker`, the text with which its chat
    /// template ends an answer. Qwen's base models, for example, have a template whose marker they never learned to
    /// write, and adapters cannot teach it, because they leave the output embeddings unchanged.
    pub fn replacement_for(&self, marker: &str) -> Option<String> {
        let stops_in_marker = self.names().iter().any(|name| marker.contains(name));
        self.vocabulary.name(self.end.filter(|_| !stops_in_marker)?)
    }

    fn names(&self) -> Vec<String> {
        self.listed.iter().chain(&self.end).filter_map(|id| self.vocabulary.name(*id)).collect()
    }
}

/// Returns the names of the tokens at which the model in a folder stops.
pub(super) fn read_stop_names(folder: &Path) -> Result<Vec<String>, String> {
    let vocabulary =
        Vocabulary::from_file(&folder.join(TOKENIZER)).map_err(|error| error.to_string())?;
    Ok(StopTokens::read(folder, &optional_json(&folder.join(CONFIG))?, &vocabulary)?.names())
}
