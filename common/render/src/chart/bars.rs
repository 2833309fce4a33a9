//! Horizontal bar and dot charts, with whiskers for intervals and values at the right edge.

use super::text_layout::{ticks, truncate_to_width, width};
use super::{COLOURS, Canvas, Chart, LINE_HEIGHT, Mark, WIDE, index_series, padded, range};
use crate::svg::{Scale, Svg};

/// Maximum number of bars in the whole chart. Further bars are not drawn, and a note below the chart states this. Dot
/// charts have no limit.
pub(super) const MAX_BARS: usize = 40;

/// Heights of a bar and of its row.
const BAR_HEIGHT: f64 = 16.0;
const ROW_HEIGHT: f64 = 28.0;

/// Maximum widths of the names beside the bars, and of the value labels.
const MAX_NAME_WIDTH: f64 = 290.0;
const MAX_VALUE_WIDTH: f64 = 170.0;

/// Space between a label and the adjacent element.
const GAP: f64 = 12.0;

/// Draws one row per mark, followed by the value axis. All lengths and offsets are in SVG units.
pub(super) fn draw(canvas: &mut Canvas, chart: &Chart) {
    // A chart with an explicit range shows dots instead of bars, and so has no origin.
    let (all, origin) = (&chart.marks[..], chart.range.is_none().then_some(chart.origin));
    let marks = all.get(..MAX_BARS).filter(|_| origin.is_some()).unwrap_or(all);
    let series = index_series(marks.iter());
    let widest =
        |text: fn(&Mark) -> &str| marks.iter().map(|mark| width(text(mark))).fold(0.0, f64::max);
    let (name_width, value_width) =
        (widest(name), widest(|mark| &mark.value_label).min(MAX_VALUE_WIDTH));
    // In a narrow chart, or with long names, the name and value go above the bar.
    let labels_beside_bar = canvas.width >= WIDE && name_width <= MAX_NAME_WIDTH;
    let (left, right) = if labels_beside_bar {
        (name_width + GAP, canvas.width - value_width - GAP)
    } else {
        (1.0, canvas.width - 1.0)
    };
    let (low, high) = range(marks.iter()).unwrap_or_default();
    let values = chart.range.map_or((low.min(chart.origin), high.max(chart.origin)), padded);
    let x = Scale::new(values, (left, right));
    let ticks = ticks(&x, if labels_beside_bar { 6 } else { 5 });

    let mut heading = None;
    for mark in marks {
        let group = Some(&mark.group).filter(|_| !mark.series.is_empty());
        if let Some(group) = group.filter(|_| group != heading) {
            canvas.top += LINE_HEIGHT + 6.0;
            let at = (0.0, canvas.top - 5.0);
            canvas.svg.text("strong", at, "start", &truncate_to_width(group, canvas.width));
        }
        heading = group;
        let (class, value_label) = (
            if group.is_some() { "" } else { "strong" },
            truncate_to_width(&mark.value_label, MAX_VALUE_WIDTH),
        );
        let baseline = if labels_beside_bar {
            let baseline = canvas.top + ROW_HEIGHT / 2.0 + 4.5;
            canvas.svg.text(
                class,
                (name_width, baseline),
                "end",
                &truncate_to_width(name(mark), MAX_NAME_WIDTH),
            );
            baseline
        } else {
            canvas.top += LINE_HEIGHT;
            let available_width = canvas.width - width(&value_label) - GAP;
            canvas.svg.text(
                class,
                (0.0, canvas.top),
                "start",
                &truncate_to_width(name(mark), available_width),
            );
            canvas.top
        };
        let class = if mark.plottable_value().is_some() { "strong" } else { "" };
        canvas.svg.text(class, (canvas.width, baseline), "end", &value_label);
        let (top, bottom) = (canvas.top, canvas.top + ROW_HEIGHT);
        for (tick, _) in &ticks {
            canvas.svg.line("grid", (x.at(*tick), top + 2.0), (x.at(*tick), bottom - 2.0));
        }
        if let Some(at) = origin.map(|origin| x.at(origin)) {
            canvas.svg.line("zero", (at, top + 2.0), (at, bottom - 2.0));
        }
        // With more series than colours, use one colour for all, because a reused colour would be ambiguous.
        let colour = series.get(mark.series.as_str()).filter(|_| series.len() <= COLOURS);
        // Colour 1 also serves as the highlight colour.
        let colour = if mark.is_highlighted { 1 } else { colour.copied().unwrap_or(0) };
        draw_bar(&mut canvas.svg, (&x, origin), top + ROW_HEIGHT / 2.0, mark, colour);
        canvas.top = bottom;
    }
    canvas.axis(ticks.iter().map(|(tick, text)| (x.at(*tick), text.as_str())));
    if all.len() > marks.len() {
        canvas.paragraph("", &format!("The first {MAX_BARS} of {} groups are drawn.", all.len()));
    }
}

/// Returns a bar's label: the series name, or the group name if the mark has no series. With a series, the group name
/// is drawn as a heading instead.
fn name(mark: &Mark) -> &str {
    if mark.series.is_empty() { &mark.group } else { &mark.series }
}

/// Draws a bar that starts at the value `origin`, or a dot if `origin` is `None`. `middle` is the y coordinate of its
/// centre line.
fn draw_bar(
    svg: &mut Svg,
    (x, origin): (&Scale, Option<f64>),
    middle: f64,
    mark: &Mark,
    colour: usize,
) {
    let mut draw_span = |class: &str, (low, high): (f64, f64)| {
        let size = ((x.at(high) - x.at(low)).max(1.5), BAR_HEIGHT);
        svg.rect(class, (x.at(low), middle - BAR_HEIGHT / 2.0), size, 3.0, &mark.describe());
    };
    match (mark.plottable_value(), mark.plottable_interval()) {
        (Some(value), ends) => {
            match origin {
                Some(from) => {
                    draw_span(&format!("bar c{colour}"), (value.min(from), value.max(from)))
                }
                None => {
                    svg.dot(&format!("dot c{colour}"), (x.at(value), middle), 5.0, &mark.describe())
                }
            }
            let Some((low, high)) = ends else { return };
            // `reach` is the CSS class of a bar's whisker and its end caps.
            svg.line("reach", (x.at(low), middle), (x.at(high), middle));
            for end in [low, high] {
                svg.line("reach", (x.at(end), middle - 5.0), (x.at(end), middle + 5.0));
            }
        }
        // The mark has bounds but no value, so draw only an outline.
        (None, Some(ends)) => draw_span("bound", ends),
        (None, None) => {}
    }
}
