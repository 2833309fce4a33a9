//! Tests of previews, and through them of what a model learns from texts with marks.

use serde_json::{Value, json};

use super::*;
use crate::error::ConversationError;
use crate::language::byte_pairs::train_tokenizer;
use crate::source::JsonLines;

/// The only special token of the tokenizer.
const END: &str = "<|endoftext|>";

/// Previews rows whose column `t` is read with these settings of `data.text`. Each byte is one token.
fn show(mut text: Value, text_marks: Option<bool>, rows: &[Value]) -> Preview {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokenizer.json");
    std::fs::write(&path, train_tokenizer(&["a".to_owned()], 257).unwrap().json).unwrap();
    let sha256 = crate::assets::file_sha256(&path).unwrap();
    text["tokenizer"] = json!({ "kind": "file", "sha256": sha256, "vocabulary": 257 });
    text["column"] = json!("t");
    let text = Some(serde_json::from_value(text).unwrap());
    let spec = DataSpec { text, text_marks, max_windows_per_text: Some(1), ..DataSpec::default() };
    let rows = Value::from(rows).to_string();
    preview(&mut JsonLines::new(rows.as_bytes()), &spec, &Assets::new(folder.path()))
        .unwrap()
        .unwrap()
}

fn record(preview: &Preview) -> String {
    preview.spans.iter().map(Span::to_string).collect()
}

/// Previews a conversation in which each of these assistant messages follows the question `q`.
fn chat(text_marks: Option<bool>, answers: &[Value]) -> Preview {
    let format = json!({ "start": { "user": "" }, "after_system": {}, "after_user": { "assistant": ":" },
                         "after_assistant": { "user": "" } });
    let exchange = |answer: &Value| {
        let mut answer = answer.clone();
        answer["role"] = json!("assistant");
        [json!({ "role": "user", "content": "q", "weight": 0 }), answer]
    };
    let messages: Value = answers.iter().flat_map(exchange).collect();
    show(
        json!({ "context": 64, "end": ".", "conversation": format }),
        text_marks,
        &[json!({ "t": messages })],
    )
}

#[test]
fn an_excluded_answer_is_read_but_not_learned() {
    let good = json!({ "content": "b", "weight": null });
    for (key, value) in [
        ("weight", json!(0)),
        ("Weight", json!(0.0)),
        ("train", json!("False")),
        ("masked", json!(true)),
    ] {
        let bad = json!({ "content": "a", key: value });
        let answers = [&bad, &good, &bad, &good, &bad].map(Value::clone);
        let new = chat(Some(true), &answers);
        assert_eq!((record(&new).as_str(), new.skipped.any()), ("q:a.q:⟦b.⟧q:a.q:⟦b.⟧", false));
        let released = chat(None, &answers[..2]);
        assert_eq!(
            (record(&released).as_str(), released.skipped.ignored_marks),
            ("q:⟦a.⟧q:⟦b.⟧", 1)
        );
    }
}

#[test]
fn many_excluded_answers_lose_their_oldest_exchanges() {
    let mut answers = vec![json!({ "content": "a", "weight": 0 }); 20];
    assert_eq!(
        chat(Some(true), &answers).skipped.conversation_error,
        Some(ConversationError::NoAnswer)
    );
    answers.push(json!({ "content": "b", "weight": 1 }));
    let shown = chat(Some(true), &answers);
    assert_eq!((record(&shown), shown.skipped.cut_prompts), ("q:a.".repeat(7) + "q:⟦b.⟧", 1));
}

#[test]
fn a_mask_that_cannot_be_honoured_costs_its_row() {
    for answer in [
        json!({ "content": "a", "weight": 0.5 }),
        json!({ "content": "a", "mask": true }),
        json!({ "content": [{ "text": "a", "train": false }] }),
    ] {
        let shown = chat(Some(true), &[answer]);
        assert_eq!(shown.skipped.conversation_error, Some(ConversationError::Mask));
        assert!(shown.to_string().contains("no record is usable"));
    }
}

#[test]
fn special_tokens_are_not_spelled() {
    let (at_end, within) = (format!("ab{END}\n"), format!("a{END}b"));
    let rows = [json!({ "p": "q", "t": within }), json!({ "p": "q", "t": at_end })];
    for text in [json!({ "context": 64 }), json!({ "context": 64, "prompt": "{p}" })] {
        let new = show(text.clone(), Some(true), &rows);
        assert!(record(&new).ends_with(&format!("⟦ab{END}⟧")), "{new}");
        assert_eq!((new.whole.learned, new.skipped.special_tokens), (3, 1));
        let released = show(text, None, &rows);
        assert_eq!(
            (released.whole.learned, released.skipped.ignored_marks),
            (7 + 2 * END.len(), 2)
        );
    }
    let in_prompt = show(
        json!({ "context": 64, "prompt": "{p}" }),
        Some(true),
        &[json!({ "p": within, "t": "a" })],
    );
    assert_eq!(in_prompt.skipped.special_tokens, 1);
    assert_eq!(record(&chat(Some(true), &[json!({ "content": at_end })])), "q:⟦ab.⟧");
    assert_eq!(chat(Some(true), &[json!({ "content": within })]).skipped.special_tokens, 1);
}

#[test]
fn the_share_that_is_cut_counts_whole_texts() {
    let rows = [json!({ "p": "q".repeat(980), "t": "a".repeat(19) })];
    let shown = show(json!({ "context": 9, "prompt": "{p}" }), None, &rows);
    assert_eq!(record(&shown), "qqqqq⟦aaaaa⟧");
    assert!(
        shown.to_string().contains("99 % of all tokens are cut, and 75 % of those to learn"),
        "{shown}"
    );
    let windows = show(json!({ "context": 10 }), None, &rows);
    assert!(windows.to_string().contains("a round leaves out 50 %"), "{windows}");
}

#[test]
fn a_record_is_displayed_on_one_short_line() {
    let span = Span { text: format!("\u{1b}\n⟧{}z", "é".repeat(996)), is_learned: true };
    let shown = span.to_string();
    assert!(
        shown.starts_with("⟦ \\n]]é") && shown.contains("680 characters") && shown.ends_with("éz⟧"),
        "{shown}"
    );
}
