//! Builds SVG elements that are styled by presentation attributes instead of CSS.

use std::fmt::Write as _;

use tributary_render::svg::escape;
use tributary_value::terminal::printable;

/// The colours of series, which stay distinct with the common colour vision deficiencies.
const SERIES_COLOURS: [&str; 6] =
    ["#1f5fd0", "#c26a00", "#14866d", "#b53c8c", "#6f55c4", "#5a6675"];

/// Dash patterns that distinguish series in black and white. The number of patterns is coprime to the number of
/// colours, so combinations repeat as late as possible.
const SERIES_DASHES: [&str; 5] = ["none", "9 3", "3 3", "9 3 2 3", "14 5"];

/// A conservative estimate of a character's mean width in pixels, at font size 13.
const CHARACTER_WIDTH: f64 = 8.0;

/// Maximum label length. Longer labels are truncated, and appear in full in the accompanying tables.
const MAX_LABEL_CHARACTERS: usize = 44;

/// The margin beside a caption and the distance between its lines, in pixels.
const CAPTION_MARGIN: f64 = 12.0;
const CAPTION_LINE_HEIGHT: f64 = 18.0;

/// The style of a straight line.
#[derive(Debug, Clone, Copy)]
pub(super) enum LineStyle {
    Grid,
    Axis,
    Reference,
}

/// The horizontal alignment of text relative to its position (SVG `text-anchor`).
#[derive(Debug, Clone, Copy)]
pub(super) enum Anchor {
    Start,
    Middle,
    End,
}

/// A plot of a result.
#[derive(Debug, Clone)]
pub struct Figure {
    /// A standalone SVG document, in which all text is escaped.
    pub svg: String,
    /// A text alternative for screen readers.
    pub description: String,
    canvas: Canvas,
    size: (f64, f64),
    title: String,
}

impl Figure {
    /// Returns one figure with this plot at the top and `other` below it.
    #[must_use]
    pub fn above(self, other: Self) -> Self {
        let Self { description, mut canvas, size: (width, height), title, .. } = self;
        let _ = writeln!(
            canvas.body,
            "<g transform=\"translate(0 {height:.0})\">\n{}</g>",
            other.canvas.body
        );
        let size = (width.max(other.size.0), height + other.size.1);
        canvas.finish(size, &title, format!("{description} {}", other.description))
    }

    /// Writes warnings below the plot.
    #[must_use]
    pub fn with_captions(self, warnings: &[String]) -> Self {
        let Self { mut description, mut canvas, size: (width, mut height), title, .. } = self;
        for warning in warnings {
            let caption = format!("Warning: {warning}");
            for line in wrap_text(&caption, width - 2.0 * CAPTION_MARGIN) {
                canvas.text(
                    (CAPTION_MARGIN, height + CAPTION_LINE_HEIGHT / 2.0),
                    Anchor::Start,
                    &line,
                );
                height += CAPTION_LINE_HEIGHT;
            }
            description = format!("{description} {caption}");
        }
        canvas.finish((width, height), &title, description)
    }
}

/// A figure in progress. Positions are `(x, y)` from the top left.
#[derive(Debug, Clone, Default)]
pub(super) struct Canvas {
    body: String,
}

