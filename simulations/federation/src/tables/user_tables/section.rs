//! Reads and writes the `[tables]` section of a scenario, which results and models store as JSON.
//!
//! The section is a node's mapping with two further keys, `card` and `first_entry`. The keys of the mapping's `[file]` may also
//! stand directly in the section, and are written there, except for `columns`, which has another meaning at that level.

use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;
use toml::{Table, Value};
use tributary_catalogue::Codebook;
use tributary_data::mapping::{FileSettings, FormatOptions, Mapping, MissingOption};
use tributary_data::periods::DateSource;
use tributary_settings::{keys_of, via_json};

use super::TableFormat;

/// The keys of a mapping that concern registration, databases and published cards, which a simulation does not have.
const NODE_KEYS: [&str; 3] = ["found", "database", "accepted_misfits"];

/// The keys that a simulation reads itself, besides passing them to the mapping.
#[derive(Deserialize)]
struct Section {
    #[serde(default)]
    missing: Vec<MissingOption>,
    rows: Option<String>,
    #[serde(default)]
    columns: Table,
    #[serde(default)]
    file: Table,
    card: Option<Codebook>,
    first_entry: Option<DateSource>,
}

impl TableFormat {
    /// Returns the settings as a scenario's `[tables]` section, or `None` if all are defaults.
    pub fn section(&self) -> Option<String> {
        let mut section = Table::try_from(self).unwrap_or_default();
        let is_empty = |value: &Value| match value {
            Value::Array(values) => values.is_empty(),
            Value::Table(values) => values.is_empty(),
            _ => false,
        };
        section.retain(|_, value| !is_empty(value));
        // Nest the settings under `tables`, so that each column's rule is serialised with a `[tables.columns.NAME]`
        // header.
        let nested = |section| Table::from_iter([("tables".to_owned(), Value::Table(section))]);
        (!section.is_empty()).then(|| toml::to_string(&nested(section)).unwrap_or_default())
    }

    fn from_keys(mut keys: Table) -> Result<Self, String> {
        let own = keys_of::<Section>();
        let of_file = keys_of::<FileSettings>();
        let of_mapping = Mapping::keys().iter().filter(|key| !NODE_KEYS.contains(key));
        let known: Vec<&str> = of_file.iter().chain(own).chain(of_mapping).copied().collect();
        if let Some(key) = keys.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(format!("unknown field `{key}`, expected one of `{}`", known.join("`, `")));
        }
        let Section { missing, rows, columns, mut file, card, first_entry } =
            via_json::from_table(&keys).map_err(|error| format!("tables.{error}"))?;
        keys.retain(|key, _| !own.contains(&key));
        for key in of_file {
            if let Some(value) = keys.remove(*key)
                && file.insert((*key).to_owned(), value).is_some()
            {
                return Err(format!(
                    "tables.{key} is also stated under [tables.file]: remove one of the two"
                ));
            }
        }
        let file = via_json::from_table(&file).map_err(|error| format!("tables.{error}"))?;
        let options = FormatOptions { file, missing };
        Ok(Self { options, rows, columns, other_rules: keys, card, first_entry, ..Self::default() })
    }

    fn to_keys(&self) -> Result<Table, toml::ser::Error> {
        let mut keys = self.options.file.to_table();
        if let Some(folder_columns) = keys.remove_entry("columns") {
            keys.insert("file".to_owned(), Table::from_iter([folder_columns]).into());
        }
        keys.extend(self.other_rules.clone());
        // A prediction is made for every row, so results and models do not store what repeated keys are.
        keys.remove("key");
        keys.insert("missing".to_owned(), MissingOption::entries(&self.options.missing).into());
        keys.insert("columns".to_owned(), self.columns.clone().into());
        if let Some(rows) = &self.rows {
            keys.insert("rows".to_owned(), rows.as_str().into());
        }
        if let Some(card) = &self.card {
            keys.insert("card".to_owned(), Value::try_from(card)?);
        }
        if let Some(date) = &self.first_entry {
            keys.insert("first_entry".to_owned(), Value::try_from(date)?);
        }
        Ok(keys)
    }
}

impl Serialize for TableFormat {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_keys().map_err(S::Error::custom)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TableFormat {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut section = Json::deserialize(deserializer)?;
        remove_nulls(&mut section);
        Self::from_keys(Table::deserialize(section).map_err(D::Error::custom)?)
            .map_err(D::Error::custom)
    }
}

/// Stored JSON may have `null` for a setting that is not stated, which TOML cannot hold.
fn remove_nulls(value: &mut Json) {
    match value {
        Json::Object(keys) => {
            keys.retain(|_, value| !value.is_null());
            keys.values_mut().for_each(remove_nulls);
        }
        Json::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
