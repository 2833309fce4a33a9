//! SVG elements with presentation attributes.

use std::fmt::Write as _;

use tributary_render::svg::escape;
use tributary_value::terminal::printable;

use crate::Figure;

/// The colours of series, which stay distinct with the common colour vision deficiencies.
const SERIES_COLOURS: [&str; 6] =
    ["#1f5fd0", "#c26a00", "#14866d", "#b53c8c", "#6f55c4", "#5a6675"];

/// Dash patterns tell series apart in black and white. Their number is coprime to that of the colours.
const SERIES_DASHES: [&str; 5] = ["none", "9 3", "3 3", "9 3 2 3", "14 5"];

/// A generous mean width of a character at the font size of 13.
const CHARACTER_WIDTH: f64 = 8.0;

/// Longer labels are cut; the tables beside a figure have them whole.
const MAX_LABEL_CHARACTERS: usize = 44;

/// The style of a straight line.
#[derive(Debug, Clone, Copy)]
pub(super) enum Rule {
    Grid,
    Axis,
    Reference,
}

/// The part of a text that lies at its position.
#[derive(Debug, Clone, Copy)]
pub(super) enum Anchor {
    Start,
    Middle,
    End,
}

/// A figure in progress. Positions are `(x, y)` from the top left.
#[derive(Debug, Default)]
pub(super) struct Canvas {
    body: String,
}

impl Canvas {
    pub(super) fn rule(&mut self, rule: Rule, from: (f64, f64), to: (f64, f64)) {
        let style = match rule {
            Rule::Grid => r##"class="grid" stroke="#e3e7ec""##,
            Rule::Axis => r##"class="rule" stroke="#5a6675""##,
            Rule::Reference => r##"class="rule" stroke="#5a6675" stroke-dasharray="4 3""##,
        };
        let _ = writeln!(self.body, r#"<path {style} d="{}"/>"#, path_data(&[from, to]));
    }

    pub(super) fn text(&mut self, at: (f64, f64), anchor: Anchor, text: &str) {
        self.styled_text("", at, anchor, text);
    }

    pub(super) fn heading(&mut self, at: (f64, f64), anchor: Anchor, text: &str) {
        self.styled_text(r#" class="strong" font-weight="600""#, at, anchor, text);
    }

    /// Draws a heading that reads upwards, centred on its position.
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
        Figure { svg, description }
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

/// Cuts a label that would crowd out the plot.
pub(super) fn shorten_label(label: &str) -> String {
    shorten(label, MAX_LABEL_CHARACTERS)
}

/// Cuts a text so that it fits a width.
pub(super) fn fit_text(text: &str, width: f64) -> String {
    shorten(text, (width / CHARACTER_WIDTH) as usize)
}

/// Estimates the width of the widest text.
pub(super) fn widest<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> f64 {
    // East Asian characters are about twice as wide as Latin ones.
    let columns = |text: T| {
        text.as_ref().chars().map(|letter| 1 + usize::from(letter >= '\u{2e80}')).sum::<usize>()
    };
    texts.into_iter().map(columns).max().unwrap_or(0) as f64 * CHARACTER_WIDTH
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
