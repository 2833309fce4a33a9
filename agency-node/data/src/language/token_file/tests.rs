//! Tests with realistic tokenizers: byte-level BPE for a decoder, and special tokens for an encoder.

use serde_json::{Value, json};
use tokenizers::pre_tokenizers::byte_level::ByteLevel;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, LabelSpec, TokenizerSpec};

use super::*;
use crate::assets::file_sha256;
use crate::language::tokens::input_only_token;
use crate::source::CsvTable;
use crate::{Dataset, PADDING};

fn special_token(id: u32, content: &str) -> Value {
    json!({ "id": id, "content": content, "single_word": false, "lstrip": false, "rstrip": false,
            "normalized": false, "special": true })
}

fn tokenizer_json(added: &[Value], parts: Value) -> Value {
    let mut file = json!({ "version": "1.0", "truncation": null, "padding": null, "added_tokens": added,
                           "normalizer": null, "post_processor": null, "decoder": null });
    file.as_object_mut().unwrap().extend(parts.as_object().unwrap().clone());
    file
}

/// A GPT-2 style tokenizer: a token per byte, two merges, and an end-of-text token.
fn byte_level(end: &str) -> Value {
    let mut alphabet: Vec<char> = ByteLevel::alphabet().into_iter().collect();
    alphabet.sort_unstable();
    let mut vocab: serde_json::Map<String, Value> =
        (0..).zip(alphabet).map(|(id, c)| (c.to_string(), json!(id))).collect();
    vocab.insert("th".into(), json!(256));
    vocab.insert("the".into(), json!(257));
    let bytes = json!({ "type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true,
                        "use_regex": true });
    let model = json!({ "type": "BPE", "dropout": null, "unk_token": null,
                        "continuing_subword_prefix": "", "end_of_word_suffix": "", "fuse_unk": false,
                        "byte_fallback": false, "vocab": vocab, "merges": ["t h", "th e"] });
    let parts = json!({ "pre_tokenizer": bytes, "post_processor": bytes, "model": model });
    tokenizer_json(&[special_token(258, end)], parts)
}

/// A BERT style tokenizer, which puts a text between two special tokens.
fn bert_style_tokenizer() -> Value {
    let token = |name: &str| json!({ "SpecialToken": { "id": name, "type_id": 0 } });
    let text = json!({ "Sequence": { "id": "A", "type_id": 0 } });
    let special_token_entry =
        |name: &str, id: u32| json!({ "id": name, "ids": [id], "tokens": [name] });
    let single = json!([token("[CLS]"), text, token("[SEP]")]);
    let template = json!({ "type": "TemplateProcessing", "single": single, "pair": single,
                           "special_tokens": { "[CLS]": special_token_entry("[CLS]", 1), "[SEP]": special_token_entry("[SEP]", 2) } });
    let vocab =
        json!({ "[UNK]": 0, "[CLS]": 1, "[SEP]": 2, "[MASK]": 3, "a": 4, "cat": 5, "sat": 6 });
    let model = json!({ "type": "WordLevel", "vocab": vocab, "unk_token": "[UNK]" });
    let added = [special_token(1, "[CLS]"), special_token(2, "[SEP]"), special_token(3, "[MASK]")];
    let parts = json!({ "pre_tokenizer": { "type": "Whitespace" }, "post_processor": template,
                        "model": model });
    tokenizer_json(&added, parts)
}

/// Reads a table with this tokenizer and returns its windows, concatenated. For masked language modelling, each window
/// ends with the mask token's ID. `spec` adjusts the data specification.
fn read(tokenizer: &Value, spec: impl Fn(&mut DataSpec), table: &str) -> Result<Vec<f32>, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokenizer.json");
    std::fs::write(&path, tokenizer.to_string()).unwrap();
    let vocabulary = match &tokenizer["model"]["type"] {
        kind if kind == "BPE" => 259,
        _ => 7,
    };
    let sha256 = file_sha256(&path).unwrap();
    let text = TextSpec {
        column: "says".into(),
        context: 5,
        tokenizer: TokenizerSpec::File { sha256, vocabulary },
        masked: false,
        prompt: None,
        end: None,
        pair: None,
        conversation: None,
        prefers_answer: false,
    };
    let mut data = DataSpec { text: Some(text), ..DataSpec::new(LabelSpec::next_token(), vec![]) };
    spec(&mut data);
    let assets = Assets::new(folder.path());
    let mut table = CsvTable::new(table.as_bytes(), b',').unwrap();
    let (data, _) =
        Dataset::read_table_tolerant(&mut table, &data, &assets).map_err(|e| e.to_string())?;
    let (all, mut out): (Vec<u32>, _) = ((0..data.len() as u32).collect(), Vec::new());
    data.features(&all, &Normalisation::identity(0), &mut out);
    Ok(out)
}

