//! Charts of one metric by group, with intervals: bars, or lines if the groups lie on an ordered axis.
//!
//! A web page contains a wide and a narrow version of each chart, and the page's stylesheet shows one of them, so that
//! text is not scaled. Labels may be untrusted.

mod bars;
mod lines;
#[cfg(test)]
mod tests;
mod text_layout;

use std::collections::BTreeMap;

use self::text_layout::{clean, truncate_to_width, width, wrap_to_width};
use crate::svg::Svg;

/// Chart widths in SVG units: `WIDE` for wide browser windows and standalone SVG files, and `NARROW` for narrow
/// windows.
const WIDE: f64 = 880.0;
const NARROW: f64 = 300.0;

/// Number of series colours in the stylesheets.
const COLOURS: usize = 6;

/// Height of a line of text.
const LINE_HEIGHT: f64 = 19.0;

/// Limit on the magnitude of plotted values, so that their differences cannot overflow.
const MAX_MAGNITUDE: f64 = 1e300;

/// Maximum number of marks that the accessible description lists individually.
const MAX_DESCRIBED_MARKS: usize = 12;

/// The stylesheet of standalone SVG files. It avoids CSS variables, which office programs do not support.
const PICTURE_STYLE: &str = include_str!("../../picture.css");

/// The data and options of a chart.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Chart {
    /// The title, which names the metric and the grouping.
    pub title: String,
    /// The label of the horizontal axis in a line chart.
    pub axis: String,
    /// The data points, in the order of their bars. If any has an [`AxisPosition`], a line chart is drawn.
    pub marks: Vec<Mark>,
    /// Values drawn as horizontal reference lines in a line chart.
    pub reference_lines: Vec<Mark>,
    /// Whether the horizontal axis shows numeric ticks instead of group names.
    pub has_numeric_axis: bool,
    /// Restricts the visible value range. Bars then become dots, because `origin` may lie outside the range.
    pub range: Option<(f64, f64)>,
    /// The value at which bars start.
    pub origin: f64,
}

/// One group's data point.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Mark {
    /// The group's name.
    pub group: String,
    /// The series, which determines the colour. Empty in a chart with one series.
    pub series: String,
    /// The position on the horizontal axis of a line chart.
    pub position: Option<AxisPosition>,
    /// The value, if available.
    pub value: Option<f64>,
    /// The ends of the interval. If `value` is absent, the bounds within which the true value is known to lie.
    pub bounds: Option<(f64, f64)>,
    /// The formatted value, or the reason that it is absent.
    pub value_label: String,
    /// The formatted interval. May be empty.
    pub interval_label: String,
    /// Whether the mark is drawn in the highlight colour.
    pub is_highlighted: bool,
}

/// A position on the horizontal axis.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AxisPosition {
    /// The group's index along the axis, counting groups that have no mark. A line has a gap where an index is skipped.
    pub rank: usize,
    /// The coordinate, in any unit.
    pub at: f64,
}

/// An SVG drawing that is laid out from top to bottom.
struct Canvas {
    svg: Svg,
    width: f64,
    /// The vertical position of the next element.
    top: f64,
}

impl Chart {
    /// Creates an empty chart.
    pub fn new(title: impl Into<String>, axis: &str) -> Self {
        Self { title: title.into(), axis: axis.to_owned(), ..Self::default() }
    }

    /// Adds a line through these marks, each at its position on the axis.
    pub fn line(&mut self, series: &str, points: impl IntoIterator<Item = (f64, Mark)>) {
        let with_position = |(rank, (at, mark)): (usize, (f64, Mark))| Mark {
            series: series.to_owned(),
            position: Some(AxisPosition { rank, at }),
            ..mark
        };
        self.marks.extend(points.into_iter().enumerate().map(with_position));
    }

    /// Renders the chart as HTML, or an empty string if it has no data. `id` must be unique on the page.
    pub fn html(&self, id: &str) -> String {
        if self.is_empty() {
            return String::new();
        }
        let (title, description) = (clean(&self.title), self.description());
        let render_at_width = |(class, width): (&str, f64)| {
            let mut canvas = Canvas::new(width);
            self.draw(&mut canvas);
            let (class, id) = (format!("fit {class}"), format!("{id}-{class}"));
            canvas.finish().finish(&class, &id, &title, &description)
        };
        [("wide", WIDE), ("narrow", NARROW)].map(render_at_width).concat()
    }

    /// Renders a standalone SVG file, with the title above the chart and the paragraphs `below` under it.
    pub fn to_svg_file(&self, below: &[String]) -> String {
        let mut canvas = Canvas::new(WIDE);
        canvas.paragraph("strong", &self.title);
        canvas.top += 10.0;
        if !self.is_empty() {
            self.draw(&mut canvas);
        }
        below.iter().for_each(|text| canvas.paragraph("", text));
        canvas.finish().standalone(&clean(&self.title), &self.description(), PICTURE_STYLE)
    }

    /// Whether no mark has a value or interval that can be plotted.
    pub fn is_empty(&self) -> bool {
        range(self.marks.iter()).is_none()
    }

