//! Warns of the tasks of which the shared model expects many cases in an agency's records, but those have next to none. The
//! usual cause is another spelling of a code, or another coding system.
//!
//! This module reads no files and needs no trainer.

use tributary_job::spec::DataSpec;
use tributary_profile::wording::quote_texts;
use tributary_training::alone::own::{ENOUGH_CASES, Examples, shared_outputs};

/// The fewest expected cases that cause a warning. Chance gives none of them less than once in a hundred times.
const MIN_EXPECTED_CASES: f64 = 5.0;

/// The lowest expected rate that causes a warning. A job's noise often inflates smaller ones.
const MIN_EXPECTED_RATE: f64 = 0.01;

/// A task with fewer than [`ENOUGH_CASES`] has next to none if they are at most this share of the expected ones.
const MAX_FOUND_SHARE: f64 = 0.1;

/// A yes-or-no task's cases in the agency's labelled records.
#[derive(Clone, Default)]
struct Cases {
    labels: usize,
    found: usize,
    expected: f64,
}

/// Returns a warning for each target of `data` that has such tasks. `shared` is the shared model's data, and `unlisted` has each
/// target's other codes, the commonest first.
pub(super) fn describe(
    (data, shared): (&DataSpec, &DataSpec),
    examples: &Examples,
    unlisted: &[Vec<String>],
) -> Vec<String> {
    let (tasks, targets) = (data.label.tasks(), data.label.targets());
    let mut absent = vec![Vec::new(); targets.len()];
    for (index, outputs) in shared_outputs(&data.label, shared).into_iter().enumerate() {
        if outputs.len() != 1 || !tasks[index].is_yes_or_no() {
            continue;
        }
        let labels = examples.labels().iter().skip(index).step_by(tasks.len());
        let logits =
            examples.records.shared.iter().skip(outputs.start).step_by(shared.output_width());
        let cases = Cases::count(labels.zip(logits));
        if cases.are_absent() {
            absent[tasks[index].target].push((tasks[index].name.as_str(), cases));
        }
    }
    let mut warnings = Vec::new();
    for ((target, absent), unlisted) in targets.iter().zip(&mut absent).zip(unlisted) {
        if absent.is_empty() {
            continue;
        }
        absent.sort_by(|a, b| b.1.expected.total_cmp(&a.1.expected));
        let found: usize = absent.iter().map(|(_, cases)| cases.found).sum();
        let expected: f64 = absent.iter().map(|(_, cases)| cases.expected).sum();
        let (count, result) = match found {
            0 => ("no case".to_owned(), "keeps"),
            1 => ("only one case".to_owned(), "stays near"),
            _ => (format!("only {found} cases"), "stays near"),
        };
        let remedy = if unlisted.is_empty() {
            format!("Check that column {:?} records them as the model's job does.", target.column)
        } else {
            format!(
                "Column {:?} has the codes {} instead, which count as \"no\" for the model's codes. If they mean the same, \
                 recode them in the table or with a mapping.",
                target.column,
                quote_texts(unlisted.iter().map(String::as_str))
            )
        };
        warnings.push(format!(
            "The records have {count} of {}, where the shared model expects about {expected:.0}. The adapted model {result} \
             the shared predictions for these. {remedy}",
            quote_texts(absent.iter().map(|(name, _)| *name))
        ));
    }
    warnings
}

impl Cases {
    /// Counts records, each of which is given by its label and the shared model's logit.
    fn count<'a>(records: impl Iterator<Item = (&'a f32, &'a f32)>) -> Self {
        let mut cases = Self::default();
        for (label, logit) in records.filter(|(label, _)| !label.is_nan()) {
            cases.labels += 1;
            cases.found += usize::from(*label == 1.0);
            cases.expected += 1.0 / (1.0 + f64::from(-logit).exp());
        }
        cases
    }

    fn are_absent(&self) -> bool {
        self.expected >= MIN_EXPECTED_CASES.max(MIN_EXPECTED_RATE * self.labels as f64)
            && self.found < ENOUGH_CASES
            && self.found as f64 <= MAX_FOUND_SHARE * self.expected
    }
}
