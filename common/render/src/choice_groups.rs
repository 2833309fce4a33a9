//! Groups of checkboxes and radio buttons. They keep all options visible, whereas a drop-down list is cut off in a
//! narrow window.

use maud::{Markup, html};

/// Renders checkboxes under one legend. Each choice is `(value, label, is_checked)`. The form submits `name` once for
/// each checked box.
pub fn checkboxes(name: &str, legend: &str, hint: &str, choices: &[(&str, &str, bool)]) -> Markup {
    group("checkbox", (name, legend, hint), choices)
}

/// Like [`checkboxes`], in several columns, for many short labels. A long list scrolls.
pub fn checkbox_grid(
    name: &str,
    legend: &str,
    hint: &str,
    choices: &[(&str, &str, bool)],
) -> Markup {
    html! { div.grid-of-boxes { (checkboxes(name, legend, hint, choices)) } }
}

/// Renders radio buttons under one legend. Each choice is `(value, label, is_checked)`.
pub fn radio_buttons(
    name: &str,
    legend: &str,
    hint: &str,
    choices: &[(&str, &str, bool)],
) -> Markup {
    group("radio", (name, legend, hint), choices)
}

fn group(
    kind: &str,
    (name, legend, hint): (&str, &str, &str),
    choices: &[(&str, &str, bool)],
) -> Markup {
    let hint_id = (!hint.is_empty()).then(|| format!("{name}-hint"));
    html! {
        fieldset.field id=(name) aria-describedby=[hint_id.as_deref()] {
            legend { (legend) }
            div.boxes {
                @for (value, label_text, is_checked) in choices {
                    label.box {
                        input type=(kind) name=(name) value=(value) checked[*is_checked];
                        span { (label_text) }
                    }
                }
            }
            @if let Some(id) = &hint_id { p.note id=(id) { (hint) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choices_have_labels_and_a_shared_legend() {
        let choices = [("a", "First", true), ("b", "<Second>", false)];
        let boxes = checkboxes("kinds", "Which", "One at least.", &choices).into_string();
        for part in [
            "<fieldset class=\"field\" id=\"kinds\" aria-describedby=\"kinds-hint\"><legend>Which</legend>",
            "name=\"kinds\" value=\"a\" checked><span>First</span></label>",
            "name=\"kinds\" value=\"b\"><span>&lt;Second&gt;</span></label>",
            "id=\"kinds-hint\">One at least.</p>",
        ] {
            assert!(boxes.contains(part), "{part}: {boxes}");
        }
        assert_eq!(boxes.matches("type=\"checkbox\"").count(), 2);
        assert_eq!(
            radio_buttons("kinds", "Which", "", &choices).into_string().matches("radio").count(),
            2
        );
        assert!(!checkboxes("kinds", "Which", "", &choices).into_string().contains("hint"));
    }
}
