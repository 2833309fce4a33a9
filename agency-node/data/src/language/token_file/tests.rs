//! Tests with realistic tokenizers: byte-level BPE for a decoder, and special tokens for an encoder.

use serde_json::{Value, json};
use tokenizers::pre_tokenizers::byte_level::ByteLevel;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, LabelSpec, RowOutcome, Tokenization, TokenizerSpec};

use super::*;
use crate::assets::file_sha256;
use crate::language::tokens::input_only_token;
use crate::source::CsvTable;
use crate::{Dataset, PADDING, TextProblem};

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
    let (data, _) = load(tokenizer, spec, table)?;
    let (all, mut out): (Vec<u32>, _) = ((0..data.len() as u32).collect(), Vec::new());
    data.features(&all, &Normalisation::identity(0), &mut out);
    Ok(out)
}

/// As [`read`], but returns the dataset and its specification.
fn load(
    tokenizer: &Value,
    spec: impl Fn(&mut DataSpec),
    table: &str,
) -> Result<(Dataset, DataSpec), String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokenizer.json");
    std::fs::write(&path, tokenizer.to_string()).unwrap();
    let vocabulary = match &tokenizer["pre_tokenizer"]["type"] {
        kind if kind == "ByteLevel" => 259,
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
        tokenization: None,
        omit_first_separator: false,
        prefers_answer: false,
        prefix: None,
        pair_prefix: None,
    };
    let mut data = DataSpec { text: Some(text), ..DataSpec::new(LabelSpec::next_token(), vec![]) };
    spec(&mut data);
    let assets = Assets::new(folder.path());
    let mut table = CsvTable::new(table.as_bytes(), b',').unwrap();
    let read =
        Dataset::read_table_tolerant(&mut table, &data, &assets).map_err(|e| e.to_string())?;
    Ok((read.0, data))
}

fn classify(data: &mut DataSpec) {
    data.label = LabelSpec::binary("y", "1", "0");
}

#[test]
fn unknown_tokens_are_weighed_by_their_letters_and_counted_only_by_plans_with_an_entry() {
    // The second text is one unknown token beside two known ones.
    let table = "y,says\n1,a cat ate\n1,a คนงานตกจากบันได cat\n1,N/A\n1,?\n";
    let (data, spec) = load(&bert_style_tokenizer(), classify, table).unwrap();
    let (blank, unreadable) = (Some(TextProblem::Blank), Some(TextProblem::Unreadable));
    assert_eq!(
        [0, 1, 2, 3].map(|record| data.text_problem(record)),
        [None, unreadable, blank, blank]
    );
    let summary = data.row_account(&spec, false).summary();
    assert_eq!(summary, "Rows: 4 read, 4 used; changed: 2 (says mostly unknown tokens).");
    let mut outcomes = vec![RowOutcome::USED];
    assert_eq!(data.count_rows(&outcomes, 4), [4.0]);
    outcomes.extend(spec.unknown_token_outcomes());
    assert_eq!(data.count_rows(&outcomes, 4), [2.0, 2.0]);
    let (data, spec) =
        load(&bert_style_tokenizer(), enable_masking, "says\na cat\nบันได\n").unwrap();
    assert!(data.row_account(&spec, false).summary().contains("1 (says mostly unknown"));
}

