//! Predictions for the agencies' descriptions of AI use cases, and the metrics of those predictions, with and without
//! an offset that each agency fits locally and adds to the shared model's logits.
//!
//! The positive rate varies widely between agencies. A model trained at one agency learns that agency's rate from its
//! training labels; the offset gives a shared model the same information.

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::all_rows;
use tributary_federation::trainers::with_all_cores;
use tributary_job::Normalisation;
use tributary_training::scoring::metrics;
use tributary_training::{Rows, Trainer};

use crate::experiment::results::{Quality, mean_and_deviation};

/// Precision (inverse variance) of the normal prior on an offset. It keeps the offset finite for an agency with only
/// one class.
const PRIOR_PRECISION: f64 = 0.3;

/// Number of Newton iterations, which is ample for fitting a single scalar offset.
const NEWTON_STEPS: u32 = 50;

/// The predicted probabilities and the true labels of an agency's descriptions.
pub type Predictions = (Vec<f32>, Vec<f32>);

/// Computes the metrics of all agencies' predictions. `can_train` marks the agencies with enough data to train alone;
/// `own_auc` and `own_accuracy` are means over those of them whose rows have both classes.
///
/// # Errors
/// If a metric is undefined because predictions are not finite or all rows have the same class.
pub fn compute_quality(
    predictions: &[Predictions],
    can_train: &[bool],
) -> Result<Quality, SimulationError> {
    let auc_and_accuracy =
        |(p, labels): &Predictions| metrics::auc(p, labels).zip(metrics::accuracy(p, labels));
    let (probabilities, labels): (Vec<_>, Vec<_>) = predictions.iter().cloned().unzip();
    let all = auc_and_accuracy(&(probabilities.concat(), labels.concat()));
    let per_agency = predictions.iter().zip(can_train).filter(|(_, can_train)| **can_train);
    let (aucs, accuracies): (Vec<f64>, Vec<f64>) =
        per_agency.filter_map(|(predictions, _)| auc_and_accuracy(predictions)).unzip();
    let Some((auc, accuracy)) = all.filter(|_| !aucs.is_empty()) else {
        let text = "the model's predictions are not finite, or all held-out descriptions have the same class";
        return Err(SimulationError::Trainer(text.into()));
    };
    let (own_auc, own_accuracy) = (mean_and_deviation(&aucs).0, mean_and_deviation(&accuracies).0);
    Ok(Quality { auc, accuracy, own_auc, own_accuracy })
}

/// Returns a model's probability and the true label for each row.
pub fn predict_rows(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    table: &Dataset,
) -> Result<Predictions, SimulationError> {
    let (rows, mut inputs) = (all_rows(table), Vec::new());
    table.features(&rows, &Normalisation::identity(0), &mut inputs);
    let inputs = Rows::new(&inputs, table.input_width())?;
    let probabilities = with_all_cores(|| trainer.predict(parameters, inputs))?;
    Ok((probabilities, table.labels(&rows)))
}

/// Returns the maximum a posteriori logit offset for an agency's training rows.
pub fn fit_offset((probabilities, labels): &Predictions) -> f64 {
    let mut offset = 0.0;
    for _ in 0..NEWTON_STEPS {
        let (mut slope, mut curvature) = (PRIOR_PRECISION * offset, PRIOR_PRECISION);
        for (probability, label) in probabilities.iter().zip(labels) {
            let p = sigmoid(logit(*probability) + offset);
            slope += p - f64::from(*label);
            curvature += p * (1.0 - p);
        }
        // Limit the Newton step, which can overshoot where the curvature is small.
        offset -= (slope / curvature).clamp(-2.0, 2.0);
    }
    offset
}

/// Adds each agency's offset to the logits of its predictions.
pub fn apply_offsets(predictions: &[Predictions], offsets: &[f64]) -> Vec<Predictions> {
    let shifted = |((probabilities, labels), offset): (&Predictions, &f64)| {
        let shifted_probabilities =
            probabilities.iter().map(|p| sigmoid(logit(*p) + offset) as f32);
        (shifted_probabilities.collect(), labels.clone())
    };
    predictions.iter().zip(offsets).map(shifted).collect()
}

fn logit(probability: f32) -> f64 {
    let p = f64::from(probability).clamp(1e-7, 1.0 - 1e-7);
    (p / (1.0 - p)).ln()
}

fn sigmoid(logit: f64) -> f64 {
    1.0 / (1.0 + (-logit).exp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quality_is_computed_overall_and_per_trainable_agency() {
        // Only the first agency is trainable and has both classes. Its AUC is 0.5; the AUC over all agencies is
        // higher.
        let predictions = vec![
            (vec![0.1, 0.2, 0.1, 0.2], vec![0.0, 0.0, 1.0, 1.0]),
            (vec![0.9, 0.8], vec![1.0, 1.0]),
            (vec![0.3, 0.4], vec![1.0, 0.0]),
            (Vec::new(), Vec::new()),
        ];
        let scores = compute_quality(&predictions, &[true, true, false, true]).unwrap();
        assert_eq!((scores.own_auc, scores.own_accuracy), (0.5, 0.5));
        // Each term counts the negative rows that one positive row outranks (ties count half), out of 5 x 3 pairs.
        assert!((scores.auc - (3.0 + 3.0 + 0.5 + 1.5 + 2.0) / 15.0).abs() < 1e-12);
        assert_eq!(scores.accuracy, 5.0 / 8.0);
        assert!(compute_quality(&predictions, &[false; 4]).is_err());
    }

    #[test]
    fn fitted_offset_follows_the_agency_positive_rate() {
        let labels: Vec<f32> = (0..100).map(|i| f32::from(u8::from(i < 80))).collect();
        let uninformative = (vec![0.5; 100], labels.clone());
        let positive_offset = fit_offset(&uninformative);
        // A positive rate of 0.8 corresponds to odds of 4.
        assert!((positive_offset - 4.0_f64.ln()).abs() < 0.05, "{positive_offset}");
        assert!((apply_offsets(&[uninformative], &[positive_offset])[0].0[0] - 0.8).abs() < 0.01);
        let offset_without_positives = fit_offset(&(vec![0.5; 100], vec![0.0; 100]));
        assert!((-9.0..-2.5).contains(&offset_without_positives), "{offset_without_positives}");
        // Calibrated predictions need no offset.
        assert!(fit_offset(&(vec![0.8; 100], labels)).abs() < 0.01);
    }
}
