//! Tests a diagnostic's line, and the options of its event.

use serde_json::{Value, json};

use crate::options::{Syntax, describe};
use crate::{Diagnostic, Level, UNCODED, warning};

fn values(diagnostic: &Diagnostic) -> Value {
    let syntax = Syntax { takes_value: true, is_text: false, choices: vec!["cox".to_owned()] };
    let options = describe(diagnostic, |_| Some(&syntax));
    options.iter().map(|option| option["value"].clone()).collect()
}

#[test]
fn a_line_of_a_peer_keeps_its_level_and_its_text() {
    for (line, level) in
        [("warning: note: a", Level::Warning), ("note: a", Level::Note), ("notes: a", Level::Text)]
    {
        let diagnostic = Diagnostic::from_line(UNCODED, line);
        assert_eq!((diagnostic.level, diagnostic.to_string().as_str()), (level, line));
    }
}

#[test]
fn a_suggested_value_arrives_unchanged() {
    for value in ["here", "größe", "it's --x", "AGE", "a:b", "No.", "1.10"] {
        let warning = warning!("test", "See `tributary new`.").suggest("keep", value);
        assert_eq!(values(&warning), json!([value]));
    }
    let options = describe(&warning!("test", "ä").suggest("keep", "COLUMN"), |_| None);
    assert_eq!(
        options,
        [json!({ "name": "keep", "start": 3, "end": 16, "placeholder": "COLUMN" })]
    );
}

#[test]
fn only_the_notation_makes_a_word_a_value() {
    let text = "--a cox, --b first. --c \"--d\" or --e 1,2; `tributary run --f`";
    assert_eq!(values(&warning!("test", "{text}")), json!(["cox", null, "--d", [1, 2]]));
    assert_eq!(values(&warning!("test", "--a yes or --a no")), json!(["yes", "no"]));
}
