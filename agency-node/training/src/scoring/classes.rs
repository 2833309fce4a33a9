//! A classifier's scores on labelled records: macro-F1, recall by class, accuracy against the share of records that are
//! coded automatically, and the cases that a risk model finds.
//!
//! The scores are exact, and as confidential as the records. This module applies no model.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_job::spec::{LabelSpec, LabelValues};

use super::metrics::predicted_class;
use crate::selected_units::Source;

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
    /// Whether the record may be coded automatically, which one without a readable text never is.
    pub is_codable: bool,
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
    /// Number of further labelled rows, which were not scored for lack of a text. They count as not coded automatically.
    #[serde(default)]
    pub blank: u64,
    /// For a yes-or-no label: how many of the cases the model finds. It is shown instead of automatic coding, because
    /// always answering no is accurate if the outcome is rare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub riskiest_tenth: Option<RiskiestTenth>,
}

/// The cases among the tenth of the records with the highest predicted risk. Records with equal risks share the last places.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RiskiestTenth {
    /// Number of cases among all records.
    pub cases: u64,
    /// The share of these that are in the tenth. Guessing finds 0.1.
    pub found: f64,
    /// The share of the tenth's records that are cases.
    pub precision: f64,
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
            is_codable: true,
        }
    };
    probabilities.chunks_exact(outputs.max(1)).zip(labels).map(decision).collect()
}

/// Marks the decisions on those `test` records that `predict` flags for review at every threshold.
pub fn mark_uncodable(mut decisions: Vec<Decision>, test: Source<'_>) -> Vec<Decision> {
    for (decision, row) in decisions.iter_mut().zip(test.rows) {
        decision.is_codable = test.dataset.text_problem(*row).is_none();
    }
    decisions
}

impl Decision {
    /// Whether the true class is predicted.
    pub fn is_correct(&self) -> bool {
        self.predicted == Some(self.label)
    }

    /// Returns the probability of yes, for a yes-or-no label.
    fn risk(&self) -> f32 {
        match self.predicted {
            Some(0) => 1.0 - self.confidence,
            Some(1) => self.confidence,
            _ => 0.0,
        }
    }
}

impl RiskiestTenth {
    fn new(decisions: &[Decision]) -> Self {
        let count = |decisions: &[Decision]| decisions.iter().filter(|one| one.label == 1).count();
        let mut sorted = decisions.to_vec();
        sorted.sort_by(|a, b| b.risk().total_cmp(&a.risk()));
        let (cases, tenth) = (count(decisions), decisions.len() as f64 / 10.0);
        let (mut places, mut found) = (tenth, 0.0);
        for tied in sorted.chunk_by(|a, b| a.risk() == b.risk()) {
            let taken = places.min(tied.len() as f64);
            found += count(tied) as f64 * taken / tied.len() as f64;
            places -= taken;
        }
        Self { cases: cases as u64, found: found / cases.max(1) as f64, precision: found / tenth }
    }
}

impl fmt::Display for RiskiestTenth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.cases == 0 {
            return f.write_str("the test records have no case");
        }
        write!(f, "the riskiest tenth has {:.0} % of the {} cases", 100.0 * self.found, self.cases)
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
            blank: 0,
            riskiest_tenth: matches!(label.values, LabelValues::Binary { .. })
                .then(|| RiskiestTenth::new(decisions)),
        })
    }

    /// Adds labelled rows that were not scored for lack of a text, and that people must therefore code.
    #[must_use]
    pub fn with_blanks(mut self, rows: u64) -> Self {
        let before = self.records + self.blank;
        for point in &mut self.automation {
            point.share *= before as f64 / (before + rows) as f64;
        }
        Self { blank: self.blank + rows, ..self }
    }

    /// Describes [`Self::automation`] at a few confidences, or returns `None` if no prediction reaches any of them.
    pub fn describe_automation(&self) -> Option<String> {
        let shown =
            self.automation.iter().filter(|point| SHOWN_CONFIDENCES.contains(&point.confidence));
        let points = shown
            .filter_map(|point| Some((100.0 * point.share, point.confidence, point.accuracy?)));
        let describe = |(at, (percent, confidence, accuracy)): (usize, (f64, f64, f64))| match at {
            0 => format!(
                "{percent:.0} % of the records have a confidence of at least {confidence}, with accuracy {accuracy:.3}"
            ),
            _ => format!("{percent:.0} % at least {confidence}, with {accuracy:.3}"),
        };
        let parts: Vec<String> = points.enumerate().map(describe).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

/// How often a class is the label, the prediction, and both.
#[derive(Clone, Copy, Default)]
struct Counts {
    records: usize,
    predicted: usize,
    correct: usize,
}

/// Returns the name of each class in the order of [`predicted_class`], or `None` if the label has no classes.
pub fn class_names(label: &LabelSpec) -> Option<Vec<String>> {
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
    let accepted =
        decisions.iter().filter(|one| one.is_codable && one.confidence >= confidence as f32);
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
        assert!(line.ends_with("40 % at least 0.9, with 0.500"), "{line}");
        assert_eq!(ClassScores::new(&label, &[]), None);
    }

    #[test]
    fn blank_texts_are_not_coded_whether_or_not_they_were_scored() {
        let mut decisions = decide([[1.0, 0.0, 0.0]; 4].as_flattened(), 3, &[0.0, 0.0, 0.0, 1.0]);
        decisions[3].is_codable = false;
        let scores = ClassScores::new(&LabelSpec::classes("y", ["a", "b", "c"]), &decisions);
        let scores = scores.unwrap().with_blanks(4);
        assert_eq!((scores.automation[0].share, scores.automation[0].accuracy), (0.375, Some(1.0)));
        assert_eq!((scores.accuracy, scores.riskiest_tenth), (0.75, None));
    }

    #[test]
    fn the_riskiest_tenth_divides_its_last_places_among_equal_risks() {
        let (mut risks, mut labels) = ([0.01; 20], [0.0; 20]);
        risks[15..].copy_from_slice(&[0.2, 0.2, 0.2, 0.2, 0.7]);
        [0, 15, 16, 19].into_iter().for_each(|case| labels[case] = 1.0);
        let label = LabelSpec::binary("y", "yes", "no");
        let scores = ClassScores::new(&label, &decide(&risks, 1, &labels)).unwrap();
        let expected = RiskiestTenth { cases: 4, found: 1.5 / 4.0, precision: 0.75 };
        assert_eq!(scores.riskiest_tenth, Some(expected));
    }

    #[test]
    fn a_binary_model_is_confident_at_both_ends_and_nan_is_an_error() {
        let decisions = decide(&[0.0, 0.5, 1.0, f32::NAN], 1, &[0.0, 1.0, 1.0, 0.0]);
        let scores = ClassScores::new(&LabelSpec::binary("y", "yes", "no"), &decisions).unwrap();
        assert_eq!((scores.classes[0].class.as_str(), scores.classes[0].recall), ("no", Some(0.5)));
        assert_eq!((scores.accuracy, scores.automation.last().unwrap().share), (0.75, 0.5));
    }
}
