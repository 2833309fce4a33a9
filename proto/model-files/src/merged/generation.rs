//! Decides where a tuned model stops, and writes the generation settings with which transformers gives the same text as
//! `tributary generate`.

use std::path::Path;

use serde_json::{Value, json};
use tributary_files::base_model::{GENERATION_CONFIG, TOKENIZER};
use tributary_job::family::pretrained::published_stop_tokens;
use tributary_job::spec::{END_TOKEN_NAMES, TextSpec};

use super::MergeError;
use super::base::Base;
use crate::ModelDescription;

/// The settings that are taken over from the base model. Its other settings, such as sampling and penalties, were
/// chosen for the model before it was tuned.
const KEPT_SETTINGS: [&str; 3] = ["bos_token_id", "pad_token_id", "decoder_start_token_id"];

/// The limits that are copied from the base's generation settings, so that both models accept the same prompts.
const LENGTH_SETTINGS: [&str; 2] = ["max_length", "max_new_tokens"];

/// Returns the tokens at which a tuned language model stops: the one with which its job ended each text, and those of
/// its base. `base` is a folder with the base's files under any names.
///
/// # Errors
/// If the model is not a tuned language model, or the folder lacks the base's configuration or tokenizer.
pub fn stop_tokens(model: &ModelDescription, base: &Path) -> Result<Vec<u32>, MergeError> {
    let text = model.data.text.as_ref().ok_or(MergeError::Unsupported)?;
    Ok(Generation::new(text, &Base::open(model, base)?)?.stop_tokens)
}

/// The generation settings of a tuned model.
#[derive(Debug)]
pub(super) struct Generation {
    stop_tokens: Vec<u32>,
    /// The content of the merged model's generation settings.
    pub settings: Value,
    /// The remedy, if transformers cannot stop where the job's texts end.
    pub warning: Option<String>,
}

impl Generation {
    pub fn new(text: &TextSpec, base: &Base) -> Result<Self, MergeError> {
        let published = base.json(GENERATION_CONFIG)?;
        let trained = end_token(text, &base.json(TOKENIZER)?);
        let mut stop_tokens = published_stop_tokens(&published, &base.config);
        if let Some(token) = trained.filter(|token| !stop_tokens.contains(token)) {
            stop_tokens.insert(0, token);
        }
        let mut settings = json!({ "do_sample": false });
        for key in LENGTH_SETTINGS {
            if let Some(length) = published.get(key).and_then(Value::as_u64) {
                settings[key] = length.into();
            }
        }
        if let Some(first) = stop_tokens.first() {
            settings["pad_token_id"] = json!(first);
            settings["eos_token_id"] =
                if stop_tokens.len() == 1 { json!(first) } else { json!(stop_tokens) };
        }
        for key in KEPT_SETTINGS {
            let sources =
                [&published, &base.config].into_iter().chain(base.config.get("text_config"));
            if let Some(token) = { sources }.find_map(|source| source.get(key)?.as_u64()) {
                settings[key] = token.into();
            }
        }
        let unknown_end = text.end.as_ref().filter(|end| trained.is_none() && !end.is_empty());
        let warning = unknown_end.map(|end| {
            format!(
                "answers end with {end:?}, which is not one token, so transformers stops there only if you pass \
                 `stop_strings=[{end:?}]` and `tokenizer` to `generate`"
            )
        });
        Ok(Self { stop_tokens, settings, warning })
    }
}

/// Returns the token that shows that a text of the job has ended: the first special token of `data.text.end`, or that
/// whole text if it is one token. `tokenizer` is the content of a `tokenizer.json`.
fn end_token(text: &TextSpec, tokenizer: &Value) -> Option<u32> {
    let added = || tokenizer["added_tokens"].as_array().into_iter().flatten();
    let id = |name: &str| {
        let added_id = added().find(|token| token["content"] == name).map(|token| &token["id"]);
        let id = match (added_id, &tokenizer["model"]["vocab"]) {
            (Some(id), _) => id.as_u64()?,
            // A Unigram model lists its tokens in order, each with a score.
            (None, Value::Array(tokens)) => {
                tokens.iter().position(|token| token[0] == name)? as u64
            }
            (None, tokens) => tokens[name].as_u64()?,
        };
        u32::try_from(id).ok()
    };
    // Byte-level BPE writes a line feed as U+010A and a space as U+0120. SentencePiece writes them as the byte's number
    // and as U+2581.
    let plain_id = |plain: &str| {
        let byte_level = plain.replace('\n', "\u{10a}").replace(' ', "\u{120}");
        let sentence_piece = plain.replace('\n', "<0x0A>").replace(' ', "\u{2581}");
        id(plain).or_else(|| id(&byte_level)).or_else(|| id(&sentence_piece))
    };
    let Some(end) = &text.end else {
        return END_TOKEN_NAMES.into_iter().find_map(id).or_else(|| plain_id("\n"));
    };
    let special = added().filter(|token| token["special"] == true);
    let names =
        special.filter_map(|token| token["content"].as_str().filter(|name| !name.is_empty()));
    let first = names.filter_map(|name| Some((end.find(name)?, name))).min();
    first.map_or_else(|| plain_id(end), |(_, name)| id(name))
}
