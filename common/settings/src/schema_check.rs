//! Checks a settings file against the JSON schema of its Rust type for unknown fields and variants, missing fields and
//! wrong types.
//!
//! It runs only after deserialization has failed, so it need not detect every error. Each typo is reported and then
//! corrected in the parsed table (not in the file), so that it does not hide later errors.

use serde_json::{Map, Value};

use super::SettingError;
use crate::nearest::nearest;
use crate::reference::{TaggedVariant, choices, json_type, resolve, tagged_variants};

/// The accepted (alias, canonical name) pairs. An alias is an alternative spelling or a name from an earlier release.
/// Schemas do not list aliases.
const ALIASES: [(&str, &str); 5] = [
    ("answer", "column"),
    ("defense", "defence"),
    ("optimizer", "optimiser"),
    ("tokeniser", "tokenizer"),
    ("torch", "auto"),
];

/// Keys whose value identifies a list entry in error paths.
const IDENTIFYING_KEYS: [&str; 4] = ["column", "prefix", "agency", "name"];

/// Returns all errors, and whether all of them could be corrected in `table`.
pub(super) fn check(schema: &Value, table: &mut toml::Table) -> (Vec<SettingError>, bool) {
    let mut checker = SchemaChecker {
        root: schema,
        definitions: schema.get("$defs"),
        mistakes: Vec::new(),
        is_repaired: true,
    };
    checker.check_table("", schema, table);
    (checker.mistakes, checker.is_repaired)
}

struct SchemaChecker<'a> {
    root: &'a Value,
    definitions: Option<&'a Value>,
    mistakes: Vec<SettingError>,
    /// Whether every error found so far has been corrected in the parsed table.
    is_repaired: bool,
}

impl<'a> SchemaChecker<'a> {
    fn report(&mut self, field: String, problem: String) {
        self.mistakes.push(SettingError { field, problem });
    }

    /// Reports an error that the checker cannot correct in the parsed table.
    fn report_unrepaired(&mut self, field: String, problem: String) {
        self.is_repaired = false;
        self.report(field, problem);
    }

    fn check_value(&mut self, path: &str, schema: &'a Value, value: &mut toml::Value) {
        let schema = resolve(self.definitions, schema);
        if let Some(variants) = tagged_variants(schema) {
            match value {
                toml::Value::Table(table) => self.check_tagged(path, &variants, table),
                other => {
                    let example_text = variants.first().map(example).unwrap_or_default();
                    self.report_unrepaired(
                        path.to_owned(),
                        type_mismatch(other, "object") + &example_text,
                    );
                }
            }
            return;
        }
        let allowed_values: Vec<&str> = choices(schema).into_iter().map(|(word, _)| word).collect();
        if !allowed_values.is_empty() {
            self.check_choice(path, &allowed_values, value);
            return;
        }
        match (json_type(schema), value) {
            (Some("object"), toml::Value::Table(table)) => self.check_table(path, schema, table),
            (Some("array"), toml::Value::Array(items)) => {
                let Some(item_schema) = schema.get("items") else { return };
                for (index, item) in items.iter_mut().enumerate() {
                    let identifier =
                        IDENTIFYING_KEYS.iter().find_map(|key| item.get(*key)?.as_str());
                    let name = identifier.map_or_else(|| (index + 1).to_string(), str::to_owned);
                    self.check_value(&child_path(path, &name), item_schema, item);
                }
            }
            (Some("integer"), toml::Value::Integer(number)) => {
                self.check_bounds(path, schema, *number)
            }
            (Some("number"), toml::Value::Integer(_) | toml::Value::Float(_))
            | (Some("boolean"), toml::Value::Boolean(_))
            | (Some("string"), toml::Value::String(_))
            | (None, _) => {}
            (Some(wanted), other) => {
                self.report_unrepaired(path.to_owned(), type_mismatch(other, wanted))
            }
        }
    }

