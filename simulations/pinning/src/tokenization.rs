//! Chooses a job's tokenizer settings, so that its records get the tokens that transformers gives them.
//!
//! `data.text.tokenization` needs manifest version 14, so it is written only where it changes the tokens.

use std::path::Path;

use toml::{Table, Value};
use tributary_data::Vocabulary;
use tributary_data::assets::file_sha256;
use tributary_job::spec::Tokenization;

/// The key in `data.text`.
const KEY: &str = "tokenization";

/// The key in `data.text` that begins a plain text with its own first token.
pub(super) const OMIT_FIRST_SEPARATOR: &str = "omit_first_separator";

/// How a base model reads its texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    /// An encoder, whose texts always get the tokenizer's special tokens.
    Encoder,
    /// A decoder, for texts without a chat template.
    Decoder,
    /// A decoder, for texts in its chat template.
    ChatDecoder,
    /// An encoder for the prompt and a decoder for the answer.
    EncoderDecoder,
}

/// Adds `tokenizer` and, if necessary, `tokenization` and `omit_first_separator` to the section `data.text`. `path` is
/// the file of `vocabulary`, and `embeddings` is the number of tokens that the base model knows.
pub(super) fn complete(
    text: &mut Table,
    reader: Reader,
    path: &Path,
    vocabulary: &Vocabulary,
    embeddings: Option<u32>,
) -> Result<(), String> {
    // The tokenizer of Gemma 3, for example, has an image token that the text-only models lack.
    let fewer_tokens = embeddings.filter(|count| {
        *count < vocabulary.size() && vocabulary.has_only_added_tokens_from(*count)
    });
    if fewer_tokens.is_some() || changes_tokens(text, reader, vocabulary) {
        let tokenization = match reader {
            Reader::Encoder | Reader::Decoder => Tokenization::Text,
            Reader::ChatDecoder => Tokenization::Chat,
            Reader::EncoderDecoder if text.contains_key("prompt") => Tokenization::Seq2seq,
            // Validation refuses this job, and names the missing prompt.
            Reader::EncoderDecoder => Tokenization::Text,
        };
        text.entry(KEY).or_insert(Value::try_from(tokenization).map_err(|e| e.to_string())?);
    }
    if has_texts_without_start(text, reader, vocabulary) {
        text.entry(OMIT_FIRST_SEPARATOR).or_insert(true.into());
    }
    let sha256 = file_sha256(path).map_err(|error| error.to_string())?;
    let tokenizer = Table::from_iter([
        ("kind".to_owned(), "file".into()),
        ("sha256".to_owned(), sha256.into()),
        ("vocabulary".to_owned(), i64::from(fewer_tokens.unwrap_or(vocabulary.size())).into()),
    ]);
    text.insert("tokenizer".into(), tokenizer.into());
    Ok(())
}

/// Returns a warning if a pinned job lacks a setting that its base model needs. The job is not changed, because
/// it must be simulated exactly as it would be submitted.
pub(super) fn warning(
    text: &Table,
    reader: Reader,
    vocabulary: &Vocabulary,
) -> Option<&'static str> {
    if has_texts_without_start(text, reader, vocabulary) && !text.contains_key(OMIT_FIRST_SEPARATOR)
    {
        return Some(
            "this job begins each text with the end token, which transformers does not: add omit_first_separator = true \
             to [data.text]",
        );
    }
    // A pinned job no longer says whether its prompt came from a chat template.
    let is_chat = reader == Reader::Decoder
        && prompt(text).is_some_and(|prompt| vocabulary.begins_with_special_token(prompt));
    let reader = if is_chat { Reader::ChatDecoder } else { reader };
    (!text.contains_key(KEY) && changes_tokens(text, reader, vocabulary)).then_some(
        "this job gives the base model other tokens than transformers does, because it lacks \
         data.text.tokenization: pin the unpinned job file again with `tributary model pin`",
    )
}

/// Whether the job reads plain texts, before which transformers puts no token.
fn has_texts_without_start(text: &Table, reader: Reader, vocabulary: &Vocabulary) -> bool {
    let is_plain = prompt(text).is_none() && !text.contains_key("conversation");
    reader == Reader::Decoder && is_plain && vocabulary.start_tokens().is_empty()
}

fn prompt(text: &Table) -> Option<&str> {
    text.get("prompt")?.as_str()
}

/// Returns whether `tokenization` changes the tokens of the job's records.
fn changes_tokens(text: &Table, reader: Reader, vocabulary: &Vocabulary) -> bool {
    let start = vocabulary.start_tokens().concat();
    let prompt = match (reader, prompt(text)) {
        // A conversation is always tokenized as a whole.
        _ if text.contains_key("conversation") => return false,
        (Reader::Encoder, _) => return false,
        // Without `tokenization`, the trainer appends one end token to the prompt, as T5's tokenizer does.
        (Reader::EncoderDecoder, _) => {
            return !start.is_empty() || vocabulary.count_closing_tokens() != 1;
        }
        (_, None) => return !start.is_empty(),
        (_, Some(prompt)) => prompt,
    };
    let needs_start = reader == Reader::Decoder && !prompt.starts_with(&start);
    // Without `tokenization`, a prompt gets the start tokens unless it begins with a special token.
    let gets_start = !vocabulary.begins_with_special_token(prompt);
    vocabulary.marks_first_word() || (!start.is_empty() && needs_start != gets_start)
}
