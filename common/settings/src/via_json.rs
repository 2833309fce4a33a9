//! Reads TOML into a type through the JSON deserializer.
//!
//! serde compiles a type's derived code once for each format that reads it. Large types that are also transmitted as
//! JSON, such as a job, are therefore read through this module, so that the binary contains only one copy of that code.
//! JSON has no infinity and no NaN, so these are refused.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use toml::Table;
use toml::de::{DeTable, DeValue};

use crate::{SettingError, SettingsError, WHOLE_FILE, add_typo_suggestion, diagnose, parse_table};

/// Like [`crate::parse`], but locates errors by field. Line numbers are used only for TOML syntax errors.
///
/// # Errors
/// All structural errors of the file.
pub fn parse<T: DeserializeOwned + JsonSchema>(text: &str) -> Result<T, SettingsError> {
    from_text(text).or_else(|first_mistake| {
        let check = |repaired: &Table| from_table::<T>(repaired).err();
        Err(diagnose(parse_table(text)?, &schemars::schema_for!(T), first_mistake, &check))
    })
}

/// Deserializes a parsed TOML table.
///
/// # Errors
/// The first mistake, with the dotted path of its field.
pub fn from_table<T: DeserializeOwned>(table: &Table) -> Result<T, SettingError> {
    from_text(&toml::to_string(table).map_err(|error| mistake(WHOLE_FILE, &error))?)
}

/// Converts TOML text to JSON and deserializes it. The conversion uses the TOML syntax tree, because a `Table` cannot
/// hold integers above `i64::MAX`, such as large seeds.
fn from_text<T: DeserializeOwned>(text: &str) -> Result<T, SettingError> {
    let table = DeTable::parse(text).map_err(|error| mistake(WHOLE_FILE, &error))?;
    let mut json = JsonText::default();
    json.write_table(table.get_ref(), "")?;
    serde_json::from_str(&json.text).map_err(|error| json.locate(&error))
}

fn mistake(field: &str, problem: &dyn ToString) -> SettingError {
    SettingError { field: field.to_owned(), problem: problem.to_string() }
}

/// JSON with one field on each line, so that the line of an error identifies its field.
#[derive(Default)]
struct JsonText {
    text: String,
    /// The dotted path of each line after the first. Elements of arrays count from 1.
    paths: Vec<String>,
}

impl JsonText {
    fn start_line(&mut self, path: &str) {
        self.text.push('\n');
        self.paths.push(path.to_owned());
    }

    fn write_table(&mut self, table: &DeTable<'_>, path: &str) -> Result<(), SettingError> {
        let mut entries =
            table.iter().map(|(key, value)| (Some(&**key.get_ref()), value.get_ref()));
        self.write_entries(['{', '}'], &mut entries, path)
    }

    /// Writes a JSON object or array. Only an object's entries have keys.
    fn write_entries(
        &mut self,
        [open, close]: [char; 2],
        entries: &mut dyn Iterator<Item = (Option<&str>, &DeValue<'_>)>,
        path: &str,
    ) -> Result<(), SettingError> {
        self.text.push(open);
        for (index, (key, value)) in entries.enumerate() {
            if index > 0 {
                self.text.push(',');
            }
            let name = key.map_or_else(|| (index + 1).to_string(), str::to_owned);
            let field = if path.is_empty() { name } else { format!("{path}.{name}") };
            self.start_line(&field);
            if let Some(key) = key {
                self.write_scalar(key.into());
                self.text.push(':');
            }
            self.write_value(value, &field)?;
        }
        // Errors that concern the whole object, such as a missing field, are reported at its end.
        self.start_line(path);
        self.text.push(close);
        Ok(())
    }

    fn write_value(&mut self, value: &DeValue<'_>, path: &str) -> Result<(), SettingError> {
        match value {
            DeValue::Table(table) => self.write_table(table, path)?,
            DeValue::Array(items) => {
                let mut entries = items.iter().map(|item| (None, item.get_ref()));
                self.write_entries(['[', ']'], &mut entries, path)?;
            }
            DeValue::Float(number) => {
                let number = number.as_str().parse().ok().filter(|number: &f64| number.is_finite());
                self.write_scalar(
                    number.ok_or_else(|| mistake(path, &"must be a finite number"))?.into(),
                );
            }
            DeValue::Integer(number) => {
                let number = i128::from_str_radix(number.as_str(), number.radix());
                self.text += &number.map_err(|error| mistake(path, &error))?.to_string();
            }
            DeValue::Boolean(flag) => self.write_scalar((*flag).into()),
            DeValue::String(text) => self.write_scalar((&**text).into()),
            DeValue::Datetime(date) => self.write_scalar(date.to_string().into()),
        }
        Ok(())
    }

    fn write_scalar(&mut self, value: serde_json::Value) {
        self.text += &value.to_string();
    }

    /// Replaces the position in the JSON text by the path of the field.
    fn locate(&self, error: &serde_json::Error) -> SettingError {
        // Line numbers start at 1, and the first line, the opening brace, has no entry in `paths`.
        let path = error.line().checked_sub(2).and_then(|index| self.paths.get(index));
        let field = path.map(String::as_str).filter(|path| !path.is_empty()).unwrap_or(WHOLE_FILE);
        let message = error.to_string();
        let position = format!(" at line {} column {}", error.line(), error.column());
        let problem = add_typo_suggestion(message.strip_suffix(&position).unwrap_or(&message));
        SettingError { field: field.to_owned(), problem }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    struct File {
        #[serde(default)]
        hosts: Vec<Host>,
        rate: Option<f32>,
        seed: Option<u64>,
        text: Option<String>,
    }

    #[derive(Debug, PartialEq, Deserialize, JsonSchema)]
    struct Host {
        address: Ipv4Addr,
        weight: f64,
    }

    #[test]
    fn values_equal_those_of_the_toml_deserializer() {
        let text = "rate = 0.1\nseed = 18_446_744_073_709_551_615\ntext = \"\"\"a\n\\\"\u{e4}\\u0001\"\"\"\n\
                    hosts = [{ address = '10.0.0.1', weight = 3 }, { address = '10.0.0.2', weight = 5e-324 }]";
        assert_eq!(parse::<File>(text).unwrap(), toml::from_str(text).unwrap());
        assert_eq!(parse::<File>("text = 2020-01-02").unwrap().text.unwrap(), "2020-01-02");
    }

    #[test]
    fn validation_error_names_its_field() {
        let message = |text| parse::<File>(text).unwrap_err().to_string();
        let hosts = "hosts = [{ address = '10.0.0.1', weight = 1 }, { address = 'x', weight = 1 }]";
        assert_eq!(message(hosts), "hosts.2.address: invalid IPv4 address syntax");
        assert_eq!(message("rate = nan"), "rate: must be a finite number");
        assert_eq!(message("sed = 1"), "sed: unknown field `sed`, did you mean `seed`?");
        assert!(message("\nseed = = 1").starts_with("line 2: "));
    }
}
