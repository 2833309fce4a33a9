//! The report's section on evaluation rounds: the metrics on the agencies' held-out records, their confidence
//! intervals, and the resulting model selection.

use maud::{Markup, PreEscaped, html};
use tributary_job::EvaluationPoint;
use tributary_job::evaluation::{EvaluationMetrics, Interval};
use tributary_render::rounds::{self, MetricPoint, held_out_chart};
use tributary_render::{Column, table};

use crate::summary::Summary;

/// Renders the section, which is empty unless there are several evaluations.
pub fn section(s: &Summary) -> Markup {
    if s.evaluations.len() < 2 {
        return Markup::default();
    }
    // `less_is_better` means that the primary metric is the mean squared error, which the field `log_loss` then holds.
    let (less_is_better, is_language_model) = (s.less_is_better(), s.bits_per_token.is_some());
    // `amounts` here and `misses` below hold the regression metrics, which exist if the label is a number or a count.
    let names: &[&str] = match (less_is_better, is_language_model) {
        _ if s.amounts.is_some() => {
            &["records", s.metric_name(), "mean absolute error, in standard deviations"]
        }
        _ if s.times_to_event => &["records", "concordance", "log loss, nats"],
        (true, _) => &["records", s.metric_name()],
        (false, true) => &["texts or windows", "AUC", "accuracy", "bits per token"],
        (false, false) => &["records", "AUC", "accuracy", "log loss, nats"],
    };
    let figures = |metrics: &EvaluationMetrics| {
        let format_optional =
            |figure: &Option<Interval>| figure.as_ref().map(format_interval).unwrap_or_default();
        let records = format!("{:.0}", metrics.records);
        let loss = format_interval(&if is_language_model {
            bits(&metrics.log_loss)
        } else {
            metrics.log_loss
        });
        if let Some(errors) = &metrics.misses {
            return vec![
                records,
                format_optional(&errors.explained),
                format_interval(&errors.absolute),
            ];
        }
        if less_is_better {
            vec![records, loss]
        } else if s.times_to_event {
            vec![records, format_optional(&metrics.auc), loss]
        } else {
            vec![records, format_optional(&metrics.auc), format_optional(&metrics.accuracy), loss]
        }
    };
    let row = |point: &EvaluationPoint| {
        let too_noisy_cells = || vec!["too noisy to estimate".to_owned()];
        let mut cells = point.measured.as_ref().map_or_else(too_noisy_cells, figures);
        cells.resize(names.len(), String::new());
        cells.insert(0, point.trained.to_string());
        cells.into_iter().map(|cell| html! { (cell) }).collect()
    };
    let rows: Vec<Vec<Markup>> = s.evaluations.iter().map(row).collect();
    let columns: Vec<Column<'_>> =
        ["after training round"].iter().chain(names).map(|name| Column::Number(name)).collect();
    html! {
        section id="evaluations" {
            h2 { "Evaluation on the agencies' held-out records" }
            p.note {
                "Measured under secure aggregation on records that no round of this job trains on; each evaluation \
                 is charged to the privacy budget. The band shows pointwise 95 % intervals, which cover sampling \
                 error and noise. " (outcome(s))
            }
            (PreEscaped(chart(s)))
            details { summary { "Show as a table" } (table("Evaluations", &columns, &rows)) }
        }
    }
}

/// Describes the model selection and any early stopping.
fn outcome(summary: &Summary) -> String {
    let Some(released) = &summary.released else { return String::new() };
    let selection = match (released.best, released.evaluation) {
        (true, Some(_)) => format!(
            "The released model is that of the best evaluation by {}, after {} training rounds; the best of {} noisy \
             evaluations is optimistic, so the model card gives a wider interval.",
            released.metric,
            released.trained,
            summary.evaluations.len()
        ),
        _ => format!(
            "The released model is the last one, after {} training rounds.",
            released.trained
        ),
    };
    let stopped = format!(" The job ended early, because {} stopped improving.", released.metric);
    selection + if released.stopped_early { &stopped } else { "" }
}

/// Charts the primary metric by round, with confidence intervals.
fn chart(summary: &Summary) -> String {
    let figure = |metrics: &EvaluationMetrics| match summary.test_auc {
        _ if summary.amounts.is_some() => metrics.misses.and_then(|errors| errors.explained),
        Some(_) => metrics.auc,
        None if summary.less_is_better() => Some(metrics.log_loss),
        None => metrics.accuracy,
    };
    let chosen = summary.released.as_ref().filter(|r| r.best).and_then(|r| r.evaluation);
    let chosen = chosen.and_then(|e| summary.evaluations.get(e as usize)).map(|p| p.round);
    let metric_point = |p: &EvaluationPoint| {
        let Interval { value, low, high } = figure(p.measured.as_ref()?)?;
        Some(MetricPoint {
            round: p.round + 1,
            value,
            low,
            high,
            released: chosen == Some(p.round),
        })
    };
    let metric_points: Vec<MetricPoint> =
        summary.evaluations.iter().filter_map(metric_point).collect();
    held_out_chart(&metric_points, summary.metric_name()).html("held-out")
}

fn bits(nats: &Interval) -> Interval {
    let bits = |nats: f64| nats / std::f64::consts::LN_2;
    Interval { value: bits(nats.value), low: bits(nats.low), high: bits(nats.high) }
}

fn format_interval(interval: &Interval) -> String {
    rounds::format_with_margin(interval.value, interval.low, interval.high)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{example, regression_example};
    use crate::summary::ReleasedModelChoice;

    fn point(round: u32, auc: f64) -> EvaluationPoint {
        let interval = |value: f64| Interval { value, low: value - 0.02, high: value + 0.02 };
        let measured = EvaluationMetrics {
            records: 412.3,
            accuracy: Some(interval(0.7)),
            log_loss: interval(0.5),
            auc: Some(interval(auc)),
            calibration_error: Some(interval(0.03)),
            misses: None,
            averages_tasks: false,
        };
        EvaluationPoint { round, trained: round, measured: Some(measured), among_all: None }
    }

    #[test]
    fn section_shows_intervals_and_released_and_too_noisy_evaluations() {
        let mut summary = example();
        assert_eq!(section(&summary).into_string(), "");
        summary.evaluations = vec![point(2, 0.61), point(4, 0.64), point(5, 0.63)];
        summary.evaluations[2].measured = None;
        summary.released = Some(ReleasedModelChoice {
            trained: 4,
            evaluation: Some(1),
            metric: "log_loss".into(),
            best: true,
            stopped_early: true,
        });
        let page = section(&summary).into_string();
        for part in [
            "0.640, 95 % interval 0.620 to 0.660, released",
            "too noisy to estimate",
            "best evaluation by log_loss, after 4 training rounds",
            "The job ended early",
            "412",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
        assert_eq!(
            page.matches("released</title>").count(),
            2,
            "the chart is drawn twice, for wide and for narrow screens"
        );
        let mut regression = regression_example();
        regression.evaluations = [point(2, 0.0), point(4, 0.0)].to_vec();
        let page = section(&regression).into_string();
        assert!(
            page.contains(">mean squared error</th></tr></thead>")
                && page.contains("0.5000 \u{b1} 0.0200")
        );
        assert!(!page.contains("accuracy") && !page.contains("AUC") && !page.contains("nats"));
    }
}
