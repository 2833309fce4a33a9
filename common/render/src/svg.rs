//! SVG primitives: scales, ticks, escaped text, and titles for screen readers.
//!
//! Colours come from stylesheet classes, so one drawing serves both light and dark themes.

use std::fmt::Write as _;

/// Maximum number of decimals in axis labels.
const MAX_DECIMALS: usize = 6;

/// Margin around a standalone SVG file.
const MARGIN: f64 = 20.0;

/// Maps values to coordinates, linearly.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Scale {
    values: (f64, f64),
    pixels: (f64, f64),
}

impl Scale {
    /// Creates a scale that maps `values`, a (low, high) range, to the coordinate range `pixels`. An empty value range
    /// is widened to a length of 1.
    pub fn new(values: (f64, f64), pixels: (f64, f64)) -> Self {
        let (low, high) = values;
        let high = if high > low { high } else { low + 1.0 };
        Self { values: (low, high), pixels }
    }

    /// Returns a value's coordinate, clamped to the range `pixels`.
    pub fn at(&self, value: f64) -> f64 {
        let (low, high) = self.values;
        let fraction = ((value - low) / (high - low)).clamp(0.0, 1.0);
        self.pixels.0 + fraction * (self.pixels.1 - self.pixels.0)
    }

    /// Returns about `count` round numbers within the value range, for ticks. They are values, not coordinates.
    pub fn ticks(&self, count: usize) -> Vec<f64> {
        let (low, high) = self.values;
        let step = nice_step((high - low) / count.max(1) as f64);
        let first = (low / step - 1e-9).ceil() as i64;
        let last = (high / step + 1e-9).floor() as i64;
        (first..=last).map(|i| i as f64 * step).collect()
    }

    /// Returns the number of decimals needed to print the values of `ticks(count)` exactly.
    pub fn decimals(&self, count: usize) -> usize {
        let (low, high) = self.values;
        let step = nice_step((high - low) / count.max(1) as f64);
        let mut scaled = step;
        for places in 0..MAX_DECIMALS {
            if (scaled - scaled.round()).abs() < 1e-6 * scaled {
                return places;
            }
            scaled *= 10.0;
        }
        MAX_DECIMALS
    }
}

/// A drawing in progress.
#[derive(Debug)]
pub struct Svg {
    body: String,
    width: f64,
    height: f64,
}

impl Svg {
    /// Creates an empty drawing with the given size in SVG units.
    pub fn new(width: f64, height: f64) -> Self {
        Self { body: String::new(), width, height }
    }

    /// Sets the final height.
    #[must_use]
    pub fn with_height(self, height: f64) -> Self {
        Self { height, ..self }
    }

    /// Draws a straight line.
    pub fn line(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let _ = write!(
            self.body,
            r#"<line class="{class}" x1="{:.1}" y1="{:.1}" x2="{:.1}" y2="{:.1}"/>"#,
            from.0, from.1, to.0, to.1
        );
    }

    /// Draws a rectangle with rounded corners and a tooltip.
    pub fn rect(
        &mut self,
        class: &str,
        at: (f64, f64),
        size: (f64, f64),
        radius: f64,
        tooltip: &str,
    ) {
        let _ = write!(
            self.body,
            r#"<rect class="{class}" x="{:.2}" y="{:.2}" width="{:.2}" height="{:.2}" rx="{radius}">"#,
            at.0,
            at.1,
            size.0.max(0.0),
            size.1.max(0.0)
        );
        if !tooltip.is_empty() {
            let _ = write!(self.body, "<title>{}</title>", escape(tooltip));
        }
        self.body += "</rect>";
    }

    /// Draws a dot with a tooltip.
    pub fn dot(&mut self, class: &str, at: (f64, f64), radius: f64, tooltip: &str) {
        let _ = write!(
            self.body,
            r#"<circle class="{class}" cx="{:.1}" cy="{:.1}" r="{radius}"><title>{}</title></circle>"#,
            at.0,
            at.1,
            escape(tooltip)
        );
    }