    fn draw(&self, canvas: &mut Canvas) {
        if self.marks.iter().any(|mark| mark.point().is_some()) {
            lines::draw(canvas, self)
        } else {
            bars::draw(canvas, self)
        }
    }

    /// Builds the description for screen readers: every mark if there are few, otherwise the lowest and highest.
    fn description(&self) -> String {
        if self.marks.len() <= MAX_DESCRIBED_MARKS {
            return self.marks.iter().map(Mark::describe).collect::<Vec<_>>().join("; ") + ".";
        }
        let marks_with_values =
            || self.marks.iter().filter_map(|mark| Some((mark.plottable_value()?, mark)));
        let extremes = [
            ("Lowest", marks_with_values().min_by(|a, b| a.0.total_cmp(&b.0))),
            ("Highest", marks_with_values().max_by(|a, b| a.0.total_cmp(&b.0))),
        ];
        let mut text = format!("{} groups.", self.marks.len());
        for (label, found) in extremes {
            text.extend(found.map(|(_, mark)| format!(" {label} is {}.", mark.describe())));
        }
        text
    }
}

impl Mark {
    /// Creates a mark whose label has `decimals` decimal places.
    pub fn new(group: impl Into<String>, value: f64, decimals: usize) -> Self {
        let value_label = format!("{value:.decimals$}");
        Self { group: group.into(), value: Some(value), value_label, ..Self::default() }
    }

    /// Adds an interval whose label starts with `prefix`.
    #[must_use]
    pub fn with_interval(self, prefix: &str, (low, high): (f64, f64)) -> Self {
        let interval = format!("{prefix} {low:.3} to {high:.3}");
        Self { bounds: Some((low, high)), interval_label: interval, ..self }
    }

    /// Returns the value, if it can be plotted.
    fn plottable_value(&self) -> Option<f64> {
        self.value.filter(|value| value.abs() < MAX_MAGNITUDE)
    }

    /// Returns the interval, if it can be plotted.
    fn plottable_interval(&self) -> Option<(f64, f64)> {
        self.bounds.filter(|(low, high)| low.abs() < MAX_MAGNITUDE && high.abs() < MAX_MAGNITUDE)
    }

    /// Returns the position and value, if the mark belongs on a line.
    fn point(&self) -> Option<(AxisPosition, f64)> {
        self.position
            .filter(|position| position.at.abs() < MAX_MAGNITUDE)
            .zip(self.plottable_value())
    }

    fn describe(&self) -> String {
        let names = [self.group.as_str(), &self.series].into_iter().filter(|name| !name.is_empty());
        let interval = Some(&self.interval_label).filter(|interval| !interval.is_empty());
        let interval = interval.map(|interval| format!(", {interval}")).unwrap_or_default();
        clean(&format!("{}: {}{interval}", names.collect::<Vec<_>>().join(", "), self.value_label))
    }
}

impl Canvas {
    fn new(width: f64) -> Self {
        Self { svg: Svg::new(width, 0.0), width, top: 0.0 }
    }

    /// Draws a full-width paragraph.
    fn paragraph(&mut self, class: &str, text: &str) {
        for line in wrap_to_width(text, self.width) {
            self.top += LINE_HEIGHT;
            self.svg.text(class, (0.0, self.top - 5.0), "start", &line);
        }
    }

    /// Draws the horizontal axis's tick labels from left to right, skipping any that would overlap the previous one.
    fn axis<'a>(&mut self, labels: impl Iterator<Item = (f64, &'a str)>) {
        let mut next_free_x = f64::MIN;
        for (at, text) in labels {
            let text = truncate_to_width(text, self.width / 2.0);
            let half = width(&text) / 2.0;
            let at = at.min(self.width - half).max(half);
            if at - half >= next_free_x {
                self.svg.text("", (at, self.top + LINE_HEIGHT - 2.0), "middle", &text);
                next_free_x = at + half + 4.0;
            }
        }
        self.top += LINE_HEIGHT + 4.0;
    }

    fn finish(self) -> Svg {
        self.svg.with_height(self.top + 4.0)
    }
}

/// Returns the minimum and maximum of all values and intervals.
fn range<'a>(marks: impl Iterator<Item = &'a Mark>) -> Option<(f64, f64)> {
    let numbers = marks.flat_map(|mark| {
        mark.plottable_value()
            .into_iter()
            .chain(mark.plottable_interval().into_iter().flat_map(<[f64; 2]>::from))
    });
    numbers.map(|number| (number, number)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Pads a value range by 6 % on each side. A non-negative range starts at zero instead if its minimum is at most half
/// of its maximum.
fn padded((low, high): (f64, f64)) -> (f64, f64) {
    let pad = if high > low { (high - low) * 0.06 } else { high.abs().max(1.0) * 0.06 };
    let is_near_zero = low >= 0.0 && low <= high / 2.0;
    (if is_near_zero { 0.0 } else { low - pad }, high + pad)
}

/// Numbers the series in order of first appearance.
fn index_series<'a>(marks: impl Iterator<Item = &'a Mark>) -> BTreeMap<&'a str, usize> {
    let mut numbers = BTreeMap::new();
    for mark in marks {
        let next = numbers.len();
        numbers.entry(mark.series.as_str()).or_insert(next);
    }
    numbers
}
