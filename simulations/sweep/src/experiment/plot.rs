//! Renders plots of a sweep's results, each as its own file. A plot without data is omitted.

use tributary_render::chart::{Chart, Mark};
use tributary_results::report::min_max;

use super::intervals;
use super::plan::TrainingMethod;
use super::results::{FIGURES, Row, Run};

/// Plots each result row with one dot per metric in `figures`, or with one dot for the primary metric if `figures` is
/// empty. `spread` names what the whiskers show.
pub fn comparison(rows: &[Row], figures: &[&str], spread: &str) -> Option<String> {
    let mut chart = Chart::new(title(rows.first()?), "");
    for row in rows {
        let (name, selected_metrics) =
            (row_label(row), FIGURES.iter().filter(|entry| figures.contains(&entry.0)));
        chart.marks.extend(figures.is_empty().then(|| mark(&name, row.quality().0)));
        chart.marks.extend(selected_metrics.filter_map(|&(figure, heading, ..)| {
            Some(Mark { series: heading.to_owned(), ..mark(&name, row.figure(figure)?) })
        }));
    }
    chart.range = Some(min_max(interval_bounds(&chart)));
    Some(chart.to_svg_file(&[format!("Mean and {spread} over the seeds.")]))
}

/// Plots the primary metric against the target epsilon (`Row::target`), with one line for each combination of the privacy
/// unit, the algorithm and the varied settings.
pub fn against_epsilon(rows: &[Row]) -> Option<String> {
    let title = title(rows.iter().find(|row| row.target.is_some())?) + " against epsilon";
    let mut chart = Chart::new(title, "epsilon of the whole job (logarithmic)");
    let point =
        |row: &Row| Some((row.target?.ln(), mark(&row.target?.to_string(), row.quality().0)));
    let private: Vec<&Row> = rows.iter().filter(|row| row.target.is_some()).collect();
    let mut labels: Vec<String> = Vec::new();
    for label in private.iter().map(|row| row.label_with_privacy()) {
        if !labels.contains(&label) {
            let line = private.iter().filter(|row| row.label_with_privacy() == label);
            chart.line(&label, line.filter_map(|row| point(row)));
            labels.push(label);
        }
    }
    for row in rows.iter().filter(|row| row.target.is_none() && row.epsilon.is_none()) {
        let is_named = row.what != TrainingMethod::Federated || row.mode == "none";
        if is_named || row.privacy_unit.is_some() {
            chart.reference_lines.push(Mark::new(row.label_with_privacy(), row.quality().0.0, 3));
        }
    }
    Some(render_line_chart(
        chart,
        "Epsilons of different privacy units are not comparable. The grey reference lines are runs without privacy.",
    ))
}

/// Plots each result row's learning curve against the training rounds.
pub fn learning(rows: &[Row], runs: &[Run]) -> Option<String> {
    let chart = Chart::new(title(rows.first()?), "training round");
    let mut chart = Chart { has_numeric_axis: true, ..chart };
    for row in rows {
        let group: Vec<&Run> = runs.iter().filter(|run| row.has(run)).collect();
        let metric = group.first().map_or("", |run| run.curve_metric_name());
        let curve = intervals::curves(&group).into_iter().filter(|point| point.metric == metric);
        let to_mark = |point: intervals::CurvePoint| {
            let name = format!("round {}", point.round);
            (f64::from(point.round), mark(&name, (point.mean, point.half_width)))
        };
        chart.line(&row_label(row), curve.map(to_mark));
    }
    let caption = "Mean quality on held-out records as training went on, with the 95 % interval over the seeds.";
    (!chart.is_empty()).then(|| render_line_chart(chart, caption))
}

/// Renders a line chart. If the plotted values span `low` to `high`, the value axis grows by at most
/// `max(high - low, 0.02)` at each end to fit their intervals. Longer intervals are clipped.
fn render_line_chart(mut chart: Chart, caption: &str) -> String {
    let values = || chart.marks.iter().chain(&chart.reference_lines).filter_map(|mark| mark.value);
    let ((low, high), (interval_min, interval_max)) =
        (min_max(values()), min_max(interval_bounds(&chart).chain(values())));
    let margin = (high - low).max(0.02);
    chart.range = Some((interval_min.max(low - margin), interval_max.min(high + margin)));
    chart.to_svg_file(&[caption.to_owned()])
}

fn interval_bounds(chart: &Chart) -> impl Iterator<Item = f64> {
    chart.marks.iter().filter_map(|mark| mark.bounds).flat_map(<[f64; 2]>::from)
}

fn mark(group: &str, (mean, spread): (f64, f64)) -> Mark {
    Mark::new(group, mean, 3).with_interval("from", (mean - spread, mean + spread))
}

fn title(row: &Row) -> String {
    format!("{}: {}", row.problem, row.quality().1)
}

/// Returns a label that tells the row apart from all others.
pub fn row_label(row: &Row) -> String {
    row.label_with_privacy()
        + &row.target.map_or(String::new(), |epsilon| format!(", epsilon {epsilon}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiment::results::rows;

    fn run(mode: &str, accuracy: f64) -> Run {
        let curve = vec![(1, 0.5), (9, accuracy)];
        Run { mode: mode.to_owned(), accuracy: Some(accuracy), curve, ..Run::default() }
    }

    /// An interval outside the axis would be clipped, and so look too short.
    #[test]
    fn the_axis_holds_all_intervals() {
        // All three rows have the same spread, so their intervals must be drawn with the same length.
        let runs_around =
            |mean: f64| [-0.05, 0.05].map(|offset| run(&mean.to_string(), mean + offset));
        let svg = comparison(&rows(&[0.7, 0.85, 0.95].map(runs_around).concat()), &[], "").unwrap();
        let length = |bar: &str| {
            let x = |at| bar.split('"').nth(at).unwrap().parse::<f64>().unwrap();
            // After splitting at quotation marks, pieces 1 and 5 are the line's `x1` and `x2` attributes.
            x(5) - x(1)
        };
        // An interval is drawn as three lines of class `reach`: the bar, then its two end caps.
        let whiskers = svg.split("class=\"reach\"").skip(1).step_by(3);
        let lengths: Vec<f64> = whiskers.map(length).collect();
        assert_eq!(lengths.len(), 3);
        assert!(lengths.iter().all(|entry| (entry - lengths[0]).abs() < 0.3), "{lengths:?}");
    }

    #[test]
    fn long_labels_are_not_truncated() {
        let long = "none, defence.kind trimmed-mean-of-groups, defence.groups 10, defence.trim 0.3";
        let runs = [run(long, 0.7), run("record", 0.6)];
        for svg in [comparison(&rows(&runs), &[], ""), learning(&rows(&runs), &runs)] {
            assert!(svg.unwrap().contains(&format!(">{long}</text>")));
        }
    }
}
