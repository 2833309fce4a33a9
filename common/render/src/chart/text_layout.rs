//! Measures, truncates and wraps text, which SVG does not do automatically.

use tributary_value::number::format_thousands;
use tributary_value::terminal::printable;

use crate::svg::Scale;

/// Maximum number of lines in a paragraph.
const MAX_LINES: usize = 8;

/// Replaces line breaks, other unprintable characters and characters that XML forbids with spaces.
pub fn clean(text: &str) -> String {
    printable(text).replace(['\u{fffe}', '\u{ffff}'], " ")
}

/// Estimates the width of text at font size 13, generously enough for any font.
pub fn width(text: &str) -> f64 {
    text.chars().map(character_width).sum()
}

/// Estimates a character's width in SVG units. U+024F is the end of the Latin blocks; other scripts count as wide.
fn character_width(character: char) -> f64 {
    match character {
        ' ' | '.' | ',' | ':' | ';' | '\'' | 'i' | 'l' | 'j' | 'I' => 4.8,
        'f' | 't' | 'r' | '-' | '(' | ')' | '/' => 6.2,
        'm' | 'w' | 'M' | 'W' | '@' | '%' => 14.0,
        'a'..='z' | '0'..='9' => 9.0,
        '\0'..='\u{24f}' => 11.0,
        _ => 16.0,
    }
}

/// Truncates text to `max_width`. The middle is removed, because long names often differ only at the end.
pub fn truncate_to_width(text: &str, max_width: f64) -> String {
    let text = clean(text);
    if width(&text) <= max_width {
        return text;
    }
    let max_width = max_width - character_width('\u{2026}');
    let head: String = take_within_width(text.chars(), max_width * 0.6).collect();
    let tail: Vec<char> = take_within_width(text.chars().rev(), max_width - width(&head)).collect();
    head.chars().chain(['\u{2026}']).chain(tail.into_iter().rev()).collect()
}

fn take_within_width(
    characters: impl Iterator<Item = char>,
    mut max_width: f64,
) -> impl Iterator<Item = char> {
    characters.take_while(move |character| {
        max_width -= character_width(*character);
        max_width >= 0.0
    })
}

/// Wraps a paragraph to `max_width`. The last allowed line takes all remaining words. Any line that is too wide is
/// truncated.
pub fn wrap_to_width(text: &str, max_width: f64) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in clean(text).split_whitespace() {
        let is_last_allowed_line = lines.len() == MAX_LINES;
        match lines.last_mut() {
            Some(line)
                if is_last_allowed_line
                    || width(line) + character_width(' ') + width(word) <= max_width =>
            {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines.iter().map(|line| truncate_to_width(line, max_width)).collect()
}

/// Returns about `count` ticks of a scale, with their labels.
pub fn ticks(scale: &Scale, count: usize) -> Vec<(f64, String)> {
    let (values, places) = (scale.ticks(count), scale.decimals(count));
    let largest = values.iter().fold(0.0, |largest: f64, value| largest.max(value.abs()));
    let format_tick = |value: f64| match largest {
        _ if value == 0.0 => "0".to_owned(),
        1e-4..1e12 => format_thousands(format!("{value:.places$}")),
        _ => format!("{value:.2e}"),
    };
    values.into_iter().map(|value| (value, format_tick(value))).collect()
}
