//! Shows messages on a page, and gathers the page's own advice on commands and settings in its last section, for operators.

use maud::{Markup, PreEscaped, html};

/// The delimiters of a note within a page's content. Text cannot imitate them, because it is escaped.
const START: &str = "<!--operators-->";
const END: &str = "<!--/operators-->";

/// Marks block content that [`Page`](crate::Page) moves to the section for operators.
pub fn for_operators(content: &Markup) -> Markup {
    PreEscaped(format!("{START}{}{END}", content.0.replace(START, "").replace(END, "")))
}

/// Renders the whole text of a message that commands also print.
pub fn message(text: &str) -> Markup {
    html! { span.message { (with_code_spans(text)) } }
}

/// Adds a text to the section for operators.
pub fn operator_note(text: &str) -> Markup {
    for_operators(&html! { p.text { (with_code_spans(text)) } })
}

fn with_code_spans(text: &str) -> Markup {
    if text.matches('`').count() % 2 == 1 {
        return html! { (text) };
    }
    html! {
        @for (index, span) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (span) } } @else { (span) }
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_keeps_every_clause() {
        let text = "It exceeds data.max_windows_per_text = 4 (--set). Raise that setting `.";
        assert_eq!(message(text).0, format!("<span class=\"message\">{text}</span>"));
    }

    #[test]
    fn a_page_ends_with_each_note_once() {
        let note = operator_note("no <job>; see `tributary job list`");
        let page = gather(&html! { p { (note) (note) (START) } }).into_string();
        let (content, notes) = page.split_once("<details id=\"operators\">").unwrap();
        assert_eq!(content, "<p>&lt;!--operators--&gt;</p>");
        assert_eq!(notes.matches("no &lt;job&gt;; see <code>tributary job list</code>").count(), 1);
        assert_eq!(gather(&html! { p { "a" } }).into_string(), "<p>a</p>");
    }
}