    fn check_bounds(&mut self, path: &str, schema: &Value, number: i64) {
        let bound = |key: &str| schema.get(key).and_then(Value::as_f64);
        let minimum = bound("minimum").filter(|minimum| (number as f64) < *minimum);
        let maximum = bound("maximum").filter(|maximum| (number as f64) > *maximum);
        if let Some(minimum) = minimum {
            self.report_unrepaired(
                path.to_owned(),
                format!("{number}: must be at least {minimum}"),
            );
        } else if let Some(maximum) = maximum {
            self.report_unrepaired(path.to_owned(), format!("{number}: must be at most {maximum}"));
        }
    }

    /// Checks a section whose fields depend on a tag, as the fields of `[model]` depend on `family`.
    fn check_tagged(
        &mut self,
        path: &str,
        variants: &[TaggedVariant<'a>],
        table: &mut toml::Table,
    ) {
        let Some(tag) = variants.first().map(|variant| variant.tag) else { return };
        if !table.contains_key(tag) {
            let known = |key: &str| {
                variants.iter().any(|variant| field_names(variant.schema).any(|s| s == key))
            };
            let typo = table.keys().find(|key| !known(key) && nearest(key, [tag]).is_some());
            if let Some(typo) = typo.cloned() {
                self.report(
                    child_path(path, &typo),
                    unknown_name_message("field", &typo, Some(tag), &[]),
                );
                if let Some(value) = table.remove(&typo) {
                    table.insert(tag.to_owned(), value);
                }
            }
        }
        let allowed_values: Vec<&str> = variants.iter().map(|variant| variant.value).collect();
        let field = child_path(path, tag);
        let Some(tag_value) = table.get_mut(tag) else {
            let problem =
                format!("missing field `{tag}`, expected one of {}", format_names(&allowed_values));
            self.report_unrepaired(field, problem);
            return;
        };
        self.check_choice(&field, &allowed_values, tag_value);
        let tag_value = table.get(tag).and_then(toml::Value::as_str);
        let variant = tag_value
            .and_then(|tag_value| variants.iter().find(|variant| variant.value == tag_value));
        if let Some(schema) = variant.map(|variant| variant.schema) {
            self.check_table(path, schema, table);
        }
    }

    fn check_choice(&mut self, path: &str, allowed_values: &[&str], value: &mut toml::Value) {
        let toml::Value::String(word) = value else {
            self.report_unrepaired(path.to_owned(), type_mismatch(value, "string"));
            return;
        };
        if allowed_values.contains(&word.as_str()) {
            return;
        }
        if let Some(canonical) = alias(word).filter(|canonical| allowed_values.contains(canonical))
        {
            *word = canonical.to_owned();
            return;
        }
        let suggestion = nearest(word, allowed_values.iter().copied());
        let problem = unknown_name_message("variant", word, suggestion, allowed_values);
        match suggestion {
            Some(suggestion) => {
                *word = suggestion.to_owned();
                self.report(path.to_owned(), problem);
            }
            None => self.report_unrepaired(path.to_owned(), problem),
        }
    }

    fn check_table(&mut self, path: &str, schema: &'a Value, table: &mut toml::Table) {
        let Some(known) = schema.get("properties").and_then(Value::as_object) else {
            // A map with user-chosen keys.
            if let Some(item_schema) =
                schema.get("additionalProperties").filter(|item_schema| item_schema.is_object())
            {
                for (name, value) in table.iter_mut() {
                    self.check_value(&child_path(path, name), item_schema, value);
                }
            }
            return;
        };
        self.check_field_names(path, known, table);
        let required = schema.get("required").and_then(Value::as_array).into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if !table.contains_key(name) {
                self.report_unrepaired(child_path(path, name), format!("missing field `{name}`"));
            }
        }
        for (name, setting) in known {
            if let Some(value) = table.get_mut(name) {
                self.check_value(&child_path(path, name), setting, value);
            }
        }
    }

