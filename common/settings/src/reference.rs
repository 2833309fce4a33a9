//! Generates the Markdown reference of a settings file from the type that parses it.
//!
//! Descriptions come from doc comments, and defaults from the deserializer. The input is any JSON schema of draft
//! 2020-12 as written by `schemars`.

use std::fmt::Write;

use schemars::{JsonSchema, Schema};
use serde_json::Value;

/// Generates the Markdown reference of a file that is parsed into `T`: one Markdown table of settings for the top level
/// and one for each section. `level` is the heading level of the sections, 1 to 6.
pub fn markdown<T: JsonSchema>(level: usize) -> String {
    schema_markdown(&schemars::schema_for!(T), level)
}

/// Like [`markdown`], for an existing schema.
pub fn schema_markdown(schema: &Schema, level: usize) -> String {
    let root = schema.as_value();
    let heading = "#".repeat(level.clamp(1, 6));
    let mut page = Page { definitions: root.get("$defs"), heading, sections: Vec::new() };
    let mut out = String::new();
    page.write_section(&mut out, "", SectionForm::Table, root);
    out
}

/// The state for writing one reference: the schema's `$defs`, and the `#` prefix of section headings.
struct Page<'a> {
    definitions: Option<&'a Value>,
    heading: String,
    /// The title and schema of each section that has been written.
    sections: Vec<(String, &'a Value)>,
}

/// How a section is written in the settings file: `[section]`, `[[section]]` or `[section.NAME]`.
#[derive(Clone, Copy)]
enum SectionForm {
    Table,
    Array,
    Named,
}

/// One variant of an internally tagged enum: the tag's name and value, and the variant's schema.
pub(crate) struct TaggedVariant<'a> {
    pub(crate) tag: &'a str,
    pub(crate) value: &'a str,
    pub(crate) schema: &'a Value,
}

