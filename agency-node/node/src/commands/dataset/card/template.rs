//! The template of a dataset card, with the names of a table's columns.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use tributary_catalogue::MAX_COLUMNS;
use tributary_job::spec::is_printable;

const TEMPLATE: &str = r#"title = ""
description = ""
keywords = []
# period = ["2013-01-01", "2013-12-31"]   # the period that the records cover; omit the end if records are still being added
# collected = ""                          # where the records come from, and how they were collected
# changed = ""                            # how the records were processed after collection
# limits = ""                             # what the records lack, and what they cannot be used for
# marking = "CUI//SP-PRVCY"               # your agency's sensitivity label for the dataset
# key = "visit_id"                        # the column that identifies a record; `dataset key` confirms that it never changes

[contact]
name = ""
email = ""

# Codes of the GA4GH Data Use Ontology. permission: GRU, HMB, DS:MONDO:0005148, POA or NRES
[terms]
permission = ""
modifiers = []                            # such as "NCU" (no commercial use), "IRB" (ethics approval), "TS:12" (use for at most 12 months)

# Numeric and date columns may have bounds, and categorical columns a list of values. Both must be public knowledge, never
# taken from the records: number = { min = 0, max = 120, unit = "years" }    category = { values = ["f", "m"] }
# date = { min = "2013-01-01", max = "2013-12-31" }, with time = true if queries may use the hour
# codes = {}, for cells that list any number of codes; with values = [...] or pattern = "..." if the valid codes are known
# characters = 12000, for texts or conversations: a length that few of them exceed
"#;

/// Returns the comment above a template that is printed to the terminal.
pub(super) fn introduction(name: &str) -> String {
    format!(
        "# The public description of {name}. The whole card is published, including column names: remove anything that \
         is\n\
         # confidential. Then: tributary node dataset card {name} --set FILE\n"
    )
}

/// Returns the template for a table with these columns. `columns` is `None` if the file has no header.
pub(super) fn template_toml(columns: Option<&[String]>) -> String {
    let mut out = TEMPLATE.to_owned();
    let Some(columns) = columns else {
        out.push_str("# The file has no header: write [columns.NAME] for each column, with messages = true if it holds \
             lists of messages\n");
        return out;
    };
    let mut seen = BTreeSet::new();
    let usable = |name: &&String| !name.is_empty() && name.chars().all(is_printable);
    let columns = columns.iter().filter(usable).filter(|name| seen.insert(*name));
    let columns: Vec<&String> = columns.collect();
    for column in columns.iter().take(MAX_COLUMNS) {
        // Writing to a string does not fail.
        let _ = writeln!(out, "[columns.{}]\nabout = \"\"", toml_key(column));
    }
    let more = columns.len().saturating_sub(MAX_COLUMNS);
    if more > 0 {
        let _ = writeln!(out, "# and {more} more, omitted because of the card's column limit");
    }
    out
}

/// Formats a name as a TOML key.
pub(crate) fn toml_key(name: &str) -> String {
    let is_bare_key_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if !name.is_empty() && name.chars().all(is_bare_key_char) {
        name.to_owned()
    } else {
        // JSON string escapes are also valid in TOML.
        serde_json::Value::from(name).to_string()
    }
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::{DatasetCard, RegistrationFacts};

    use super::*;

    #[test]
    fn filled_in_template_is_a_card_with_every_column() {
        let columns = ["age", "größe in \"cm\"", "a\\b", "age", "", "\u{1b}[2J"].map(str::to_owned);
        let template = introduction("flights") + &template_toml(Some(&columns));
        let facts = || RegistrationFacts {
            agency: "nih".into(),
            dataset: "flights".into(),
            records: 1,
            unit: "record".into(),
            version: 1,
            date: "2026-01-01".into(),
        };
        let empty = DatasetCard::from_toml(&template, facts()).unwrap_err();
        let fields: Vec<&str> =
            empty.mistakes.iter().map(|mistake| mistake.field.as_str()).collect();
        let expected =
            ["title", "description", "contact.name", "contact.email", "terms.permission"];
        assert_eq!(fields, expected);
        let filled = template
            .replace("title = \"\"", "title = \"t\"")
            .replace("description = \"\"", "description = \"d\"")
            .replace("name = \"\"", "name = \"n\"")
            .replace("email = \"\"", "email = \"a@b.example\"")
            .replace("permission = \"\"", "permission = \"GRU\"");
        let card = DatasetCard::from_toml(&filled, facts()).unwrap();
        let names: Vec<&str> = card.columns.keys().map(String::as_str).collect();
        assert_eq!(names, ["a\\b", "age", "größe in \"cm\""]);
    }

    #[test]
    fn column_names_are_escaped_as_toml_keys() {
        let name = "weight\n(kg)";
        assert_eq!(
            (toml_key("age"), toml_key(name)),
            ("age".to_owned(), "\"weight\\n(kg)\"".to_owned())
        );
        let parsed: toml::Table =
            toml::from_str(&format!("[written.{}]\n", toml_key(name))).unwrap();
        assert!(parsed["written"].get(name).is_some());
    }

    #[test]
    fn template_handles_no_header_and_too_many_columns() {
        assert!(template_toml(None).contains("has no header"));
        let many: Vec<String> = (0..MAX_COLUMNS + 7).map(|i| format!("c{i}")).collect();
        let template = template_toml(Some(&many));
        assert!(template.ends_with("# and 7 more, omitted because of the card's column limit\n"));
        assert_eq!(template.matches("[columns.c").count(), MAX_COLUMNS);
    }
}
