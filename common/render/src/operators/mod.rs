//! Keeps commands and setting names out of a page's text, and gathers them in its last section, for operators.
//!
//! Pages show many messages that commands also print. [`message`] shows such a text without the clauses that only a
//! user of the command line can act on, and adds the whole text to that section, in the manner of a footnote.

mod clauses;
#[cfg(test)]
mod tests;

use maud::{Markup, PreEscaped, html};

pub use clauses::without_commands;

/// The delimiters of a note within a page's content. Text cannot imitate them, because it is escaped.
const START: &str = "<!--operators-->";
const END: &str = "<!--/operators-->";

/// Marks block content that [`Page`](crate::Page) moves to the section for operators.
pub fn for_operators(content: &Markup) -> Markup {
    PreEscaped(format!("{START}{}{END}", content.0.replace(START, "").replace(END, "")))
}

/// Renders a message without its commands and settings, and adds the whole message to the section for operators.
pub fn message(text: &str) -> Markup {
    html! { (plain_message(text)) (operator_note(text)) }
}

/// Returns a message without its commands and settings. If nothing else remains, it says where the message is.
pub fn plain_message(text: &str) -> String {
    match without_commands(text) {
        plain if plain.is_empty() && !text.is_empty() => {
            "see the section for operators at the end of this page".to_owned()
        }
        plain => plain,
    }
}

/// Adds a message to the section for operators, if it has a command or a setting.
pub fn operator_note(text: &str) -> Markup {
    if without_commands(text) == text {
        return Markup::default();
    }
    for_operators(&html! {
        p.text {
            @for (index, span) in text.split('`').enumerate() {
                @if index % 2 == 1 { code { (span) } } @else { (span) }
            }
        }
    })
}

/// Moves the notes of a page's content to a folded section at its end, each once.
pub(crate) fn gather(main: &Markup) -> Markup {
    let mut pieces = main.0.split(START);
    let (mut content, mut notes) = (pieces.next().unwrap_or_default().to_owned(), Vec::new());
    for (note, rest) in pieces.filter_map(|piece| piece.split_once(END)) {
        content += rest;
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    html! {
        (PreEscaped(content))
        @if !notes.is_empty() {
            details id="operators" {
                summary { h2 { "For operators and the command line" } }
                @for note in notes { (PreEscaped(note)) }
            }
        }
    }
}
