//! Line charts with interval bands. A line breaks at each group (position on the horizontal axis) for which its series
//! has no value, so that no value is implied there.

use super::text_layout::{ticks, truncate_to_width, width};
use super::{
    AxisPosition, COLOURS, Canvas, Chart, LINE_HEIGHT, Mark, WIDE, index_series, padded, range,
};
use crate::svg::{Scale, Svg, spread};

/// Maximum number of stacked panels. Each panel holds up to `COLOURS` series.
const MAX_PANELS: usize = 4;

/// Minimum mean horizontal distance between adjacent positions, in SVG units, at which every point gets a dot.
const MIN_DOT_SPACING: f64 = 9.0;

/// Maximum number of unplotted marks that are listed below the chart.
const MAX_LISTED_OMISSIONS: usize = 3;

/// Length of the line segment that shows a series' style in the legend.
const LEGEND_SAMPLE_LENGTH: f64 = 26.0;

/// Maximum width of a reference line's label.
const MAX_REFERENCE_LABEL_WIDTH: f64 = 280.0;

/// A mark (a labelled data value) with its plotted position.
struct Point<'a> {
    position: AxisPosition,
    value: f64,
    mark: &'a Mark,
}

/// Draws the series in stacked panels, followed by notes on what was omitted. All lengths are in SVG units.
pub(super) fn draw(canvas: &mut Canvas, chart: &Chart) {
    let is_in_range =
        |value: f64| chart.range.is_none_or(|(low, high)| (low..=high).contains(&value));
    let is_plotted = |mark: &&Mark| mark.point().is_some_and(|(_, value)| is_in_range(value));
    let (plotted, omitted): (Vec<&Mark>, Vec<&Mark>) = chart.marks.iter().partition(is_plotted);
    let series_indices = index_series(plotted.iter().copied());
    let mut series: Vec<Vec<Point<'_>>> = series_indices.iter().map(|_| Vec::new()).collect();
    for mark in plotted {
        let series_points =
            series_indices.get(mark.series.as_str()).and_then(|number| series.get_mut(*number));
        if let (Some(series_points), Some((position, value))) = (series_points, mark.point()) {
            series_points.push(Point { position, value, mark });
        }
    }
    series.truncate(MAX_PANELS * COLOURS);
    series
        .iter_mut()
        .for_each(|series_points| series_points.sort_by_key(|point| point.position.rank));
    let points = || series.iter().flatten();
    let mut x_positions: Vec<(f64, &str)> =
        points().map(|point| (point.position.at, &*point.mark.group)).collect();
    x_positions.sort_by(|a, b| a.0.total_cmp(&b.0));
    x_positions.dedup_by_key(|(at, _)| *at);
    // All panels share the same vertical scale.
    let all = range(points().map(|point| point.mark).chain(&chart.reference_lines));
    let values = padded(chart.range.or(all).unwrap_or_default());
    let panels = series.len().div_ceil(COLOURS).max(1);
    for panel in series.chunks(series.len().div_ceil(panels).max(1)) {
        draw_legend(canvas, panel);
        draw_panel(canvas, chart, panel, &x_positions, values);
        canvas.top += LINE_HEIGHT;
        let at = (canvas.width / 2.0, canvas.top - 6.0);
        canvas.svg.text("", at, "middle", &truncate_to_width(&chart.axis, canvas.width));
        canvas.top += 6.0;
    }
    if canvas.width < WIDE && !chart.reference_lines.is_empty() {
        let reference_lines: Vec<String> =
            chart.reference_lines.iter().map(Mark::describe).collect();
        canvas.paragraph("", &format!("Dashed: {}.", reference_lines.join("; ")));
    }
    if series_indices.len() > series.len() {
        let (drawn, all) = (series.len(), series_indices.len());
        canvas.paragraph("", &format!("The first {drawn} of {all} lines are drawn."));
    }
    if !omitted.is_empty() {
        let mut omission_texts: Vec<String> =
            omitted.iter().take(MAX_LISTED_OMISSIONS).map(|m| m.describe()).collect();
        omission_texts.extend(
            (omitted.len() > MAX_LISTED_OMISSIONS)
                .then(|| format!("{} more", omitted.len() - MAX_LISTED_OMISSIONS)),
        );
        canvas.paragraph("", &format!("Not drawn: {}.", omission_texts.join("; ")));
    }
}

