//! The codebook that a federation's central team publishes for a dataset, from which every agency makes its card.
//!
//! A node treats it as untrusted input. It can describe columns and suggest a title and a description, but it cannot
//! set an agency's contact or terms of use. This module does no IO.

use std::path::Path;

use tributary_value::terminal::printable;

use super::card::{MAX_DESCRIPTION_CHARS, MAX_TITLE_CHARS};
use super::{CARD_FILE_SUFFIX, CardError, Codebook, FROM_RECORDS_KEY, MAX_CARD_BYTES};
use crate::extension_fields::extension_fields;
use tributary_job::extensions::Extensions;
use tributary_settings::validation::{ErrorCollector, check_line};

/// Makes a comment of a published codebook's first line, which has its extensions. The writer of an invitation cannot ask
/// for its reader's capabilities, and releases up to 0.6.0 refuse unknown keys.
const EXTENSIONS_MARK: &str = "#tributary ";

/// A published codebook. All of its texts are printable lines.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SharedCodebook {
    /// The default title of the agencies' cards; may be empty.
    pub title: String,
    /// The default description of the agencies' cards; may be empty.
    pub description: String,
    /// The descriptions of the columns.
    pub codebook: Codebook,
    /// Further fields, which a reader preserves even if it does not know them.
    pub extensions: Extensions,
    /// The extensions that a reader must know.
    pub critical: Vec<String>,
}

extension_fields!(
    SharedCodebook { "key" => codebook.key, "first_entry" => codebook.first_entry, "calendar" => codebook.calendar,
        "max_records_per_person" => codebook.max_records_per_person },
    "characters" => characters in codebook.columns,
    "codes" => codes in codebook.columns
);

impl Codebook {
    /// Parses and validates a codebook, or the column descriptions of a whole dataset card.
    ///
    /// # Errors
    /// All mistakes in the file, with a suggestion for each unknown key.
    pub fn from_toml(text: &str) -> Result<Self, CardError> {
        Ok(SharedCodebook::parse_columns(text)?.codebook)
    }
}

impl SharedCodebook {
    /// Parses and validates a codebook. Of a whole dataset card, it takes the title, the description and the columns.
    ///
    /// # Errors
    /// If the text is too long or has mistakes. The messages contain no control characters.
    pub fn from_toml(text: &str) -> Result<Self, CardError> {
        Self::parse(text).map_err(|mut error| {
            error.what = "codebook";
            for mistake in &mut error.mistakes {
                mistake.field = printable(&mistake.field);
                mistake.problem = printable(&mistake.problem);
            }
            error
        })
    }

