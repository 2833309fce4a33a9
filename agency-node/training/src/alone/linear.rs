//! A ridge regression on all of an agency's records, as a model that can be scored.
//!
//! A classifier's regression has an output for each of the job's classes, followed by one for each *own code*: a label in the
//! agency's records that the job does not list.

use std::collections::BTreeSet;

use tributary_data::sparse::SparseRows;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, LabelValues};

use super::inputs::Inputs;
use super::regression::{Example, Layer, Outcome, Regression};
use super::split::training_folds;
use crate::batch::MICROBATCH;
use crate::local::Source;
use crate::local::validated::Records;
use crate::numerics::softmax::softmax;
use crate::numerics::target::sigmoid;
use crate::scoring::classes::{Decision, decide};
use crate::scoring::numeric_targets::{evaluate_predictions, to_label_units};
use crate::scoring::parts::Scores;
use crate::trainer::{Trainer, TrainerError};

/// Maximum number of inputs other than zero, and of logits, that are held in memory. They then take about a gigabyte.
const MAX_VALUES: usize = 1 << 26;

/// A fitted regression.
#[derive(Debug, Clone)]
pub struct Linear {
    inputs: Inputs,
    normalisation: Normalisation,
    /// The dataset's labels of the own codes, in ascending order.
    own_codes: Vec<u32>,
    layer: Layer,
}

/// Two regressions with the same penalty.
pub(super) struct LinearFits {
    /// The fit without the validation records.
    pub validated: Linear,
    /// The fit on all records.
    pub complete: Linear,
}

/// Returns the display name of the regression for a job's label, or `None` if there is no such regression.
pub(super) fn regression_name(data: &DataSpec) -> Option<&'static str> {
    match data.label.values {
        LabelValues::Number { .. } => Some("linear regression"),
        LabelValues::Count { .. } => Some("Poisson regression"),
        _ => data.class_count().map(|_| "logistic regression"),
    }
}

impl Linear {
    /// Fits the regression for a label that has a [`regression_name`]. Returns `None` without records, or with too many for
    /// the memory.
    pub(super) fn fit(
        trainer: &mut dyn Trainer,
        inputs: Inputs,
        data: &DataSpec,
        records: Records<'_>,
    ) -> Result<Option<LinearFits>, TrainerError> {
        let own_codes = find_own_codes(data, records);
        let outputs = match data.class_count() {
            Some(classes) if !own_codes.is_empty() => classes + own_codes.len(),
            _ => data.output_width(),
        };
        let (width, norm) = (inputs.width(data), records.normalisation);
        let (mut values, mut examples) = (SparseRows::default(), Vec::new());
        let validation =
            records.validation.iter().map(|source| (*source, vec![0; source.rows.len()]));
        let training = records.training.iter().map(|source| (*source, training_folds(*source)));
        let class_weights = data.label.weights();
        for (Source { dataset, rows }, folds) in validation.chain(training) {
            for part in rows.chunks(MICROBATCH.min(dataset.rows_per_call())) {
                inputs.add(trainer, (dataset, part), norm, &mut values)?;
                if values.nonzero_count() + values.len().max(width) * outputs > MAX_VALUES {
                    return Ok(None);
                }
            }
            examples.extend(rows.iter().zip(folds).map(|(row, fold)| {
                let outcome =
                    to_outcome(&dataset.training_targets(&[*row], norm), data, &own_codes);
                let weight = match outcome {
                    Outcome::Class(class) => class_weights.get(class).copied(),
                    _ => None,
                };
                Example { outcome, weight: weight.unwrap_or(1.0) as f32, fold }
            }));
        }
        if examples.is_empty() {
            return Ok(None);
        }
        let [validated, complete] =
            Regression::new(values, examples, width, outputs).fit().map(|layer| Self {
                inputs: inputs.clone(),
                normalisation: norm.clone(),
                own_codes: own_codes.clone(),
                layer,
            });
        Ok(Some(LinearFits { validated, complete }))
    }

    /// Whether it has learned labels that the job does not list.
    pub(super) fn has_own_codes(&self) -> bool {
        !self.own_codes.is_empty()
    }

    /// Returns the layer with the job's outputs. For a classifier, it gives the probabilities of the job's classes on the
    /// condition that the label is one of them.
    pub(super) fn listed_layer(&self, data: &DataSpec) -> Layer {
        let (Layer { weights, biases }, outputs) = (&self.layer, data.output_width());
        let width = weights.len() / biases.len();
        if outputs == 1 && self.has_own_codes() {
            // A binary model's logit is the difference of its two classes' logits.
            let weights = (0..width).map(|at| weights[width + at] - weights[at]).collect();
            return Layer { weights, biases: vec![biases[1] - biases[0]] };
        }
        Layer { weights: weights[..outputs * width].to_vec(), biases: biases[..outputs].to_vec() }
    }