#[test]
fn a_very_long_text_has_the_tokens_of_its_start_and_counts_as_cut() {
    let table = format!("y,says\n1,a cat sat{} a\n", " ".repeat(1 << 17));
    assert_eq!(read(&bert_style_tokenizer(), classify, &table).unwrap(), [1.0, 4.0, 5.0, 6.0, 2.0]);
    assert!(load(&bert_style_tokenizer(), classify, &table).unwrap().0.is_text_cut(0));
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

/// A Llama 2 style tokenizer, which puts `<s>` and a space before a text. An `extra` token is beyond the seven
/// that [`read`] specifies.
fn llama_style_tokenizer(extra: Option<Value>) -> Value {
    let single = json!([{ "SpecialToken": { "id": "<s>", "type_id": 0 } }, { "Sequence": { "id": "A", "type_id": 0 } }]);
    let template = json!({ "type": "TemplateProcessing", "single": single, "pair": single,
                           "special_tokens": { "<s>": { "id": "<s>", "ids": [1], "tokens": ["<s>"] } } });
    let vocab = json!({ "?": 0, "<s>": 1, "</s>": 2, "[I]": 3, "\u{2581}": 4, "a": 5, "b": 6 });
    let spaces = json!({ "type": "Metaspace", "replacement": "\u{2581}", "prepend_scheme": "first", "split": false });
    let mut added =
        vec![special_token(1, "<s>"), special_token(2, "</s>"), special_token(3, "[I]")];
    added.extend(extra);
    let model =
        json!({ "type": "BPE", "unk_token": "?", "fuse_unk": true, "vocab": vocab, "merges": [] });
    tokenizer_json(
        &added,
        json!({ "pre_tokenizer": spaces, "post_processor": template, "model": model }),
    )
}

/// Reads a table with [`llama_style_tokenizer`]. Each window becomes a text in which `^` is the start token, `$` the
/// end token, `#` the token `[I]` and `_` a space, and a `|` precedes each run of learned tokens.
fn read_as_llama(
    tokenization: Option<Tokenization>,
    prompt: Option<&str>,
    table: &str,
) -> Vec<String> {
    let spec = |data: &mut DataSpec| {
        data.person_column = table.starts_with("who").then(|| "who".into());
        let text = data.text.as_mut().unwrap();
        (text.context, text.tokenization, text.prompt) = (8, tokenization, prompt.map(Into::into));
    };
    let render = |window: &[f32]| {
        let (mut text, mut is_in_run) = (String::new(), false);
        for (token, is_learned) in window.iter().filter_map(|value| crate::read_token(*value, 7)) {
            text.extend((is_learned && !is_in_run).then_some('|'));
            text.extend("?^$#_ab".chars().nth(token as usize));
            is_in_run = is_learned;
        }
        text
    };
    read(&llama_style_tokenizer(None), spec, table).unwrap().chunks(9).map(render).collect()
}

#[test]
fn every_text_and_window_begins_with_the_start_token() {
    let plain = |table| read_as_llama(Some(Tokenization::Text), None, table);
    assert_eq!(plain("says\nab\naaaa bbbb\n"), ["^|_ab$", "^|_aaaa_bb", "^|bb$"]);
    // The end token does not get a window of its own.
    assert_eq!(plain("says\naaaabbb\n"), ["^|_aaaabbb"]);
    assert_eq!(plain("who,says\nx,a\nx,b\nx,ab\n"), ["^|_a$^|_b$", "^|_ab$"]);
}

#[test]
fn only_the_first_separator_of_a_text_or_person_is_omitted() {
    let tokens = |omits, table: &str| {
        let spec = |data: &mut DataSpec| {
            data.person_column = table.starts_with("who").then(|| "who".into());
            let text = data.text.as_mut().unwrap();
            (text.context, text.omit_first_separator) = (8, omits);
        };
        let window = read(&llama_style_tokenizer(None), spec, table).unwrap();
        window.iter().filter_map(|value| Some(crate::read_token(*value, 7)?.0)).collect::<Vec<_>>()
    };
    assert_eq!(tokens(false, "says\nab\n"), [2, 4, 5, 6, 2]);
    assert_eq!(tokens(true, "says\nab\n"), [4, 5, 6, 2]);
    assert_eq!(tokens(true, "who,says\nx,a\nx,b\n"), [4, 5, 2, 4, 6, 2]);
}

#[test]
fn an_answer_continues_its_prompt() {
    let table = "ask,says\na,b\n";
    let answer = |tokenization, prompt| read_as_llama(Some(tokenization), Some(prompt), table);
    assert_eq!(answer(Tokenization::Text, "[I]{ask}[I]"), ["^#a#|b$"]);
    assert_eq!(answer(Tokenization::Text, "<s>{ask} "), ["^a|_b$"]);
    assert_eq!(answer(Tokenization::Chat, "b{ask}[I]"), ["_ba#|b$"]);
    assert_eq!(answer(Tokenization::Seq2seq, "{ask} "), ["^_a_|^_b$"]);
    // A template that is too long loses its first tokens, but not the start token.
    assert_eq!(answer(Tokenization::Text, "aaaaaabbbbbb{ask}"), ["^bbbbba|b$"]);
    // In a cell, the name of a special token stays plain text.
    let injected = read_as_llama(Some(Tokenization::Text), Some("{ask}"), "ask,says\n[I],</s>\n");
    assert_eq!(injected.len(), 1);
    assert_eq!(injected.concat().matches(['#', '$']).collect::<Vec<_>>(), ["$"]);
}

#[test]
fn jobs_without_tokenization_keep_their_tokens() {
    assert_eq!(read_as_llama(None, None, "says\nab\n"), ["|$_ab$"]);
    assert_eq!(read_as_llama(None, Some("[I]{ask}[I]"), "ask,says\na,b\n"), ["#_a#|_b$"]);
}

#[test]
fn an_added_token_without_an_embedding_is_plain_text() {
    for is_special in [true, false] {
        let mut extra = special_token(7, "ab");
        extra["special"] = json!(is_special);
        let tokenizer = llama_style_tokenizer(Some(extra));
        let read_with = |tokenization, prompt: Option<&str>| {
            let spec = |data: &mut DataSpec| {
                let text = data.text.as_mut().unwrap();
                (text.tokenization, text.prompt) = (tokenization, prompt.map(Into::into));
            };
            read(&tokenizer, spec, "says\nab\n")
        };
        for prompt in [None, Some("")] {
            let rows = read_with(Some(Tokenization::Text), prompt).unwrap();
            assert_eq!(rows, [input_only_token(1), 4.0, 5.0, 6.0, 2.0, PADDING]);
        }
        let refused = read_with(Some(Tokenization::Text), Some("ab")).unwrap_err();
        assert!(refused.contains("uses the token \"ab\""), "{refused}");
        let refused = read_with(None, None).unwrap_err();
        assert!(refused.contains("has 8 tokens, but the job specifies 7"), "{refused}");
    }
}
