//! Charts over a job's rounds: privacy budget spent, and evaluation results.

use crate::chart::{Chart, Mark};

/// Approximate number of rounds plotted for a long job. A subset suffices because spending grows smoothly.
const MAX_POINTS: usize = 200;

/// The result of one evaluation, with its 95 % confidence interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MetricPoint {
    /// Number of secure aggregation rounds up to and including the evaluation.
    pub round: u32,
    /// The metric's value.
    pub value: f64,
    /// Lower end of the confidence interval.
    pub low: f64,
    /// Upper end of the confidence interval.
    pub high: f64,
    /// Whether this evaluation is of the final, released model.
    pub released: bool,
}

/// An empty chart over rounds.
pub fn chart(title: impl Into<String>) -> Chart {
    Chart { has_numeric_axis: true, ..Chart::new(title, "secure rounds") }
}

/// Creates the chart point for a value after `round` rounds.
pub fn point_after_round(round: u32, value: f64) -> (f64, Mark) {
    (f64::from(round), Mark::new(format!("after round {round}"), value, 3))
}

/// Charts the epsilon that one job has spent up to each round, with the epsilon reserved for that job as a reference
/// line.
pub fn spent_chart(by_round: &[f64], reserved: f64) -> Chart {
    let (stride, last) = (by_round.len().div_ceil(MAX_POINTS).max(1), by_round.len());
    let is_drawn = |round: usize| round.is_multiple_of(stride) || [1, last].contains(&round);
    let drawn = (1_u32..).zip(by_round).filter(|(round, _)| is_drawn(*round as usize));
    let mut chart = chart("Privacy budget spent by round");
    chart.line("spent", drawn.map(|(round, spent)| point_after_round(round, *spent)));
    Chart { reference_lines: vec![Mark::new("reserved", reserved, 3)], ..chart }
}

/// Charts the evaluation results with their confidence intervals.
pub fn held_out_chart(evaluations: &[MetricPoint], metric_name: &str) -> Chart {
    let point = |&MetricPoint { round, value, low, high, released }: &MetricPoint| {
        let (at, mark) = point_after_round(round, value);
        let mut mark =
            Mark { is_highlighted: released, ..mark.with_interval("95 % interval", (low, high)) };
        mark.interval_label += if released { ", released" } else { "" };
        (at, mark)
    };
    let mut chart = chart(format!("Held-out {metric_name} by round"));
    chart.line("", evaluations.iter().map(point));
    chart
}

/// Formats `value` with a plus-or-minus margin, which is the larger of its distances to `low` and `high`.
pub fn format_with_margin(value: f64, low: f64, high: f64) -> String {
    let margin = (high - value).max(value - low);
    format!("{value:.4} \u{b1} {margin:.4}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charts_handle_zero_or_one_round() {
        assert_eq!(spent_chart(&[], 2.0).html("a") + &held_out_chart(&[], "AUC").html("a"), "");
        let html = spent_chart(&[0.4], 2.0).html("a");
        assert!(html.contains("spent: 0.400") && html.contains("2.000 reserved"), "{html}");
        let evaluation =
            MetricPoint { round: 3, value: 0.7, low: 0.68, high: 0.75, released: false };
        let html = held_out_chart(&[evaluation], "<AUC>").html("a");
        assert!(
            html.contains("after round 3: 0.700, 95 % interval 0.680 to 0.750</title>"),
            "{html}"
        );
        assert!(!html.contains("<AUC>") && !html.contains("NaN"), "{html}");
    }

    #[test]
    fn long_jobs_are_subsampled_keeping_first_and_last_rounds() {
        let by_round: Vec<f64> = (1..=10_001).map(|round| f64::from(round).sqrt()).collect();
        let marks = spent_chart(&by_round, 120.0).marks;
        assert!(marks.len() <= MAX_POINTS + 2, "{}", marks.len());
        let ends =
            [&marks[0], marks.last().unwrap()].map(|mark| (&*mark.group, &*mark.value_label));
        assert_eq!(ends, [("after round 1", "1.000"), ("after round 10001", "100.005")]);
    }
}
