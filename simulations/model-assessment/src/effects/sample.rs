//! The sample of rows on which feature effects are measured, with functions for the loss and the mean of predictions.

use tributary_data::Dataset;
use tributary_job::{LabelScale, Normalisation};
use tributary_training::scoring::metrics;
use tributary_training::scoring::numeric_targets::to_label_units;

/// A sample of table rows with their labels.
pub(super) struct Sample {
    rows: Vec<u32>,
    labels: Vec<f32>,
    /// Whether the labels are times to an event.
    has_durations: bool,
    /// The label scale, for numbers and counts.
    scale: Option<LabelScale>,
    exposures: Option<Vec<f64>>,
}

impl Sample {
    /// Creates a sample from the given rows of `table`.
    pub(super) fn new(table: &Dataset, rows: Vec<u32>, norm: &Normalisation) -> Self {
        Self {
            labels: table.labels(&rows),
            has_durations: table.has_durations(),
            scale: table.label_scale(norm),
            exposures: table.exposures(&rows),
            rows,
        }
    }

    /// Number of rows.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the rows' indices in the table.
    pub(super) fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// Returns the rows' labels, encoded as by [`Dataset::labels`].
    pub(super) fn labels(&self) -> &[f32] {
        &self.labels
    }

    /// Whether the labels are times to an event, whose loss does not follow from the predictions alone.
    pub(super) fn has_durations(&self) -> bool {
        self.has_durations
    }

    /// Returns the mean loss of `predictions`, which has shape `[rows, outputs]`, or NaN if the loss is undefined.
    pub(super) fn loss(&self, predictions: &[f32]) -> f64 {
        let loss = match (&self.scale, self.width(predictions)) {
            (Some(scale), _) => {
                let predicted = to_label_units(scale, predictions, self.exposures.as_deref());
                let losses = predicted.iter().zip(&self.labels);
                let losses = losses
                    .map(|(predicted, label)| scale.error(*predicted, f64::from(*label)).loss);
                Some(losses.sum::<f64>() / self.len() as f64)
            }
            (None, 1) => metrics::log_loss(predictions, &self.labels),
            (None, classes) => metrics::class_log_loss(predictions, classes, &self.labels),
        };
        loss.unwrap_or(f64::NAN)
    }

    /// Returns the mean prediction for each index in `outputs`: in the label's units for a number or count, and
    /// otherwise as a probability.
    pub(super) fn means(&self, predictions: &[f32], outputs: &[usize]) -> Vec<f64> {
        let sum = |output: &usize| match &self.scale {
            Some(scale) => {
                to_label_units(scale, predictions, self.exposures.as_deref()).iter().sum()
            }
            None => {
                let column = predictions.iter().skip(*output).step_by(self.width(predictions));
                column.copied().map(f64::from).sum::<f64>()
            }
        };
        outputs.iter().map(|output| sum(output) / self.len() as f64).collect()
    }

    /// Returns the number of outputs per row.
    fn width(&self, predictions: &[f32]) -> usize {
        (predictions.len() / self.len().max(1)).max(1)
    }
}
