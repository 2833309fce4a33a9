//! Calibration of a model on a test table: mean predictions, a calibration curve, and the loss of a constant prediction.
//!
//! Works on predictions and labels in one place, without noise. The thresholds for warnings are those of [`Calibration`].

mod events;

use tributary_data::Dataset;
use tributary_job::evaluation::{
    CURVE_GROUPS, Calibration, Comparison, LossComparison, Mean, PredictionKind, z_score,
};
use tributary_job::spec::LabelValues;
use tributary_job::{JobSpec, Normalisation};
use tributary_training::Evaluation;
use tributary_training::scoring::amounts::to_label_units;

use tributary_federation::tables::data::all_rows;

/// Minimum average number of records in a group of the curve.
const MIN_GROUP_RECORDS: usize = 40;

/// A record's prediction and its label.
type Pair = (f64, f64);

/// How the labels of some records become an observed mean.
#[derive(Debug, Clone, Copy)]
enum Estimator {
    /// Labels are 0 or 1.
    Rate,
    /// Labels are numbers.
    Amount,
    /// Labels are times to an event; the rate is that of the event by this time.
    EventBy(f64),
}

/// Compares predictions with labels.
#[derive(Debug, Clone, Copy)]
struct Comparer {
    estimator: Estimator,
    /// Mean number of records of a person. A person's records may be perfectly correlated, so sampling variances are
    /// multiplied by it.
    records_per_person: f64,
}

/// Measures predictions (`[records, outputs]`, as a trainer gives them) for all rows of a table. `evaluation` is that of
/// the same model on the same table. `None` for models without a label, and where a loss is not defined.
pub fn measure(
    job: &JobSpec,
    (table, norm): (&Dataset, &Normalisation),
    predictions: &[f32],
    evaluation: &Evaluation,
) -> Option<Calibration> {
    let (rows, label) = (all_rows(table), &job.data.label);
    let (labels, column, model) = (table.labels(&rows), &label.column, evaluation.log_loss?);
    let persons = table.persons().map_or(table.len(), |persons| persons.len());
    let records_per_person = table.len() as f64 / persons.max(1) as f64;
    let comparer = |estimator| Comparer { estimator, records_per_person };
    let paired = |predictions: Vec<f64>| -> Vec<Pair> {
        predictions.into_iter().zip(labels.iter().copied().map(f64::from)).collect()
    };
    let probabilities = || paired(predictions.iter().copied().map(f64::from).collect());
    let (kind, constant, (means, curve)) = match &label.values {
        LabelValues::Binary { positive, .. } if table.has_durations() => {
            let ends = job.model.family().intervals();
            // Durations are f32: one that ends with the last interval must not lie beyond it.
            let horizon = *ends.last()? as f32;
            let outcome = format!("{column} = {positive} by time {horizon}");
            let figures =
                comparer(Estimator::EventBy(horizon.into())).rate(outcome, probabilities());
            (PredictionKind::Event, events::constant_loss(ends, &labels)?, figures)
        }
        LabelValues::Binary { positive, .. } => {
            let outcome = format!("{column} = {positive}");
            let figures = comparer(Estimator::Rate).rate(outcome, probabilities());
            (PredictionKind::Binary, entropy(&labels, 2), figures)
        }
        LabelValues::Classes(classes) => {
            let figures = comparer(Estimator::Rate).classes(column, classes, predictions, &labels);
            (PredictionKind::Classes, entropy(&labels, classes.len()), figures)
        }
        LabelValues::Number { .. } | LabelValues::Count { .. } => {
            let exposures = table.exposures(&rows);
            let amounts =
                to_label_units(&table.label_scale(norm)?, predictions, exposures.as_deref());
            let figures = comparer(Estimator::Amount).amounts(column.clone(), paired(amounts));
            let is_count = matches!(label.values, LabelValues::Count { .. });
            let kind = if is_count { PredictionKind::Count } else { PredictionKind::Number };
            (kind, evaluation.errors?.constant_loss, figures)
        }
        LabelValues::NextToken => return None,
    };
    Some(Calibration::new(kind, LossComparison { model, constant, margin: 0.0 }, means, curve))
}

impl Comparer {
    /// The mean and the curve of one probability.
    fn rate(self, outcome: String, pairs: Vec<Pair>) -> (Vec<Mean>, Vec<Comparison>) {
        (vec![Mean::from_rate(outcome, self.compare(&pairs), 1)], self.curve(pairs))
    }

    /// The mean of every class, and the curve of the most probable one.
    fn classes(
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
            Mean::from_rate(
                format!("{column} = {name}"),
                self.compare(&pairs),
                classes.len() as u32,
            )
        };
        let top_class = records().filter_map(|(row, label)| {
            let class = (0..row.len()).max_by(|a, b| row[*a].total_cmp(&row[*b]))?;
            Some(pair(row, *label, class))
        });
        (classes.iter().enumerate().map(mean).collect(), self.curve(top_class.collect()))
    }

    /// The mean and the curve of a number or a count.
    fn amounts(self, outcome: String, pairs: Vec<Pair>) -> (Vec<Mean>, Vec<Comparison>) {
        let overall = self.compare(&pairs);
        let spread = average(&pairs, |(_, label)| (label - overall.observed).powi(2)).sqrt();
        // A tolerance relative to the mean is meaningless for labels of both signs, and too wide for labels far
        // from 0.
        let is_signed = pairs.iter().any(|(_, label)| *label < 0.0);
        let scale = if is_signed { spread } else { spread.min(overall.observed) };
        (vec![Mean::new(outcome, overall, scale, 1)], self.curve(pairs))
    }

    /// Groups of about equal size by ascending prediction. Equal predictions stay in one group.
    fn curve(self, mut pairs: Vec<Pair>) -> Vec<Comparison> {
        pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
        let groups = (pairs.len() / MIN_GROUP_RECORDS).clamp(1, CURVE_GROUPS);
        let (mut curve, mut start) = (Vec::new(), 0);
        for group in 1..=groups {
            let last = (group * pairs.len() / groups).checked_sub(1).map(|at| pairs[at].0);
            let end = pairs.partition_point(|(predicted, _)| Some(*predicted) <= last);
            if end > start {
                curve.push(self.compare(&pairs[start..end]));
                start = end;
            }
        }
        curve
    }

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
            Estimator::Amount => {
                let bias = mean_label() - predicted;
                let residual =
                    average(pairs, |(prediction, label)| (label - prediction - bias).powi(2));
                (mean_label(), residual * self.records_per_person / records)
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