/// Draws the legend: a short segment in each series' line style, followed by the series' name.
fn draw_legend(canvas: &mut Canvas, panel: &[Vec<Point<'_>>]) {
    // Starting at the right edge makes the first entry begin a new row.
    let mut left = canvas.width;
    for (colour, series_points) in panel.iter().enumerate() {
        let name = series_points.first().map_or("", |point| &point.mark.series);
        if name.is_empty() {
            continue;
        }
        let name = truncate_to_width(name, canvas.width - LEGEND_SAMPLE_LENGTH - 6.0);
        let length = LEGEND_SAMPLE_LENGTH + 6.0 + width(&name);
        if left + length > canvas.width {
            (left, canvas.top) = (0.0, canvas.top + LINE_HEIGHT + 2.0);
        }
        let middle = canvas.top - 9.0;
        canvas.svg.curve(
            &format!("line c{colour}"),
            &[(left, middle), (left + LEGEND_SAMPLE_LENGTH, middle)],
        );
        canvas.svg.text(
            "strong",
            (left + LEGEND_SAMPLE_LENGTH + 6.0, middle + 4.5),
            "start",
            &name,
        );
        left += length + 14.0;
    }
}

/// Draws one panel with its axes. `x_positions` lists the positions and labels of all panels, in order, and `values` is
/// the range of the vertical axis.
fn draw_panel(
    canvas: &mut Canvas,
    chart: &Chart,
    panel: &[Vec<Point<'_>>],
    x_positions: &[(f64, &str)],
    values: (f64, f64),
) {
    let top = canvas.top + 10.0;
    let bottom = top + if canvas.width >= WIDE { 250.0 } else { 190.0 };
    let y = Scale::new(values, (bottom, top));
    let y_ticks = ticks(&y, 5);
    let left = y_ticks.iter().map(|(_, text)| width(text)).fold(0.0, f64::max) + 8.0;
    let right = draw_reference_lines(canvas, &chart.reference_lines, &y, left);
    for (tick, text) in &y_ticks {
        let (class, at) = (if *tick == 0.0 { "zero" } else { "grid" }, y.at(*tick));
        canvas.svg.line(class, (left, at), (right, at));
        canvas.svg.text("", (left - 8.0, at + 4.5), "end", text);
    }
    let ends = x_positions.first().zip(x_positions.last()).map(|(first, last)| (first.0, last.0));
    let x = Scale::new(ends.unwrap_or_default(), (left + 12.0, right - 12.0));
    let spacing = (right - left - 24.0) / x_positions.len().saturating_sub(1).max(1) as f64;
    // A run is a stretch of consecutive points of one series, with no missing group between them.
    let runs = panel.iter().enumerate().flat_map(|(colour, series_points)| {
        series_points
            .chunk_by(|a, b| a.position.rank + 1 == b.position.rank)
            .map(move |run| (colour, run))
    });
    let runs: Vec<(usize, &[Point<'_>])> = runs.collect();
    // Draw the bands first, so that they do not cover any line.
    runs.iter().for_each(|(colour, run)| draw_band(&mut canvas.svg, (&x, &y), *colour, run));
    for (colour, run) in runs {
        let at = |point: &Point<'_>| (x.at(point.position.at), y.at(point.value));
        canvas.svg.curve(&format!("line c{colour}"), &run.iter().map(at).collect::<Vec<_>>());
        for point in run {
            // Colour 1 also serves as the highlight colour.
            let (colour, radius) = if point.mark.is_highlighted { (1, 5.5) } else { (colour, 3.0) };
            if spacing >= MIN_DOT_SPACING || run.len() == 1 || point.mark.is_highlighted {
                canvas.svg.dot(
                    &format!("dot c{colour}"),
                    at(point),
                    radius,
                    &point.mark.describe(),
                );
            }
        }
    }
    // Leave a gap, because a wide first label on the horizontal axis extends under the lowest label of the vertical
    // axis.
    canvas.top = bottom + 4.0;
    let widest = x_positions.iter().map(|(_, name)| width(name)).fold(0.0, f64::max);
    // Allow 1.5 label widths per label, because labels at the edges shift inwards by up to half their width.
    let label_stride = ((1.5 * widest + 6.0) / spacing).ceil().max(1.0) as usize;
    let x_ticks: Vec<(f64, String)> = if chart.has_numeric_axis {
        ticks(&x, if canvas.width >= WIDE { 10 } else { 5 })
    } else {
        x_positions.iter().step_by(label_stride).map(|(at, name)| (*at, (*name).into())).collect()
    };
    for (at, _) in &x_ticks {
        canvas.svg.line("zero", (x.at(*at), bottom), (x.at(*at), bottom + 4.0));
    }
    canvas.svg.line("axis", (left, bottom), (right, bottom));
    canvas.axis(x_ticks.iter().map(|(at, name)| (x.at(*at), name.as_str())));
}

/// Draws dashed reference lines, labelled in the right margin of a wide chart. Returns the left edge of that margin.
fn draw_reference_lines(
    canvas: &mut Canvas,
    reference_lines: &[Mark],
    y: &Scale,
    left: f64,
) -> f64 {
    let labelled_lines = reference_lines.iter().filter(|_| canvas.width >= WIDE);
    let names: Vec<String> = labelled_lines
        .map(|reference_line| {
            truncate_to_width(
                &format!("{} {}", reference_line.value_label, reference_line.group),
                MAX_REFERENCE_LABEL_WIDTH,
            )
        })
        .collect();
    let right = canvas.width - names.iter().map(|name| width(name) + 8.0).fold(0.0, f64::max);
    let heights: Vec<f64> =
        reference_lines.iter().map(|line| y.at(line.plottable_value().unwrap_or(0.0))).collect();
    heights.iter().for_each(|at| canvas.svg.line("bound", (left, *at), (right, *at)));
    for (name, at) in names.iter().zip(spread(&heights, LINE_HEIGHT)) {
        canvas.svg.text("", (right + 8.0, at + 4.5), "start", name);
    }
    right
}

/// Draws the intervals of consecutive points as a band, and that of an isolated point as a whisker.
fn draw_band(svg: &mut Svg, (x, y): (&Scale, &Scale), colour: usize, run: &[Point<'_>]) {
    if run.iter().all(|point| point.mark.plottable_interval().is_none()) {
        return;
    }
    let ends = |point: &Point<'_>| {
        let (low, high) = point.mark.plottable_interval().unwrap_or((point.value, point.value));
        ((x.at(point.position.at), y.at(low)), (x.at(point.position.at), y.at(high)))
    };
    let (lower, upper): (Vec<_>, Vec<_>) = run.iter().map(ends).unzip();
    match (&lower[..], &upper[..]) {
        ([low], [high]) => svg.line(&format!("whisker c{colour}"), *low, *high),
        _ => {
            let outline: Vec<_> = upper.iter().chain(lower.iter().rev()).copied().collect();
            svg.curve(&format!("band c{colour}"), &outline);
        }
    }
}
