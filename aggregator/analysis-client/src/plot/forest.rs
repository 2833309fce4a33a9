//! A forest plot: one estimate with its interval in each row.

use tributary_render::svg::Scale;

use super::canvas::{Anchor, Canvas, LineStyle, fit_text, max_text_width, shorten_label};
use super::ticks::{candidate_ticks, format_tick};
use crate::Figure;

// All lengths are in pixels.
const MARGIN: f64 = 16.0;
const ROW_HEIGHT: f64 = 26.0;
const PLOT_WIDTH: f64 = 380.0;
const PLOT_TOP: f64 = 62.0;

/// Minimum distance between two tick labels.
const TICK_GAP: f64 = 14.0;

/// The contents of a forest plot.
#[derive(Debug, Clone, PartialEq)]
pub struct Forest {
    /// The heading.
    pub title: String,
    /// The name of the estimated quantity, such as "odds ratio".
    pub axis_label: String,
    /// Whether the estimates are ratios: the axis is then logarithmic, with a line at 1 instead of 0.
    pub is_ratio: bool,
    /// The rows, from the top.
    pub rows: Vec<ForestRow>,
}

/// One row of a forest plot.
#[derive(Debug, Clone, PartialEq)]
pub struct ForestRow {
    /// The name of the regression term.
    pub label: String,
    /// The estimate, and the lower and upper end of its 95 % interval.
    pub interval: Option<[f64; 3]>,
    /// The text shown instead of a missing interval, such as "reference".
    pub note: String,
}

/// Draws a forest plot.
pub fn forest(plot: &Forest) -> Figure {
    let labels: Vec<String> = plot.rows.iter().map(|row| shorten_label(&row.label)).collect();
    let estimate_texts: Vec<String> = plot.rows.iter().map(format_row).collect();
    let estimates_heading = format!("{} (95 % CI)", plot.axis_label);
    let left = 2.0 * MARGIN + max_text_width(&labels);
    let right = left + PLOT_WIDTH;
    let width =
        right + 2.0 * MARGIN + max_text_width(estimate_texts.iter().chain([&estimates_heading]));
    let bottom = PLOT_TOP + ROW_HEIGHT * plot.rows.len() as f64;

    let transform = |value: f64| if plot.is_ratio { value.ln() } else { value };
    let ends = plot.rows.iter().filter_map(|row| row.interval).flatten().map(transform);
    let (low, high) = ends
        .filter(|end| end.is_finite())
        .fold((0.0_f64, 0.0_f64), |(low, high), end| (low.min(end), high.max(end)));
    let padding = if high > low { 0.06 * (high - low) } else { 1.0 };
    let range = (low - padding, high + padding);
    let scale = Scale::new(range, (left, right));

    let mut canvas = Canvas::default();
    canvas.heading((MARGIN, 26.0), Anchor::Start, &fit_text(&plot.title, width - 2.0 * MARGIN));
    canvas.heading((width - MARGIN, PLOT_TOP - 8.0), Anchor::End, &estimates_heading);
    let mut placed_labels: Vec<(f64, f64)> = Vec::new();
    for tick in candidate_ticks(range, plot.is_ratio) {
        let (x, label) = (scale.at(transform(tick)), format_tick(tick));
        let half_width = max_text_width([&label]) / 2.0;
        if placed_labels
            .iter()
            .all(|(other, other_half)| (x - other).abs() >= half_width + other_half + TICK_GAP)
        {
            placed_labels.push((x, half_width));
            canvas.line(LineStyle::Grid, (x, PLOT_TOP), (x, bottom));
            canvas.line(LineStyle::Axis, (x, bottom), (x, bottom + 5.0));
            canvas.text((x, bottom + 19.0), Anchor::Middle, &label);
        }
    }
    canvas.line(LineStyle::Reference, (scale.at(0.0), PLOT_TOP), (scale.at(0.0), bottom));
    canvas.line(LineStyle::Axis, (left, bottom), (right, bottom));
    let axis_label =
        format!("{}{}", plot.axis_label, if plot.is_ratio { " (log scale)" } else { "" });
    canvas.heading((left + PLOT_WIDTH / 2.0, bottom + 40.0), Anchor::Middle, &axis_label);

    for (index, ((row, label), estimate_text)) in
        plot.rows.iter().zip(&labels).zip(&estimate_texts).enumerate()
    {
        let y = PLOT_TOP + ROW_HEIGHT * (index as f64 + 0.5);
        canvas.text((MARGIN, y + 4.5), Anchor::Start, label);
        canvas.text((width - MARGIN, y + 4.5), Anchor::End, estimate_text);
        let positions = row.interval.map(|values| values.map(|value| scale.at(transform(value))));
        if let Some([x, low, high]) =
            positions.filter(|positions| positions.iter().all(|x| x.is_finite()))
        {
            // Draw the interval as a line and the estimate as an opaque square, both in the colour of series 0.
            canvas.series_line(0, &[(low, y), (high, y)]);
            canvas.series_area(
                0,
                1.0,
                &[(x - 3.5, y - 3.5), (x + 3.5, y - 3.5), (x + 3.5, y + 3.5), (x - 3.5, y + 3.5)],
            );
        }
    }
    let rows: Vec<String> = plot
        .rows
        .iter()
        .zip(&estimate_texts)
        .map(|(row, estimate_text)| format!("{}: {estimate_text}", row.label))
        .collect();
    let description = format!(
        "Forest plot of each term's {} with its 95 % interval. {}.",
        plot.axis_label,
        rows.join("; ")
    );
    canvas.finish((width, bottom + 56.0), &plot.title, description)
}

/// Formats an estimate and its interval, with enough decimals to show two significant digits of the interval's width.
fn format_row(row: &ForestRow) -> String {
    let Some([estimate, low, high]) = row.interval else { return shorten_label(&row.note) };
    // Cap the interval width that determines the number of decimals, so that a very large upper end does not round a
    // small estimate to zero.
    let resolution = (high - low).min(10.0 * estimate.abs().max(low.abs()));
    let decimals =
        (1.0 - resolution.log10().floor()).max(if estimate.abs() < 100.0 { 2.0 } else { 0.0 });
    let format = |value: f64| {
        if value.abs() < 1e9 && decimals <= 8.0 {
            format!("{value:.*}", decimals as usize)
        } else {
            format!("{value:.2e}")
        }
    };
    format!("{} ({} to {})", format(estimate), format(low), format(high))
}
