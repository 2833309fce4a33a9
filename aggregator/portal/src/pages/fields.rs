//! Form fields with inline validation errors.

use maud::{Markup, html};
use tributary_render::forms::Field;

/// Prefixes a hint with the field's error, so that a screen reader announces both.
pub fn hint(problem: Option<&str>, hint: &str) -> String {
    match problem {
        Some(problem) => format!("Not possible: {problem}.\n{hint}"),
        None => hint.to_owned(),
    }
}

/// Highlights a field if it has an error.
pub fn marked(problem: Option<&str>, field: &Markup) -> Markup {
    html! { div.wrong[problem.is_some()] { (field) } }
}

/// Renders a field with its error, if any.
pub fn checked(
    field: Field<'_>,
    problem: Option<&str>,
    input: impl Fn(&Field<'_>) -> Markup,
) -> Markup {
    let said = hint(problem, field.hint);
    marked(problem, &input(&Field { hint: &said, ..field }))
}
