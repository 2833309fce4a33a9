//! Calibration of a model on a test table: mean predictions, a calibration curve, and the loss of a constant
//! prediction.
//!
//! The metrics are computed centrally from predictions and labels, without privacy noise. The thresholds for warnings
//! are those of [`Calibration`].

mod events;
pub mod network;

use tributary_data::Dataset;
use tributary_job::evaluation::{
    CURVE_BINS, Calibration, Comparison, LossComparison, Mean, PredictionKind, z_score,
};
use tributary_job::spec::LabelValues;
use tributary_job::{JobSpec, Normalisation};
use tributary_training::Evaluation;
use tributary_training::scoring::metrics::is_unlisted;
use tributary_training::scoring::numeric_targets::to_label_units;

use tributary_federation::tables::data::all_rows;

/// Minimum average number of records per bin of the calibration curve.
const MIN_RECORDS_PER_BIN: usize = 40;

/// Among several classes, a smaller gap between a class's predicted and observed share is no reason for a warning. Noise
/// leaves some probability on every rare class, and that changes few predictions.
const MIN_CLASS_GAP: f64 = 0.02;

/// A record's prediction and its label.
type Pair = (f64, f64);

/// The method that estimates the observed mean from a set of labels.
#[derive(Debug, Clone, Copy)]
enum Estimator {
    /// Labels are 0 or 1.
    Rate,
    /// Labels are continuous values or counts.
    Continuous,
    /// Labels are censored times to an event. The observed mean is the probability of the event by the given time.
    EventBy(f64),
}

/// Compares predictions with labels.
#[derive(Debug, Clone, Copy)]
struct Comparer {
    estimator: Estimator,
    /// Mean number of records of a person. A person's records may be perfectly correlated, so sampling variances are
    /// multiplied by this number.
    records_per_person: f64,
}

/// Computes the calibration of `predictions` (shape `[records, outputs]`) for all rows of a table. `evaluation` must
/// come from the same model and table. Returns `None` for models without a label, or if the loss is undefined.
pub fn measure(
    job: &JobSpec,
    (table, norm): (&Dataset, &Normalisation),
    predictions: &[f32],
    evaluation: &Evaluation,
) -> Option<Calibration> {
    let (mut rows, label) = (all_rows(table), &job.data.label);
    // As for the loss, only the rows of the model's own classes have a probability to compare.
    let outputs = job.data.output_width();
    rows.retain(|row| job.data.class_count().is_none() || !is_unlisted(table.label(*row), outputs));
    let of_row = |row: &u32| predictions.iter().skip(*row as usize * outputs).take(outputs);
    let predictions = &rows.iter().flat_map(of_row).copied().collect::<Vec<f32>>();
    let (labels, column, model_loss) = (table.labels(&rows), &label.column, evaluation.log_loss?);
    let persons = table.persons().map_or(table.len(), |persons| persons.len());
    let records_per_person = table.len() as f64 / persons.max(1) as f64;
    let comparer = |estimator| Comparer { estimator, records_per_person };
    let pair_with_labels = |predictions: Vec<f64>| -> Vec<Pair> {
        predictions.into_iter().zip(labels.iter().copied().map(f64::from)).collect()
    };
    let probabilities = || pair_with_labels(predictions.iter().copied().map(f64::from).collect());
    let (kind, constant_loss, (means, curve)) = match &label.values {
        LabelValues::Binary { positive, .. } if table.has_durations() => {
            let interval_ends = job.model.family().intervals();
            // Durations are `f32`, so round the horizon likewise. Otherwise a duration equal to the last interval's end
            // could exceed the horizon.
            let horizon = *interval_ends.last()? as f32;
            let outcome = format!("{column} = {positive} by time {horizon}");
            let means_and_curve = comparer(Estimator::EventBy(horizon.into()))
                .compare_probabilities(outcome, probabilities());
            (PredictionKind::Event, events::constant_loss(interval_ends, &labels)?, means_and_curve)
        }
        LabelValues::Binary { positive, .. } => {
            let outcome = format!("{column} = {positive}");
            let means_and_curve =
                comparer(Estimator::Rate).compare_probabilities(outcome, probabilities());
            (PredictionKind::Binary, entropy(&labels, 2), means_and_curve)
        }
        LabelValues::Classes(classes) => {
            let means_and_curve =
                comparer(Estimator::Rate).compare_classes(column, classes, predictions, &labels);
            (PredictionKind::Classes, entropy(&labels, classes.len()), means_and_curve)
        }
        LabelValues::Number { .. } | LabelValues::Count { .. } => {
            let exposures = table.exposures(&rows);
            let predicted_values =
                to_label_units(&table.label_scale(norm)?, predictions, exposures.as_deref());
            let means_and_curve = comparer(Estimator::Continuous)
                .compare_values(column.clone(), pair_with_labels(predicted_values));
            let is_count = matches!(label.values, LabelValues::Count { .. });
            let kind = if is_count { PredictionKind::Count } else { PredictionKind::Number };
            (kind, evaluation.errors?.constant_loss, means_and_curve)
        }
        LabelValues::Targets(_) | LabelValues::NextToken => return None,
    };
    Some(Calibration::new(
        kind,
        LossComparison { model: model_loss, constant: constant_loss, margin: 0.0 },
        means,
        curve,
    ))
}

