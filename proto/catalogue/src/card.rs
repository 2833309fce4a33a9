//! A dataset's card: read from a file that a person writes, published as canonical JSON.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_ledger::canonical_json;

use super::checks::{check_required_line, is_iso_date};
use super::codebook::{check_rows_per_person, collect_column_mistakes};
use super::{CardError, Codebook, ColumnCard, Terms};
use crate::extension_fields::extension_fields;
use tributary_job::extensions::{Extensions, plain_form};
use tributary_job::period::Period;
use tributary_job::source::card_digest;
use tributary_settings::SettingsError;
use tributary_settings::serde_defaults::is_default;
use tributary_settings::validation::{ErrorCollector, check_line, check_name};

/// Maximum size of a card's canonical JSON, in bytes.
pub const MAX_CARD_BYTES: usize = 128 * 1024;

/// Maximum characters in a title or contact name.
pub(crate) const MAX_TITLE_CHARS: usize = 120;

/// Maximum characters in a description or other free text.
pub(crate) const MAX_DESCRIPTION_CHARS: usize = 2000;

/// Maximum number of keywords, and maximum characters in each.
const MAX_KEYWORDS: (usize, usize) = (50, 64);

/// An agency's public description of one dataset. Every string value must be a single line of printable characters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DatasetCard {
    /// A short title of at most 120 characters.
    pub title: String,
    /// A description of the records, of at most 2000 characters.
    pub description: String,
    /// Up to 50 search keywords.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keywords: Vec<String>,
    /// The first and last date that the records cover, as in `["2013-01-01", "2013-12-31"]`. List only the first date
    /// if records are still being added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub period: Vec<String>,
    /// Where the records come from, and how they were collected.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub collected: String,
    /// Processing applied to the records since collection.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub changed: String,
    /// Known gaps in the records, and uses for which they are unsuitable.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub limits: String,
    /// The label that states the agency's handling restrictions for the dataset, such as `CUI//SP-PRVCY`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub marking: String,
    /// The contact for questions about the dataset.
    pub contact: Contact,
    /// The terms of use.
    pub terms: Terms,
    /// The column that identifies a person, if a person can have several rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// The most rows that one person has, from 1 to 256, by public knowledge. SQL queries then use all rows of each person
    /// without `--records-per-person`. Their noise is proportional to this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_records_per_person: Option<u32>,
    /// The column that identifies a record, if there is no `person`. The column is hidden. A published card has a key only
    /// if the agency has confirmed that its values never change, and that key may be the person column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// A random value that the node draws whenever the key is confirmed. Two confirmations may hold out different records,
    /// because the identifiers or the node's secret may have changed in between.
    #[serde(skip)]
    pub key_confirmation: String,
    /// The dataset's open periods, which the node takes from its budget ledger. Empty if the dataset is undivided.
    #[serde(skip)]
    pub periods: Vec<Period>,
    /// Column descriptions, keyed by the column names that jobs use. The dataset may have further columns that are not
    /// listed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, ColumnCard>,
    /// Registration details that the node fills in; not allowed in the card file.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(skip)]
    pub facts: RegistrationFacts,
    /// Further fields, which a reader preserves even if it does not know them.
    #[serde(default, skip_serializing_if = "Extensions::is_empty")]
    #[schemars(skip)]
    pub extensions: Extensions,
    /// The extensions that a reader must know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub critical: Vec<String>,
}

/// The contact for questions about a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Contact {
    /// A person or an office.
    pub name: String,
    /// A monitored email address, such as `data@nih.example`.
    pub email: String,
}

/// The details that a node adds to a card from the dataset's registration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistrationFacts {
    /// The agency.
    pub agency: String,
    /// The dataset's name.
    pub dataset: String,
    /// The declared, public number of records.
    pub records: u64,
    /// The privacy unit of the dataset's budget.
    pub unit: String,
    /// The revision number of this dataset's card, starting at 1.
    pub version: u32,
    /// Date of this version, `YYYY-MM-DD`.
    pub date: String,
}

