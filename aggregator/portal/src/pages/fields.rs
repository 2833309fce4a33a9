//! Form fields with inline validation errors, and the lists from which a researcher picks datasets and agencies.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::selection::AgencyChoice;
use tributary_control_plane::query::format_agency_count;
use tributary_job::period::{self, Period};
use tributary_messages::{Diagnostic, Level};
use tributary_render::forms::Field;
use tributary_render::operators::operator_note;
use tributary_render::{checkbox_grid, message};

use crate::request::field_labels::{field_label, with_field_labels};

/// The hint of a form whose agencies are chosen automatically if none is ticked.
pub const LARGEST_GROUP: &str =
    "Tick none for the largest group of connected agencies that have confirmed each other's keys.";

/// Renders a diagnostic beside a form, with the fields and values of its suggested settings.
pub fn diagnostic(diagnostic: &Diagnostic) -> Markup {
    html! {
        @if diagnostic.level >= Level::Warning { (diagnostic.level.name()) ": " }
        (form_message(&diagnostic.text))
        @for setting in &diagnostic.settings {
            @if let Some(label) = field_label(&setting.name) {
                " To change this, set \"" (label) "\" to "
                @match setting.value.as_str() {
                    "COLUMN" => { "a column." }
                    "VALUE" => { "a value of your choice." }
                    value => { "\"" (value) "\"." }
                }
            } @else {
                (operator_note(&diagnostic.to_string()))
            }
        }
    }
}

/// Renders a message that commands also print, in the terms of the portal.
pub fn form_message(text: &str) -> Markup {
    message(&with_field_labels(text))
}

/// Prefixes a hint with the field's error, so that a screen reader announces both.
pub fn hint(problem: Option<&str>, hint: &str) -> String {
    match problem {
        Some(problem) => {
            let problem = with_field_labels(problem);
            let stop = if problem.ends_with(['.', '?']) { "" } else { "." };
            format!("Error: {problem}{stop}\n{hint}")
        }
        None => hint.to_owned(),
    }
}

/// Highlights a field if it has an error.
pub fn mark_invalid(problem: Option<&str>, field: &Markup) -> Markup {
    html! { div.wrong[problem.is_some()] { (field) } }
}

/// Renders a field with its error, if any.
pub fn field_with_error(
    field: Field<'_>,
    problem: Option<&str>,
    input: impl Fn(&Field<'_>) -> Markup,
) -> Markup {
    let full_hint = hint(problem, field.hint);
    mark_invalid(problem, &input(&Field { hint: &full_hint, ..field }))
}

/// Renders the list of the datasets among `entries`, each with its number of agencies. Returns `None` if there is none.
pub fn dataset_field<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
    field: Field<'_>,
    problem: Option<&str>,
) -> Option<Markup> {
    let mut datasets = BTreeMap::<&str, usize>::new();
    for entry in entries {
        *datasets.entry(entry.report.dataset.as_str()).or_default() += 1;
    }
    let label =
        |(name, count): (&&str, &usize)| format!("{name} ({})", format_agency_count(*count));
    let labels: Vec<String> = datasets.iter().map(label).collect();
    let options: Vec<_> = datasets.keys().copied().zip(labels.iter().map(String::as_str)).collect();
    (!options.is_empty()).then(|| field_with_error(field, problem, |field| field.select(&options)))
}

/// Renders a checkbox for each agency among `entries`. `ticked` lists names, separated by commas or spaces.
pub fn agencies_field<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
    ticked: &str,
    about: &str,
    problem: Option<&str>,
) -> Markup {
    let offered = entries.into_iter().map(Entry::agency);
    let field = Field { name: "agencies", label: "Agencies", hint: about, value: "" };
    names_field(field, offered, &AgencyChoice::from_list(ticked).only, problem)
}

/// Renders the field for periods, if it has a value or one of the `entries` has periods.
pub fn periods_field(entries: &[&Entry], value: &str, problem: Option<&str>) -> Markup {
    let open: BTreeSet<Period> =
        entries.iter().flat_map(|entry| entry.periods()).copied().collect();
    if open.is_empty() && value.is_empty() {
        return Markup::default();
    }
    let open = period::list(&Vec::from_iter(open));
    let hint = format!(
        "The periods to read and charge, separated by commas. Leave it empty for all open ones: {open}"
    );
    field_with_error(
        Field { name: "periods", label: "Periods", hint: &hint, value },
        problem,
        |field| field.text_input(),
    )
}

/// Renders a checkbox for each name. A ticked name that is not offered gets one too, so that it can be unticked.
pub fn names_field<'a>(
    field: Field<'_>,
    offered: impl IntoIterator<Item = &'a str>,
    ticked: &[String],
    problem: Option<&str>,
) -> Markup {
    let offered: BTreeSet<&str> = offered.into_iter().collect();
    let ticked: BTreeSet<&str> = ticked.iter().map(String::as_str).collect();
    let boxes = offered.union(&ticked).map(|name| (*name, *name, ticked.contains(name)));
    let (boxes, about) = (boxes.collect::<Vec<_>>(), hint(problem, field.hint));
    mark_invalid(problem, &checkbox_grid(field.name, field.label, &about, &boxes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_the_labels_of_fields() {
        let text = "--duration, --personal, \"a --base\"".to_owned();
        let note = Diagnostic::new(Level::Note, "test", text).suggest("positive", "no");
        let page =
            diagnostic(&note.suggest("exposure", "COLUMN")).into_string().replace("&quot;", "'");
        assert!(page.contains(">'Duration', --personal, 'a --base'<"), "{page}");
        assert!(page.contains("'Exposure' to a column."), "{page}");
        assert!(
            page.contains("'Positive value' to 'no'.") && !page.contains("--positive"),
            "{page}"
        );
    }
}
