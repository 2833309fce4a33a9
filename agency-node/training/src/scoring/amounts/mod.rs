//! Predictions and errors for numeric and count targets, in the label's original unit.
//!
//! Results computed on an agency's records are sensitive. This module is independent of rounds and noise.

use tributary_job::evaluation::{AMOUNTS_LEN, shares};
use tributary_job::{LabelScale, Normalisation};

use crate::scoring::evaluation::{Evaluation, predict};
use crate::trainer::{Trainer, TrainerError};
use tributary_data::dataset::Dataset;

/// Regression errors on a set of records, in the label's original unit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Errors {
    /// Mean absolute error.
    pub absolute: f64,
    /// Fraction of a constant model's loss that the model explains: R squared for numbers, or the explained deviance
    /// relative to a constant rate for counts. `None` if the constant model's loss is zero.
    pub explained: Option<f64>,
    /// Mean loss of the constant model.
    pub constant_loss: f64,
}

/// Labels and predictions of a set of records, with the label scale of the training data.
struct Answers {
    scale: LabelScale,
    exposures: Option<Vec<f64>>,
    labels: Vec<f64>,
    said: Vec<f64>,
}

impl Answers {
    fn of(
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        dataset: &Dataset,
        rows: &[u32],
        norm: &Normalisation,
    ) -> Result<Option<Self>, TrainerError> {
        let Some(scale) = dataset.label_scale(norm) else { return Ok(None) };
        let outputs = predict(trainer, parameters, dataset, rows, norm)?;
        let exposures = dataset.exposures(rows);
        let said = in_units(&scale, &outputs, exposures.as_deref());
        let labels = dataset.labels(rows).into_iter().map(f64::from).collect();
        Ok(Some(Self { scale, exposures, labels, said }))
    }

    fn exposure(&self, at: usize) -> Option<f64> {
        self.exposures.as_ref()?.get(at).copied()
    }
}

/// Converts model outputs to the label's original unit. With exposures, the results are expected counts.
#[must_use]
pub fn in_units(scale: &LabelScale, outputs: &[f32], exposures: Option<&[f64]>) -> Vec<f64> {
    let exposure = |at: usize| exposures.and_then(|all| all.get(at)).copied();
    outputs.iter().enumerate().map(|(at, output)| scale.answer(*output, exposure(at))).collect()
}

/// Measures a model on records whose label is a number or a count: the mean loss and the [`Errors`].
///
/// # Errors
/// As [`Trainer::predict`].
pub(crate) fn evaluate(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    norm: &Normalisation,
) -> Result<Evaluation, TrainerError> {
    let answers = Answers::of(trainer, parameters, dataset, rows, norm)?;
    Ok(answers.map_or_else(Evaluation::default, |answers| measured(&answers)))
}

/// Evaluates given predictions, which are in the label's original unit.
pub(crate) fn evaluate_answers(dataset: &Dataset, rows: &[u32], said: Vec<f64>) -> Evaluation {
    let Some(scale) = dataset.label_scale(&Normalisation::identity(0)) else {
        return Evaluation::default();
    };
    let labels = dataset.labels(rows).into_iter().map(f64::from).collect();
    measured(&Answers { scale, exposures: dataset.exposures(rows), labels, said })
}

fn measured(answers: &Answers) -> Evaluation {
    let count = answers.labels.len();
    let mut found = Evaluation { records: count, ..Evaluation::default() };
    if count == 0 {
        return found;
    }
    // Fit the best constant to the evaluated records.
    let exposure = |at: usize| answers.exposure(at).unwrap_or(1.0);
    let watched: f64 = (0..count).map(exposure).sum();
    let constant = answers.labels.iter().sum::<f64>() / watched;
    let (mut absolute, mut loss, mut of_constant) = (0.0, 0.0, 0.0);
    for (at, (label, said)) in answers.labels.iter().zip(&answers.said).enumerate() {
        let miss = answers.scale.miss(*said, *label);
        absolute += miss.absolute;
        loss += miss.loss;
        of_constant += answers.scale.miss(constant * exposure(at), *label).loss;
    }
    let records = count as f64;
    found.log_loss = Some(loss / records);
    let explained = (of_constant > 0.0).then(|| 1.0 - loss / of_constant);
    found.errors = Some(Errors {
        absolute: absolute / records,
        explained,
        constant_loss: of_constant / records,
    });
    found
}

/// Returns each record's contribution to an evaluation round: see [`shares`].
///
/// # Errors
/// As [`Trainer::predict`].
pub(crate) fn contributions(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    dataset: &Dataset,
    rows: &[u32],
    norm: &Normalisation,
) -> Result<Vec<[f64; AMOUNTS_LEN]>, TrainerError> {
    let Some(answers) = Answers::of(trainer, parameters, dataset, rows, norm)? else {
        return Ok(Vec::new());
    };
    let (scale, ordinary) = (answers.scale, answers.scale.ordinary_loss());
    let records = answers.labels.iter().zip(&answers.said).enumerate();
    let of = |(at, (label, said)): (usize, (&f64, &f64))| {
        let miss = scale.miss(*said, *label);
        let of_mean = scale.miss(scale.constant(answers.exposure(at)), *label);
        shares(miss.absolute / scale.deviation, miss.loss / ordinary, of_mean.loss / ordinary)
    };
    Ok(records.map(of).collect())
}

#[cfg(test)]
mod tests;
