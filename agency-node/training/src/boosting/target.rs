//! Objectives of the baseline trees: the scores, gradients and loss for each type of label.
//!
//! To add a type, add a variant and handle it in each function.

use tributary_job::spec::{DataSpec, LabelValues};

use tributary_job::model::label_scale::deviance;

use crate::numerics::softmax::{class, softmax};
use crate::scoring::metrics;

/// Lower bound on a record's second derivative, which prevents division by zero in a leaf.
const MIN_CURVATURE: f32 = 1e-6;

/// A kind of label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// One of two values; the score is a logit.
    Binary,
    /// One of the given number of classes, each with its own score. The softmax of the scores gives the class
    /// probabilities.
    Classes(usize),
    /// A number; the score is the prediction.
    Number,
    /// A count, or a survival outcome treated as a count of 0 or 1 events. The score is the log of the expected count.
    Count,
}

impl Target {
    /// Returns the kind of label in a job's data, or `None` for texts, several targets and unlabelled data.
    pub fn from_spec(spec: &DataSpec) -> Option<Self> {
        match &spec.label.values {
            _ if spec.text.is_some() || spec.has_words() => None,
            _ if spec.label.duration.is_some() => Some(Self::Count),
            LabelValues::Binary { .. } => Some(Self::Binary),
            LabelValues::Classes(classes) => Some(Self::Classes(classes.len())),
            LabelValues::Number { .. } => Some(Self::Number),
            LabelValues::Count { .. } => Some(Self::Count),
            LabelValues::Targets(_) | LabelValues::NextToken => None,
        }
    }

    /// Number of scores per record.
    pub(super) fn outputs(self) -> usize {
        match self {
            Self::Classes(count) => count,
            Self::Binary | Self::Number | Self::Count => 1,
        }
    }

    /// Returns the best constant scores. Adding 0.5 to each class's record count, or to the sum of count labels, keeps
    /// the scores finite. `exposure` is the total exposure of a count target.
    pub(super) fn base_scores(self, labels: &[f32], exposure: f64) -> Vec<f32> {
        let sum = || labels.iter().copied().map(f64::from).sum::<f64>();
        let count =
            |label: f32| labels.iter().filter(|value| **value == label).count() as f64 + 0.5;
        match self {
            Self::Binary => vec![(count(1.0) / count(0.0)).ln() as f32],
            Self::Classes(classes) => {
                (0..classes).map(|class| count(class as f32).ln() as f32).collect()
            }
            Self::Number => vec![(sum() / labels.len() as f64) as f32],
            Self::Count => vec![((sum() + 0.5) / exposure).ln() as f32],
        }
    }

    /// Applies the inverse link, which turns scores into probabilities, numbers or counts.
    pub(super) fn means(self, scores: &[f32], out: &mut Vec<f32>) {
        out.clear();
        out.extend_from_slice(scores);
        match self {
            Self::Binary => out.iter_mut().for_each(|score| *score = 1.0 / (1.0 + (-*score).exp())),
            Self::Classes(classes) => out.chunks_exact_mut(classes).for_each(softmax),
            Self::Number => {}
            Self::Count => out.iter_mut().for_each(|score| *score = score.exp()),
        }
    }

    /// Computes the first and second derivative of each record's loss with respect to the score with the index
    /// `output`. As in XGBoost, the multiclass second derivative is `2 p (1 - p)`, twice the value in Friedman (2001),
    /// because the trees of all classes are added at once.
    pub(super) fn gradients(
        self,
        means: &[f32],
        labels: &[f32],
        output: usize,
        out: &mut Vec<[f32; 2]>,
    ) {
        out.clear();
        out.extend(means.chunks_exact(self.outputs()).zip(labels).map(|(means, label)| {
            let mean = means[output];
            let (observed, curvature) = match self {
                Self::Binary => (*label, mean * (1.0 - mean)),
                Self::Classes(classes) => {
                    let is_true_class = class(*label, classes) == Some(output);
                    (f32::from(is_true_class), 2.0 * mean * (1.0 - mean))
                }
                Self::Number => (*label, 1.0),
                Self::Count => (*label, mean),
            };
            [mean - observed, curvature.max(MIN_CURVATURE)]
        }));
    }

    /// Returns the mean loss: cross-entropy in nats, squared error for numbers, or Poisson deviance for counts. Returns
    /// `None` without records.
    pub(super) fn loss(self, means: &[f32], labels: &[f32]) -> Option<f64> {
        match self {
            Self::Binary => metrics::log_loss(means, labels),
            Self::Classes(classes) => metrics::class_log_loss(means, classes, labels),
            Self::Number => mean_loss(means, labels, |mean, label| (mean - label).powi(2)),
            Self::Count => mean_loss(means, labels, |mean, label| deviance(label, mean)),
        }
    }
}

fn mean_loss(means: &[f32], labels: &[f32], loss: impl Fn(f64, f64) -> f64) -> Option<f64> {
    let losses =
        means.iter().zip(labels).map(|(mean, label)| loss((*mean).into(), (*label).into()));
    (!labels.is_empty()).then(|| losses.sum::<f64>() / labels.len() as f64)
}
