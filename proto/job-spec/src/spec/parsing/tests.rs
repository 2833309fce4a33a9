//! Tests that all mistakes in a job file are reported together, one per line.

use super::*;
use crate::fixtures::JOB;

fn error_lines(text: &str) -> Vec<String> {
    let error = JobSpec::from_toml(text).unwrap_err().to_string();
    let text = error.strip_prefix("job specification: ").unwrap();
    match text.split_once('\n') {
        Some((_, listed_errors)) => {
            listed_errors.lines().map(|line| line.trim().to_owned()).collect()
        }
        None => vec![text.to_owned()],
    }
}

fn job_with_changes(changes: &[(&str, &str)]) -> String {
    changes.iter().fold(JOB.to_owned(), |text, (from, to)| {
        assert!(text.contains(from), "{from}");
        text.replacen(from, to, 1)
    })
}

#[test]
fn range_errors_of_all_sections_are_reported_together() {
    let text = job_with_changes(&[
        ("name = \"toy\"", "name = \"Toy\""),
        ("\"b\"", "\"a\""),
        ("max = 10.0", "max = -1.0"),
        ("hidden = [4]", "hidden = [0]"),
        ("rounds = 10", "rounds = 0\nmomentum = 2.0"),
        ("delta = 1e-6", "delta = 0.5"),
        ("min_survivors = 4", "max_attempts = 0"),
    ]);
    let found = error_lines(&text);
    let fields: Vec<&str> = found.iter().filter_map(|line| line.split(": ").next()).collect();
    let expected = [
        "name",
        "agencies",
        "data.features.x",
        "model.hidden",
        "training.rounds",
        "training.momentum",
        "privacy.delta",
        "secure_aggregation.max_attempts",
    ];
    assert_eq!(fields, expected, "{found:#?}");
}

#[test]
fn misspelled_key_does_not_hide_range_errors() {
    // The value of a misspelled field is validated too.
    let text = job_with_changes(&[
        ("learning_rate = 0.5", "learning_rat = -1.0"),
        ("rounds = 10", "rounds = 0"),
    ]);
    let expected = [
        "training.learning_rat: unknown field `learning_rat`, did you mean `learning_rate`?",
        "training.rounds: must be between 1 and 100,000",
        "training.learning_rate: must be finite and positive",
    ];
    assert_eq!(error_lines(&text), expected);
    // If one section cannot be parsed, the others are still checked.
    let text = job_with_changes(&[("hidden = [4]\n", ""), ("rounds = 10", "rounds = 0")]);
    let expected =
        ["model.hidden: missing field `hidden`", "training.rounds: must be between 1 and 100,000"];
    assert_eq!(error_lines(&text), expected);
}

#[test]
fn manifest_validation_reports_only_the_first_error() {
    let mut manifest = crate::fixtures::manifest(JOB);
    manifest.spec.training.rounds = 0;
    manifest.spec.privacy.delta = 1.0;
    // Validating the job specification alone finds both errors; `others` holds those after the first.
    assert_eq!(manifest.spec.validate().unwrap_err().others.len(), 1);
    let text = manifest.validate().unwrap_err().to_string();
    assert_eq!(text, "job specification: training.rounds: must be between 1 and 100,000");
}
