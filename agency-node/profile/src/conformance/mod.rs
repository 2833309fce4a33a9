//! Compares a table with the descriptions of its columns, as jobs would read it, and proposes a mapping for names and
//! values that the table spells differently.
//!
//! The results are exact facts about the records. They are for the table's owner only, and must never decide whether a
//! node answers a job. This module prints nothing and changes no mapping.

mod code_lists;
mod code_targets;
mod counter;
mod findings;
mod lengths;
mod persons;
mod renames;
mod spelling;
#[cfg(test)]
mod tests;

use tributary_catalogue::{Codebook, ColumnCard, PICTURE, pixel_index};
use tributary_data::DataError;
use tributary_data::mapping::MappedTable;
use tributary_data::records::Records;
use tributary_data::source::{
    FILE_NAME, Inventory, Names, Notes, Row, Shape, SkippedRows, Table as _,
};

pub use self::code_lists::{match_code, propose_codes};
pub use self::code_targets::{compare_code_targets, list_code_targets};
pub use self::counter::{ColumnCounter, ColumnCounts};
pub use self::findings::{Finding, FindingKind, format_share};
use self::persons::PersonCounter;
pub use self::persons::{PersonCounts, count_persons};
pub use self::renames::{Renames, propose_renames};
pub(crate) use self::spelling::find_variants;
pub use self::spelling::{match_spelling, propose_values};

/// How well a table fits a codebook.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Conformance {
    /// Number of readable rows that pass the mapping's filter.
    pub rows: u64,
    /// Number of malformed rows, which jobs skip.
    pub unreadable_rows: u64,
    /// What becomes of a folder's entries. Its unusable texts and pictures are in no other count.
    pub files: Inventory,
    /// The rows that jobs skip because they are not records.
    pub non_records: Option<SkippedRows>,
    /// The warning about listed values whose rows are skipped.
    pub excluded_values: Option<String>,
    /// The counts of the person identifiers.
    pub persons: PersonCounts,
    /// The counts of the person column and of each column that has bounds, values, codes, a length or long texts, sorted by name.
    pub columns: Vec<ColumnCounts>,
    /// The columns that the codebook names and the table lacks.
    pub absent: Vec<String>,
    /// Those of the absent columns that one more record could supply, because the table has no header.
    pub unseen: Vec<String>,
    /// The warning about pictures that use too few of their 16 bits.
    pub picture_depth: Option<String>,
}

impl Conformance {
    /// Returns the described columns in which no row has a value.
    #[must_use]
    pub fn empty_columns(&self) -> Vec<String> {
        let empty =
            self.columns.iter().filter(|counts| self.rows > 0 && counts.missing == self.rows);
        empty.map(|counts| counts.name.clone()).chain(self.unseen.iter().cloned()).collect()
    }

    /// Removes a column that is no longer described.
    pub fn forget(&mut self, column: &str) {
        self.columns.retain(|counts| counts.name != column);
        self.absent.retain(|name| name != column);
        self.unseen.retain(|name| name != column);
    }
}