impl Comparer {
    /// Returns the mean predicted probability and observed rate over all records, and the calibration curve.
    fn compare_probabilities(
        self,
        outcome: String,
        pairs: Vec<Pair>,
    ) -> (Vec<Mean>, Vec<Comparison>) {
        // The 1 is the number of simultaneous comparisons.
        (vec![Mean::from_rate(outcome, self.compare(&pairs), 1)], self.curve(pairs))
    }

    /// Returns the mean predicted probability and observed frequency of every class, and one calibration curve, to
    /// which each record contributes its most probable class.
    fn compare_classes(
        self,
        column: &str,
        classes: &[String],
        predictions: &[f32],
        labels: &[f32],
    ) -> (Vec<Mean>, Vec<Comparison>) {
        let records = || predictions.chunks_exact(classes.len()).zip(labels);
        let pair = |row: &[f32], label: f32, class: usize| {
            (f64::from(row[class]), f64::from(u8::from(label as usize == class)))
        };
        let mean = |(class, name): (usize, &String)| {
            let pairs: Vec<Pair> = records().map(|(row, label)| pair(row, *label, class)).collect();
            let mean = Mean::from_rate(
                format!("{column} = {name}"),
                self.compare(&pairs),
                classes.len() as u32,
            );
            let matters = classes.len() == 2 || mean.overall.gap() >= MIN_CLASS_GAP;
            Mean { is_biased: mean.is_biased && matters, ..mean }
        };
        let top_class = records().filter_map(|(row, label)| {
            let class = (0..row.len()).max_by(|a, b| row[*a].total_cmp(&row[*b]))?;
            Some(pair(row, *label, class))
        });
        (classes.iter().enumerate().map(mean).collect(), self.curve(top_class.collect()))
    }

    /// Returns the mean prediction and mean label over all records, and the calibration curve, for a continuous or
    /// count target.
    fn compare_values(self, outcome: String, pairs: Vec<Pair>) -> (Vec<Mean>, Vec<Comparison>) {
        let overall = self.compare(&pairs);
        let label_std_dev = average(&pairs, |(_, label)| (label - overall.observed).powi(2)).sqrt();
        // Choose the scale of the tolerated calibration error. The mean label alone would be meaningless for labels of
        // both signs, and too large for labels far from 0, so use at most their standard deviation.
        let is_signed = pairs.iter().any(|(_, label)| *label < 0.0);
        let scale = if is_signed { label_std_dev } else { label_std_dev.min(overall.observed) };
        (vec![Mean::new(outcome, overall, scale, 1)], self.curve(pairs))
    }

    /// Returns the calibration curve: bins with about equal numbers of records, in ascending order of prediction. Equal
    /// predictions share a bin.
    fn curve(self, mut pairs: Vec<Pair>) -> Vec<Comparison> {
        pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
        let bins = (pairs.len() / MIN_RECORDS_PER_BIN).clamp(1, CURVE_BINS);
        let (mut curve, mut start) = (Vec::new(), 0);
        for bin in 1..=bins {
            let largest_prediction =
                (bin * pairs.len() / bins).checked_sub(1).map(|index| pairs[index].0);
            let end =
                pairs.partition_point(|(predicted, _)| Some(*predicted) <= largest_prediction);
            if end > start {
                curve.push(self.compare(&pairs[start..end]));
                start = end;
            }
        }
        curve
    }

    /// Returns the mean prediction, the observed mean, and the 95 % margin of error of their difference, without a
    /// correction for multiple comparisons.
    fn compare(self, pairs: &[Pair]) -> Comparison {
        let (records, predicted) = (pairs.len() as f64, average(pairs, |pair| pair.0));
        let mean_label = || average(pairs, |pair| pair.1);
        let rate = |rate: f64, records: f64| {
            (rate, Comparison::rate_variance(rate, records / self.records_per_person))
        };
        let (observed, variance) = match self.estimator {
            Estimator::Rate => rate(mean_label(), records),
            Estimator::EventBy(horizon) => {
                let estimate = events::kaplan_meier(pairs.iter().map(|pair| pair.1), horizon);
                rate(estimate.rate, estimate.effective_records)
            }
            Estimator::Continuous => {
                let bias = mean_label() - predicted;
                let residual_variance =
                    average(pairs, |(prediction, label)| (label - prediction - bias).powi(2));
                (mean_label(), residual_variance * self.records_per_person / records)
            }
        };
        Comparison { records, predicted, observed, margin: z_score(1) * variance.sqrt() }
    }
}

fn average(pairs: &[Pair], value: impl Fn(&Pair) -> f64) -> f64 {
    pairs.iter().map(value).sum::<f64>() / pairs.len().max(1) as f64
}

/// The log loss, in nats, of predicting the class shares for every record.
fn entropy(labels: &[f32], classes: usize) -> f64 {
    let mut shares = vec![0.0_f64; classes];
    for label in labels {
        if let Some(share) = shares.get_mut(*label as usize) {
            *share += 1.0 / labels.len() as f64;
        }
    }
    shares.iter().filter(|share| **share > 0.0).map(|share| -share * share.ln()).sum()
}

#[cfg(test)]
mod tests;