    /// Draws a polyline through the points.
    pub fn curve(&mut self, class: &str, points: &[(f64, f64)]) {
        let _ = write!(self.body, r#"<path class="{class}" d="{}"/>"#, path(points));
    }

    /// Draws text. `anchor` is `start`, `middle` or `end`.
    pub fn text(&mut self, class: &str, at: (f64, f64), anchor: &str, text: &str) {
        let _ = write!(
            self.body,
            r#"<text class="{class}" x="{:.1}" y="{:.1}" text-anchor="{anchor}">{}</text>"#,
            at.0,
            at.1,
            escape(text)
        );
    }

    /// Returns the SVG wrapped in a `div` of the CSS class `class`, with a title and description for screen readers.
    /// `id` must be unique on the page.
    pub fn finish(self, class: &str, id: &str, title: &str, description: &str) -> String {
        format!(
            r#"<div class="{class}"><svg viewBox="0 0 {} {}" role="img" aria-labelledby="{id}-t {id}-d"><title id="{id}-t">{}</title><desc id="{id}-d">{}</desc>{}</svg></div>"#,
            self.width,
            self.height,
            escape(title),
            escape(description),
            self.body
        )
    }

    /// Returns a standalone SVG file with an embedded stylesheet and a background of class `paper`.
    pub fn standalone(self, title: &str, description: &str, style: &str) -> String {
        let (width, height) = (self.width + 2.0 * MARGIN, self.height + 2.0 * MARGIN);
        // Without an explicit size, browsers shrink a tall drawing to fit the window.
        let size = format!(r#"width="{width}" height="{height}""#);
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="-{MARGIN} -{MARGIN} {width} {height}" {size} role="img"><title>{}</title><desc>{}</desc><style>{style}</style><rect class="paper" x="-{MARGIN}" y="-{MARGIN}" {size}/>
{}</svg>
"#,
            escape(title),
            escape(description),
            self.body.replace("><", ">\n<")
        )
    }
}

/// Escapes text for HTML content and attributes.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}

/// Moves positions apart until neighbours are at least `gap` from each other, keeping their order.
pub fn spread(positions: &[f64], gap: f64) -> Vec<f64> {
    let mut order: Vec<usize> = (0..positions.len()).collect();
    order.sort_by(|a, b| positions[*a].total_cmp(&positions[*b]));
    let mut out = positions.to_vec();
    // If two neighbours are too close, move both by the same distance in opposite directions. This converges within a
    // few iterations for short lists.
    for _ in 0..100 {
        for pair in order.windows(2) {
            let shortfall = gap - (out[pair[1]] - out[pair[0]]);
            if shortfall > 1e-9 {
                out[pair[0]] -= shortfall / 2.0;
                out[pair[1]] += shortfall / 2.0;
            }
        }
    }
    out
}

/// Rounds `raw` up to 1, 2, 2.5 or 5 times a power of ten.
fn nice_step(raw: f64) -> f64 {
    let power = 10f64.powf(raw.log10().floor());
    let nice = [1.0, 2.0, 2.5, 5.0, 10.0];
    // The factor 0.999 keeps a rounding error in `raw` from selecting the next larger step.
    let step = nice.into_iter().map(|m| m * power).find(|step| *step >= raw * 0.999);
    step.unwrap_or(power * 10.0)
}

/// Formats points as the `d` attribute of an SVG path.
fn path(points: &[(f64, f64)]) -> String {
    let mut d = String::new();
    for (i, (x, y)) in points.iter().enumerate() {
        let _ = write!(d, "{}{x:.1} {y:.1}", if i == 0 { 'M' } else { 'L' });
    }
    d
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_inside() {
        let scale = Scale::new((0.48, 0.77), (300.0, 0.0));
        let ticks = scale.ticks(5);
        assert_eq!(ticks.len(), 3);
        assert!((ticks[0] - 0.5).abs() < 1e-12 && (ticks[2] - 0.7).abs() < 1e-12);
        assert_eq!(Scale::new((0.0, 201.0), (0.0, 1.0)).ticks(5), [0.0, 50.0, 100.0, 150.0, 200.0]);
        assert_eq!(Scale::new((3.0, 3.0), (0.0, 10.0)).at(3.5), 5.0);
        for (high, places) in [(0.77, 1), (1.12, 2), (0.056, 2), (201.0, 0)] {
            let scale = Scale::new((0.0, high), (0.0, 1.0));
            assert_eq!(scale.decimals(5), places, "{:?}", scale.ticks(5));
            for tick in scale.ticks(5) {
                let written: f64 = format!("{tick:.places$}").parse().unwrap();
                assert!((written - tick).abs() < 1e-9, "{tick} is written {written}");
            }
        }
    }

    #[test]
    fn labels_move_apart_and_keep_their_order() {
        let out = spread(&[10.0, 11.0, 50.0, 9.0], 16.0);
        assert!(out[3] + 15.9 < out[0] && out[0] + 15.9 < out[1] && out[1] < out[2]);
        assert_eq!(spread(&[1.0, 100.0], 16.0), [1.0, 100.0]);
    }

    #[test]
    fn svg_text_and_title_are_escaped() {
        let mut svg = Svg::new(10.0, 10.0);
        svg.text("a", (0.0, 0.0), "start", "<script>&\"'");
        let out = svg.finish("chart", "x", "<t>", "d");
        assert!(out.contains("&lt;script&gt;&amp;&quot;&#39;") && !out.contains("<script>"));
        assert!(out.contains("<title id=\"x-t\">&lt;t&gt;</title>"));
    }
}
