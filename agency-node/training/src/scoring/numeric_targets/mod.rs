//! Predictions and errors for numeric and count targets, in the label's original unit.
//!
//! Results computed on an agency's records are confidential. This module is independent of rounds and noise.

use tributary_job::evaluation::{REGRESSION_LEN, regression_contribution};
use tributary_job::{LabelScale, Normalisation};

use crate::scoring::evaluation::{Evaluation, predict};
use crate::trainer::{Trainer, TrainerError};
use tributary_data::dataset::Dataset;

/// Regression errors on a set of records, in the label's original unit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RegressionErrors {
    /// Mean absolute error.
    pub absolute: f64,
    /// `1 - mean loss / constant_loss`: R squared for a continuous target, or the explained deviance relative to a
    /// constant rate for counts. `None` if the constant model's loss is zero.
    pub explained: Option<f64>,
    /// Mean loss of the constant model, which predicts the mean label (with exposures: the overall rate) of the
    /// evaluated records.
    pub constant_loss: f64,
}

/// Labels and predictions of a set of records, with the label scale of the training data.
struct Predictions {
    scale: LabelScale,
    exposures: Option<Vec<f64>>,
    labels: Vec<f64>,
    predicted: Vec<f64>,
}

impl Predictions {
    fn compute(
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        dataset: &Dataset,
        rows: &[u32],
        normalisation: &Normalisation,
    ) -> Result<Option<Self>, TrainerError> {
        let Some(scale) = dataset.label_scale(normalisation) else { return Ok(None) };
        let outputs = predict(trainer, parameters, dataset, rows, normalisation)?;
        let exposures = dataset.exposures(rows);
        let predicted = to_label_units(&scale, &outputs, exposures.as_deref());
        let labels = dataset.labels(rows).into_iter().map(f64::from).collect();
        Ok(Some(Self { scale, exposures, labels, predicted }))
    }

    fn exposure(&self, index: usize) -> Option<f64> {
        self.exposures.as_ref()?.get(index).copied()
    }
}

/// Converts model outputs to the label's original unit. With exposures, the results are expected counts.
#[must_use]
pub fn to_label_units(scale: &LabelScale, outputs: &[f32], exposures: Option<&[f64]>) -> Vec<f64> {
    let exposure = |index: usize| exposures.and_then(|all| all.get(index)).copied();
    outputs
        .iter()
        .enumerate()
        .map(|(index, output)| scale.prediction(*output, exposure(index)))
        .collect()
}

/// Returns a model's mean loss and [`RegressionErrors`] on records with a continuous or count target.
///
/// # Errors
/// As [`Trainer::predict`].
pub(crate) fn evaluate(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    normalisation: &Normalisation,
) -> Result<Evaluation, TrainerError> {
    let predictions = Predictions::compute(trainer, parameters, dataset, rows, normalisation)?;
    Ok(predictions.map_or_else(Evaluation::default, |predictions| compute_metrics(&predictions)))
}

/// Evaluates the constant model of a whole dataset, which predicts its mean label or overall rate, on some of its records.
#[must_use]
pub fn evaluate_constant(dataset: &Dataset, rows: &[u32]) -> Evaluation {
    let exposures = |rows: &[u32]| dataset.exposures(rows).unwrap_or_else(|| vec![1.0; rows.len()]);
    let all: Vec<u32> = (0..dataset.len() as u32).collect();
    let total: f64 = dataset.labels(&all).into_iter().map(f64::from).sum();
    let rate = total / exposures(&all).iter().sum::<f64>();
    evaluate_predictions(dataset, rows, exposures(rows).iter().map(|size| rate * size).collect())
}

/// Evaluates given predictions, which are in the label's original unit.
pub(crate) fn evaluate_predictions(
    dataset: &Dataset,
    rows: &[u32],
    predicted: Vec<f64>,
) -> Evaluation {
    let Some(scale) = dataset.label_scale(&Normalisation::identity(0)) else {
        return Evaluation::default();
    };
    let labels = dataset.labels(rows).into_iter().map(f64::from).collect();
    compute_metrics(&Predictions { scale, exposures: dataset.exposures(rows), labels, predicted })
}

fn compute_metrics(predictions: &Predictions) -> Evaluation {
    let count = predictions.labels.len();
    let mut evaluation = Evaluation { records: count, ..Evaluation::default() };
    if count == 0 {
        return evaluation;
    }
    // Fit the best constant to the evaluated records.
    let exposure = |index: usize| predictions.exposure(index).unwrap_or(1.0);
    let total_exposure: f64 = (0..count).map(exposure).sum();
    let constant = predictions.labels.iter().sum::<f64>() / total_exposure;
    let (mut absolute, mut loss, mut constant_loss) = (0.0, 0.0, 0.0);
    for (index, (label, predicted)) in
        predictions.labels.iter().zip(&predictions.predicted).enumerate()
    {
        let error = predictions.scale.error(*predicted, *label);
        absolute += error.absolute;
        loss += error.loss;
        constant_loss += predictions.scale.error(constant * exposure(index), *label).loss;
    }
    let records = count as f64;
    // Despite its name, this field holds the mean squared error or, for counts, the mean Poisson deviance.
    evaluation.log_loss = Some(loss / records);
    let explained = (constant_loss > 0.0).then(|| 1.0 - loss / constant_loss);
    evaluation.errors = Some(RegressionErrors {
        absolute: absolute / records,
        explained,
        constant_loss: constant_loss / records,
    });
    evaluation
}

/// Returns each record's contribution to an evaluation round: see [`regression_contribution`].
///
/// # Errors
/// As [`Trainer::predict`].
pub(crate) fn contributions(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    normalisation: &Normalisation,
) -> Result<Vec<[f64; REGRESSION_LEN]>, TrainerError> {
    let Some(predictions) =
        Predictions::compute(trainer, parameters, dataset, rows, normalisation)?
    else {
        return Ok(Vec::new());
    };
    let (scale, loss_normaliser) = (predictions.scale, predictions.scale.loss_normaliser());
    let records = predictions.labels.iter().zip(&predictions.predicted).enumerate();
    let record_contribution = |(index, (label, predicted)): (usize, (&f64, &f64))| {
        let error = scale.error(*predicted, *label);
        let constant_error =
            scale.error(scale.constant_prediction(predictions.exposure(index)), *label);
        regression_contribution(
            error.absolute / scale.deviation,
            error.loss / loss_normaliser,
            constant_error.loss / loss_normaliser,
        )
    };
    Ok(records.map(record_contribution).collect())
}

/// Returns each record's loss in the unit that an evaluation round has for a model with the normalisation `unit`.
///
/// # Errors
/// As [`Trainer::predict`].
pub(super) fn losses(
    trainer: &mut dyn Trainer,
    (parameters, normalisation): (&[f32], &Normalisation),
    dataset: &Dataset,
    rows: &[u32],
    unit: &Normalisation,
) -> Result<Vec<f64>, TrainerError> {
    let predictions = Predictions::compute(trainer, parameters, dataset, rows, normalisation)?;
    let Some((predictions, scale)) = predictions.zip(dataset.label_scale(unit)) else {
        return Ok(Vec::new());
    };
    let loss = |(label, predicted): (&f64, &f64)| {
        scale.error(*predicted, *label).loss / scale.loss_normaliser()
    };
    Ok(predictions.labels.iter().zip(&predictions.predicted).map(loss).collect())
}

#[cfg(test)]
mod tests;
