//! Plots the effect of a numeric column as a curve with its confidence band.

use tributary_render::svg::Scale;

use super::canvas::{Anchor, Canvas, LineStyle, fit_text, max_text_width, shorten_label};
use super::ticks::{candidate_ticks, format_tick};
use crate::Figure;

// All lengths are in pixels.
const MARGIN: f64 = 16.0;
const PLOT_WIDTH: f64 = 580.0;
const PLOT_TOP: f64 = 62.0;
const PLOT_BOTTOM: f64 = 342.0;

/// Minimum distance between two ticks of the vertical axis.
const TICK_GAP: f64 = 24.0;

/// The logarithmic axis ends at this natural logarithm, however wide the band is.
const MAX_LOG_RATIO: f64 = 30.0;

/// The contents of a curve's plot.
#[derive(Debug, Clone, PartialEq)]
pub struct CurvePlot {
    /// The heading.
    pub title: String,
    /// The column's name.
    pub x_label: String,
    /// The name of the estimated quantity, such as "odds ratio".
    pub y_label: String,
    /// Whether the estimates are logarithms of ratios, so that the axis shows the ratios.
    pub is_ratio: bool,
    /// Ascending values of the column, each with the estimate and the lower and upper end of its band.
    pub points: Vec<(f64, [f64; 3])>,
    /// The knots, which are marked on the horizontal axis.
    pub knots: Vec<f64>,
}

/// Draws a curve.
pub fn curve(plot: &CurvePlot) -> Figure {
    let [first, last] =
        [plot.points.first(), plot.points.last()].map(|point| point.map_or(0.0, |(x, _)| *x));
    let ends = plot.points.iter().flat_map(|(_, values)| *values);
    let (low, high) =
        ends.fold((0.0_f64, 0.0_f64), |(low, high), end| (low.min(end), high.max(end)));
    let limit = if plot.is_ratio { MAX_LOG_RATIO } else { f64::MAX };
    let padding = if high > low { 0.04 * (high - low) } else { 1.0 };
    let range = ((low - padding).max(-limit), (high + padding).min(limit));
    let y_scale = Scale::new(range, (PLOT_BOTTOM, PLOT_TOP));
    let mut y_ticks: Vec<(f64, String)> = Vec::new();
    for tick in candidate_ticks(range, plot.is_ratio) {
        let y = y_scale.at(if plot.is_ratio { tick.ln() } else { tick });
        if y_ticks.iter().all(|(other, _)| (y - other).abs() >= TICK_GAP) {
            y_ticks.push((y, format_tick(tick)));
        }
    }
    let left = MARGIN + 30.0 + max_text_width(y_ticks.iter().map(|(_, label)| label));
    let right = left + PLOT_WIDTH;
    let (x_scale, width) = (Scale::new((first, last), (left, right)), right + 2.0 * MARGIN);

    let mut canvas = Canvas::default();
    canvas.heading((MARGIN, 26.0), Anchor::Start, &fit_text(&plot.title, width - 2.0 * MARGIN));
    let knots_note = if plot.knots.is_empty() { "" } else { " Triangles: knots." };
    canvas.text(
        (MARGIN, 45.0),
        Anchor::Start,
        &format!("Shaded: pointwise 95 % intervals.{knots_note}"),
    );
    for (y, label) in &y_ticks {
        canvas.line(LineStyle::Grid, (left, *y), (right, *y));
        canvas.text((left - 8.0, y + 4.5), Anchor::End, label);
    }
    for tick in x_scale.ticks(7) {
        let x = x_scale.at(tick);
        canvas.line(LineStyle::Axis, (x, PLOT_BOTTOM), (x, PLOT_BOTTOM + 5.0));
        canvas.text((x, PLOT_BOTTOM + 19.0), Anchor::Middle, &format_tick(tick));
    }
    let y_label = format!("{}{}", plot.y_label, if plot.is_ratio { " (log scale)" } else { "" });
    canvas.vertical_heading((MARGIN + 10.0, f64::midpoint(PLOT_TOP, PLOT_BOTTOM)), &y_label);
    canvas.heading(
        (f64::midpoint(left, right), PLOT_BOTTOM + 40.0),
        Anchor::Middle,
        &shorten_label(&plot.x_label),
    );
    canvas.line(LineStyle::Axis, (left, PLOT_TOP), (left, PLOT_BOTTOM));
    canvas.line(LineStyle::Axis, (left, PLOT_BOTTOM), (right, PLOT_BOTTOM));
    canvas.line(LineStyle::Reference, (left, y_scale.at(0.0)), (right, y_scale.at(0.0)));

    let trace = |index: usize| {
        plot.points.iter().map(move |(x, values)| (x_scale.at(*x), y_scale.at(values[index])))
    };
    canvas.series_area(0, 0.18, &trace(2).chain(trace(1).rev()).collect::<Vec<_>>());
    canvas.series_line(0, &trace(0).collect::<Vec<_>>());
    for x in plot.knots.iter().map(|knot| x_scale.at(*knot)) {
        canvas.series_area(
            0,
            1.0,
            &[(x - 4.0, PLOT_BOTTOM), (x + 4.0, PLOT_BOTTOM), (x, PLOT_BOTTOM - 8.0)],
        );
    }
    canvas.finish((width, PLOT_BOTTOM + 56.0), &plot.title, describe(plot))
}

/// Gives the curve at its ends and quarters.
fn describe(plot: &CurvePlot) -> String {
    let last = plot.points.len().saturating_sub(1);
    let points =
        (0..=4).filter_map(|quarter| plot.points.get(last * quarter / 4)).map(|(x, values)| {
            let [estimate, low, high] =
                values.map(|value| if plot.is_ratio { value.exp() } else { value });
            format!("at {x}, {estimate:.3} ({low:.3} to {high:.3})")
        });
    format!("{}, with 95 % intervals: {}.", plot.title, points.collect::<Vec<_>>().join("; "))
}
