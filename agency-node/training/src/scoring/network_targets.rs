//! Counts the labels of each target of a network with its own loss, and scores the network on one target at a time.
//!
//! A job does not say which output belongs to which target, so both the loss and the output of a target are found through
//! the network's loss. All results are exact, and must not leave an agency.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tributary_data::Dataset;
use tributary_job::spec::FeatureSpec;
use tributary_job::{JobSpec, Normalisation};

use super::metrics::auc;
use super::network::AppliedNetwork;
use crate::batch::Rows;
use crate::trainer::{NetworkValues, TrainerError};

/// The longest vector whose elements count as separate targets, and the longest such vector with the bounds 0 and 1, which
/// usually holds yes-or-no labels. Longer ones are signals or sequences.
const MAX_ELEMENTS: usize = 16;
const MAX_LABEL_ELEMENTS: usize = 256;

/// The most targets whose losses are measured, because each takes a pass over its test records.
const MAX_LOSSES: usize = 64;

/// Two outputs that are valid both as logits and as probabilities.
const PROBED_OUTPUTS: [f32; 2] = [0.25, 0.75];

/// A target column, or one element of a vector of labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkTarget {
    /// The column, or `COLUMN[INDEX]`.
    pub name: String,
    /// The positions of its values in a record.
    values: Range<usize>,
}

/// The results for one target, or for one task of `data.label.targets`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TargetScores {
    /// [`NetworkTarget::name`], or the task's name.
    pub name: String,
    /// Number of the agencies' records with a label, if their tables are at hand.
    pub labels: Option<u64>,
    /// Number of test records with a label.
    pub test_labels: u64,
    /// The mean loss of those records when all their other targets are missing. Absent if the loss needs several targets
    /// together.
    pub loss: Option<f64>,
    /// The area under the ROC curve, if the labels are 0 and 1 and the loss compares them with one output.
    pub auc: Option<f64>,
    /// The accuracy, for a task with classes among a job's `data.label.targets`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<f64>,
    /// The AUC or accuracy of the pooled baseline on such a job's task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled: Option<f64>,
}

impl NetworkTarget {
    /// Returns the targets of a job, which has none unless it trains a network with its own loss and separate targets.
    #[must_use]
    pub fn list(job: &JobSpec) -> Vec<Self> {
        let network = job.model.family().custom_network();
        if !network.is_some_and(|graph| graph.loss.is_some() && graph.has_separate_targets()) {
            return Vec::new();
        }
        let (mut targets, mut end) = (Vec::new(), 0);
        for (feature, is_target) in job.data.features.iter().zip(job.target_feature_mask()) {
            let (column, values) = (feature.name(), end..end + feature.width());
            end = values.end;
            if is_target && has_separate_elements(feature) {
                targets.extend(values.enumerate().map(|(index, at)| Self {
                    name: format!("{column}[{index}]"),
                    values: at..at + 1,
                }));
            } else if is_target {
                targets.push(Self { name: column.to_owned(), values });
            }
        }
        targets
    }

    fn has_label(&self, record: &[f32]) -> bool {
        record.iter().take(self.values.end).skip(self.values.start).any(|value| !value.is_nan())
    }
}

/// Returns the rows that have a label, for each target.
#[must_use]
pub fn labelled_rows(targets: &[NetworkTarget], data: &Dataset) -> Vec<Vec<u32>> {
    let mut found = vec![Vec::new(); targets.len()];
    // Without standardisation, a missing number is NaN.
    let (normalisation, mut record) = (Normalisation::identity(0), Vec::new());
    for row in (0..data.len() as u32).take_while(|_| !targets.is_empty()) {
        data.features(&[row], &normalisation, &mut record);
        for (target, rows) in targets.iter().zip(&mut found) {
            rows.extend(target.has_label(&record).then_some(row));
        }
    }
    found
}