impl<'a> Page<'a> {
    fn resolve(&self, schema: &'a Value) -> &'a Value {
        resolve(self.definitions, schema)
    }

    /// Writes a section, or refers to an earlier one with the same settings.
    fn write_section(
        &mut self,
        out: &mut String,
        path: &str,
        form: SectionForm,
        schema: &'a Value,
    ) {
        if !path.is_empty() {
            let title = match form {
                SectionForm::Table => format!("`[{path}]`"),
                SectionForm::Array => format!("`[[{path}]]`"),
                SectionForm::Named => format!("`[{path}.NAME]`"),
            };
            if let Some((first, _)) = self.sections.iter().find(|(_, known)| *known == schema) {
                if *first != title {
                    let _ = writeln!(out, "{title} has the same settings as {first}.\n");
                }
                return;
            }
            let _ = writeln!(out, "{} {title}\n", self.heading);
            self.sections.push((title, schema));
        }
        // Skip the top level's description, because the caller writes the introduction to the whole file.
        if let Some(text) = description(schema).filter(|_| !path.is_empty()) {
            let _ = writeln!(out, "{}\n", to_single_line(text));
        }
        let table_path = match form {
            SectionForm::Named => format!("{path}.NAME"),
            SectionForm::Table | SectionForm::Array => path.to_owned(),
        };
        match tagged_variants(schema) {
            Some(variants) => {
                for variant in variants {
                    let text = description(variant.schema).map(to_single_line).unwrap_or_default();
                    let _ = writeln!(out, "**`{} = \"{}\"`** {text}\n", variant.tag, variant.value);
                    self.write_table(out, &table_path, variant.schema, Some(variant.tag));
                }
            }
            None => self.write_table(out, &table_path, schema, None),
        }
    }

    /// Writes the Markdown table of a section's settings, followed by its subsections. The setting whose name is passed
    /// in `tag`, which selects an enum's variant, is omitted.
    fn write_table(&mut self, out: &mut String, path: &str, schema: &'a Value, tag: Option<&str>) {
        let Some(settings) = schema.get("properties").and_then(Value::as_object) else { return };
        let required = schema.get("required").and_then(Value::as_array);
        let required = |name: &str| {
            required.is_some_and(|names| names.iter().any(|n| n.as_str() == Some(name)))
        };
        let settings: Vec<_> =
            settings.iter().filter(|(name, _)| Some(name.as_str()) != tag).collect();
        if settings.is_empty() {
            return;
        }
        out.push_str("| setting | type | if omitted | description |\n| --- | --- | --- | --- |\n");
        for (name, setting) in &settings {
            let default_text = match setting.get("default").filter(|value| !value.is_null()) {
                _ if required(name) => "required".to_owned(),
                Some(value) => {
                    format_default(value).unwrap_or_else(|| "the section's defaults".to_owned())
                }
                None => "–".to_owned(),
            };
            let resolved = self.resolve(setting);
            let text = description(setting).or_else(|| description(resolved)).map(to_single_line);
            let text = escape_table_cell(&text.unwrap_or_default());
            let values = self.describe_choices(resolved);
            let _ = writeln!(
                out,
                "| `{name}` | {} | {default_text} | {text}{values} |",
                self.describe_type(path, name, resolved)
            );
        }
        out.push('\n');
        for (name, setting) in settings {
            let child_path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            if let Some((form, schema)) = self.as_section(self.resolve(setting)) {
                self.write_section(out, &child_path, form, schema);
            }
        }
    }

    /// Returns a setting's section form and schema, or `None` if it is a plain value.
    fn as_section(&self, schema: &'a Value) -> Option<(SectionForm, &'a Value)> {
        let is_section = |s: &Value| s.get("properties").is_some() || tagged_variants(s).is_some();
        let resolve_member = |key: &str| schema.get(key).map(|inner| self.resolve(inner));
        if is_section(schema) {
            return Some((SectionForm::Table, schema));
        }
        if let Some(items) = resolve_member("items").filter(|s| is_section(s)) {
            return Some((SectionForm::Array, items));
        }
        resolve_member("additionalProperties")
            .filter(|s| is_section(s))
            .map(|s| (SectionForm::Named, s))
    }

    /// Briefly describes a setting's type.
    fn describe_type(&self, path: &str, name: &str, schema: &'a Value) -> String {
        let dot = if path.is_empty() { "" } else { "." };
        match self.as_section(schema) {
            Some((SectionForm::Table, _)) => return format!("section `[{path}{dot}{name}]`"),
            Some((SectionForm::Array, _)) => return format!("sections `[[{path}{dot}{name}]]`"),
            Some((SectionForm::Named, _)) => return format!("sections `[{path}{dot}{name}.NAME]`"),
            None => {}
        }
        let forms = schema.get("anyOf").and_then(Value::as_array);
        if let Some(forms) = forms.filter(|forms| forms.len() > 1) {
            let forms = forms.iter().map(|form| self.describe_type(path, name, self.resolve(form)));
            return forms.collect::<Vec<_>>().join(" or ");
        }
        if let Some(forms) = single_key_variants(schema) {
            let forms = forms.iter().map(|(word, form)| {
                format!(
                    "`{{ {word} = .. }}`: {}",
                    self.describe_type(path, name, self.resolve(form))
                )
            });
            return format!("one of {}", forms.collect::<Vec<_>>().join(", "));
        }
        let inner =
            |key: &str| schema.get(key).map(|s| self.describe_type(path, name, self.resolve(s)));
        match json_type(schema) {
            _ if !choices(schema).is_empty() => "one of these words".to_owned(),
            Some("integer") => "whole number".to_owned(),
            Some("number") => "number".to_owned(),
            Some("boolean") => "`true` or `false`".to_owned(),
            Some("string") => "text".to_owned(),
            Some("array") => format!("list: {}", inner("items").unwrap_or_default()),
            Some("object") => {
                format!("map from name to {}", inner("additionalProperties").unwrap_or_default())
            }
            _ => "text".to_owned(),
        }
    }

    /// Lists a setting's allowed string values with their descriptions.
    fn describe_choices(&self, schema: &'a Value) -> String {
        let items = schema.get("items").map(|items| self.resolve(items));
        let mut out = String::new();
        for (word, text) in choices(items.unwrap_or(schema)) {
            let _ = write!(out, "<br>`\"{word}\"`");
            if let Some(text) = text {
                let _ = write!(out, ": {}", escape_table_cell(&to_single_line(text)));
            }
        }
        out
    }
}

/// Returns each variant's key and schema for an enum whose variants are single-key tables, such as `{ fill = 0.5 }`.
fn single_key_variants(schema: &Value) -> Option<Vec<(&str, &Value)>> {
    let form = |schema| {
        let settings = Value::as_object(Value::get(schema, "properties")?)?;
        let (name, form) = settings.iter().next().filter(|_| settings.len() == 1)?;
        Some((name.as_str(), form))
    };
    schema.get("oneOf")?.as_array()?.iter().map(form).collect()
}

/// Follows `$ref` and unwraps optional types.
pub(crate) fn resolve<'a>(definitions: Option<&'a Value>, schema: &'a Value) -> &'a Value {
    let named = schema.get("$ref").and_then(Value::as_str).and_then(|r| r.rsplit('/').next());
    if let Some(found) = named.and_then(|name| definitions?.get(name)) {
        return resolve(definitions, found);
    }
    let null = |s: &Value| s.get("type").and_then(Value::as_str) == Some("null");
    let alternatives = schema.get("anyOf").and_then(Value::as_array);
    let mut alternatives = alternatives.into_iter().flatten().filter(|s| !null(s));
    match (alternatives.next(), alternatives.next()) {
        (Some(inner), None) => resolve(definitions, inner),
        // The schema is not a union, or has several non-null alternatives.
        _ => schema,
    }
}

/// Returns a schema's JSON type, ignoring `null`.
pub(crate) fn json_type(schema: &Value) -> Option<&str> {
    match schema.get("type") {
        Some(Value::Array(types)) => types.iter().find_map(|t| t.as_str().filter(|t| *t != "null")),
        other => other.and_then(Value::as_str),
    }
}

fn description(schema: &Value) -> Option<&str> {
    schema.get("description").and_then(Value::as_str)
}

/// Returns the variants of an internally tagged enum.
pub(crate) fn tagged_variants(schema: &Value) -> Option<Vec<TaggedVariant<'_>>> {
    let as_variant = |schema| {
        let settings = Value::as_object(Value::get(schema, "properties")?)?;
        let (tag, value) =
            settings.iter().find_map(|(name, s)| Some((name, s.get("const")?.as_str()?)))?;
        Some(TaggedVariant { tag, value, schema })
    };
    schema.get("oneOf")?.as_array()?.iter().map(as_variant).collect()
}