/// Reads the last versions of all records, with its mapping and the codebook's rules, and counts the cells that do not fit.
///
/// # Errors
/// If the table cannot be read.
pub fn compare(records: &Records, codebook: &Codebook) -> Result<Conformance, DataError> {
    let files = records.inventory()?;
    let records =
        records.clone().with_codebook(codebook).without_unusable(&files).last_versions()?;
    let source = records.open()?;
    let with_file_name = |mut names: Vec<String>| {
        names.extend(
            records
                .has_file_per_record()
                .then(|| FILE_NAME.to_owned())
                .filter(|name| !names.contains(name)),
        );
        names
    };
    let header = source.names().map(with_file_name);
    let person = codebook.person.as_deref();
    let person = person.map(|name| codebook.column(name).map_or(name, |(listed, _)| listed));
    let mut table = MappedTable::new(source, records.mapping())
        .with_person_column(person)
        .recording_unlisted_codes();
    let mut described = codebook.columns.clone();
    if let Some(person) = person {
        described.entry(person.to_owned()).or_default();
    }
    let assumed = lengths::assume_missing(&records, codebook, &mut described);
    let is_counted = |name: &str, card: &ColumnCard| {
        card.number.is_some()
            // Pictures fit their own description, and the inventory has already decoded them.
            || (card.array.is_some() && card.array != records.describe_pictures(name))
            || card.date.is_some()
            || card.category.is_some()
            || card.codes.is_some()
            || (card.characters.is_some() && !card.hidden)
            || person == Some(name)
    };
    let mapped = table.names().map(with_file_name);
    let pixels = records.picture_shape().map_or(0, Shape::value_count);
    let has = |names: Option<&[String]>, name: &str| {
        let is_pixel = pixel_index(name).is_some_and(|index| index < pixels);
        has_name(names, name) || (is_pixel && has_name(names, PICTURE))
    };
    let has_column = |name: &str| {
        has(mapped.as_deref(), name)
            && records.source_columns(name).iter().all(|input| has(header.as_deref(), input))
    };
    let mut conformance = Conformance {
        files,
        picture_depth: records.picture_depth_warning(),
        ..Conformance::default()
    };
    let (present, absent): (Vec<_>, Vec<_>) =
        described.iter().partition(|(name, _)| has_column(name));
    conformance.absent = absent.into_iter().map(|(name, _)| name.clone()).collect();
    // Without a header, only its cells show that a column exists.
    let read =
        present.into_iter().filter(|(name, card)| header.is_none() || is_counted(name, card));
    let (names, mut counters): (Vec<String>, Vec<ColumnCounter>) =
        read.map(|(name, card)| (name.clone(), ColumnCounter::new(name, card))).unzip();
    let with_file = |error: DataError| error.with_file(records.path());
    table.select(&names).map_err(with_file)?;
    let (zone, mut row) = (table.zone(), Row::default());
    let person_at = names.iter().position(|name| Some(name.as_str()) == person);
    let mut persons = PersonCounter::new(table.identifier_rule());
    while table.next(&mut row).map_err(with_file)? {
        if row.defect().is_some() {
            conformance.unreadable_rows += 1;
            continue;
        }
        conformance.rows += 1;
        for (at, counter) in counters.iter_mut().enumerate() {
            counter.observe(&row, at, &zone);
        }
        if let Some(at) = person_at {
            persons.observe(&row, at);
        }
    }
    conformance.persons = persons.finish();
    let Notes { unmapped, non_records, .. } = table.notes();
    conformance.non_records = non_records;
    conformance.excluded_values =
        non_records.and(records.mapping().excluded_values_warning(records.mapping().part()));
    for mut counts in counters.into_iter().map(ColumnCounter::finish) {
        let rule = records.mapping().mapped_name(&counts.name);
        let codes = unmapped.iter().find(|codes| Some(codes.column.as_str()) == rule);
        if let Some(codes) = codes.filter(|_| records.mapping().drops_unlisted_codes(&counts.name))
        {
            counts.count_as_unlisted(codes);
        }
        if header.is_none() && conformance.rows > 0 && counts.missing == conformance.rows {
            conformance.unseen.push(counts.name.clone());
            conformance.absent.push(counts.name);
        } else if described.get(&counts.name).is_some_and(|card| is_counted(&counts.name, card)) {
            conformance.columns.push(counts);
        }
    }
    conformance
        .columns
        .retain(|counts| !assumed.contains(&counts.name) || counts.has_many_long_texts());
    Ok(conformance)
}

/// Whether a header has a column, by the rules of the readers. A table without a header may have any column.
fn has_name(header: Option<&[String]>, name: &str) -> bool {
    header.is_none_or(|header| {
        let found = Names::new(header.iter().map(String::as_bytes)).find(name);
        !matches!(found, Err(DataError::MissingColumn { .. }))
    })
}
