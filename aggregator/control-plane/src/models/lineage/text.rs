//! Formats lineage reports for a terminal. A report has a short header, followed by the `Display` output of its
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
    let LineageReport { id, lineage, given: exports } = report;
    let mut out = String::new();
    if lineage.is_question {
        push_line(&mut out, "answer", id);
    } else {
        push_line(&mut out, "model", id);
        push_line(&mut out, "exported", &format!("to {}", format_recipients(exports)));
    }
    format!("{out}\n{lineage}")
}

/// Formats the uses of a dataset.
pub fn format_uses(uses: &DatasetUses) -> String {
    let DatasetUses { dataset, withdrawn, models, answers } = uses;
    let (model_count, answer_count) =
        (count(models.len(), "model"), count(answers.len(), "answer"));
    // The line counts the models and answers that used the dataset. Scripts match this wording.
    let mut out = format!("{dataset} is in {model_count} and {answer_count}\n");
    if let Some(day) = withdrawn {
        let text =
            format!("on {day}. These models were trained on the dataset: train again without it");
        push_line(&mut out, "withdrawn", &text);
    }
    for DatasetUse { job, through, given: exports } in models {
        let through =
            through.as_ref().map(|predecessor| format!(", which continued from {predecessor}"));
        let text = format!(
            "{job}{}: exported to {}",
            through.unwrap_or_default(),
            format_recipients(exports)
        );
        push_line(&mut out, "model", &text);
    }
    push_line(
        &mut out,
        "answers",
        &format_list(answers.iter().map(|answer| answer.job.clone()).collect()),
    );
    out
}

fn format_recipients(exports: &[ExportEntry]) -> String {
    if exports.is_empty() {
        return "no recipients".to_owned();
    }
    let describe_export = |export: &ExportEntry| {
        let file = export.sha256.get(..HASH_DIGITS).unwrap_or_default();
        format!("{} on {} (file hash {file})", export.to, export.day())
    };
    // List a recipient once per file and day.
    let mut seen = BTreeSet::new();
    format_list(
        exports.iter().map(describe_export).filter(|line| seen.insert(line.clone())).collect(),
    )
}

/// Joins the first items and counts the rest.
fn format_list(mut items: Vec<String>) -> String {
    let omitted_count = items.len().saturating_sub(MAX_LISTED);
    items.truncate(MAX_LISTED);
    if omitted_count > 0 {
        items.push(format!("and {omitted_count} more (--json lists all)"));
    }
    items.join(", ")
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
