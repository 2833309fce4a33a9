//! A codebook: the part of a dataset card that describes the columns.
//!
//! A federation shares one codebook for each dataset, and local commands read one from the card beside a table. This
//! module does no IO.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_value::matching::fold;

use super::checks::MAX_NAME_CHARS;
use super::checks::check_required_line;
use super::{Calendar, CardError, ColumnCard, MAX_COLUMNS};
use tributary_job::period::DateSource;
use tributary_job::spec::MAX_RECORDS_PER_PERSON;
use tributary_settings::validation::ErrorCollector;

/// The end of the name of a card file that lies beside its table, as in `visits.card.toml`.
pub const CARD_FILE_SUFFIX: &str = ".card.toml";

/// The key by which a card beside a table states that it was read from the records. A dataset card does not have it, so
/// such a file cannot be published by accident.
pub const FROM_RECORDS_KEY: &str = "from_records";

/// The keys of a card file that do not describe columns.
const OTHER_CARD_KEYS: [&str; 11] = [
    FROM_RECORDS_KEY,
    "title",
    "description",
    "keywords",
    "period",
    "collected",
    "changed",
    "limits",
    "marking",
    "contact",
    "terms",
];

/// The meaning of a table's columns.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Codebook {
    /// The column that identifies a person, if a person can have several rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// The most rows that one person has, from 1 to 256, by public knowledge. SQL queries then use all rows of each person
    /// without `--records-per-person`. Their noise is proportional to this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_records_per_person: Option<u32>,
    /// The column that identifies a record, if there is no `person`. Its values must never change. The column is hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The column, or the level of the folder, that has each row's date of first entry. An agency's card does not publish it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_entry: Option<DateSource>,
    /// The periods into which the agencies divide the dataset by that date. An agency's card lists only its open ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Calendar>,
    /// Column descriptions, keyed by the column names that jobs use.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, ColumnCard>,
}

impl Codebook {
    /// Reads a card file's column descriptions without validating them.
    pub(crate) fn from_table(mut table: toml::Table) -> Result<Self, CardError> {
        table.retain(|key, _| !OTHER_CARD_KEYS.contains(&key));
        tributary_settings::via_json::parse::<Self>(&table.to_string())
            .map_err(|error| CardError::from_card_mistakes(error.mistakes))
    }

    /// Returns the column that gives a record its identity: the person if there is one, and otherwise the key.
    #[must_use]
    pub fn identifier(&self) -> Option<&str> {
        self.person.as_deref().or(self.key.as_deref())
    }

    /// Lists the key as a hidden column, so that mappings carry it and no query or drafted job reads its values.
    ///
    /// # Errors
    /// If the codebook describes the key's values, or has another mistake.
    pub fn with_hidden_key(mut self) -> Result<Self, CardError> {
        if let Some(key) = self.key.as_deref().filter(|_| self.key != self.person) {
            let name = self.column(key).map_or(key, |(listed, _)| listed).to_owned();
            let column = self.columns.entry(name).or_default();
            if column.has_type() && !column.hidden {
                let problem = format!(
                    "{key:?} identifies records, so its values cannot be described: give that column only `hidden = true`"
                );
                return Err(CardError::new("card", "key", problem));
            }
            column.hidden = true;
        }
        self.check()?;
        Ok(self)
    }

    /// Serialises the codebook as an editable file.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_toml(&self) -> Result<String, CardError> {
        toml::to_string(self).map_err(|error| CardError::new("card", "the card", error.to_string()))
    }

    /// Validates the descriptions.
    ///
    /// # Errors
    /// All mistakes.
    pub fn check(&self) -> Result<(), CardError> {
        let mut mistakes = ErrorCollector::default();
        collect_column_mistakes(
            self.person.as_deref(),
            self.key.as_deref(),
            &self.columns,
            &mut mistakes,
        );
        check_rows_per_person(self.max_records_per_person, &mut mistakes);
        if let Some(DateSource::Column(name)) = &self.first_entry {
            check_required_line(&mut mistakes, "first_entry", name, MAX_NAME_CHARS);
        }
        if let Some(calendar) = self.calendar {
            let problem = "needs `first_entry`, the column with each row's date of first entry";
            mistakes.require(self.first_entry.is_some(), "calendar", problem);
            calendar.collect_mistakes(&mut mistakes);
        }
        CardError::ensure_none("card", mistakes)
    }

    /// Returns a column's name as the codebook spells it, and its description. Names match as in a table's header,
    /// where an exact match takes precedence over one that ignores case.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<(&str, &ColumnCard)> {
        let found = self.columns.get_key_value(name).or_else(|| {
            let key = fold(name);
            self.columns.iter().find(|(listed, _)| fold(listed) == key)
        });
        found.map(|(listed, column)| (listed.as_str(), column))
    }
}

/// Returns the path of the card of the table `table_name` in `folder`.
#[must_use]
pub fn card_path(folder: &Path, table_name: &str) -> PathBuf {
    folder.join(format!("{table_name}{CARD_FILE_SUFFIX}"))
}

/// Checks the key `max_records_per_person` of a card or a codebook.
pub(crate) fn check_rows_per_person(limit: Option<u32>, mistakes: &mut ErrorCollector) {
    let is_valid = limit.is_none_or(|limit| (1..=MAX_RECORDS_PER_PERSON).contains(&limit));
    mistakes.require(is_valid, "max_records_per_person", "must be from 1 to 256");
}

/// Collects the mistakes in the descriptions that a card and a codebook share.
pub(crate) fn collect_column_mistakes(
    person: Option<&str>,
    key: Option<&str>,
    columns: &BTreeMap<String, ColumnCard>,
    mistakes: &mut ErrorCollector,
) {
    if let Some(person) = person {
        check_required_line(mistakes, "person", person, MAX_NAME_CHARS);
    }
    if let Some(key) = key {
        check_required_line(mistakes, "key", key, MAX_NAME_CHARS);
    }
    mistakes.require(columns.len() <= MAX_COLUMNS, "columns", "at most 500 columns are allowed");
    for (name, column) in columns.iter().take(MAX_COLUMNS) {
        column.collect_mistakes(name, mistakes);
    }
}
