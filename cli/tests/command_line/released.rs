//! Every command line that released versions of the separate programs (such as `simulate` and `aggregator`) accepted
//! still parses, and means the same when it is rewritten as a `tributary` command.

use clap::error::ErrorKind;
use tributary_cli::respell_commands;

use super::{flatten_matches, parse, parse_separate};

/// Returns each command line of `released.txt`, and whether it must parse without any error. Each option listed after
/// `|` in the file is appended to its command line to form an additional line. Such a line may fail, because the option
/// may require or conflict with another one.
fn released_lines() -> Vec<(String, bool)> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/command_line/released.txt");
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (complete, options) = line.split_once(" | ").unwrap_or((line, ""));
        lines.push((complete.to_owned(), true));
        lines.extend(options.split_whitespace().map(|word| (format!("{complete} {word}"), false)));
    }
    assert!(lines.len() > 500, "{}", lines.len());
    lines
}

#[test]
fn every_released_command_and_option_still_parses() {
    let mut failures = Vec::new();
    for (line, is_complete) in released_lines() {
        let Err(error) = parse_separate(&line) else { continue };
        let needs_other_options = matches!(
            error.kind(),
            ErrorKind::ArgumentConflict | ErrorKind::MissingRequiredArgument
        );
        if is_complete || !needs_other_options {
            failures.push(format!("{line}: {error}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn tributary_form_of_a_command_selects_the_same_program_and_arguments() {
    let mut failures = Vec::new();
    for (mut line, _) in released_lines() {
        let command = line.split(' ').nth(1).unwrap();
        // These commands are specific to each executable, so `tributary` does not forward them.
        if ["completions", "man", "trainer"].contains(&command) {
            continue;
        }
        // `tributary query` needs an option that selects an aggregator rather than local files. The value is arbitrary.
        if line.starts_with("aggregator query") && !line.contains("--identity") {
            line += " --identity=1";
        }
        let Ok((program, matches)) = parse_separate(&line) else { continue };
        let respelled = respell_commands(&line);
        assert!(respelled.starts_with("tributary "), "{respelled}");
        let expected = (program, flatten_matches(&matches));
        match parse(&respelled).map(|(program, found)| (program, flatten_matches(&found))) {
            Ok(found) if found == expected => {}
            other => failures.push(format!("{respelled}: {other:?}, expected {expected:?}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
