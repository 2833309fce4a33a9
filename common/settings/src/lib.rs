//! Parses TOML settings files into typed values, and reports all structural errors in a file at once.
//!
//! This crate is independent of any particular file. Each type validates its own value ranges.

pub mod edit;
mod keys;
pub mod nearest;
pub mod reference;
mod schema_check;
pub mod serde_defaults;
pub mod validation;
pub mod via_json;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use toml::Table;

use crate::nearest::nearest;

pub use keys::keys_of;
pub use schema_check::{expects_list, nearest_alternative};

/// The `field` of an error that concerns the whole file.
const WHOLE_FILE: &str = "the file";

/// One error in a settings file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct SettingError {
    /// The location: a field's dotted path, or a line number.
    pub field: String,
    /// The problem and the allowed values.
    pub problem: String,
}

/// Prefix of `field` for an error that is located only by its line.
pub const LINE_FIELD: &str = "line ";

/// All structural errors of a settings file.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", format_mistakes(.mistakes))]
pub struct SettingsError {
    /// The errors. Never empty.
    pub mistakes: Vec<SettingError>,
    /// The file's parsed content with typos corrected, or an empty table if the file is not valid TOML. Use it only to
    /// find further errors.
    pub repaired: Table,
}

/// Formats a single error on its own, or several as a count followed by one line each.
pub fn format_mistakes(mistakes: &[SettingError]) -> String {
    match mistakes {
        [one] => one.to_string(),
        all => {
            let lines = all.iter().map(|mistake| format!("\n  {mistake}"));
            format!("{} mistakes{}", all.len(), lines.collect::<String>())
        }
    }
}

/// Parses a file into a type that has a JSON schema.
///
/// # Errors
/// All structural errors: unknown fields and variants with suggested corrections, missing fields, and values of the
/// wrong type.
pub fn parse<T: DeserializeOwned + JsonSchema>(text: &str) -> Result<T, SettingsError> {
    let error = match toml::from_str::<T>(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    let table = parse_table(text)?;
    from_table(&table).map_err(|_| {
        let schema = schemars::schema_for!(T);
        diagnose(table, &schema, parser_mistake(text, &error), &|repaired_table| {
            from_table::<T>(repaired_table).err()
        })
    })
}

/// Parses untyped TOML. TOML dates become strings, because settings expect dates as strings and users often omit the
/// quotation marks.
fn parse_table(text: &str) -> Result<Table, SettingsError> {
    let syntax_error = |error| SettingsError {
        mistakes: vec![parser_mistake(text, &error)],
        repaired: Table::new(),
    };
    let mut table = toml::from_str::<Table>(text).map_err(syntax_error)?;
    table.iter_mut().for_each(|(_, value)| dates_to_strings(value));
    Ok(table)
}

/// Finds all errors in a table whose deserialization failed with `first_error`. `check` retries the deserialization.
fn diagnose(
    mut repaired_table: Table,
    schema: &schemars::Schema,
    first_error: SettingError,
    check: &dyn Fn(&Table) -> Option<SettingError>,
) -> SettingsError {
    let (mut mistakes, is_repaired) = schema_check::check(schema.as_value(), &mut repaired_table);
    if mistakes.is_empty() {
        mistakes.push(first_error);
    } else if is_repaired {
        // After all typos are corrected, deserialization may still fail for a reason that the schema cannot express.
        mistakes.extend(check(&repaired_table));
    }
    SettingsError { mistakes, repaired: repaired_table }
}

/// Deserializes a table by serialising it to text first, so that serde compiles only one TOML deserializer for each
/// type.
fn from_table<T: DeserializeOwned>(table: &Table) -> Result<T, SettingError> {
    let mistake =
        |text: String| SettingError { field: WHOLE_FILE.to_owned(), problem: one_line(&text) };
    let text = toml::to_string(table).map_err(|error| mistake(error.to_string()))?;
    toml::from_str(&text).map_err(|mut error: toml::de::Error| {
        // Line numbers would refer to the regenerated text, so report the field's path instead.
        error.set_input(None);
        mistake(error.to_string())
    })
}

/// Recursively converts dates and times to strings.
fn dates_to_strings(value: &mut toml::Value) {
    match value {
        toml::Value::Datetime(date) => *value = toml::Value::String(date.to_string()),
        toml::Value::Array(values) => values.iter_mut().for_each(dates_to_strings),
        toml::Value::Table(table) => {
            table.iter_mut().for_each(|(_, value)| dates_to_strings(value))
        }
        _ => {}
    }
}

/// Parses a file into a type that has no JSON schema.
///
/// # Errors
/// If the file is invalid. Only the first error is reported, with its line number.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, SettingError> {
    toml::from_str(text).map_err(|error| parser_mistake(text, &error))
}

/// Converts a parser error, with its line number.
fn parser_mistake(text: &str, error: &toml::de::Error) -> SettingError {
    let before = error.span().and_then(|span| text.get(..span.start));
    let field = match before {
        Some(before) => format!("{LINE_FIELD}{}", before.matches('\n').count() + 1),
        None => WHOLE_FILE.to_owned(),
    };
    SettingError { field, problem: add_typo_suggestion(&one_line(error.message())) }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The parser's message for `[section]` where `[[section]]` is expected.
const EXPECTED_ARRAY_MESSAGE: &str = "invalid type: map, expected a sequence";

/// Replaces the parser's list of all valid names with the closest one, if there is a close match.
fn add_typo_suggestion(message: &str) -> String {
    if message.starts_with(EXPECTED_ARRAY_MESSAGE) {
        return "this section can be repeated, so its name needs two pairs of brackets, like [[this]]".into();
    }
    let error_kind =
        ["unknown field", "unknown variant"].into_iter().find(|w| message.starts_with(w));
    // The first word in backticks is the unknown name, and the following ones are the valid names.
    let mut quoted = message.split('`').skip(1).step_by(2);
    let suggestion = error_kind.zip(quoted.next()).and_then(|(error_kind, word)| {
        let suggestion = nearest(word, quoted)?;
        Some(format!("{error_kind} `{word}`, did you mean `{suggestion}`?"))
    });
    suggestion.unwrap_or_else(|| message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[test]
    fn typo_gets_a_suggestion_without_a_schema() {
        #[derive(Debug, Deserialize)]
        #[serde(deny_unknown_fields)]
        #[allow(dead_code)]
        struct Small {
            seed: Option<u64>,
            rounds: Option<u32>,
        }
        let error = read::<Small>("rounds = 3\nsed = 4").unwrap_err().to_string();
        assert_eq!(error, "line 2: unknown field `sed`, did you mean `seed`?");
        assert!(read::<Small>("other = 4").is_err() && read::<Small>("seed = 4").is_ok());
    }

    #[test]
    fn an_alias_is_not_reported_beside_another_mistake() {
        #[derive(Debug, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        #[allow(dead_code)]
        struct Text {
            description: String,
            #[serde(alias = "answer")]
            column: String,
        }
        let mistakes = parse::<Text>("answer = \"reply\"").unwrap_err().mistakes;
        assert_eq!(Vec::from_iter(mistakes.iter().map(|one| &one.field)), ["description"]);
    }

    #[test]
    fn repeatable_section_error_suggests_double_brackets() {
        #[derive(Debug, Deserialize)]
        #[allow(dead_code)]
        struct Several {
            faults: Vec<Table>,
        }
        let error = read::<Several>("[faults]\nagency = \"north\"").unwrap_err().to_string();
        assert!(error.starts_with("line 1: ") && error.contains("like [[this]]"), "{error}");
        assert!(read::<Several>("[[faults]]\nagency = \"north\"").is_ok());
    }
}
