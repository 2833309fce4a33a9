//! Reads a file of settings into its type and, where the file does not fit, says all that is wrong with
//! it at once.
//!
//! Knows no particular file and no bounds: those are the type's to check.

pub mod nearest;
pub mod reference;
mod shape;
pub mod via_json;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use toml::Table;

use crate::nearest::nearest;

pub use shape::{expects_list, nearest_alternative};

/// The `field` of a mistake that belongs to no field.
const WHOLE_FILE: &str = "the file";

/// One thing that is wrong with a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct Mistake {
    /// Where: the dotted path of a field, or a line.
    pub field: String,
    /// What is wrong, and what is allowed.
    pub problem: String,
}

/// How the `field` of a mistake begins that the parser could only place by its line.
pub const LINE_FIELD: &str = "line ";

/// Why a file cannot be read: everything that is wrong with its form.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", lines(.mistakes))]
pub struct SettingsError {
    /// At least one.
    pub mistakes: Vec<Mistake>,
    /// What can be read of it, with slips put right: to look for further mistakes in, and for nothing else.
    pub rest: Table,
}

/// One mistake as it is; several with their number first and a line for each.
pub fn lines(mistakes: &[Mistake]) -> String {
    match mistakes {
        [one] => one.to_string(),
        all => {
            let each = all.iter().map(|mistake| format!("\n  {mistake}"));
            format!("{} mistakes{}", all.len(), each.collect::<String>())
        }
    }
}

/// Reads a file whose type describes itself.
///
/// # Errors
/// All mistakes of the file's form: fields and words that are not known, each with the nearest one that is,
/// fields that are missing, and values of another kind.
pub fn parse<T: DeserializeOwned + JsonSchema>(text: &str) -> Result<T, SettingsError> {
    let error = match toml::from_str::<T>(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    let table = parse_table(text)?;
    from_table(&table).map_err(|_| {
        let schema = schemars::schema_for!(T);
        diagnose(table, &schema, said(text, &error), &|rest| from_table::<T>(rest).err())
    })
}

/// Parses TOML without a type. Dates become texts, because people leave their quotation marks out.
fn parse_table(text: &str) -> Result<Table, SettingsError> {
    let no_toml = |error| SettingsError { mistakes: vec![said(text, &error)], rest: Table::new() };
    let mut table = toml::from_str::<Table>(text).map_err(no_toml)?;
    table.iter_mut().for_each(|(_, value)| as_texts(value));
    Ok(table)
}

/// Finds all mistakes of a table that its type has refused with `first`. `check` reads a table into that type again.
fn diagnose(
    mut rest: Table,
    schema: &schemars::Schema,
    first: Mistake,
    check: &dyn Fn(&Table) -> Option<Mistake>,
) -> SettingsError {
    let (mut mistakes, whole) = shape::check(schema.as_value(), &mut rest);
    if mistakes.is_empty() {
        mistakes.push(first);
    } else if whole {
        // With every slip put right the type may still say no, for a reason that no schema holds.
        mistakes.extend(check(&rest));
    }
    SettingsError { mistakes, rest }
}

/// Reads a table by way of its text, so that each type needs one TOML deserializer and not two.
fn from_table<T: DeserializeOwned>(table: &Table) -> Result<T, Mistake> {
    let mistake = |text: String| Mistake { field: WHOLE_FILE.to_owned(), problem: one_line(&text) };
    let text = toml::to_string(table).map_err(|error| mistake(error.to_string()))?;
    toml::from_str(&text).map_err(|mut error: toml::de::Error| {
        // Its lines are none of the file: the path of the field is told instead.
        error.set_input(None);
        mistake(error.to_string())
    })
}

/// Writes every day and time as the text that it is.
fn as_texts(value: &mut toml::Value) {
    match value {
        toml::Value::Datetime(date) => *value = toml::Value::String(date.to_string()),
        toml::Value::Array(values) => values.iter_mut().for_each(as_texts),
        toml::Value::Table(table) => table.iter_mut().for_each(|(_, value)| as_texts(value)),
        _ => {}
    }
}

/// Reads a file whose type does not describe itself.
///
/// # Errors
/// The first mistake, with its line.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, Mistake> {
    toml::from_str(text).map_err(|error| said(text, &error))
}

/// What the parser says, with its line.
fn said(text: &str, error: &toml::de::Error) -> Mistake {
    let before = error.span().and_then(|span| text.get(..span.start));
    let field = match before {
        Some(before) => format!("{LINE_FIELD}{}", before.matches('\n').count() + 1),
        None => WHOLE_FILE.to_owned(),
    };
    Mistake { field, problem: with_nearest(&one_line(error.message())) }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// What the parser says of `[section]` where `[[section]]` is meant.
const ALONE: &str = "invalid type: map, expected a sequence";

/// The parser lists all words that it knows; the nearest one says more.
fn with_nearest(message: &str) -> String {
    if message.starts_with(ALONE) {
        return "there may be several of this section: its name has two pairs of brackets, like [[this]]".into();
    }
    let what = ["unknown field", "unknown variant"].into_iter().find(|w| message.starts_with(w));
    let mut quoted = message.split('`').skip(1).step_by(2);
    let meant = what.zip(quoted.next()).and_then(|(what, word)| {
        let meant = nearest(word, quoted)?;
        Some(format!("{what} `{word}`, is `{meant}` meant?"))
    });
    meant.unwrap_or_else(|| message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[test]
    fn a_type_without_a_schema_names_the_nearest_word_too() {
        #[derive(Debug, Deserialize)]
        #[serde(deny_unknown_fields)]
        #[allow(dead_code)]
        struct Small {
            seed: Option<u64>,
            rounds: Option<u32>,
        }
        let error = read::<Small>("rounds = 3\nsed = 4").unwrap_err().to_string();
        assert_eq!(error, "line 2: unknown field `sed`, is `seed` meant?");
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
    fn a_section_that_may_come_again_is_shown() {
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
