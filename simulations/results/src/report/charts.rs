//! The report's charts: the learning curve, the comparison with baselines, and the duration of each phase.

use tributary_render::chart::{Chart, Mark};
use tributary_render::rounds::{self, point_after_round};

use crate::summary::Summary;

/// Axis limits that keep an untrained model's metric from flattening the curve. If higher is better, the axis extends
/// at most `AXIS_MARGIN_BELOW` below the smallest of the final and baseline values. If lower is better, the axis
/// extends up to at most `ERROR_AXIS_FACTOR` times the largest of those values.
const AXIS_MARGIN_BELOW: f64 = 0.09;
const ERROR_AXIS_FACTOR: f64 = 2.0;

/// Charts the test metric by round, with reference lines for the pooled and the best single-agency baseline.
pub fn learning_curve(summary: &Summary) -> Chart {
    let pooled =
        summary.pooled_quality().map(|quality| Mark::new("pooled, no privacy", quality, 3));
    let silo =
        summary.best_silo().map(|(name, best)| Mark::new(format!("best agency ({name})"), best, 3));
    let baseline_marks: Vec<Mark> = pooled.into_iter().chain(silo).collect();
    let final_and_baselines =
        || baseline_marks.iter().filter_map(|level| level.value).chain([summary.quality()]);
    let (min_reference, max_reference) = min_max(final_and_baselines());
    let (lowest, highest) = min_max(
        summary.learning_curve.iter().map(|p| summary.quality_at(p)).chain(final_and_baselines()),
    );
    let range = if summary.less_is_better() {
        (lowest, highest.min(ERROR_AXIS_FACTOR * max_reference))
    } else {
        (lowest.max(min_reference - AXIS_MARGIN_BELOW), highest)
    };
    let (metric_name, last, count) = (summary.metric_name(), summary.quality(), summary.rounds);
    let first = summary.learning_curve.first().map_or(last, |p| summary.quality_at(p));
    let direction = if last < first {
        "falls"
    } else if last > first {
        "rises"
    } else {
        "goes"
    };
    let title =
        format!("Test {metric_name} {direction} from {first:.3} to {last:.3} in {count} rounds");
    let mut chart =
        Chart { reference_lines: baseline_marks, range: Some(range), ..rounds::chart(title) };
    chart.line(
        "this federation",
        summary.learning_curve.iter().map(|p| point_after_round(p.round, summary.quality_at(p))),
    );
    chart
}

/// Charts the test metric of every model. Bars start at 0.5 for AUC, and otherwise at 0.
pub fn comparison(summary: &Summary, pooled: f64) -> Chart {
    let federated =
        |name: &str, quality| Mark { is_highlighted: true, ..Mark::new(name, quality, 3) };
    let mut marks = vec![Mark::new("all data pooled, no privacy", pooled, 3)];
    marks.push(federated("this federation", summary.quality()));
    marks.extend(summary.trees.map(|trees| federated("federated trees", trees)));
    let mut silos: Vec<_> = summary.silo_quality().iter().collect();
    silos.sort_by(|a, b| summary.gain(*b.1, *a.1).total_cmp(&0.0));
    marks.extend(silos.iter().map(|(name, alone)| Mark::new(format!("{name} alone"), **alone, 3)));
    let scale = match &summary.amounts {
        _ if summary.test_auc.is_some() => "0.5 is a coin toss, 1 is perfect",
        Some(amounts) if amounts.counts => "0 is a constant rate, 1 is perfect",
        Some(_) => "0 is always predicting the mean, 1 is perfect",
        None if summary.less_is_better() => "0 is perfect",
        None => "1 is perfect",
    };
    let origin = if summary.test_auc.is_some() { 0.5 } else { 0.0 };
    Chart { marks, origin, ..Chart::new(format!("test {} ({scale})", summary.metric_name()), "") }
}

/// Charts the duration of each phase of the run, such as set-up and training, in chronological order.
pub fn time(summary: &Summary) -> Chart {
    const ORDER: [&str; 6] = ["setup", "build", "data", "enrol", "train", "finish"];
    let phases = summary.seconds.iter().filter(|(name, _)| *name != "total");
    let mark = |(name, seconds): (&String, &f64)| Mark {
        value_label: format_duration(*seconds),
        ..Mark::new(name, *seconds, 0)
    };
    let mut marks: Vec<Mark> = phases.map(mark).collect();
    marks.sort_by_key(|mark| ORDER.iter().position(|o| *o == mark.group).unwrap_or(ORDER.len()));
    Chart { marks, ..Chart::new("Seconds by phase", "") }
}

/// Formats a duration, for example 75 seconds as `1 min 15 s`.
pub fn format_duration(seconds: f64) -> String {
    if seconds < 60.0 {
        return format!("{seconds:.1} s");
    }
    let whole_seconds = seconds.round() as u64;
    format!("{} min {:02} s", whole_seconds / 60, whole_seconds % 60)
}

/// Returns the minimum and maximum of `values`.
pub fn min_max(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let empty_range = (f64::INFINITY, f64::NEG_INFINITY);
    values.fold(empty_range, |(low, high), value| (low.min(value), high.max(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{example, regression_example};

    #[test]
    fn rounded_seconds_carry_into_minutes() {
        assert_eq!(format_duration(0.04), "0.0 s");
        assert_eq!(format_duration(75.0), "1 min 15 s");
        assert_eq!(format_duration(119.7), "2 min 00 s");
    }

    #[test]
    fn an_untrained_model_does_not_flatten_the_curve() {
        let chart = learning_curve(&example());
        // The example's best single-agency AUC is 0.71, and its pooled AUC is 0.75.
        assert_eq!(chart.range, Some((0.71 - AXIS_MARGIN_BELOW, 0.75)));
        assert!(chart.html("a").contains("Not drawn: after round 1, this federation: 0.500."));
        // The axis runs from the pooled error (0.4) to `ERROR_AXIS_FACTOR` times the best single-agency error (0.7).
        assert_eq!(learning_curve(&regression_example()).range, Some((0.4, 1.4)));
    }
}
