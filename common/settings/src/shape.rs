//! Checks a file against the schema of its type: which fields and words it does not know, which are missing,
//! which values are of another kind.
//!
//! Asked only where the type itself has refused the file, so it may know less than the type. Slips are put
//! right on the way, so that one does not hide the next.

use serde_json::{Map, Value};

use super::Mistake;
use crate::nearest::nearest;
use crate::reference::{Kind, choices, kind_of, kinds, resolve};

/// Words that files may have beside those of a schema, which names no aliases: the other spelling of a
/// word, and what an earlier configuration said.
const ALIASES: [(&str, &str); 5] = [
    ("answer", "column"),
    ("defense", "defence"),
    ("optimizer", "optimiser"),
    ("tokeniser", "tokenizer"),
    ("torch", "auto"),
];

/// Keys that say which entry of a list is meant.
const NAMES: [&str; 4] = ["column", "prefix", "agency", "name"];

/// All mistakes, and whether every one could be put right in the table.
pub(super) fn check(schema: &Value, table: &mut toml::Table) -> (Vec<Mistake>, bool) {
    let mut shape = Shape { definitions: schema.get("$defs"), found: Vec::new(), whole: true };
    shape.table("", schema, table);
    (shape.found, shape.whole)
}

struct Shape<'a> {
    definitions: Option<&'a Value>,
    found: Vec<Mistake>,
    whole: bool,
}

impl<'a> Shape<'a> {
    fn note(&mut self, field: String, problem: String) {
        self.found.push(Mistake { field, problem });
    }

    /// Notes what cannot be put right.
    fn lose(&mut self, field: String, problem: String) {
        self.whole = false;
        self.note(field, problem);
    }

    fn value(&mut self, path: &str, schema: &'a Value, value: &mut toml::Value) {
        let schema = resolve(self.definitions, schema);
        if let Some(kinds) = kinds(schema) {
            match value {
                toml::Value::Table(table) => self.tagged(path, &kinds, table),
                other => {
                    let like = kinds.first().map(example).unwrap_or_default();
                    self.lose(path.to_owned(), other_kind(other, "object") + &like);
                }
            }
            return;
        }
        let words: Vec<&str> = choices(schema).into_iter().map(|(word, _)| word).collect();
        if !words.is_empty() {
            self.word(path, &words, value);
            return;
        }
        match (kind_of(schema), value) {
            (Some("object"), toml::Value::Table(table)) => self.table(path, schema, table),
            (Some("array"), toml::Value::Array(items)) => {
                let Some(each) = schema.get("items") else { return };
                for (index, item) in items.iter_mut().enumerate() {
                    let named = NAMES.iter().find_map(|key| item.get(*key)?.as_str());
                    let name = named.map_or_else(|| (index + 1).to_string(), str::to_owned);
                    self.value(&below(path, &name), each, item);
                }
            }
            (Some("integer"), toml::Value::Integer(number)) => self.bounds(path, schema, *number),
            (Some("number"), toml::Value::Integer(_) | toml::Value::Float(_))
            | (Some("boolean"), toml::Value::Boolean(_))
            | (Some("string"), toml::Value::String(_))
            | (None, _) => {}
            (Some(wanted), other) => self.lose(path.to_owned(), other_kind(other, wanted)),
        }
    }

    fn bounds(&mut self, path: &str, schema: &Value, number: i64) {
        let bound = |key: &str| schema.get(key).and_then(Value::as_f64);
        let least = bound("minimum").filter(|least| (number as f64) < *least);
        let most = bound("maximum").filter(|most| (number as f64) > *most);
        if let Some(least) = least {
            self.lose(path.to_owned(), format!("{number}: must be at least {least}"));
        } else if let Some(most) = most {
            self.lose(path.to_owned(), format!("{number}: must be at most {most}"));
        }
    }

