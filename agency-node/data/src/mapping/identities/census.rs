//! The first pass over a table, which groups its rows by identifier. It keeps no cell, and 28 to 48 bytes of each row.

use std::num::NonZeroU16;

use aws_lc_rs::digest::{SHA256, digest};

use super::scanned::{ScannedColumns, ScannedRow};
use super::versions::Versions;
use super::{Identifier, Meaning, UnitSource};
use crate::error::DataError;
use crate::identifier::IdentifierRule;
use crate::mapping::Mapping;
use crate::mapping::periods::{Month, PeriodFilter};

/// The bytes of an identifier's hash. Among 10^8 identifiers, two are equal with a probability of 10^-13.
pub(super) const HASH_BYTES: usize = 12;

/// An identifier's hash in the upper 96 bits, and a number in the lower 32. Sorting groups these by identifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tagged(u128);

/// A [`Month`] in four bytes, also within an `Option`.
pub(super) type ShortMonth = (NonZeroU16, u8);

/// Computes the keyed hashes of identifiers.
#[derive(Clone)]
pub(super) struct Hasher {
    key: Vec<u8>,
    rule: IdentifierRule,
}

/// What is known about a row.
#[derive(Clone, Copy, Default)]
pub(super) struct RowFacts {
    pub(super) month: Option<ShortMonth>,
    /// Whether the mapping's row filter keeps it.
    pub(super) is_selected: bool,
    /// Whether that filter has no answer, because a cell is missing or invalid.
    pub(super) is_undecided: bool,
    pub(super) is_malformed: bool,
    pub(super) is_identified: bool,
    /// In a unit's first row: the month that the node remembers, and whether this dataset's own list has it.
    pub(super) remembered: Option<ShortMonth>,
    pub(super) is_stored: bool,
}

/// The rows of a table, grouped by identifier.
pub(super) struct Census {
    pub(super) identifier: Option<Identifier>,
    pub(super) filter: Option<PeriodFilter>,
    pub(super) hasher: Hasher,
    /// The number of each identified row, sorted.
    pub(super) identified: Vec<Tagged>,
    pub(super) rows: Vec<RowFacts>,
    /// Is present if the rows are versions.
    pub(super) versions: Option<Versions>,
}

impl Tagged {
    pub(super) fn new(hash: &[u8], number: u32) -> Self {
        let hash = hash.iter().take(HASH_BYTES).fold(0, |all, byte| all << 8 | u128::from(*byte));
        Self(hash << 32 | u128::from(number))
    }

    pub(super) fn hash(self) -> u128 {
        self.0 >> 32
    }

    pub(super) fn hash_bytes(self) -> impl Iterator<Item = u8> {
        self.0.to_be_bytes().into_iter().take(HASH_BYTES)
    }

    pub(super) fn number(self) -> u32 {
        self.0 as u32
    }

    pub(super) fn with_number(self, number: u32) -> Self {
        Self(self.hash() << 32 | u128::from(number))
    }

    /// Returns the position of the first entry with this hash in a sorted list.
    pub(super) fn find_in(self, sorted: &[Self]) -> Option<usize> {
        let at = sorted.partition_point(|entry| entry.hash() < self.hash());
        sorted.get(at).filter(|entry| entry.hash() == self.hash()).map(|_| at)
    }
}

impl Hasher {
    /// Hashes an identifier. Stored lists contain the result, so it must not change. Truncation makes the keyed hash safe
    /// from length extension.
    pub(super) fn hash(&self, identifier: &[u8], buffer: &mut Vec<u8>) -> Tagged {
        buffer.clone_from(&self.key);
        buffer.extend_from_slice(&self.rule.identify(identifier));
        Tagged::new(digest(&SHA256, buffer).as_ref(), 0)
    }
}