    /// Reports unknown fields, and renames each to the most similar valid field that `table` does not set. An unknown
    /// field without such a match is removed.
    fn check_field_names(
        &mut self,
        path: &str,
        known: &'a Map<String, Value>,
        table: &mut toml::Table,
    ) {
        let names: Vec<&str> = known.keys().map(String::as_str).collect();
        let unknown_keys = table.keys().filter(|key| !names.contains(&key.as_str()));
        let unknown_keys: Vec<String> = unknown_keys.cloned().collect();
        for key in unknown_keys {
            let Some(value) = table.remove(&key) else { continue };
            let field = child_path(path, &key);
            if let Some(canonical) = alias(&key).filter(|canonical| names.contains(canonical)) {
                if table.contains_key(canonical) {
                    let problem = format!(
                        "is an alias of `{canonical}`, which is also set: remove one of the two settings"
                    );
                    self.report(field, problem);
                } else {
                    table.insert(canonical.to_owned(), value);
                }
                continue;
            }
            let unused_names = names.iter().copied().filter(|name| !table.contains_key(*name));
            let suggestion = nearest(&key, unused_names);
            // In TOML, a key that is added at the end of a file belongs to the last section.
            let is_misplaced = !path.is_empty()
                && !value.is_table()
                && field_names(self.root).any(|name| name == key);
            let problem = if is_misplaced && suggestion.is_none() {
                format!(
                    "unknown field `{key}` in this section: it is a top-level key, so move it above the first section"
                )
            } else {
                unknown_name_message("field", &key, suggestion, &names)
            };
            self.report(field, problem);
            if let Some(suggestion) = suggestion {
                table.insert(suggestion.to_owned(), value);
            }
        }
    }
}

fn field_names(schema: &Value) -> impl Iterator<Item = &str> {
    let known = schema.get("properties").and_then(Value::as_object);
    known.into_iter().flat_map(|known| known.keys().map(String::as_str))
}

/// Builds an example of a variant with placeholders for its required fields.
fn example(variant: &TaggedVariant<'_>) -> String {
    let required = variant.schema.get("required").and_then(Value::as_array).into_iter().flatten();
    let others = required.filter_map(Value::as_str).filter(|name| *name != variant.tag);
    let others: String = others.map(|name| format!(", {name} = ..")).collect();
    format!(", like {{ {} = {:?}{others} }}", variant.tag, variant.value)
}

/// Returns the canonical name for which `word` is an alias.
fn alias(word: &str) -> Option<&'static str> {
    ALIASES.iter().find(|(other, _)| *other == word).map(|(_, canonical)| *canonical)
}

fn unknown_name_message(
    what: &str,
    word: &str,
    suggestion: Option<&str>,
    known: &[&str],
) -> String {
    match suggestion {
        Some(suggestion) => format!("unknown {what} `{word}`, did you mean `{suggestion}`?"),
        None => format!("unknown {what} `{word}`{ALTERNATIVES}{}", format_names(known)),
    }
}

/// The text that introduces the valid names in an error message.
const ALTERNATIVES: &str = ", the valid names are ";

/// Returns the valid name closest to the unknown one, for an error message that lists valid names without a suggestion.
pub fn nearest_alternative(problem: &str) -> Option<&str> {
    let (before, known) = problem.split_once(ALTERNATIVES)?;
    nearest(before.rsplit('`').nth(1)?, known.split('`').skip(1).step_by(2))
}

/// Whether an error message reports that a list was expected.
pub fn expects_list(problem: &str) -> bool {
    problem.ends_with(&expectation("array"))
}

fn format_names(allowed_values: &[&str]) -> String {
    allowed_values.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

/// Builds the end of an error message, which names the expected type.
fn expectation(wanted: &str) -> String {
    let wanted = match wanted {
        "object" => "a section",
        "array" => "a list",
        "integer" => "a whole number",
        "number" => "a number",
        "boolean" => "true or false",
        _ => "a quoted string",
    };
    format!("where {wanted} is expected")
}

fn type_mismatch(found: &toml::Value, wanted: &str) -> String {
    let found = match found.type_str() {
        "integer" => "an integer".to_owned(),
        "array" => "an array".to_owned(),
        other => format!("a {other}"),
    };
    format!("{found}, {}", expectation(wanted))
}

fn child_path(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}