extension_fields!(
    DatasetCard { "key" => key, "key_confirmation" => key_confirmation, "periods" => periods,
        "max_records_per_person" => max_records_per_person },
    "characters" => characters in columns,
    "codes" => codes in columns
);

impl DatasetCard {
    /// Parses and validates a card file, and adds the registration details.
    ///
    /// # Errors
    /// All mistakes in the file, with a suggestion for each unknown key.
    pub fn from_toml(text: &str, facts: RegistrationFacts) -> Result<Self, CardError> {
        let (mut card, mut collected_mistakes) =
            match tributary_settings::via_json::parse::<Self>(text) {
                Ok(card) => (Some(card), ErrorCollector::default()),
                Err(SettingsError { mistakes, repaired: mut table }) => {
                    fill_missing_fields(&mut table);
                    (
                        tributary_settings::via_json::from_table::<Self>(&table).ok(),
                        ErrorCollector::new(mistakes),
                    )
                }
            };
        if let Some(card) = &mut card {
            card.unfold_extensions().map_err(CardError::in_extensions("card"))?;
            card.collect_mistakes(&mut collected_mistakes);
            let problem = "is set automatically: remove it from the file";
            collected_mistakes.require(is_default(&card.facts), "facts", problem);
        }
        CardError::ensure_none("card", collected_mistakes)?;
        let card = card.ok_or_else(|| CardError::new("card", "the file", "cannot be read"))?;
        let card = Self { facts, columns: card.codebook().with_hidden_key()?.columns, ..card };
        card.facts.check()?;
        card.to_canonical()?;
        Ok(card)
    }

    /// Serialises the card as an editable file, without the registration details.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_toml(&self) -> Result<String, CardError> {
        let without_facts = Self { facts: RegistrationFacts::default(), ..self.clone() };
        toml::to_string(&without_facts)
            .map_err(|error| CardError::new("card", "the card", error.to_string()))
    }

    /// Returns the part of the card that describes the columns.
    #[must_use]
    pub fn codebook(&self) -> Codebook {
        Codebook {
            person: self.person.clone(),
            max_records_per_person: self.max_records_per_person,
            key: self.key.clone(),
            columns: self.columns.clone(),
            ..Codebook::default()
        }
    }

    /// Returns the canonical JSON, which is hashed, signed, stored and sent.
    ///
    /// # Errors
    /// If it exceeds [`MAX_CARD_BYTES`].
    pub fn to_canonical(&self) -> Result<String, CardError> {
        let mut published = self.clone();
        published.fold_extensions().map_err(CardError::in_extensions("card"))?;
        published.columns.values_mut().for_each(ColumnCard::fold_array);
        let text = canonical_json(&published);
        let text = text.map_err(|error| CardError::new("card", "the card", error.to_string()))?;
        if text.len() > MAX_CARD_BYTES {
            let problem =
                format!("has {} bytes, but at most {MAX_CARD_BYTES} can be published", text.len());
            return Err(CardError::new("card", "the card", problem));
        }
        Ok(text)
    }

    /// Parses and checks canonical bytes.
    ///
    /// # Errors
    /// If the card is invalid. The message may quote untrusted input.
    pub fn from_canonical(text: &str) -> Result<Self, CardError> {
        let card = serde_json::from_str::<Self>(text);
        let mut card =
            card.map_err(|error| CardError::new("card", "the card", error.to_string()))?;
        card.unfold_extensions().map_err(CardError::in_extensions("card"))?;
        card.columns.values_mut().for_each(ColumnCard::unfold_array);
        if card.to_canonical()? != text {
            return Err(CardError::new("card", "the card", "not in canonical form"));
        }
        let mut collected_mistakes = ErrorCollector::default();
        card.collect_mistakes(&mut collected_mistakes);
        CardError::ensure_none("card", collected_mistakes)?;
        card.facts.check()?;
        Ok(card)
    }

    /// Collects all mistakes in the user-written fields.
    fn collect_mistakes(&self, collected_mistakes: &mut ErrorCollector) {
        check_required_line(collected_mistakes, "title", &self.title, MAX_TITLE_CHARS);
        check_required_line(
            collected_mistakes,
            "description",
            &self.description,
            MAX_DESCRIPTION_CHARS,
        );
        for (field, text) in [
            ("collected", &self.collected),
            ("changed", &self.changed),
            ("limits", &self.limits),
            ("marking", &self.marking),
        ] {
            collected_mistakes.check(check_line(field, text, MAX_DESCRIPTION_CHARS));
        }
        let (limit, max_chars) = MAX_KEYWORDS;
        collected_mistakes.require(
            self.keywords.len() <= limit,
            "keywords",
            "at most 50 keywords are allowed",
        );
        for keyword in self.keywords.iter().take(limit) {
            check_required_line(collected_mistakes, "keywords", keyword, max_chars);
        }
        let has_valid_dates =
            self.period.len() <= 2 && self.period.iter().all(|day| is_iso_date(day));
        let in_order = self.period.is_sorted();
        let problem = "must give the first and the last date, in this order, as in [\"2013-01-01\", \"2013-12-31\"]; \
            omit the last date if records are still being added";
        collected_mistakes.require(has_valid_dates && in_order, "period", problem);
        check_required_line(
            collected_mistakes,
            "contact.name",
            &self.contact.name,
            MAX_TITLE_CHARS,
        );
        let problem = "must be an email address such as data@nih.example";
        collected_mistakes.require(is_email(&self.contact.email), "contact.email", problem);
        self.terms.collect_mistakes(collected_mistakes);
        check_rows_per_person(self.max_records_per_person, collected_mistakes);
        collect_column_mistakes(
            self.person.as_deref(),
            self.key.as_deref(),
            &self.columns,
            collected_mistakes,
        );
    }
}