/// Returns the values and descriptions of a string enum.
pub(crate) fn choices(schema: &Value) -> Vec<(&str, Option<&str>)> {
    let listed = |schema| {
        let words = Value::get(schema, "enum").and_then(Value::as_array);
        words.into_iter().flatten().filter_map(|w| Some((w.as_str()?, None)))
    };
    let mut found: Vec<_> = listed(schema).collect();
    for variant in schema.get("oneOf").and_then(Value::as_array).into_iter().flatten() {
        match variant.get("const").and_then(Value::as_str) {
            Some(word) => found.push((word, description(variant))),
            None => found.extend(listed(variant)),
        }
    }
    found
}

/// Formats a default as it would appear in the settings file. Returns `None` for a section.
fn format_default(value: &Value) -> Option<String> {
    match value {
        Value::Object(entries) if entries.is_empty() => Some("none".to_owned()),
        Value::Object(_) => None,
        Value::Array(items) if items.is_empty() => Some("none".to_owned()),
        // Print an `f32` in its own shortest form, not that of the widened `f64`.
        Value::Number(number) if number.is_f64() => {
            let exact = number.as_f64()?;
            let as_f32 = exact as f32;
            let text =
                if f64::from(as_f32) == exact { as_f32.to_string() } else { exact.to_string() };
            Some(format!("`{text}`"))
        }
        other => Some(format!("`{other}`")),
    }
}

/// Joins a description into one line and removes rustdoc link brackets.
fn to_single_line(text: &str) -> String {
    let joined = text.split_whitespace().collect::<Vec<_>>().join(" ");
    joined.replace("[`", "`").replace("`]", "`")
}

fn escape_table_cell(text: &str) -> String {
    text.replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};

    /// A file.
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Sample {
        /// A port | number.
        #[serde(default = "port")]
        port: u16,
        name: String,
        /// How.
        mode: Mode,
        /// Perhaps.
        limits: Option<Limits>,
        more_limits: Option<Limits>,
        /// Several.
        #[serde(default)]
        shapes: Vec<Shape>,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    enum Mode {
        /// At once.
        RightNow,
        Later,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Limits {
        /// Most of it.
        #[serde(default = "rate")]
        rate: f32,
        /// Where it begins.
        #[serde(default)]
        from: Option<Begin>,
        /// What it is.
        first: Rule,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    enum Begin {
        Number(f64),
        Name(String),
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "lowercase")]
    enum Rule {
        Drawn(f64),
        Fixed(bool),
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(tag = "kind", rename_all = "lowercase")]
    enum Shape {
        /// Round.
        Circle {
            /// In metres.
            radius: f64,
        },
    }

    fn port() -> u16 {
        7443
    }
    fn rate() -> f32 {
        0.1
    }

    /// The doc comments of the types above are test input: they become the descriptions in the reference.
    #[test]
    fn reference_lists_settings_sections_defaults_and_variants() {
        let text = markdown::<Sample>(3);
        for expected in [
            "| `port` | whole number | `7443` | A port \\| number. |",
            "| `name` | text | required |  |",
            "<br>`\"right-now\"`: At once.",
            "`\"later\"`",
            "| `limits` | section `[limits]` | – | Perhaps. |",
            "### `[limits]`",
            "`[more_limits]` has the same settings as `[limits]`.",
            "| `rate` | number | `0.1` | Most of it. |",
            "| `from` | number or text | – | Where it begins. |",
            "| `first` | one of `{ drawn = .. }`: number, `{ fixed = .. }`: `true` or `false` | required | What it is. |",
            "| `shapes` | sections `[[shapes]]` | none | Several. |",
            "**`kind = \"circle\"`** Round.",
            "| `radius` | number | required | In metres. |",
        ] {
            assert!(text.contains(expected), "{expected}\n{text}");
        }
        assert_eq!(text.matches("| `rate` |").count(), 1, "{text}");
    }
}
