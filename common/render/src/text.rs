//! Inline text with bold and code spans, rendered for a terminal, as Markdown or as HTML.

use std::fmt;

use maud::{Markup, Render, html};
use tributary_value::terminal::printable;

/// Inline text. Conversion from a string escapes all markup; only [`Text::from_markdown`] interprets markup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Text {
    markdown: String,
    /// The link target in HTML, or an empty string.
    address: String,
}

/// The style of a span of text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SpanStyle {
    Plain,
    Strong,
    Code,
}

impl<T: AsRef<str>> From<T> for Text {
    fn from(text: T) -> Self {
        Self::from_markdown(escape_markdown(&printable(text.as_ref())))
    }
}

impl Text {
    /// Wraps trusted Markdown with `**bold**` and code spans. Untrusted text in it must be escaped with
    /// [`escape_markdown`].
    pub fn from_markdown(markdown: impl Into<String>) -> Self {
        Self { markdown: markdown.into(), address: String::new() }
    }

    /// Creates bold text.
    pub fn strong(text: &str) -> Self {
        Self::from_markdown(format!("**{}**", escape_markdown(&printable(text))))
    }

    /// Creates text that is rendered as a link in HTML, and as plain text in the other formats.
    pub fn link(text: &str, address: impl Into<String>) -> Self {
        Self { address: address.into(), ..Self::from(text) }
    }

    /// Whether the text is empty.
    pub fn is_empty(&self) -> bool {
        self.markdown.is_empty()
    }

    /// Returns the Markdown source.
    pub fn markdown(&self) -> &str {
        &self.markdown
    }

    /// Returns the text without emphasis, with its code spans in backticks.
    pub(crate) fn unstyled(&self) -> String {
        let span =
            |(style, text)| if style == SpanStyle::Code { format!("`{text}`") } else { text };
        self.spans().into_iter().map(span).collect()
    }

    /// Splits the Markdown into unescaped spans, each with its style.
    fn spans(&self) -> Vec<(SpanStyle, String)> {
        let (mut style, mut spans) = (SpanStyle::Plain, vec![(SpanStyle::Plain, String::new())]);
        let mut characters = self.markdown.chars().peekable();
        while let Some(character) = characters.next() {
            let toggled_style = match character {
                '*' if characters.next_if_eq(&'*').is_some() => Some(SpanStyle::Strong),
                '`' => Some(SpanStyle::Code),
                _ => None,
            };
            if let Some(toggled_style) = toggled_style {
                style = if style == toggled_style { SpanStyle::Plain } else { toggled_style };
                spans.push((style, String::new()));
            } else if let Some((_, text)) = spans.last_mut() {
                text.push(if character == '\\' {
                    characters.next().unwrap_or(character)
                } else {
                    character
                });
            }
        }
        let unescape = |text: String| text.replace("&lt;", "<").replace("&amp;", "&");
        spans.into_iter().map(|(style, text)| (style, unescape(text))).collect()
    }
}

/// Formats the text as one terminal line, with bold spans in upper case.
impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.spans().iter().try_for_each(|(style, text)| match style {
            SpanStyle::Plain => f.write_str(&printable(text)),
            SpanStyle::Strong => f.write_str(&printable(&text.to_uppercase())),
            SpanStyle::Code => write!(f, "`{}`", printable(text)),
        })
    }
}

/// Renders the text as HTML.
impl Render for Text {
    fn render(&self) -> Markup {
        let text = html! {
            @for (style, text) in self.spans() {
                @match style {
                    SpanStyle::Plain => { (text) },
                    SpanStyle::Strong => { strong { (text) } },
                    SpanStyle::Code => { code { (text) } },
                }
            }
        };
        match self.address.as_str() {
            "" => text,
            address => html! { a href=(address) { (text) } },
        }
    }
}

/// Escapes text so that it is not interpreted as Markdown or HTML.
pub fn escape_markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '<' => out.push_str("&lt;"),
            '&' => out.push_str("&amp;"),
            '|' | '`' | '*' | '_' | '#' | '[' | ']' | '\\' | '~' => out.extend(['\\', character]),
            character => out.push(character),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped_in_every_format() {
        let text = "**a** & <b> &lt; `c` \\ [d]|e_f";
        let inline_text = Text::from(text);
        assert_eq!(inline_text.to_string(), text);
        assert_eq!(
            inline_text.markdown(),
            "\\*\\*a\\*\\* &amp; &lt;b> &amp;lt; \\`c\\` \\\\ \\[d\\]\\|e\\_f"
        );
        let page = inline_text.render().into_string();
        assert_eq!(page, "**a** &amp; &lt;b&gt; &amp;lt; `c` \\ [d]|e_f");
        assert_eq!(Text::from("a\n\u{1b}[2J").to_string(), "a  [2J");
    }

    #[test]
    fn bold_code_and_links_render_in_every_format() {
        let inline_text = Text::from_markdown(format!("**not** `a_b`, {}", escape_markdown("*c*")));
        assert_eq!(inline_text.to_string(), "NOT `a_b`, *c*");
        let page = inline_text.render().into_string();
        assert_eq!(page, "<strong>not</strong> <code>a_b</code>, *c*");
        assert_eq!(Text::strong("a`b").to_string(), "A`B");
        let link = Text::link("<a>", "/a?b=\"c\"");
        assert_eq!(link.render().into_string(), "<a href=\"/a?b=&quot;c&quot;\">&lt;a&gt;</a>");
        assert_eq!(link.to_string(), "<a>");
    }
}