fn enable_masking(data: &mut DataSpec) {
    data.text.iter_mut().for_each(|text| text.masked = true);
}

#[test]
fn byte_level_bpe_encodes_any_text_for_a_decoder() {
    let table = "says\nthe th\u{e9}\n";
    let rows = read(&byte_level("<|endoftext|>"), |_| (), table).unwrap();
    // The tokens are end-of-text (258), "the" (257), a space, "th" (256), the two bytes of the accented letter, and
    // end-of-text. They fill two windows of six values, and the second window starts with the last token of the first.
    assert_eq!((rows.len(), rows[0], rows[1], rows[3]), (12, 258.0, 257.0, 256.0));
    assert!(rows[2] < 256.0 && rows[4] < 256.0 && rows[5] < 256.0);
    assert_eq!(rows[6..], [rows[5], 258.0, PADDING, PADDING, PADDING, PADDING]);
    // Without a recognised end-of-text token, a line feed separates texts.
    let rows = read(&byte_level("<|other|>"), |_| (), table).unwrap();
    assert!(rows[0] < 256.0 && rows[0] == rows[7]);
    let refused = read(&byte_level("<|endoftext|>"), enable_masking, table).unwrap_err();
    assert!(refused.contains("has no mask token ([MASK], <mask>"), "{refused}");
}

#[test]
fn masked_windows_are_framed_by_the_tokenizers_special_tokens() {
    let masked_by_person = |data: &mut DataSpec| {
        enable_masking(data);
        data.person_column = Some("who".into());
    };
    let table = "who,says\nx,a cat\nx,sat cat\n";
    let (begin, end) = (input_only_token(1), input_only_token(2));
    let rows = read(&bert_style_tokenizer(), masked_by_person, table).unwrap();
    // The person's two texts are joined by `[SEP]`, so the first window has that token twice: as the separator and as
    // its closing token. The final 3 is the ID of `[MASK]`.
    let wanted = [[begin, 4.0, 5.0, end, end, 3.0], [begin, 6.0, 5.0, end, PADDING, 3.0]];
    assert_eq!(rows, wanted.concat());
    // A labelled text becomes a single window.
    let labelled = |data: &mut DataSpec| data.label = LabelSpec::binary("who", "x", "y");
    let rows = read(&bert_style_tokenizer(), labelled, table).unwrap();
    assert_eq!(rows, [1.0, 4.0, 5.0, 2.0, PADDING, 1.0, 6.0, 5.0, 2.0, PADDING]);
    let with_short_context = |data: &mut DataSpec| {
        enable_masking(data);
        data.text.iter_mut().for_each(|text| text.context = 2);
    };
    let refused = read(&bert_style_tokenizer(), with_short_context, table).unwrap_err();
    assert!(
        refused.contains("2 special tokens to each text, but the context length is 2"),
        "{refused}"
    );
}

/// GPT-2's tokenizer attaches a space to the following word, so a prompt's trailing space is encoded as part of the
/// answer.
#[test]
fn space_before_an_answer_is_a_target_token() {
    let with_prompt = |data: &mut DataSpec| {
        data.text.iter_mut().for_each(|text| text.prompt = Some("{ask} ".into()));
    };
    let rows = read(&byte_level("<|endoftext|>"), with_prompt, "ask,says\nthe,th\n").unwrap();
    let plain = read(&byte_level("<|endoftext|>"), |_| (), "says\nthe th\n").unwrap();
    let space = plain[2];
    assert_eq!(rows, [input_only_token(257), space, 256.0, 258.0, PADDING, PADDING]);
}