impl Canvas {
    pub(super) fn line(&mut self, line_style: LineStyle, from: (f64, f64), to: (f64, f64)) {
        let style = match line_style {
            LineStyle::Grid => r##"class="grid" stroke="#e3e7ec""##,
            LineStyle::Axis => r##"class="rule" stroke="#5a6675""##,
            LineStyle::Reference => r##"class="rule" stroke="#5a6675" stroke-dasharray="4 3""##,
        };
        let _ = writeln!(self.body, r#"<path {style} d="{}"/>"#, path_data(&[from, to]));
    }

    pub(super) fn text(&mut self, position: (f64, f64), anchor: Anchor, text: &str) {
        self.styled_text("", position, anchor, text);
    }

    pub(super) fn heading(&mut self, position: (f64, f64), anchor: Anchor, text: &str) {
        self.styled_text(r#" class="strong" font-weight="600""#, position, anchor, text);
    }

    /// Draws a heading that is rotated to read from bottom to top, centred on its position.
    pub(super) fn vertical_heading(&mut self, (x, y): (f64, f64), text: &str) {
        let style =
            format!(r#" class="strong" font-weight="600" transform="rotate(-90 {x:.1} {y:.1})""#);
        self.styled_text(&style, (x, y), Anchor::Middle, text);
    }

    /// Draws a line through points in the colour and dash pattern of a series.
    pub(super) fn series_line(&mut self, series: usize, points: &[(f64, f64)]) {
        let dashes = SERIES_DASHES.get(series % SERIES_DASHES.len()).unwrap_or(&"none");
        let style = format!(
            r#"fill="none" stroke="currentColor" stroke-width="2" stroke-dasharray="{dashes}""#
        );
        self.series_path(series, &style, points);
    }

    /// Fills a polygon in the colour of a series.
    pub(super) fn series_area(&mut self, series: usize, opacity: f64, points: &[(f64, f64)]) {
        self.series_path(
            series,
            &format!(r#"fill="currentColor" fill-opacity="{opacity}""#),
            points,
        );
    }

    pub(super) fn finish(
        self,
        (width, height): (f64, f64),
        title: &str,
        description: String,
    ) -> Figure {
        let size = format!(r#"width="{width:.0}" height="{height:.0}""#);
        let svg = format!(
            r##"<svg xmlns="http://www.w3.org/2000/svg" class="plot" viewBox="0 0 {width:.0} {height:.0}" {size} role="img" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#16202c">
<title>{}</title>
<desc>{}</desc>
<rect class="paper" fill="#ffffff" {size}/>
{}</svg>
"##,
            xml_text(title),
            xml_text(&description),
            self.body
        );
        Figure { svg, description, canvas: self, size: (width, height), title: title.to_owned() }
    }

    fn series_path(&mut self, series: usize, style: &str, points: &[(f64, f64)]) {
        let index = series % SERIES_COLOURS.len();
        let colour = SERIES_COLOURS.get(index).unwrap_or(&"black");
        let _ = writeln!(
            self.body,
            r#"<path class="c{index}" color="{colour}" {style} d="{}"/>"#,
            path_data(points)
        );
    }

    fn styled_text(&mut self, style: &str, (x, y): (f64, f64), anchor: Anchor, text: &str) {
        let anchor = match anchor {
            Anchor::Start => "start",
            Anchor::Middle => "middle",
            Anchor::End => "end",
        };
        let text = xml_text(text);
        let _ = writeln!(
            self.body,
            r#"<text{style} x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#
        );
    }
}

/// Truncates a label that would crowd out the plot.
pub(super) fn shorten_label(label: &str) -> String {
    shorten(label, MAX_LABEL_CHARACTERS)
}

/// Truncates text to fit a width in pixels.
pub(super) fn fit_text(text: &str, width: f64) -> String {
    shorten(text, (width / CHARACTER_WIDTH) as usize)
}

/// Estimates the width of the widest text.
pub(super) fn max_text_width<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> f64 {
    // East Asian characters are about twice as wide as Latin ones.
    let columns = |text: T| {
        text.as_ref().chars().map(|letter| 1 + usize::from(letter >= '\u{2e80}')).sum::<usize>()
    };
    texts.into_iter().map(columns).max().unwrap_or(0) as f64 * CHARACTER_WIDTH
}

/// Breaks text at spaces into lines that fit a width in pixels.
fn wrap_text(text: &str, width: f64) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if max_text_width([format!("{line} {word}")]) <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

fn shorten(text: &str, max_characters: usize) -> String {
    if text.chars().count() <= max_characters {
        return text.to_owned();
    }
    text.chars().take(max_characters.saturating_sub(1)).chain(['…']).collect()
}

/// Escapes a text, and replaces the characters that XML forbids.
fn xml_text(text: &str) -> String {
    escape(&printable(text).replace(['\u{fffe}', '\u{ffff}'], " "))
}

fn path_data(points: &[(f64, f64)]) -> String {
    let mut data = String::new();
    for (x, y) in points {
        let _ = write!(data, "{}{x:.1} {y:.1}", if data.is_empty() { 'M' } else { 'L' });
    }
    data
}
