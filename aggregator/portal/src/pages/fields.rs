//! Form fields with inline validation errors, and the lists from which a researcher picks datasets and agencies.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::selection::AgencyChoice;
use tributary_control_plane::query::format_agency_count;
use tributary_job::period::{self, Period};
use tributary_messages::{Diagnostic, Level, options};
use tributary_render::forms::Field;
use tributary_render::operators::operator_note;
use tributary_render::{checkbox_grid, message};

/// The command-line options that messages name, with the labels of the fields that have the same effect.
const FIELD_LABELS: [(&str, &str); 17] = [
    ("agencies", "Agencies"),
    ("base", "Pretrained model"),
    ("context", "Context"),
    ("duration", "Duration"),
    ("epsilon", "Epsilon"),
    ("event", "Positive value"),
    ("exposure", "Exposure"),
    ("family", "Model"),
    ("kind", "Kind of target"),
    ("periods", "Periods"),
    ("person", "Column with the person identifier"),
    ("positive", "Positive value"),
    ("prompt", "Prompt"),
    ("records-per-person", "Most rows of one person"),
    ("study", "Study"),
    ("target", "Target"),
    ("within", "Accuracy in rows"),
];

/// The commands that messages name, with the pages that do the same.
const COMMAND_PAGES: [(&str, &str); 5] = [
    ("tributary catalogue", "Catalogue"),
    ("tributary job cancel", "Jobs"),
    ("tributary job list", "Jobs"),
    ("tributary project show", "Projects"),
    ("tributary study", "Studies"),
];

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

/// Replaces a text's references to options by the labels of their fields, and those to commands by the names of their pages.
pub fn with_field_labels(text: &str) -> String {
    let mut shown = text.to_owned();
    for (start, name) in options::references(text).into_iter().rev() {
        if let Some(label) = field_label(name) {
            shown.replace_range(start..start + "--".len() + name.len(), &format!("\"{label}\""));
        }
    }
    let mut spans: Vec<String> = shown.split('`').map(str::to_owned).collect();
    if spans.len().is_multiple_of(2) {
        return shown;
    }
    for code in spans.iter_mut().skip(1).step_by(2) {
        *code = match COMMAND_PAGES.iter().find(|(command, _)| code.starts_with(command)) {
            Some((_, page)) => format!("the page \"{page}\""),
            None => format!("`{code}`"),
        };
    }
    spans.concat()
}

fn field_label(option: &str) -> Option<&'static str> {
    FIELD_LABELS.iter().find(|(name, _)| *name == option).map(|(_, label)| *label)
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
