//! Extensions: how dataset cards, shared codebooks, studies and source statements get new fields.
//!
//! As in X.509 (RFC 5280, section 4.2), a reader preserves an extension that it does not know, unless the document lists
//! it as `critical`, in which case the reader refuses the document. Manifests have no extensions. This module does not
//! depend on any of the documents.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_ledger::canonical_json;
use tributary_value::terminal::is_printable;

/// A document's extensions, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Extensions(BTreeMap<String, Value>);

/// Why a document's extensions cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExtensionError {
    /// An extension is critical and unknown.
    #[error("this software does not know the critical extension {0:?}: upgrade it")]
    UnknownCritical(String),
    /// An extension has the wrong type, or characters that cannot be shown.
    #[error("the extension {0:?} is malformed: correct or remove it")]
    Malformed(String),
}

impl Extensions {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets an extension, unless the value is its type's default.
    ///
    /// # Errors
    /// If the value cannot be written as JSON.
    pub fn put<T: Serialize + Default + PartialEq>(
        &mut self,
        name: &str,
        value: T,
    ) -> Result<(), ExtensionError> {
        if value != T::default() {
            let value = serde_json::to_value(value).map_err(|_| malformed(name))?;
            self.0.insert(name.to_owned(), value);
        }
        Ok(())
    }

    /// Removes an extension and returns its value.
    ///
    /// # Errors
    /// If the value has another type.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, ExtensionError> {
        self.0.remove(name).map(serde_json::from_value).transpose().map_err(|_| malformed(name))
    }

    /// Moves a field of all columns into one extension.
    pub fn put_by_column<C, T: Serialize + PartialEq>(
        &mut self,
        name: &str,
        columns: &mut BTreeMap<String, C>,
        field: fn(&mut C) -> &mut Option<T>,
    ) -> Result<(), ExtensionError> {
        let values =
            columns.iter_mut().filter_map(|(key, column)| Some((key, field(column).take()?)));
        self.put(name, values.collect::<BTreeMap<_, _>>())
    }

    /// Inverts [`Self::put_by_column`].
    pub fn take_by_column<C, T: DeserializeOwned>(
        &mut self,
        name: &str,
        columns: &mut BTreeMap<String, C>,
        field: fn(&mut C) -> &mut Option<T>,
    ) -> Result<(), ExtensionError> {
        for (key, value) in self.take::<BTreeMap<String, T>>(name)?.unwrap_or_default() {
            let column = columns.get_mut(&key).ok_or_else(|| malformed(name))?;
            field(column).get_or_insert(value);
        }
        Ok(())
    }

    /// Checks that a reader who knows the extensions `known` may use the document.
    pub fn check(&self, critical: &[String], known: &[&str]) -> Result<(), ExtensionError> {
        if let Some(name) = critical.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(ExtensionError::UnknownCritical(name.clone()));
        }
        let unprintable = self.0.iter().find(|entry| !is_printable_entry(*entry));
        unprintable.map_or(Ok(()), |(name, _)| Err(malformed(name)))
    }
}

/// Returns a document's canonical JSON without its extensions, by which stored source statements name a card
/// before manifest version 16. A document with a critical extension is returned unchanged.
#[must_use]
pub fn plain_form(canonical: &str) -> Cow<'_, str> {
    let strip = || {
        let mut fields: serde_json::Map<String, Value> = serde_json::from_str(canonical).ok()?;
        fields.remove("extensions").filter(|_| !fields.contains_key("critical"))?;
        canonical_json(&fields).ok()
    };
    let stripped = canonical.contains("\"extensions\":").then(strip).flatten();
    stripped.map_or(Cow::Borrowed(canonical), Cow::Owned)
}

fn malformed(name: &str) -> ExtensionError {
    ExtensionError::Malformed(name.to_owned())
}

fn is_printable_entry((name, value): (&String, &Value)) -> bool {
    name.chars().all(is_printable) && has_printable_texts(value)
}

/// The parsers limit the depth of a value.
fn has_printable_texts(value: &Value) -> bool {
    match value {
        Value::String(text) => text.chars().all(is_printable),
        Value::Array(items) => items.iter().all(has_printable_texts),
        Value::Object(entries) => entries.iter().all(is_printable_entry),
        _ => true,
    }
}
