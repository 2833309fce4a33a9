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

/// Renders a site's notice of use, with the form that agrees to it and continues to the path `next`.
pub fn notice(action: &str, token: &str, text: &str, next: &str) -> Markup {
    let fields = html! { input type="hidden" name="next" value=(next); };
    html! { section { p.text { (text) } (post(action, token, &fields, "I agree")) } }
}

impl Field<'_> {
    /// Renders a single-line text input.
    pub fn text_input(&self) -> Markup {
        self.render_input(None)
    }

    /// Renders a single-line text input with a length limit.
    pub fn limited_text_input(&self, max_chars: usize) -> Markup {
        self.render_input(Some(max_chars))
    }

    fn render_input(&self, max_chars: Option<usize>) -> Markup {
        self.with_label(&html! {
            input type="text" id=(self.name) name=(self.name) value=(self.value) maxlength=[max_chars]
                aria-describedby=[self.hint_id()];
        })
    }

    /// Renders a masked input with autocomplete disabled.
    pub fn password_input(&self) -> Markup {
        self.with_label(&html! {
            input type="password" id=(self.name) name=(self.name) autocomplete="off"
                aria-describedby=[self.hint_id()];
        })
    }

    /// Renders a text area with `lines` rows.
    pub fn text_area(&self, lines: u32) -> Markup {
        self.render_text_area(lines, None)
    }

    /// Renders a text area with a length limit, for input that is submitted in the URL.
    pub fn limited_text_area(&self, lines: u32, max_chars: u32) -> Markup {
        self.render_text_area(lines, Some(max_chars))
    }

    fn render_text_area(&self, lines: u32, max_chars: Option<u32>) -> Markup {
        // HTML parsers drop a line break directly after `<textarea>`. Emit one, so that a leading line break in the
        // value survives.
        self.with_label(&html! {
            textarea id=(self.name) name=(self.name) rows=(lines) maxlength=[max_chars] spellcheck="false"
                aria-describedby=[self.hint_id()] { "\n" (self.value) }
        })
    }

    /// Renders a drop-down list of `(value, label)` options.
    pub fn select(&self, choices: &[(&str, &str)]) -> Markup {
        self.with_label(&html! {
            select id=(self.name) name=(self.name) aria-describedby=[self.hint_id()] {
                @for (value, label_text) in choices {
                    option value=(value) selected[*value == self.value] { (label_text) }
                }
            }
        })
    }

    fn with_label(&self, input: &Markup) -> Markup {
        html! {
            div.field {
                label for=(self.name) { (self.label) }
                (input)
                @if let Some(id) = self.hint_id() { p.note id=(id) { (self.hint) } }
            }
        }
    }

    /// Identifier of the hint, if there is one.
    fn hint_id(&self) -> Option<String> {
        (!self.hint.is_empty()).then(|| format!("{}-hint", self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_labels_and_escape_their_values() {
        let field =
            Field { name: "words", label: "Look <for>", hint: "All of them.", value: "\"><b>" };
        let choices = [("a", "First"), ("\"><b>", "Second")];
        for (input, shows_value) in [
            (field.text_input(), true),
            (field.limited_text_input(99), true),
            (field.text_area(4), true),
            (field.limited_text_area(4, 99), true),
            (field.select(&choices), true),
            (field.password_input(), false),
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
            assert_eq!(input.contains("&quot;&gt;&lt;b&gt;"), shows_value, "{input}");
            assert!(!input.contains("<b>"), "{input}");
        }
        assert!(field.select(&choices).into_string().contains("selected>Second"));
        for short in [field.limited_text_area(4, 99), field.limited_text_input(99)] {
            assert!(short.into_string().contains("maxlength=\"99\""));
        }
        for long in [field.text_area(4), field.text_input()] {
            assert!(!long.into_string().contains("maxlength"));
        }
        let plain = Field { hint: "", ..field };
        assert!(!plain.text_input().into_string().contains("hint"));
    }

    #[test]
    fn only_post_forms_carry_the_csrf_token() {
        let form = post("/leave", "secret", &Markup::default(), "Go").into_string();
        assert!(form.contains("<input type=\"hidden\" name=\"token\" value=\"secret\">"), "{form}");
        assert!(!search("/", &Markup::default(), "Go").into_string().contains("token"));
    }
}
