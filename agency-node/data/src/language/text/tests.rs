//! Tests of windowing by row and by person, and of invalid rows.

use super::*;
use crate::Dataset;
use crate::language::prompts::tests::render_tokens;
use crate::language::tokens::PADDING;
use crate::records::{Records, Source};
use crate::source::CsvTable;
use proptest::prelude::*;
use tributary_job::Normalisation;
use tributary_job::spec::{ChatFormat, GroupSpec, LabelSpec, TokenizerSpec};

fn spec(context: u32, person: Option<(&str, u32)>) -> DataSpec {
    DataSpec {
        text: Some(TextSpec {
            column: "says".into(),
            context,
            tokenizer: TokenizerSpec::Bytes,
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
        }),
        person_column: person.map(|(name, _)| name.into()),
        max_records_per_person: person.map(|(_, max_records)| max_records),
        ..DataSpec::new(LabelSpec::next_token(), Vec::new())
    }
}

/// Renders each window of byte tokens as text, with padding as `_`.
fn rows(data: &Dataset) -> Vec<String> {
    let (all, mut out): (Vec<u32>, _) = ((0..data.len() as u32).collect(), Vec::new());
    data.features(&all, &Normalisation::identity(0), &mut out);
    let text = |row: &[f32]| {
        row.iter().map(|v| if *v == PADDING { '_' } else { char::from(*v as u8) }).collect()
    };
    out.chunks(data.input_width()).map(text).collect()
}

#[test]
fn without_a_person_column_each_row_is_windowed_separately() {
    let table = "who,says\na,hello you\nb,\"x, \"\nc,\n";
    let (data, skipped) = Dataset::read_tolerant(table.as_bytes(), &spec(4, None)).unwrap();
    assert_eq!(rows(&data), ["\nhell", "lo yo", "ou\n__", "\nx, \n"]);
    assert_eq!(skipped, Skipped { empty_texts: 1, ..Skipped::default() });
    assert_eq!(Dataset::read_csv(table.as_bytes(), &spec(4, None)).unwrap().len(), 4);
    assert_eq!(data.labels(&[0, 3]), [0.0, 0.0]);
    assert!(data.is_language_model());
}

#[test]
fn a_persons_texts_are_joined_and_yield_a_limited_number_of_windows() {
    let table = "who,says\n b ,one\na,two\nb,three\na,4\n";
    let (data, skipped) =
        Dataset::read_tolerant(table.as_bytes(), &spec(4, Some(("who", 2)))).unwrap();
    assert_eq!(rows(&data), ["\none\n", "\nthre", "\ntwo\n", "\n4\n__"]);
    let persons = data.persons().unwrap();
    assert_eq!(
        (persons.len(), persons.rows_of(0), persons.rows_of(1)),
        (2, &[0, 1][..], &[2, 3][..])
    );
    assert_eq!(skipped.over_person_limit, 1);
}

#[test]
fn invalid_row_is_skipped_when_tolerant_and_reported_when_strict() {
    let table = b"who,says\na,fine\nb\n,nobody\nc,\xff\nd,too\n";
    let spec = spec(8, Some(("who", 4)));
    let (data, skipped) = Dataset::read_tolerant(&table[..], &spec).unwrap();
    assert_eq!(rows(&data), ["\nfine\n___", "\ntoo\n____"]);
    let expected = Skipped { ragged: 1, missing_person_ids: 1, not_utf8: 1, ..Skipped::default() };
    assert_eq!(skipped, expected);
    for (text, expected_message) in [
        (&b"who,says\na,fine\nb\n"[..], "line 3"),
        (b"who,says\n,x\n", "has no person identifier"),
        (b"who,says\na,\xff\n", "not UTF-8"),
        (b"who,says\n", "empty"),
        (b"who,says\na,\n", "empty"),
        (b"who,say\na,b\n", "did you mean \"say\""),
    ] {
        let error = Dataset::read_csv(text, &spec).unwrap_err().to_string();
        assert!(error.contains(expected_message), "{error}");
    }
    // A node treats a table without usable rows as empty, so that no error reveals anything about its cells.
    assert!(Dataset::read_tolerant(&b"who,says\n,\n"[..], &spec).unwrap().0.is_empty());
}