    /// Serialises the codebook as an editable file.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_toml(&self) -> Result<String, CardError> {
        let texts = [("title", &self.title), ("description", &self.description)];
        let lines = texts
            .into_iter()
            .filter(|(_, text)| !text.is_empty())
            .map(|(key, text)| format!("{key} = {}\n", toml::Value::from(text.as_str())));
        let mut text = String::new();
        if !self.extensions.is_empty() {
            let value = toml::Value::try_from(&self.extensions)
                .map_err(|error| CardError::new("codebook", "extensions", error.to_string()))?;
            text += &format!("extensions = {value}\n");
        }
        if !self.critical.is_empty() {
            text += &format!("critical = {}\n", toml::Value::from(self.critical.clone()));
        }
        text.extend(lines);
        Ok(text + &self.codebook.to_toml()?)
    }

    /// Serialises the codebook for an invitation. Older software reads it too, unless an extension is critical.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML, or a node could not read the result.
    pub fn to_published(&self) -> Result<String, CardError> {
        let mut published = self.clone();
        published.fold_extensions().map_err(CardError::in_extensions("codebook"))?;
        let mark = if published.extensions.is_empty() { "" } else { EXTENSIONS_MARK };
        let text = format!("{mark}{}", published.to_toml()?);
        // Nodes limit the size of this text, which may be longer than the file.
        Self::from_toml(&text)?;
        Ok(text)
    }

    /// Returns the dataset that a codebook's file name states, such as `visits` for `visits.card.toml`.
    #[must_use]
    pub fn dataset_of_file(path: &Path) -> Option<&str> {
        path.file_name()?.to_str()?.strip_suffix(CARD_FILE_SUFFIX)
    }

    /// Reads everything but the title and the description.
    fn parse_columns(text: &str) -> Result<Self, CardError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let unmarked =
            text.strip_prefix(EXTENSIONS_MARK).filter(|rest| rest.starts_with("extensions = "));
        let in_field = |field: &'static str| {
            move |error: toml::de::Error| CardError::new("card", field, error.to_string())
        };
        let mut table: toml::Table =
            unmarked.unwrap_or(text).parse().map_err(in_field("the file"))?;
        let mut shared = Self::default();
        if let Some(value) = table.remove("extensions") {
            shared.extensions = value.try_into().map_err(in_field("extensions"))?;
        }
        if let Some(value) = table.remove("critical") {
            shared.critical = value.try_into().map_err(in_field("critical"))?;
        }
        shared.codebook = Codebook::from_table(table)?;
        shared.unfold_extensions().map_err(CardError::in_extensions("card"))?;
        shared.codebook = shared.codebook.with_hidden_key()?;
        Ok(shared)
    }

    fn parse(text: &str) -> Result<Self, CardError> {
        if text.len() > MAX_CARD_BYTES {
            let problem =
                format!("has {} bytes, but at most {MAX_CARD_BYTES} are allowed", text.len());
            return Err(CardError::new("codebook", "the file", problem));
        }
        let shared = Self::parse_columns(text)?;
        let table: toml::Table = text.trim_start_matches('\u{feff}').parse().unwrap_or_default();
        let mut mistakes = ErrorCollector::default();
        mistakes.require(
            table.get(FROM_RECORDS_KEY).is_none_or(|value| value.as_bool() == Some(false)),
            FROM_RECORDS_KEY,
            "the bounds and values were read from records, and a codebook is public: replace them by public knowledge, \
             and then delete this line",
        );
        let mut read_line = |key: &str, max_chars: usize| {
            let text = table.get(key).map_or(Some(""), toml::Value::as_str);
            mistakes.require(text.is_some(), key, "must be a string");
            mistakes.check(check_line(key, text.unwrap_or_default(), max_chars));
            text.unwrap_or_default().trim().to_owned()
        };
        let title = read_line("title", MAX_TITLE_CHARS);
        let description = read_line("description", MAX_DESCRIPTION_CHARS);
        mistakes.require(!shared.codebook.columns.is_empty(), "columns", "must describe a column");
        CardError::ensure_none("codebook", mistakes)?;
        Ok(Self { title, description, ..shared })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &str = "[columns.sex]\ncategory = { values = ['female', 'male'] }\n";

    #[test]
    fn a_whole_card_passes_on_its_title_but_not_its_terms() {
        let text = format!("title = 'A \"stay\"'\nterms = {{ permission = 'NRES' }}\n{COLUMNS}");
        let shared = SharedCodebook::from_toml(&text).unwrap();
        let written = shared.to_toml().unwrap();
        assert!(shared.title == "A \"stay\"" && !written.contains("NRES"), "{written}");
        assert_eq!(SharedCodebook::from_toml(&written).unwrap(), shared);
    }

    #[test]
    fn bad_codebooks_are_refused_without_printing_control_characters() {
        for (text, expected) in [
            (format!("title = \"\\u001b[2J\"\n{COLUMNS}"), "title"),
            (format!("title = 3\n{COLUMNS}"), "must be a string"),
            ("[columns.\"\\u001b[2J\"]\nnumber = { min = 1, max = 0 }".to_owned(), "min must"),
            ("\u{1b}[2J".to_owned(), "the file"),
            (format!("from_records = true\n{COLUMNS}"), "read from records"),
            ("title = 't'".to_owned(), "must describe a column"),
            (format!("{COLUMNS}{}", "#".repeat(MAX_CARD_BYTES)), "bytes"),
        ] {
            let error = SharedCodebook::from_toml(&text).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains('\u{1b}'), "{error:?}");
        }
    }
}
