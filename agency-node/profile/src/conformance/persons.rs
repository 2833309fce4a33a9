//! Counts the rows of each person identifier, and finds the spellings about which the table's rule may be wrong.
//!
//! The rule may merge two persons, or miss that two spellings name one. Only hashes are kept.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use tributary_data::DataError;
use tributary_data::identifier::IdentifierRule;
use tributary_data::mapping::MappedTable;
use tributary_data::records::Records;
use tributary_data::source::{Row, Table};
use tributary_job::account::rows_of_placeholders;
use tributary_value::matching::{canonical_key, exact_number, fold};

/// Counts of a person column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PersonCounts {
    /// Number of identifiers as they are written.
    pub identifiers: u64,
    /// Number of these that jobs take for a further spelling of another one.
    pub variants: u64,
    /// Number of these that jobs tell apart from another one, although they may be a further spelling of it.
    pub lookalikes: u64,
    /// Number of rows whose identifier is so frequent that it may be a placeholder.
    pub placeholder_rows: u64,
    /// Number of readable rows without a usable identifier.
    pub missing_rows: u64,
    /// Number of rows whose identifier an earlier row has, in any spelling.
    pub repeated_rows: u64,
    /// The most rows that one person has.
    pub most_rows: u32,
}

impl PersonCounts {
    /// Reads the column `person` of a table.
    ///
    /// # Errors
    /// If the table cannot be read or lacks the column.
    pub fn read(table: &mut dyn Table, person: &str) -> Result<Self, DataError> {
        table.select(&[person.to_owned()])?;
        let (mut counter, mut row) = (PersonCounter::new(table.identifier_rule()), Row::default());
        while table.next(&mut row)? {
            counter.observe(&row, 0);
        }
        Ok(counter.finish())
    }
}

/// Reads only the person column of a table, as jobs read it.
///
/// # Errors
/// If the table cannot be read or lacks the column.
pub fn count_persons(records: &Records, person: &str) -> Result<PersonCounts, DataError> {
    let mut table =
        MappedTable::new(records.open()?, records.mapping()).with_person_column(Some(person));
    PersonCounts::read(&mut table, person)
}

#[derive(Default)]
pub(super) struct PersonCounter {
    rule: IdentifierRule,
    hasher: RandomState,
    /// The number of rows, by the hash of an identifier.
    rows: HashMap<u64, u32>,
    /// The hashes of the identifiers as they are written.
    spellings: HashSet<u64>,
    /// The hash of each identifier's [`spelling_key`].
    keys: Vec<u64>,
    missing_rows: u64,
    scratch: Vec<u8>,
}

impl PersonCounter {
    pub(super) fn new(rule: IdentifierRule) -> Self {
        Self { rule, ..Self::default() }
    }

    /// Counts the identifier in cell `at` of a row.
    pub(super) fn observe(&mut self, row: &Row, at: usize) {
        if row.defect().is_some() || !row.is_valid_identifier(at) {
            self.missing_rows += u64::from(row.defect().is_none());
            return;
        }
        let text = row.cell(at).text(&mut self.scratch);
        self.spellings.insert(self.hasher.hash_one(text));
        let identifier = self.rule.identify(text);
        let hash = self.hasher.hash_one(&identifier);
        let rows = self.rows.entry(hash).or_default();
        if *rows == 0 {
            let text = std::str::from_utf8(&identifier).ok();
            let key = text.filter(|_| self.rule != IdentifierRule::Exact).map(spelling_key);
            self.keys.push(key.map_or(hash, |key| self.hasher.hash_one(key)));
        }
        *rows = rows.saturating_add(1);
    }

    pub(super) fn finish(mut self) -> PersonCounts {
        let (identifiers, persons) = (self.spellings.len() as u64, self.rows.len() as u64);
        self.keys.sort_unstable();
        self.keys.dedup();
        PersonCounts {
            identifiers,
            variants: identifiers.saturating_sub(persons),
            lookalikes: persons - self.keys.len() as u64,
            missing_rows: self.missing_rows,
            repeated_rows: self.rows.values().copied().map(u64::from).sum::<u64>()
                - self.keys.len() as u64,
            most_rows: self.rows.values().copied().max().unwrap_or(0),
            placeholder_rows: rows_of_placeholders(self.rows.into_values().collect()),
        }
    }
}

/// Returns the key by which categories are matched, with two exceptions. Digits may be too many for a number, and
/// `7.1` and `7.10` may be two members of a household.
fn spelling_key(text: &str) -> String {
    let key = if exact_number(text).is_some_and(|number| number.fract() != 0.0) {
        fold(text)
    } else {
        canonical_key(text)
    };
    if key.bytes().all(|byte| byte.is_ascii_digit()) {
        return key.trim_start_matches('0').to_owned();
    }
    key
}