#[test]
fn windows_beyond_the_record_limit_are_dropped_and_reported() {
    let text = TextSpec {
        column: "says".into(),
        context: 2,
        tokenizer: TokenizerSpec::Bytes,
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
    let mut kept = 0;
    let mut count = |limit, mode| {
        kept = 0;
        let mut table = CsvTable::new(&b"says\nabcdef\ngh\n"[..], b',').unwrap();
        let keep = |_: &TypedRow| {
            kept += 1;
            true
        };
        let result = read_table(
            &mut table,
            &spec(2, None),
            &text,
            (mode, limit),
            &Assets::none(),
            &mut Default::default(),
            keep,
        );
        (result, kept)
    };
    // Without a limit, the two texts yield six windows in total.
    let (skipped, kept) = count(3, ReadMode::Tolerant);
    assert!(skipped.unwrap().over_record_limit && kept == 3);
    assert!(matches!(count(3, ReadMode::Strict).0, Err(DataError::TooManyRows { limit: 3 })));
    let (skipped, kept) = count(6, ReadMode::Tolerant);
    assert!(!skipped.unwrap().over_record_limit && kept == 6);
}

#[test]
fn from_manifest_version_14_a_long_text_displaces_no_other() {
    for person in [None, Some(("who", 256))] {
        let count_windows = |row_account: bool| {
            let spec = DataSpec { row_account, ..spec(2, person) };
            let mut table = CsvTable::new(&b"who,says\na,abcdef\nb,gh\n"[..], b',').unwrap();
            let mut kept = 0;
            let keep = |_: &TypedRow| {
                kept += 1;
                true
            };
            let (text, limit) = (spec.text.as_ref().unwrap(), (ReadMode::Tolerant, 3));
            let omissions = &mut Omissions::default();
            read_table(&mut table, &spec, text, limit, &Assets::none(), omissions, keep).unwrap();
            kept
        };
        assert_eq!([false, true].map(count_windows), [3, 6]);
    }
}

proptest! {
    #[test]
    fn a_persons_windows_are_independent_of_other_persons(
        cells in proptest::collection::vec((0u8..4, "[a-z]{1,9}"), 0..30), other in 0u8..4) {
        let read = |rows: &[(u8, String)]| {
            let mut text = String::from("who,says\n");
            rows.iter().for_each(|(who, says)| text += &format!("p{who},{says}\n"));
            let spec = spec(3, Some(("who", 3)));
            let data = Dataset::read_tolerant(text.as_bytes(), &spec).unwrap().0;
            let all = rows_by_person(&data);
            // Persons are numbered in order of first appearance.
            let mut order: Vec<u8> = Vec::new();
            rows.iter().for_each(|(who, _)| if !order.contains(who) { order.push(*who) });
            order.into_iter().zip(all).collect::<Vec<_>>()
        };
        let rest: Vec<_> = cells.iter().filter(|(who, _)| *who != other).cloned().collect();
        let all: Vec<_> = read(&cells).into_iter().filter(|(who, _)| *who != other).collect();
        prop_assert_eq!(all, read(&rest));
    }

    #[test]
    fn arbitrary_bytes_below_the_header_cause_no_error(tail in proptest::collection::vec(
        prop_oneof![any::<u8>(), Just(b','), Just(b'\n'), Just(b'"')], 0..200)) {
        let table = [b"who,says\n".as_slice(), &tail].concat();
        prop_assert!(Dataset::read_tolerant(&table[..], &spec(3, Some(("who", 3)))).is_ok());
    }
}

fn rows_by_person(data: &Dataset) -> Vec<Vec<String>> {
    let all = rows(data);
    let persons = data.persons().unwrap();
    let windows_of =
        |person| persons.rows_of(person).iter().map(|row| all[*row as usize].clone()).collect();
    (0..persons.len() as u32).map(windows_of).collect()
}

/// A word-level tokenizer with a vocabulary of five tokens.
const TOKENIZER: &str = r#"{"version":"1.0","truncation":null,"padding":null,"added_tokens":[],
"normalizer":{"type":"Lowercase"},"pre_tokenizer":{"type":"Whitespace"},"post_processor":null,
"decoder":null,"model":{"type":"WordLevel","vocab":{"[UNK]":0,"the":1,"cat":2,"sat":3,"mat":4},
"unk_token":"[UNK]"}}"#;

#[test]
fn labelled_text_becomes_one_window_with_the_jobs_tokenizer_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokenizer.json");
    std::fs::write(&path, TOKENIZER).unwrap();
    let sha256 = crate::assets::file_sha256(&path).unwrap();
    let spec = |vocabulary, sha256: &str| DataSpec {
        text: Some(TextSpec {
            column: "says".into(),
            context: 3,
            tokenizer: TokenizerSpec::File { sha256: sha256.into(), vocabulary },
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
        }),
        groups: vec![GroupSpec {
            column: "y".into(),
            values: vec!["no".into(), "yes".into()],
            edges: Vec::new(),
        }],
        ..DataSpec::new(LabelSpec::binary("y", "yes", "no"), Vec::new())
    };
    let table = "says,y\nThe cat sat, yes\n\"the dog sat on\",no\n,no\nsat,maybe\n";
    let assets = Assets::new(folder.path());
    let read = |spec: &DataSpec, assets: &Assets| {
        Dataset::read_table_tolerant(&mut CsvTable::new(table.as_bytes(), b',')?, spec, assets)
    };
    let (data, skipped) = read(&spec(5, &sha256), &assets).unwrap();
    let (mut out, norm) = (Vec::new(), Normalisation::identity(0));
    data.features(&[0, 1], &norm, &mut out);
    // The second text is truncated to the context length.
    assert_eq!(out, [1.0, 2.0, 3.0, 1.0, 0.0, 3.0]);
    assert_eq!(data.labels(&[0, 1]), [1.0, 0.0]);
    assert_eq!((data.groups(0), data.groups(1)), (&[1][..], &[0][..]));
    assert!(!data.is_language_model() && data.input_width() == 3);
    assert_eq!((skipped.empty_texts, skipped.unknown_labels), (1, 1));
    for (spec, assets, expected_message) in [
        (spec(6, &sha256), &assets, "has 5 tokens, but the job specifies 6"),
        (spec(5, &"0".repeat(64)), &assets, "into that folder"),
        (spec(5, &sha256), &Assets::none(), "no folder of public files"),
    ] {
        let error = read(&spec, assets).unwrap_err().to_string();
        assert!(error.contains(expected_message), "{error}");
    }
    std::fs::write(&path, "{}").unwrap();
    let sha256 = crate::assets::file_sha256(&path).unwrap();
    let broken = read(&spec(5, &sha256), &assets).unwrap_err();
    assert!(matches!(broken, DataError::Tokenizer { .. }));
}

