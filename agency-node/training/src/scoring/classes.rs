//! A classifier's scores on labelled records: macro-F1, recall by class, and accuracy against the share of records that are
//! coded automatically.
//!
//! The scores are exact, and as confidential as the records. This module applies no model.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_job::spec::{LabelSpec, LabelValues};

use super::metrics::predicted_class;

/// The confidences at which [`Automation`] is measured.
const CONFIDENCES: [f64; 11] = [0.0, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99];

/// The confidences that a line of text shows.
const SHOWN_CONFIDENCES: [f64; 3] = [0.5, 0.7, 0.9];

/// What a classifier predicts for one labelled record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Decision {
    /// The true class, which may be [unlisted](super::metrics::is_unlisted).
    pub label: u32,
    /// The most probable class; `None` if a probability is NaN.
    pub predicted: Option<u32>,
    /// The probability of that class.
    pub confidence: f32,
}

/// A classifier's scores. A record whose label is none of its classes counts as an error in all of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClassScores {
    /// Number of records.
    pub records: u64,
    /// Number of those whose label is none of the model's classes.
    pub unlisted: u64,
    /// The share of correct predictions.
    pub accuracy: f64,
    /// The mean F1 score of all labels that occur or are predicted, as in scikit-learn.
    pub macro_f1: f64,
    /// The scores of the model's classes, in its order.
    pub classes: Vec<ClassScore>,
    /// The results of accepting only confident predictions, by ascending confidence.
    pub automation: Vec<Automation>,
}

/// The scores of one class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClassScore {
    /// The name of the class.
    pub class: String,
    /// Number of records that have it.
    pub records: u64,
    /// The share of these for which it is predicted; `None` without records.
    pub recall: Option<f64>,
    /// The share of its predictions that are correct; `None` if it is never predicted.
    pub precision: Option<f64>,
}

/// The result of coding a record automatically if the prediction is confident, and leaving the rest to people.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Automation {
    /// The lowest probability of the predicted class that is accepted.
    pub confidence: f64,
    /// The share of records that are coded automatically.
    pub share: f64,
    /// The accuracy on these records; `None` if there are none.
    pub accuracy: Option<f64>,
}

/// Returns each record's decision. `probabilities` has the shape `[records, outputs]`; a binary model has one output.
pub fn decide(probabilities: &[f32], outputs: usize, labels: &[f32]) -> Vec<Decision> {
    let decision = |(row, label): (&[f32], &f32)| {
        let (class, confidence) = predicted_class(row).unzip();
        Decision {
            label: *label as u32,
            predicted: class.map(|class| class as u32),
            confidence: confidence.unwrap_or_default(),
        }
    };
    probabilities.chunks_exact(outputs.max(1)).zip(labels).map(decision).collect()
}

impl Decision {
    /// Whether the true class is predicted.
    pub fn is_correct(&self) -> bool {
        self.predicted == Some(self.label)
    }
}

impl ClassScores {
    /// Scores the decisions. Returns `None` if there are none, or the label has no classes.
    pub fn new(label: &LabelSpec, decisions: &[Decision]) -> Option<Self> {
        let names = class_names(label)?;
        let mut counts = BTreeMap::<u32, Counts>::new();
        for decision in decisions {
            let of_label = counts.entry(decision.label).or_default();
            of_label.records += 1;
            of_label.correct += usize::from(decision.is_correct());
            if let Some(class) = decision.predicted {
                counts.entry(class).or_default().predicted += 1;
            }
        }
        let f1 = |class: &Counts| share(2 * class.correct, class.records + class.predicted);
        let score = |(index, class): (u32, String)| {
            let Counts { records, predicted, correct } =
                counts.get(&index).copied().unwrap_or_default();
            let (recall, precision) = (share(correct, records), share(correct, predicted));
            ClassScore { class, records: records as u64, recall, precision }
        };
        Some(Self {
            records: decisions.len() as u64,
            unlisted: counts
                .range(names.len() as u32..)
                .map(|(_, class)| class.records as u64)
                .sum(),
            accuracy: share(counts.values().map(|class| class.correct).sum(), decisions.len())?,
            macro_f1: counts.values().filter_map(f1).sum::<f64>() / counts.len() as f64,
            classes: (0..).zip(names).map(score).collect(),
            automation: CONFIDENCES.map(|confidence| automate(decisions, confidence)).into(),
        })
    }

    /// Describes [`Self::automation`] at a few confidences, or returns `None` if no prediction reaches any of them.
    pub fn describe_automation(&self) -> Option<String> {
        let describe = |point: &Automation| {
            let (percent, accuracy) = (100.0 * point.share, point.accuracy?);
            Some(format!(
                "{percent:.0} % at accuracy {accuracy:.3} (confidence {})",
                point.confidence
            ))
        };
        let shown =
            self.automation.iter().filter(|point| SHOWN_CONFIDENCES.contains(&point.confidence));
        let parts: Vec<String> = shown.filter_map(describe).collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}

/// How often a class is the label, the prediction, and both.
#[derive(Clone, Copy, Default)]
struct Counts {
    records: usize,
    predicted: usize,
    correct: usize,
}

fn class_names(label: &LabelSpec) -> Option<Vec<String>> {
    match &label.values {
        LabelValues::Binary { positive, negative } if label.duration.is_none() => {
            let negative = negative.clone().unwrap_or_else(|| format!("not {positive}"));
            Some(vec![negative, positive.clone()])
        }
        LabelValues::Classes(classes) => Some(classes.clone()),
        _ => None,
    }
}

fn automate(decisions: &[Decision], confidence: f64) -> Automation {
    let accepted = decisions.iter().filter(|decision| decision.confidence >= confidence as f32);
    let count = accepted.clone().count();
    Automation {
        confidence,
        share: share(count, decisions.len()).unwrap_or_default(),
        accuracy: share(accepted.filter(|decision| decision.is_correct()).count(), count),
    }
}

fn share(part: usize, whole: usize) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_match_a_worked_example_with_two_unlisted_labels() {
        let (a, b) = ([0.9, 0.1, 0.0], [0.3, 0.6, 0.1]);
        let decisions = decide([a, b, b, a, b].as_flattened(), 3, &[0.0, 0.0, 1.0, 7.0, 9.0]);
        let label = LabelSpec::classes("y", ["a", "b", "absent"]);
        let scores = ClassScores::new(&label, &decisions).unwrap();
        // The F1 score is 0.5 for `a` and `b`, and 0 for each unlisted label.
        assert_eq!((scores.unlisted, scores.accuracy, scores.macro_f1), (2, 0.4, 0.25));
        let by_class =
            Vec::from_iter(scores.classes.iter().map(|one| one.recall.zip(one.precision)));
        assert_eq!(by_class, [Some((0.5, 0.5)), Some((1.0, 1.0 / 3.0)), None]);
        let line = scores.describe_automation().unwrap();
        assert!(line.ends_with("40 % at accuracy 0.500 (confidence 0.9)"), "{line}");
        assert_eq!(ClassScores::new(&label, &[]), None);
    }

    #[test]
    fn a_binary_model_is_confident_at_both_ends_and_nan_is_an_error() {
        let decisions = decide(&[0.0, 0.5, 1.0, f32::NAN], 1, &[0.0, 1.0, 1.0, 0.0]);
        let scores = ClassScores::new(&LabelSpec::binary("y", "yes", "no"), &decisions).unwrap();
        assert_eq!((scores.classes[0].class.as_str(), scores.classes[0].recall), ("no", Some(0.5)));
        assert_eq!((scores.accuracy, scores.automation.last().unwrap().share), (0.75, 0.5));
    }
}
