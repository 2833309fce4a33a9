//! Rewrites the messages that commands also print in the terms of the portal, whose users have no command line.

use tributary_messages::options;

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

/// Returns the label of the field that has the effect of an option.
pub fn field_label(option: &str) -> Option<&'static str> {
    FIELD_LABELS.iter().find(|(name, _)| *name == option).map(|(_, label)| *label)
}
