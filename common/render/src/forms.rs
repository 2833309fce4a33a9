//! HTML forms. Every field has a label, and every state-changing form carries the session's CSRF token.

use maud::{Markup, html};

/// A form field.
#[derive(Debug, Clone, Copy, Default)]
pub struct Field<'a> {
    /// The field's name and element ID, which must be unique on the page.
    pub name: &'a str,
    /// The visible label.
    pub label: &'a str,
    /// Help text. May be empty.
    pub hint: &'a str,
    /// The current value.
    pub value: &'a str,
}

/// Renders a POST form with the session's CSRF `token`.
pub fn post(action: &str, token: &str, fields: &Markup, button: &str) -> Markup {
    html! {
        form method="post" action=(action) {
            input type="hidden" name="token" value=(token);
            (fields)
            button type="submit" { (button) }
        }
    }
}

/// Renders a search form, whose fields are submitted in the URL.
pub fn search(action: &str, fields: &Markup, button: &str) -> Markup {
    html! {
        form.search role="search" action=(action) {
            (fields)
            button type="submit" { (button) }
        }
    }
}

impl Field<'_> {
    /// Renders a single-line text input.
    pub fn line(&self) -> Markup {
        self.one_line(None)
    }

    /// Renders a single-line text input with a length limit.
    pub fn short_line(&self, most: usize) -> Markup {
        self.one_line(Some(most))
    }

    fn one_line(&self, most: Option<usize>) -> Markup {
        self.around(&html! {
            input type="text" id=(self.name) name=(self.name) value=(self.value) maxlength=[most]
                aria-describedby=[self.described()];
        })
    }

    /// Renders a masked input with autocomplete disabled.
    pub fn secret(&self) -> Markup {
        self.around(&html! {
            input type="password" id=(self.name) name=(self.name) autocomplete="off"
                aria-describedby=[self.described()];
        })
    }

    /// Renders a text area with `lines` rows.
    pub fn lines(&self, lines: u32) -> Markup {
        self.text(lines, None)
    }

    /// Renders a text area with a length limit, for input that is submitted in the URL.
    pub fn short_lines(&self, lines: u32, most: u32) -> Markup {
        self.text(lines, Some(most))
    }

    fn text(&self, lines: u32, most: Option<u32>) -> Markup {
        // The first line break after the tag is not a part of the text.
        self.around(&html! {
            textarea id=(self.name) name=(self.name) rows=(lines) maxlength=[most] spellcheck="false"
                aria-describedby=[self.described()] { "\n" (self.value) }
        })
    }

    /// Renders a drop-down list of `(value, label)` options.
    pub fn choice(&self, choices: &[(&str, &str)]) -> Markup {
        self.around(&html! {
            select id=(self.name) name=(self.name) aria-describedby=[self.described()] {
                @for (value, words) in choices {
                    option value=(value) selected[*value == self.value] { (words) }
                }
            }
        })
    }

    fn around(&self, input: &Markup) -> Markup {
        html! {
            div.field {
                label for=(self.name) { (self.label) }
                (input)
                @if let Some(id) = self.described() { p.note id=(id) { (self.hint) } }
            }
        }
    }

    /// Identifier of the hint, if there is one.
    fn described(&self) -> Option<String> {
        (!self.hint.is_empty()).then(|| format!("{}-hint", self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_labels_and_their_text_stays_in_them() {
        let field =
            Field { name: "words", label: "Look <for>", hint: "All of them.", value: "\"><b>" };
        let choices = [("a", "First"), ("\"><b>", "Second")];
        for (input, kept) in [
            (field.line(), true),
            (field.short_line(99), true),
            (field.lines(4), true),
            (field.short_lines(4, 99), true),
            (field.choice(&choices), true),
            (field.secret(), false),
        ] {
            let input = input.into_string();
            for part in [
                "<label for=\"words\">Look &lt;for&gt;</label>",
                "id=\"words\" name=\"words\"",
                "aria-describedby=\"words-hint\"",
                "<p class=\"note\" id=\"words-hint\">All of them.</p>",
            ] {
                assert!(input.contains(part), "{part}: {input}");
            }
            assert_eq!(input.contains("&quot;&gt;&lt;b&gt;"), kept, "{input}");
            assert!(!input.contains("<b>"), "{input}");
        }
        assert!(field.choice(&choices).into_string().contains("selected>Second"));
        for short in [field.short_lines(4, 99), field.short_line(99)] {
            assert!(short.into_string().contains("maxlength=\"99\""));
        }
        for long in [field.lines(4), field.line()] {
            assert!(!long.into_string().contains("maxlength"));
        }
        let plain = Field { hint: "", ..field };
        assert!(!plain.line().into_string().contains("hint"));
    }

    #[test]
    fn a_form_that_changes_something_carries_the_token() {
        let form = post("/leave", "secret", &Markup::default(), "Go").into_string();
        assert!(form.contains("<input type=\"hidden\" name=\"token\" value=\"secret\">"), "{form}");
        assert!(!search("/", &Markup::default(), "Go").into_string().contains("token"));
    }
}
