//! Formats lineage reports for a terminal, around the display form of a
//! [`Lineage`](tributary_model_files::provenance::Lineage).

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::{DatasetUses, Given, Origin, Use};

/// Maximum number of items listed. The rest are only counted.
const MOST: usize = 20;

/// Digits of a file's hash that are shown.
const DIGITS: usize = 8;

/// Formats the lineage of a model or answer.
pub fn origin(origin: &Origin) -> String {
    let Origin { id, lineage, given } = origin;
    let mut out = String::new();
    if lineage.is_question {
        line(&mut out, "answer", id);
    } else {
        line(&mut out, "model", id);
        line(&mut out, "given to", &given_to(given));
    }
    format!("{out}\n{lineage}")
}

/// Formats the uses of a dataset.
pub fn uses(uses: &DatasetUses) -> String {
    let DatasetUses { dataset, withdrawn, models, answers } = uses;
    let (some, others) = (count(models.len(), "model"), count(answers.len(), "answer"));
    let mut out = format!("{dataset} is in {some} and {others}\n");
    if let Some(day) = withdrawn {
        let text = format!("on {day}. It stays in these models: train again without it");
        line(&mut out, "withdrawn", &text);
    }
    for Use { job, through, given } in models {
        let through = through.as_ref().map(|other| format!(", which continued from {other}"));
        let text = format!("{job}{}: given to {}", through.unwrap_or_default(), given_to(given));
        line(&mut out, "model", &text);
    }
    line(&mut out, "answers", &listed(answers.iter().map(|answer| answer.job.clone()).collect()));
    out
}

fn given_to(given: &[Given]) -> String {
    if given.is_empty() {
        return "nobody yet".to_owned();
    }
    let one = |given: &Given| {
        let file = given.sha256.get(..DIGITS).unwrap_or_default();
        format!("{} on {} (file {file})", given.to, given.day())
    };
    // List a recipient once per file and day.
    let mut named = BTreeSet::new();
    listed(given.iter().map(one).filter(|one| named.insert(one.clone())).collect())
}

/// Joins the first items and counts the rest.
fn listed(mut all: Vec<String>) -> String {
    let more = all.len().saturating_sub(MOST);
    all.truncate(MOST);
    if more > 0 {
        all.push(format!("and {more} more (--json has them)"));
    }
    all.join(", ")
}

fn line(out: &mut String, label: &str, text: &str) {
    if !text.is_empty() {
        // Writing to a string does not fail.
        let _ = writeln!(out, "{label:<10}{text}");
    }
}

fn count(number: usize, of: &str) -> String {
    if number == 1 { format!("1 {of}") } else { format!("{number} {of}s") }
}