    /// Returns a classifier's probabilities from its [`Self::listed_layer`], `[records, outputs]`.
    pub(super) fn predict_listed(
        &self,
        trainer: &mut dyn Trainer,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut values = self.apply(trainer, &self.listed_layer(data), test)?;
        match data.output_width() {
            1 => values.iter_mut().for_each(|logit| *logit = sigmoid(*logit)),
            outputs => values.chunks_mut(outputs).for_each(softmax),
        }
        Ok(values)
    }

    /// Scores a regression of numbers or counts.
    pub(super) fn score_numbers(
        &self,
        trainer: &mut dyn Trainer,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Scores, TrainerError> {
        let dataset = test.dataset;
        let Some(scale) = dataset.label_scale(&self.normalisation) else {
            return Ok(Scores::default());
        };
        Scores::try_from_rows(data, test, |rows| {
            let outputs = self.apply(trainer, &self.layer, Source { dataset, rows })?;
            let predicted = to_label_units(&scale, &outputs, dataset.exposures(rows).as_deref());
            Ok(evaluate_predictions(dataset, rows, predicted))
        })
    }

    /// Decides among the job's classes and the own codes. The own codes get this regression's probabilities, and the job's
    /// classes share the rest in the proportions `listed`, which any classifier of the job has predicted.
    pub(super) fn decide_with(
        &self,
        trainer: &mut dyn Trainer,
        listed: &[f32],
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Vec<Decision>, TrainerError> {
        let outputs = self.layer.biases.len();
        let classes = outputs - self.own_codes.len();
        let mut probabilities = self.apply(trainer, &self.layer, test)?;
        for (row, listed) in
            probabilities.chunks_mut(outputs).zip(listed.chunks(data.output_width()))
        {
            softmax(row);
            let rest: f32 = row[..classes].iter().sum();
            match *listed {
                [positive] => row[..classes].copy_from_slice(&[1.0 - positive, positive]),
                _ => row[..classes].copy_from_slice(listed),
            }
            row[..classes].iter_mut().for_each(|probability| *probability *= rest);
        }
        let mut decisions = decide(&probabilities, outputs, &test.dataset.labels(test.rows));
        for class in decisions.iter_mut().filter_map(|decision| decision.predicted.as_mut()) {
            if let Some(own) = (*class as usize).checked_sub(classes) {
                *class = self.own_codes[own];
            }
        }
        Ok(decisions)
    }

    /// Returns a layer's outputs for some records, `[records, outputs]`.
    fn apply(
        &self,
        trainer: &mut dyn Trainer,
        Layer { weights, biases }: &Layer,
        Source { dataset, rows }: Source<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let (mut inputs, width) = (SparseRows::default(), weights.len() / biases.len());
        let mut outputs = Vec::with_capacity(rows.len() * biases.len());
        for part in rows.chunks(MICROBATCH.min(dataset.rows_per_call())) {
            inputs.clear();
            self.inputs.add(trainer, (dataset, part), &self.normalisation, &mut inputs)?;
            for (columns, values) in (0..inputs.len()).map(|row| inputs.row(row)) {
                outputs.extend(biases.iter().enumerate().map(|(output, bias)| {
                    let (own, terms) = (&weights[output * width..], columns.iter().zip(values));
                    bias + terms.map(|(column, value)| own[*column as usize] * value).sum::<f32>()
                }));
            }
        }
        Ok(outputs)
    }
}

/// Returns the labels of the records that are none of a classifier's classes, in ascending order.
fn find_own_codes(data: &DataSpec, records: Records<'_>) -> Vec<u32> {
    let Some(classes) = data.class_count() else { return Vec::new() };
    let sources = records.training.iter().chain(records.validation);
    let labels = sources.flat_map(|source| source.dataset.labels(source.rows));
    let own = labels.map(|label| label as u32).filter(|label| *label as usize >= classes);
    BTreeSet::from_iter(own).into_iter().collect()
}

/// Converts a record's [training targets](tributary_data::Dataset::training_targets).
fn to_outcome(targets: &[f32], data: &DataSpec, own_codes: &[u32]) -> Outcome {
    match (data.class_count(), targets.get(1)) {
        (Some(classes), _) => {
            let own = own_codes.binary_search(&(targets[0] as u32));
            Outcome::Class(own.map_or(targets[0] as usize, |own| classes + own))
        }
        (None, Some(offset)) => Outcome::Count { count: targets[0], offset: *offset },
        (None, None) => Outcome::Number(targets[0]),
    }
}
