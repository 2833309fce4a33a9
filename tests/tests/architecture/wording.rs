//! Checks that product code never branches on the wording of a message by searching it for a literal phrase.
//!
//! A message can then be reworded without changing behaviour. The check is a heuristic over source lines: it finds only
//! string literals that are passed directly to a search or comparison, which is how such code is usually first written.

use super::sources::files;

/// Calls that search a text, in Rust and in Python, up to the opening quotation mark of a literal.
const SEARCHES: [&str; 18] = [
    ".starts_with(\"",
    ".ends_with(\"",
    ".contains(\"",
    ".strip_prefix(\"",
    ".strip_suffix(\"",
    ".trim_start_matches(\"",
    ".trim_end_matches(\"",
    ".split(\"",
    ".split_once(\"",
    ".rsplit_once(\"",
    ".find(\"",
    "== \"",
    "!= \"",
    ".startswith(\"",
    ".endswith(\"",
    ".removeprefix(\"",
    ".removesuffix(\"",
    ".partition(\"",
];

/// Path fragments that identify tests and examples, which are exempt.
const EXEMPT: [&str; 6] =
    ["tests/", "tests.rs", "fixtures", "conformance/", "kill.rs", "examples/"];

/// Folders with Python code of the product.
const PYTHON: [&str; 2] = ["python/src", "agency-node/convert/src"];

/// Phrases that may be searched for, each with the reason why rewording a message cannot change it.
const ALLOWED: &[(&str, &str)] = &[
    ("error: ", "the label of clap's errors"),
    ("extensions = ", "a key of a published codebook"),
    (" (uid ", "part of an operator's name in signed records"),
    (" from ", "part of the format in which a published card describes an array"),
    (" time", "part of the format in which a user types the bounds of timestamps"),
    ("epsilon ", "a model's total in stored statements, whose wording is fixed"),
    ("FIPS mode", "the output of `--version`; packaging fails if it is missing"),
    ("Index Cond:", "PostgreSQL's query plans"),
    ("(returns ", "PostgreSQL's query plans"),
    ("failed printing to std", "a panic of the standard library"),
    ("failed printing to stdout: ", "a panic of the standard library"),
    ("Broken pipe", "a panic of the standard library"),
    ("character set", "an error of pyreadstat"),
    ("<built-in function getitem>", "a name in PyTorch's graphs"),
    (": test", "the output of the test harness"),
    ("test ", "the output of the test harness"),
    (" - should panic", "the output of the test harness"),
    ("ignored, ", "the output of the test harness"),
    (" stdout ----", "the output of the test harness"),
    ("skipped: ", "the label with which a test reports that it was skipped"),
    ("skipped in part: ", "the label with which a test reports that it was skipped"),
    ("file access limited to", "a trainer's status, whose words the released trainers fix"),
    ("no network, no other programs", "a trainer's status, whose words the released trainers fix"),
    ("tributary node ", "the name of the program, with which its commands begin"),
    (" years", "part of a table's cell, as in `90+ years`"),
    ("tensor file", "a label passed to `Assets::find`, which is not a text search"),
    ("base model", "a label passed to `Assets::find`, which is not a text search"),
    ("base model's config.json", "a label passed to `Assets::find`, which is not a text search"),
];

#[test]
fn no_logic_searches_for_a_phrase() {
    let root = tributary_tests::root();
    let (mut found, mut unused) = (Vec::new(), ALLOWED.to_vec());
    let python = PYTHON.iter().flat_map(|folder| files(&root.join(folder), "py"));
    for path in files(&root, "rs").into_iter().chain(python) {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        if EXEMPT.iter().any(|part| name.contains(part)) {
            continue;
        }
        for (line, phrase) in searched_phrases(&std::fs::read_to_string(&path).unwrap()) {
            unused.retain(|(allowed, _)| *allowed != phrase);
            if ALLOWED.iter().all(|(allowed, _)| *allowed != phrase) {
                found.push(format!("{name}:{line}: {phrase:?}"));
            }
        }
    }
    assert!(
        found.is_empty(),
        "branch on a typed reason or error, not on wording (docs/developers/reasons.md):\n{}",
        found.join("\n")
    );
    assert!(unused.is_empty(), "remove these from ALLOWED: {unused:?}");
}

/// A warning that is printed directly would not reach Python as a warning.
#[test]
fn warnings_and_notes_are_diagnostics() {
    let root = tributary_tests::root();
    let product = ["agency-node", "aggregator", "common", "simulations"];
    for path in product.iter().flat_map(|folder| files(&root.join(folder), "rs")) {
        let source: String = std::fs::read_to_string(&path).unwrap().split_whitespace().collect();
        for start in ["eprintln!(\"warning:", "eprintln!(\"note:"] {
            assert!(!source.contains(start), "{}: use `warning!` or `note!`", path.display());
        }
    }
}

#[test]
fn phrases_are_found_and_other_literals_are_not() {
    let source = r#"if reason.starts_with("cancelled by ") && name.ends_with(".csv") {}
// text.contains("a comment")
let names = list.split(", ");
if "cells failed" in str(error):
#[cfg(test)]
mod tests {
    assert!(text.contains("a test"));
}"#;
    assert_eq!(searched_phrases(source), [(1, "cancelled by "), (4, "cells failed")]);
}

/// The phrases that a source file searches for, with their line numbers. The scan stops at the file's test module.
fn searched_phrases(source: &str) -> Vec<(usize, &str)> {
    let code = (1..).zip(source.lines()).take_while(|(_, line)| !is_test_module(line));
    let mut found = Vec::new();
    for (number, line) in code.filter(|(_, line)| !line.trim_start().starts_with(['/', '#'])) {
        let arguments = SEARCHES.iter().flat_map(|search| line.split(search).skip(1));
        let arguments = arguments.filter_map(|rest| rest.split('"').next());
        // Python's `"phrase" in text`.
        let membership_literals = line.match_indices("\" in ").filter_map(|(end, _)| {
            let (_, literal) = line[..end].rsplit_once('"')?;
            Some(literal).filter(|_| line[..end].matches('"').count() % 2 == 1)
        });
        let phrases = arguments.chain(membership_literals).filter(|literal| is_phrase(literal));
        found.extend(phrases.map(|phrase| (number, phrase)));
    }
    found
}

fn is_test_module(line: &str) -> bool {
    line.contains("mod ") && line.ends_with("tests {")
}

/// Whether a literal has a space and a word of at least three letters.
fn is_phrase(literal: &str) -> bool {
    let mut words = literal.split(|letter: char| !letter.is_ascii_alphabetic());
    literal.contains(' ') && words.any(|word| word.len() >= 3)
}