impl Census {
    pub(super) fn take(
        mapping: &Mapping,
        identifier: Option<Identifier>,
        filter: Option<&PeriodFilter>,
        source: UnitSource<'_>,
    ) -> Result<Self, DataError> {
        let meaning = identifier.as_ref().map(|identifier| identifier.meaning);
        let secret = source.first_months.map(|list| list.secret()).transpose()?.unwrap_or_default();
        let key = digest(&SHA256, &[b"tributary/identifier/v1", &secret[..]].concat());
        let hasher = Hasher {
            key: key.as_ref()[..16].to_vec(),
            rule: identifier.as_ref().map(|identifier| identifier.rule).unwrap_or_default(),
        };
        let rule = mapping.key_rule().filter(|_| meaning == Some(Meaning::Record));
        let mut versions = rule.map(Versions::new);
        let columns = ScannedColumns {
            identifier: identifier.as_ref().map(|identifier| identifier.column.as_str()),
            date: filter.map(|filter| &filter.rule),
            order: rule.and_then(|rule| rule.order.as_deref()),
        };
        columns.identifier.map_or(Ok(()), |column| mapping.check_person(column))?;
        let (mut identified, mut rows, mut buffer) = (Vec::new(), Vec::new(), Vec::new());
        mapping.scan((source.open)()?, columns, &mut |row| {
            let number = rows.len() as u32;
            let hash = row.identifier.map(|text| hasher.hash(text, &mut buffer));
            identified.extend(hash.map(|hash| hash.with_number(number)));
            rows.push(RowFacts {
                month: row.month.and_then(shorten),
                is_selected: row.verdict == Some(true),
                is_undecided: row.verdict.is_none(),
                is_malformed: row.is_malformed,
                is_identified: hash.is_some(),
                ..RowFacts::default()
            });
            versions.iter_mut().for_each(|versions| versions.observe(&row));
        })?;
        identified.sort_unstable();
        versions.iter_mut().try_for_each(|versions| versions.break_ties(source))?;
        Ok(Self { identifier, filter: filter.cloned(), hasher, identified, rows, versions })
    }

    /// Whether the rows of an identifier are one privacy unit.
    pub(super) fn names_units(&self) -> bool {
        self.identifier.as_ref().is_some_and(Identifier::names_units)
    }

    /// Returns the rows of each identifier, in the table's order.
    pub(super) fn groups(&self) -> impl Iterator<Item = &[Tagged]> {
        self.identified.chunk_by(|a, b| a.hash() == b.hash())
    }

    pub(super) fn facts(&self, row: Tagged) -> RowFacts {
        self.rows.get(row.number() as usize).copied().unwrap_or_default()
    }

    /// Returns the dates that count for a group. A filter must not change a unit's period, but a watched key matters only
    /// in the rows that jobs get.
    pub(super) fn months(&self, group: &[Tagged]) -> impl Iterator<Item = Month> {
        let names_units = self.names_units();
        let rows = group.iter().map(|row| self.facts(*row));
        rows.filter(move |row| names_units || row.is_selected)
            .filter_map(|row| row.month.map(widen))
    }

    pub(super) fn remembered(&self, group: &[Tagged]) -> Option<Month> {
        self.facts(*group.first()?).remembered.map(widen)
    }

    /// Returns the month that decides a unit's period.
    pub(super) fn first_month(&self, group: &[Tagged]) -> Option<Month> {
        self.remembered(group).or_else(|| self.months(group).min())
    }

    /// Marks the identifiers that another table has as known, if it can still be read.
    pub(super) fn mark_known(&mut self, other: &Mapping, source: UnitSource<'_>) {
        let Self { identifier, hasher, identified, rows, .. } = self;
        let identifier = identifier.as_ref().map(|identifier| identifier.column.as_str());
        let (columns, mut buffer) =
            (ScannedColumns { identifier, ..ScannedColumns::default() }, Vec::new());
        let mut mark = |row: ScannedRow<'_>| {
            let at =
                row.identifier.and_then(|text| hasher.hash(text, &mut buffer).find_in(identified));
            if let Some(first) = at.and_then(|at| rows.get_mut(identified[at].number() as usize)) {
                first.is_stored = true;
            }
        };
        _ = (source.open)().and_then(|table| other.scan(table, columns, &mut mark));
    }

    /// Counts the identifiers that a list or another table has.
    pub(super) fn count_known(&self) -> u64 {
        self.rows.iter().filter(|row| row.is_stored).count() as u64
    }
}

pub(super) fn shorten((year, month): Month) -> Option<ShortMonth> {
    Some((NonZeroU16::new(year.try_into().ok()?)?, month))
}

pub(super) fn widen((year, month): ShortMonth) -> Month {
    (year.get().into(), month)
}