impl RegistrationFacts {
    fn check(&self) -> Result<(), CardError> {
        let mut collected_mistakes = ErrorCollector::default();
        collected_mistakes.check(check_name("facts.agency", &self.agency));
        collected_mistakes.check(check_name("facts.dataset", &self.dataset));
        collected_mistakes.check(check_name("facts.unit", &self.unit));
        collected_mistakes.require(self.records > 0, "facts.records", "must be at least 1");
        collected_mistakes.require(self.version > 0, "facts.version", "must be at least 1");
        collected_mistakes.require(
            is_iso_date(&self.date),
            "facts.date",
            "must be a date, YYYY-MM-DD",
        );
        CardError::ensure_none("card", collected_mistakes)
    }
}

/// Returns a card's canonical JSON or its plain form, whichever has this hexadecimal hash.
#[must_use]
pub fn find_card_form(canonical: &str, hash: &str) -> Option<String> {
    let forms = [canonical.into(), plain_form(canonical)];
    forms.into_iter().find(|form| card_digest(form.as_bytes()).to_string() == hash).map(Into::into)
}

/// Inserts placeholders for missing required fields, so that the other mistakes are still reported.
fn fill_missing_fields(table: &mut toml::Table) {
    for (name, text) in [("title", "-"), ("description", "-")] {
        table.entry(name).or_insert_with(|| text.into());
    }
    for (section, name, text) in
        [("contact", "name", "-"), ("contact", "email", "a@b.c"), ("terms", "permission", "GRU")]
    {
        let section =
            table.entry(section).or_insert_with(|| toml::Value::Table(toml::Table::new()));
        if let Some(section) = section.as_table_mut() {
            section.entry(name).or_insert_with(|| text.into());
        }
    }
}

/// Whether a text is an email address that the catalogue metadata standard DCAT-US accepts.
fn is_email(text: &str) -> bool {
    let is_local_part_char = |c: char| c.is_ascii_alphanumeric() || "_~!$&'()*+,;=:.-".contains(c);
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let Some((name, host)) = text.split_once('@') else { return false };
    let mut labels = host.split('.');
    text.len() <= 254
        && !name.is_empty()
        && name.chars().all(is_local_part_char)
        && host.contains('.')
        && labels.all(|label| !label.is_empty() && label.chars().all(is_host_char))
}
