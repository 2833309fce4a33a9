//! Formats lineage reports for a terminal, around the display form of a
//! [`Lineage`](tributary_model_files::provenance::Lineage).

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::{DatasetUse, DatasetUses, ExportEntry, LineageReport};

/// Maximum number of items listed. The rest are only counted.
const MAX_LISTED: usize = 20;

/// Digits of a file's hash that are shown.
const HASH_DIGITS: usize = 8;

/// Formats the lineage of a model or answer.
pub fn format_lineage(report: &LineageReport) -> String {
    let LineageReport { id, lineage, given } = report;
    let mut out = String::new();
    if lineage.is_question {
        push_line(&mut out, "answer", id);
    } else {
        push_line(&mut out, "model", id);
        push_line(&mut out, "given to", &format_recipients(given));
    }
    format!("{out}\n{lineage}")
}

/// Formats the uses of a dataset.
pub fn format_uses(uses: &DatasetUses) -> String {
    let DatasetUses { dataset, withdrawn, models, answers } = uses;
    let (model_count, answer_count) =
        (count(models.len(), "model"), count(answers.len(), "answer"));
    let mut out = format!("{dataset} is in {model_count} and {answer_count}\n");
    if let Some(day) = withdrawn {
        let text = format!("on {day}. It stays in these models: train again without it");
        push_line(&mut out, "withdrawn", &text);
    }
    for DatasetUse { job, through, given } in models {
        let through = through.as_ref().map(|other| format!(", which continued from {other}"));
        let text =
            format!("{job}{}: given to {}", through.unwrap_or_default(), format_recipients(given));
        push_line(&mut out, "model", &text);
    }
    push_line(
        &mut out,
        "answers",
        &format_list(answers.iter().map(|answer| answer.job.clone()).collect()),
    );
    out
}

fn format_recipients(given: &[ExportEntry]) -> String {
    if given.is_empty() {
        return "nobody yet".to_owned();
    }
    let one = |given: &ExportEntry| {
        let file = given.sha256.get(..HASH_DIGITS).unwrap_or_default();
        format!("{} on {} (file {file})", given.to, given.day())
    };
    // List a recipient once per file and day.
    let mut named = BTreeSet::new();
    format_list(given.iter().map(one).filter(|one| named.insert(one.clone())).collect())
}

/// Joins the first items and counts the rest.
fn format_list(mut all: Vec<String>) -> String {
    let more = all.len().saturating_sub(MAX_LISTED);
    all.truncate(MAX_LISTED);
    if more > 0 {
        all.push(format!("and {more} more (--json has them)"));
    }
    all.join(", ")
}

fn push_line(out: &mut String, label: &str, text: &str) {
    if !text.is_empty() {
        // Writing to a string does not fail.
        let _ = writeln!(out, "{label:<10}{text}");
    }
}

fn count(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}
