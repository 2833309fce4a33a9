//! Chooses the figures with which the page of a job or model begins: a metric beside its baseline, and a curve.

use tributary_job::EvaluationPoint;
use tributary_job::evaluation::{EvaluationMetrics, Interval, PredictionKind};
use tributary_model_files::ModelCard;
use tributary_model_files::card::{CardCalibration, Quality, calibration};
use tributary_render::rounds::MetricPoint;

/// A figure of the model, and what a reader should compare it with.
#[derive(Debug, Clone, PartialEq)]
pub struct Figure {
    /// The metric's name.
    pub name: String,
    /// The model's value.
    pub value: f64,
    /// The ends of the 95 % interval, if there is one.
    pub interval: Option<(f64, f64)>,
    /// Without an interval, the 95 % bound on the noise in the difference from the baseline.
    pub margin: Option<f64>,
    /// What a trivial or untrained model achieves, if that is known.
    pub baseline: Option<Baseline>,
}

/// The value of a metric without the trained model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Baseline {
    /// The value.
    pub value: f64,
    /// How it comes about, as a phrase that follows the value.
    pub source: &'static str,
}

/// The metric of a learning curve.
pub struct Metric {
    /// The metric's name.
    pub name: &'static str,
    /// The baseline, if it does not depend on the data.
    pub baseline: Option<Baseline>,
    select: fn(&EvaluationMetrics) -> Option<Interval>,
}

/// The metrics, in order of preference. `misses` holds those of a numeric or count label. For a network that predicts
/// features, `log_loss` holds the squared error or its own loss.
const METRICS: [Metric; 6] = [
    Metric {
        name: "concordance",
        baseline: Some(Baseline { value: 0.5, source: "by chance" }),
        select: EvaluationMetrics::concordance,
    },
    Metric {
        name: "AUC",
        baseline: Some(Baseline { value: 0.5, source: "by chance" }),
        select: |measured| measured.auc,
    },
    Metric { name: "accuracy", baseline: None, select: |measured| measured.accuracy },
    Metric {
        name: "share of variation explained",
        baseline: Some(Baseline { value: 0.0, source: "for always predicting the mean" }),
        select: |measured| measured.misses?.explained,
    },
    Metric {
        name: "mean absolute error, in standard deviations",
        baseline: None,
        select: |measured| Some(measured.misses?.absolute),
    },
    Metric { name: "mean loss", baseline: None, select: |measured| Some(measured.log_loss) },
];

impl Metric {
    /// Returns the most informative metric that any of the evaluations has measured.
    pub fn choose(evaluations: &[EvaluationPoint]) -> Option<Self> {
        METRICS.into_iter().find(|metric| !metric.points(evaluations).is_empty())
    }

    /// Returns the learning curve.
    pub fn points(&self, evaluations: &[EvaluationPoint]) -> Vec<MetricPoint> {
        let to_point = |point: &EvaluationPoint| {
            let Interval { value, low, high } = (self.select)(point.measured.as_ref()?)?;
            Some(MetricPoint { round: point.round + 1, value, low, high, released: false })
        };
        evaluations.iter().filter_map(to_point).collect()
    }
}

/// Returns the figures of the released model if its card is given, and otherwise those of the latest evaluation.
pub fn figures(evaluations: &[EvaluationPoint], card: Option<&ModelCard>) -> Vec<Figure> {
    let quality = card.and_then(|card| card.quality.as_ref());
    if let Some(quality) =
        quality.filter(|quality| quality.counted.is_some() && !quality.base.is_empty())
    {
        return against_base(quality);
    }
    // The released model need not be the last one, and an earlier evaluation says nothing about it.
    let is_candidate = |point: &&EvaluationPoint| {
        card.is_none() || quality.is_some_and(|quality| quality.measured_after == point.trained)
    };
    let main = Metric::choose(evaluations).and_then(|metric| {
        let mut measured = evaluations.iter().filter(is_candidate).rev();
        let Interval { value, low, high } =
            measured.find_map(|point| (metric.select)(point.measured.as_ref()?))?;
        let (name, baseline) = (metric.name.to_owned(), metric.baseline);
        Some(Figure { name, value, interval: Some((low, high)), margin: None, baseline })
    });
    main.into_iter().chain(card.and_then(against_constant)).collect()
}

/// Compares a tuned language model with its pretrained base.
fn against_base(quality: &Quality) -> Vec<Figure> {
    let figures = quality.base.iter().filter_map(|base| {
        let figure = quality.figures.iter().find(|figure| figure.name == base.name)?;
        let Interval { value, low, high } = figure.interval;
        let baseline = Some(Baseline { value: base.base.value, source: "before tuning" });
        let name = base.name.replace('_', " ");
        Some(Figure { name, value, interval: Some((low, high)), margin: None, baseline })
    });
    figures.collect()
}

/// Compares the model's loss with that of a constant prediction.
fn against_constant(card: &ModelCard) -> Option<Figure> {
    let Some(CardCalibration::Measured(measured)) = &card.calibration else { return None };
    let source = match measured.kind {
        PredictionKind::TopClass => "for equal probabilities of all classes",
        _ => "for a constant prediction",
    };
    // The card's figure of the same loss has an interval. Its name and its unit depend on the kind of model.
    let mut intervals =
        card.quality.iter().flat_map(|quality| &quality.figures).map(|figure| figure.interval);
    let is_same = |interval: &Interval| {
        (interval.value - measured.loss.model).abs() <= 1e-6 * interval.value.abs()
    };
    let margin = measured.loss.margin;
    let interval = intervals.find(is_same).map(|interval| (interval.low, interval.high));
    Some(Figure {
        name: format!("{} (lower is better)", calibration::loss_name(measured.kind)),
        value: measured.loss.model,
        interval,
        margin: (interval.is_none() && margin > 0.0).then_some(margin),
        baseline: Some(Baseline { value: measured.loss.constant, source }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_usable_evaluation_is_shown_beside_its_baseline() {
        let interval = |value: f64| Interval { value, low: value - 0.25, high: value + 0.25 };
        let point = |round, auc: Option<f64>| {
            let measured = auc.map(|auc| EvaluationMetrics {
                records: 100.0,
                accuracy: Some(interval(0.9)),
                log_loss: interval(0.4),
                auc: Some(interval(auc)),
                calibration_error: None,
                misses: None,
                averages_tasks: false,
            });
            EvaluationPoint { round, trained: round, measured, among_all: None }
        };
        let expected = Figure {
            name: "AUC".to_owned(),
            value: 0.75,
            interval: Some((0.5, 1.0)),
            margin: None,
            baseline: Some(Baseline { value: 0.5, source: "by chance" }),
        };
        let evaluations = [point(1, Some(0.6)), point(2, Some(0.75)), point(3, None)];
        assert_eq!(figures(&evaluations, None), [expected]);
        assert!(figures(&[point(1, None)], None).is_empty());
    }
}
