//! Finds the confidence above which a classifier's predictions reach a wanted accuracy on new records, so that people need to
//! review only the others.
//!
//! The best threshold on the test records would miss that accuracy about half of the time. Thresholds are therefore lowered
//! step by step until an exact binomial test fails, from several starts that share the error rate (Angelopoulos et al. 2021,
//! "Learn then Test", fixed sequence testing). The results are exact, and as confidential as the records.

use std::collections::HashMap;

use serde::Serialize;
use tributary_job::spec::DataSpec;

use super::metrics::predicted_class;
use crate::selected_units::Source;

/// The probability that a threshold misses the wanted accuracy on new records.
const ERROR_RATE: f64 = 0.05;
/// The percentages of accepted records at which a search starts. One start would not do: a few records fail the test by
/// chance, and many fail it if the model is right only on its most confident ones.
const STARTS: [usize; 6] = [100, 50, 25, 12, 6, 3];
/// Thresholds are multiples of the reciprocal of this number, so that they can be typed.
const STEPS: f64 = 10_000.0;

/// A model's answer for one target of a labelled record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Answer {
    /// The confidence that `predict` states; `None` if it flags the record at every threshold.
    pub confidence: Option<f32>,
    /// Whether the class is right, or every code of a list.
    pub is_correct: bool,
    /// The record's [independent unit](super::parts::units).
    pub unit: u32,
}

/// What the test records show about automatic coding at a wanted accuracy.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Finding {
    /// A threshold reaches it with 95 % confidence.
    Found {
        /// The lowest confidence that is accepted.
        threshold: f64,
        /// The share of the test records that are coded automatically.
        share: f64,
        /// The accuracy on these.
        accuracy: f64,
    },
    /// Not even a model without errors could show it on so few records.
    TooFewRecords {
        /// The fewest independent records that could.
        needed: u64,
    },
    /// No threshold passes the test.
    NotReached,
}

/// The answers that a threshold accepts.
#[derive(Clone, Copy, Default)]
struct Accepted {
    threshold: f64,
    records: u64,
    errors: u64,
    /// The sum of the squared numbers of records per unit.
    squares: u64,
}

/// Returns the answers for each target, on the records that have its label. `probabilities` has the shape `[records, outputs]`,
/// and `units` has an entry for each record.
pub fn collect_answers(
    data: &DataSpec,
    probabilities: &[f32],
    Source { dataset, rows }: Source<'_>,
    units: &[u32],
) -> Vec<Vec<Answer>> {
    let (tasks, labels) = (data.label.tasks(), dataset.task_labels(rows));
    let mut answers = vec![Vec::new(); data.label.targets().len()];
    let records = probabilities.chunks_exact(data.output_width()).zip(labels.chunks(tasks.len()));
    for ((outputs, labels), (row, unit)) in records.zip(rows.iter().zip(units)) {
        let confidence = dataset.text_problem(*row).is_none().then_some(1.0);
        let mut of_record = vec![None; answers.len()];
        for (task, label) in tasks.iter().zip(labels).filter(|(_, label)| !label.is_nan()) {
            let (class, own) = predicted_class(&outputs[task.outputs.clone()]).unzip();
            let answer = of_record[task.target].get_or_insert(Answer {
                confidence,
                is_correct: true,
                unit: *unit,
            });
            answer.confidence = answer.confidence.zip(own).map(|(least, own)| least.min(own));
            answer.is_correct &= class == Some(*label as usize);
        }
        answers.iter_mut().zip(of_record).for_each(|(all, answer)| all.extend(answer));
    }
    answers
}

/// Finds the lowest threshold that reaches the `wanted` accuracy, which lies strictly between 0 and 1. `blanks` further records
/// have no text, and are not coded.
pub fn find_threshold(answers: &[Answer], blanks: u64, wanted: f64) -> Finding {
    let candidates = list_candidates(answers);
    // The starts must not depend on the errors. Those with too few records would only use up the error rate.
    let is_possible = |count: &usize| {
        let smallest = candidates.get(STARTS[count - 1] - 1).map_or(0, Accepted::independent);
        smallest >= count_needed(wanted, ERROR_RATE / *count as f64)
    };
    let Some(count) = (1..=STARTS.len()).rev().find(is_possible) else {
        return Finding::TooFewRecords { needed: count_needed(wanted, ERROR_RATE) };
    };
    let passes = |accepted: &&Accepted| accepted.p_value(wanted) <= ERROR_RATE / count as f64;
    let search = |start: &usize| candidates[start - 1..].iter().take_while(passes).last();
    match STARTS[..count].iter().filter_map(search).max_by_key(|accepted| accepted.records) {
        Some(Accepted { threshold, records, errors, .. }) => Finding::Found {
            threshold: *threshold,
            share: *records as f64 / (answers.len() as u64 + blanks) as f64,
            accuracy: (records - errors) as f64 / *records as f64,
        },
        None => Finding::NotReached,
    }
}

/// Returns the thresholds that accept at least 1, 2, ... 100 percent of the answers that have a confidence, or none without any.
fn list_candidates(answers: &[Answer]) -> Vec<Accepted> {
    let mut sorted: Vec<(f32, &Answer)> =
        answers.iter().filter_map(|answer| Some((answer.confidence?, answer))).collect();
    sorted.sort_by(|a, b| b.0.total_cmp(&a.0));
    let (mut accepted, mut sizes) = (Accepted::default(), HashMap::<u32, u64>::new());
    let mut rest = sorted.iter().peekable();
    let candidate = |percent: usize| {
        let (confidence, _) = sorted.get((sorted.len() * percent).div_ceil(100).checked_sub(1)?)?;
        let threshold = (f64::from(*confidence) * STEPS).floor() / STEPS;
        while let Some((_, answer)) = rest.next_if(|(own, _)| *own >= threshold as f32) {
            let size = sizes.entry(answer.unit).or_default();
            accepted.squares += 2 * *size + 1;
            *size += 1;
            accepted.records += 1;
            accepted.errors += u64::from(!answer.is_correct);
        }
        Some(Accepted { threshold, ..accepted })
    };
    (1..=100).filter_map(candidate).collect()
}

/// Returns how many records without an error pass the test at an error `rate`.
fn count_needed(wanted: f64, rate: f64) -> u64 {
    (rate.ln() / wanted.ln()).ceil() as u64
}

impl Accepted {
    /// Returns the effective number of records if those of a person are all right or all wrong (Kish 1965, "Survey
    /// Sampling"). The few errors of a good model could not show that they are less alike.
    fn independent(&self) -> u64 {
        self.records.pow(2) / self.squares.max(1)
    }

    /// Returns the probability of so few errors if the accuracy were only `wanted`.
    fn p_value(&self, wanted: f64) -> f64 {
        let trials = self.independent();
        let errors = (self.errors * trials).div_ceil(self.records.max(1));
        let mut log_term = trials as f64 * wanted.ln();
        let mut total = log_term.exp();
        for count in 1..=errors {
            log_term += ((trials - count + 1) as f64 / count as f64 * (1.0 - wanted) / wanted).ln();
            total += log_term.exp();
        }
        total
    }
}

#[cfg(test)]
mod tests;