#[test]
fn two_texts_of_a_row_are_fitted_into_one_window() {
    let mut spec = spec(8, None);
    spec.label = LabelSpec::binary("same", "1", "0");
    spec.text.as_mut().unwrap().pair = Some("answer".into());
    let table = "same,says,answer\n1,abcdefgh,xyz\n0,a,b\n1,only,\n0,,none\n";
    let (data, skipped) = Dataset::read_tolerant(table.as_bytes(), &spec).unwrap();
    let mut out = Vec::new();
    data.features(&[0, 1], &Normalisation::identity(0), &mut out);
    // The second text is encoded as input-only tokens (read but never predicted), each stored as `-2 - token`.
    let second = |text: &str| text.bytes().map(|byte| -2.0 - f32::from(byte)).collect::<Vec<_>>();
    let first = |text: &str| text.bytes().map(f32::from).collect::<Vec<_>>();
    let wanted = [
        [first("abcd"), second("xyz"), vec![PADDING]].concat(),
        [first("a"), second("b"), vec![PADDING; 6]].concat(),
    ];
    assert_eq!(out, wanted.concat());
    assert_eq!((data.len(), skipped.empty_texts, data.labels(&[0, 1])), (2, 2, vec![1.0, 0.0]));
}

/// Reads JSON lines as a node does, with this prompt and chat format. Returns the rendered rows.
fn read_with_prompt(
    prompt: &str,
    conversation: Option<ChatFormat>,
    lines: &str,
) -> (Vec<String>, Skipped) {
    let mut spec = spec(15, None);
    spec.text = spec.text.map(|text| TextSpec {
        prompt: Some(prompt.into()),
        end: Some(".".into()),
        conversation,
        ..text
    });
    spec.validate().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.jsonl");
    std::fs::write(&path, lines).unwrap();
    let records = Records::new(path, Source::File, None).unwrap().last_versions().unwrap();
    let (data, skipped) = records.load(&spec, &Assets::none()).unwrap();
    let (all, mut out): (Vec<u32>, _) = ((0..data.len() as u32).collect(), Vec::new());
    data.features(&all, &Normalisation::identity(0), &mut out);
    (out.chunks(data.input_width()).map(render_tokens).collect(), skipped)
}

#[test]
fn prompt_and_completion_columns_form_one_conversation() {
    let mut format = ChatFormat::default();
    (format.start.user, format.after_user.assistant) = (Some("u:".into()), Some("|a:".into()));
    let message =
        |role: &str, content: &str| serde_json::json!([{ "role": role, "content": content }]);
    let says = message("assistant", "yes");
    // The second prompt is a list that is stored as text, and the last two are not lists.
    let prompts = [
        message("user", "hi"),
        message("user", "ho").to_string().into(),
        "hi".into(),
        serde_json::Value::Null,
    ];
    let lines =
        prompts.map(|asks| format!("{}\n", serde_json::json!({ "asks": asks, "says": says })));
    let (rows, skipped) = read_with_prompt("{asks}", Some(format), &lines.concat());
    assert_eq!(rows, ["U:HI|A:yes._____", "U:HO|A:yes._____"]);
    assert_eq!(skipped.malformed_conversations, 2);
}

#[test]
fn an_empty_field_of_the_prompt_keeps_the_record() {
    let lines = [r#""context": "c","#, r#""context": "","#, r#""context": null,"#, ""]
        .map(|context| format!("{{\"ask\": \"q\", {context} \"says\": \"yes\"}}\n"));
    let (rows, skipped) = read_with_prompt("{ask}|{context}|", None, &lines.concat());
    assert_eq!(
        rows,
        ["Q|C|yes.________", "Q||yes._________", "Q||yes._________", "Q||yes._________"]
    );
    assert_eq!(skipped, Skipped::default());
}