    /// A section whose settings depend on one of them, as a model's on its family.
    fn tagged(&mut self, path: &str, kinds: &[Kind<'a>], table: &mut toml::Table) {
        let Some(tag) = kinds.first().map(|kind| kind.tag) else { return };
        if !table.contains_key(tag) {
            let known =
                |key: &str| kinds.iter().any(|kind| settings(kind.schema).any(|s| s == key));
            let slip = table.keys().find(|key| !known(key) && nearest(key, [tag]).is_some());
            if let Some(slip) = slip.cloned() {
                self.note(below(path, &slip), unknown("field", &slip, Some(tag), &[]));
                if let Some(value) = table.remove(&slip) {
                    table.insert(tag.to_owned(), value);
                }
            }
        }
        let words: Vec<&str> = kinds.iter().map(|kind| kind.value).collect();
        let field = below(path, tag);
        let Some(word) = table.get_mut(tag) else {
            let problem = format!("missing field `{tag}`, one of {}", list(&words));
            self.lose(field, problem);
            return;
        };
        self.word(&field, &words, word);
        let word = table.get(tag).and_then(toml::Value::as_str);
        let kind = word.and_then(|word| kinds.iter().find(|kind| kind.value == word));
        if let Some(schema) = kind.map(|kind| kind.schema) {
            self.table(path, schema, table);
        }
    }

    fn word(&mut self, path: &str, words: &[&str], value: &mut toml::Value) {
        let toml::Value::String(word) = value else {
            self.lose(path.to_owned(), other_kind(value, "string"));
            return;
        };
        if words.contains(&word.as_str()) {
            return;
        }
        if let Some(ours) = alias(word).filter(|ours| words.contains(ours)) {
            *word = ours.to_owned();
            return;
        }
        let meant = nearest(word, words.iter().copied());
        let problem = unknown("variant", word, meant, words);
        match meant {
            Some(meant) => {
                *word = meant.to_owned();
                self.note(path.to_owned(), problem);
            }
            None => self.lose(path.to_owned(), problem),
        }
    }

    fn table(&mut self, path: &str, schema: &'a Value, table: &mut toml::Table) {
        let Some(known) = schema.get("properties").and_then(Value::as_object) else {
            // Entries by names that the file chooses.
            if let Some(each) = schema.get("additionalProperties").filter(|each| each.is_object()) {
                for (name, value) in table.iter_mut() {
                    self.value(&below(path, name), each, value);
                }
            }
            return;
        };
        self.names(path, known, table);
        let required = schema.get("required").and_then(Value::as_array).into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if !table.contains_key(name) {
                self.lose(below(path, name), format!("missing field `{name}`"));
            }
        }
        for (name, setting) in known {
            if let Some(value) = table.get_mut(name) {
                self.value(&below(path, name), setting, value);
            }
        }
    }

    /// Fields that are not known become the nearest one that is still free, or go.
    fn names(&mut self, path: &str, known: &'a Map<String, Value>, table: &mut toml::Table) {
        let names: Vec<&str> = known.keys().map(String::as_str).collect();
        let foreign = table.keys().filter(|key| !names.contains(&key.as_str()));
        let foreign: Vec<String> = foreign.cloned().collect();
        for key in foreign {
            let Some(value) = table.remove(&key) else { continue };
            let field = below(path, &key);
            if let Some(ours) = alias(&key).filter(|ours| names.contains(ours)) {
                if table.contains_key(ours) {
                    let problem =
                        format!("is `{ours}` by another name, which is there too: leave one out");
                    self.note(field, problem);
                } else {
                    table.insert(ours.to_owned(), value);
                }
                continue;
            }
            let free = names.iter().copied().filter(|name| !table.contains_key(*name));
            let meant = nearest(&key, free);
            self.note(field, unknown("field", &key, meant, &names));
            if let Some(meant) = meant {
                table.insert(meant.to_owned(), value);
            }
        }
    }
}

fn settings(schema: &Value) -> impl Iterator<Item = &str> {
    let known = schema.get("properties").and_then(Value::as_object);
    known.into_iter().flat_map(|known| known.keys().map(String::as_str))
}

/// What a section of this kind cannot do without, to be filled in.
fn example(kind: &Kind<'_>) -> String {
    let required = kind.schema.get("required").and_then(Value::as_array).into_iter().flatten();
    let others = required.filter_map(Value::as_str).filter(|name| *name != kind.tag);
    let others: String = others.map(|name| format!(", {name} = ..")).collect();
    format!(", like {{ {} = {:?}{others} }}", kind.tag, kind.value)
}

fn alias(word: &str) -> Option<&'static str> {
    ALIASES.iter().find(|(other, _)| *other == word).map(|(_, ours)| *ours)
}

fn unknown(what: &str, word: &str, meant: Option<&str>, known: &[&str]) -> String {
    match meant {
        Some(meant) => format!("unknown {what} `{word}`, is `{meant}` meant?"),
        None => format!("unknown {what} `{word}`{ALTERNATIVES}{}", list(known)),
    }
}

/// What introduces the list of known words after an unknown one.
const ALTERNATIVES: &str = ", there are ";

/// The known word that is nearest to the unknown one, for a problem that lists the known words without suggesting one.
pub fn nearest_alternative(problem: &str) -> Option<&str> {
    let (before, known) = problem.split_once(ALTERNATIVES)?;
    nearest(before.rsplit('`').nth(1)?, known.split('`').skip(1).step_by(2))
}

/// Whether a problem says that a list is expected.
pub fn expects_list(problem: &str) -> bool {
    problem.ends_with(&expectation("array"))
}

fn list(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

/// How a problem ends that names the expected type of the JSON schema.
fn expectation(wanted: &str) -> String {
    let wanted = match wanted {
        "object" => "a section",
        "array" => "a list",
        "integer" => "a whole number",
        "number" => "a number",
        "boolean" => "true or false",
        _ => "a text in quotes",
    };
    format!("where {wanted} is expected")
}

fn other_kind(found: &toml::Value, wanted: &str) -> String {
    let found = match found.type_str() {
        "integer" => "an integer".to_owned(),
        "array" => "an array".to_owned(),
        other => format!("a {other}"),
    };
    format!("{found}, {}", expectation(wanted))
}

fn below(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}
