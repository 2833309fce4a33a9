//! Additions to a dataset's mapping, and how they are merged into the rules that its owner wrote.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use toml::{Table, Value};
use tributary_data::mapping::Mapping;
use tributary_settings::edit;

use crate::commands::dataset::card::toml_key;
use crate::commands::dataset::format_detection;
use crate::state::storage::Source;

/// New sources and spellings, by the column names that jobs use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MappingEdits {
    /// The table's column from which each column is read.
    pub(crate) sources: BTreeMap<String, String>,
    /// For each column, the value for which each spelling stands. An empty value means "missing".
    pub(crate) values: BTreeMap<String, BTreeMap<String, String>>,
}

impl MappingEdits {
    pub(crate) fn is_empty(&self) -> bool {
        self.sources.is_empty() && self.values.is_empty()
    }

    /// Formats the edits as the rules of a mapping. Texts are escaped, so the result is safe to print.
    pub(crate) fn to_toml(&self) -> String {
        let rule = |name: &String| {
            let mut rule = format!("[columns.{}]\n", toml_key(name));
            if let Some(source) = self.sources.get(name) {
                rule += &format!("from = {}\n", quote(source));
            }
            if let Some(values) = self.values.get(name) {
                let pair = |(text, value): (&String, &String)| {
                    format!("{} = {}", quote(text), quote(value))
                };
                let pairs = Vec::from_iter(values.iter().map(pair)).join(", ");
                rule += &format!("values = {{ {pairs} }}\nkeep_others = true\n");
            }
            rule
        };
        self.columns().into_iter().map(rule).collect()
    }

    /// Returns the text of a mapping with the edits. If all rules are new, they are appended as they were shown.
    pub(crate) fn add_to(&self, mapping: &str) -> anyhow::Result<String> {
        if self.is_empty() {
            return Ok(mapping.to_owned());
        }
        let parsed = Mapping::parse(mapping)?;
        let separator = if mapping.is_empty() { "" } else { "\n" };
        let appended = format!("{mapping}{separator}{}", self.to_toml());
        let are_rules_new = self.columns().iter().all(|name| parsed.mapped_name(name).is_none());
        if are_rules_new && Mapping::parse(&appended).is_ok() {
            return Ok(appended);
        }
        let mut document: Table = mapping.parse()?;
        let rules = section(&mut document, "columns")?;
        for name in self.columns() {
            let key = parsed.mapped_name(name).unwrap_or(name);
            let rule = section(rules, key)?;
            if let Some(source) = self.sources.get(name) {
                rule.remove("expr");
                rule.insert("from".to_owned(), source.as_str().into());
            }
            if let Some(values) = self.values.get(name) {
                add_values(rule, values)?;
            }
        }
        Ok(edit::set(mapping, &["columns"], document.remove("columns"))?)
    }

    /// Returns a source whose mapping has the edits and keeps its detected format.
    pub(crate) fn applied_to(&self, source: &Source) -> anyhow::Result<Source> {
        let (_, written) = format_detection::owner_settings(source);
        let detected = source.mapping.as_deref().and_then(|text| text.strip_prefix(written));
        let mapping = self.add_to(written)? + detected.unwrap_or_default();
        Ok(Source { mapping: Some(mapping), ..source.clone() })
    }

    fn columns(&self) -> BTreeSet<&String> {
        self.sources.keys().chain(self.values.keys()).collect()
    }
}

/// Adds spellings to a rule's code table. A spelling is what the rule produces or drops so far, so it may be the result
/// of an existing entry.
fn add_values(rule: &mut Table, values: &BTreeMap<String, String>) -> anyhow::Result<()> {
    if !rule.contains_key("values") {
        rule.insert("keep_others".to_owned(), true.into());
    }
    let translate = |result: &mut Value| {
        if let Some(value) = result.as_str().and_then(|text| values.get(text.trim())) {
            *result = value.as_str().into();
        }
    };
    rule.get_mut("default").into_iter().for_each(translate);
    let codes = section(rule, "values")?;
    codes.iter_mut().for_each(|(_, result)| translate(result));
    for (text, value) in values {
        codes.entry(text).or_insert_with(|| value.as_str().into());
    }
    Ok(())
}

fn section<'a>(table: &'a mut Table, key: &str) -> anyhow::Result<&'a mut Table> {
    let section = table.entry(key).or_insert_with(|| Table::new().into());
    section.as_table_mut().with_context(|| format!("{key:?} in the mapping is not a table"))
}

/// Formats a text as a TOML string on one line, with every unprintable character escaped.
fn quote(text: &str) -> String {
    let escape = |character: char| match character {
        '"' | '\\' => format!("\\{character}"),
        _ if tributary_value::terminal::is_printable(character) => character.to_string(),
        _ => format!("\\U{:08X}", u32::from(character)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