impl AppliedNetwork<'_> {
    /// Scores each target on the table. Returns nothing unless there are several, and one of them has a score of its own.
    ///
    /// # Errors
    /// As [`Trainer::network_values`](crate::Trainer::network_values).
    pub fn score_targets(
        &mut self,
        targets: &[NetworkTarget],
    ) -> Result<Vec<TargetScores>, TrainerError> {
        let [first, _, ..] = targets else { return Ok(Vec::new()) };
        let (first_target, mut scores) = (first.values.start, Vec::new());
        let mut outputs = None;
        for (target, rows) in targets.iter().zip(labelled_rows(targets, self.data)) {
            let loss = if targets.len() <= MAX_LOSSES {
                self.mean_loss(target, first_target, &rows)?
            } else {
                None
            };
            scores.push(TargetScores {
                name: target.name.clone(),
                labels: None,
                test_labels: rows.len() as u64,
                loss,
                auc: self.target_auc(target, first_target, &rows, &mut outputs)?,
                accuracy: None,
                pooled: None,
            });
        }
        let has_score = scores.iter().any(|target| target.loss.or(target.auc).is_some());
        Ok(if has_score { scores } else { Vec::new() })
    }

    /// Returns the mean loss of `rows` on one target, unless no row has a loss other than zero.
    fn mean_loss(
        &mut self,
        target: &NetworkTarget,
        first_target: usize,
        rows: &[u32],
    ) -> Result<Option<f64>, TrainerError> {
        let mut losses = Vec::with_capacity(rows.len());
        for part in rows.chunks(self.data.rows_per_call()) {
            let scores = self.scores_alone(target, first_target, part, &[])?;
            let first_scores = scores.iter().step_by((scores.len() / part.len()).max(1));
            losses.extend(first_scores.filter(|loss| !loss.is_nan()).map(|loss| f64::from(*loss)));
        }
        let mean = losses.iter().sum::<f64>() / losses.len() as f64;
        Ok(Some(mean).filter(|mean| mean.is_finite() && losses.iter().any(|loss| *loss != 0.0)))
    }

    /// Returns the AUC of a yes-or-no target. `outputs` keeps the predictions of all rows for the next call.
    fn target_auc(
        &mut self,
        target: &NetworkTarget,
        first_target: usize,
        rows: &[u32],
        outputs: &mut Option<Vec<f32>>,
    ) -> Result<Option<f64>, TrainerError> {
        let (mut labels, mut record) = (Vec::with_capacity(rows.len()), Vec::new());
        for row in rows {
            self.data.features(&[*row], self.normalisation, &mut record);
            match record.get(target.values.clone()) {
                Some([label]) if [0.0, 1.0].contains(label) => labels.push(*label),
                _ => return Ok(None),
            }
        }
        let Some((positive, _)) = rows.iter().zip(&labels).find(|(_, label)| **label > 0.5) else {
            return Ok(None);
        };
        let width = self.data.input_width();
        let count = self.values(&[*positive], width, NetworkValues::Outputs)?.len();
        // A prediction of this size is a picture or a signal, which is too large to keep for all rows.
        if count > 16 * MAX_LABEL_ELEMENTS {
            return Ok(None);
        }
        let Some(output) = self.find_output(target, first_target, *positive, count)? else {
            return Ok(None);
        };
        let outputs = match outputs {
            Some(outputs) => outputs,
            None => {
                let all_rows = Vec::from_iter(0..self.data.len() as u32);
                outputs.insert(self.values(&all_rows, width, NetworkValues::Outputs)?)
            }
        };
        let predictions = rows.iter().filter_map(|row| outputs.get(*row as usize * count + output));
        Ok(auc(&Vec::from_iter(predictions.copied()), &labels))
    }

    /// Returns the only one of `count` outputs on which the loss of a positive record depends, if raising it lowers that loss.
    /// Each probe raises the outputs whose positions have one bit set.
    fn find_output(
        &mut self,
        target: &NetworkTarget,
        first_target: usize,
        positive: u32,
        count: usize,
    ) -> Result<Option<usize>, TrainerError> {
        let bits = count.next_power_of_two().ilog2() as usize;
        let mut probes = PROBED_OUTPUTS.map(|output| vec![output; count]).concat();
        for bit in 0..bits {
            probes.extend((0..count).map(|position| PROBED_OUTPUTS[(position >> bit) & 1]));
        }
        let scores = self.scores_alone(target, first_target, &[positive], &probes)?;
        let losses = scores.get(scores.len().saturating_sub(bits + 2)..);
        let Some([low, high, by_bit @ ..]) = losses else { return Ok(None) };
        let position = by_bit.iter().rev().try_fold(0, |position, loss| {
            Some(2 * position + [low, high].iter().position(|probed| *probed == loss)?)
        });
        Ok(position.filter(|position| high < low && *position < count))
    }

    /// Returns [`NetworkValues::Scores`] of `rows`, in which all targets but one are missing.
    fn scores_alone(
        &mut self,
        target: &NetworkTarget,
        first_target: usize,
        rows: &[u32],
        constants: &[f32],
    ) -> Result<Vec<f32>, TrainerError> {
        let (width, mut records) = (self.data.input_width(), Vec::new());
        self.data.features(rows, self.normalisation, &mut records);
        for record in records.chunks_exact_mut(width) {
            record[first_target..target.values.start].fill(f32::NAN);
            record[target.values.end..].fill(f32::NAN);
        }
        let wanted = NetworkValues::Scores(constants);
        self.trainer.network_values(self.parameters, Rows::new(&records, width)?, wanted)
    }
}

fn has_separate_elements(feature: &FeatureSpec) -> bool {
    let FeatureSpec::Array { shape, min, max, .. } = feature else { return false };
    let limit = if (*min, *max) == (0.0, 1.0) { MAX_LABEL_ELEMENTS } else { MAX_ELEMENTS };
    shape.len() == 1 && (2..=limit).contains(&feature.width())
}
