//! Selects the rows that contribute to a query when the privacy unit is a person.
//!
//! With noise, a limited number of each person's rows is sampled (`sampling.rs`) for each *table of sums*, that is,
//! each set of aggregates that share a filter. Without noise, no contribution bound is needed and all rows contribute.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use rand_core::CryptoRng;
use tributary_job::query::{MAX_SUMS, Person, QuerySpec};

use super::cell_value::CellValue;
use super::person_index::{Identity, PersonIndex};
use super::sampling::{PersonRef, RowSampler};
use super::sums::{RowMatch, Sums};
use crate::identifier::PersonKey;

/// Bits in a result cell's index. There are at most [`MAX_SUMS`] cells.
pub(super) const CELL_BITS: u32 = usize::BITS - MAX_SUMS.leading_zeros();

/// The persons seen while scanning a dataset, with the state that bounds their contributions.
pub(super) struct Persons {
    /// Its random key also determines each row's rank, and so which of a person's rows are sampled.
    index: PersonIndex,
    limit: RowLimit,
    identities: Vec<Identity>,
}

/// A row of a person.
#[derive(Clone, Copy)]
pub(super) struct PersonRow<'a> {
    pub(super) person: PersonRef,
    pub(super) cells: &'a [CellValue],
    /// The changes that the query makes to the cells, for the row account.
    pub(super) changes: u64,
}

/// The limit on a person's rows.
enum RowLimit {
    /// All rows contribute. For tables of sums that count distinct persons, `cells` records each (person, table, result
    /// cell) seen.
    All { tables: usize, cells: HashSet<u64> },
    /// Only a bounded sample of each person's rows contributes.
    Sampled(RowSampler),
}

impl Persons {
    /// Creates an empty set of persons. If rows are sampled, the random key for the rows' ranks is drawn from `rng`.
    pub(super) fn new(
        person: &Person,
        spec: &QuerySpec,
        sums: &Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) -> Self {
        let (key, limit) = match person.records {
            u32::MAX => (
                RandomState::new().hash_one(0),
                RowLimit::All { tables: spec.tables.len(), cells: HashSet::new() },
            ),
            max_rows => (rng.next_u64(), RowLimit::Sampled(RowSampler::new(max_rows, spec, sums))),
        };
        Self { index: PersonIndex::new(key), limit, identities: Vec::new() }
    }

    /// Looks up or registers the persons of some rows, and prefetches their state. Rows without an identifier are
    /// assigned to a placeholder person. They contribute nothing, but take as long to process as other rows, so that
    /// timing does not reveal them.
    pub(super) fn find(
        &mut self,
        keys: impl Iterator<Item = Option<PersonKey>> + Clone,
        found: &mut Vec<PersonRef>,
    ) {
        let Self { index, limit, identities } = self;
        identities.clear();
        identities.extend(keys.clone().map(|key| index.identify(key.unwrap_or(PersonKey::NOBODY))));
        index.prefetch(identities);
        found.clear();
        found.extend(identities.iter().zip(keys).map(|(identity, key)| PersonRef {
            number: index.number(*identity),
            is_identified: key.is_some(),
            seed: identity.hash,
        }));
        if let RowLimit::Sampled(sampler) = limit {
            sampler.prefetch(found.iter().map(|person| person.number as usize));
        }
    }

    /// Adds a person's row, given its match result for each table of sums.
    #[inline]
    pub(super) fn add(
        &mut self,
        row: PersonRow<'_>,
        tables: impl Iterator<Item = RowMatch> + Clone,
        sums: &mut Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) {
        let PersonRef { number, is_identified, .. } = row.person;
        let row_matches = tables
            .map(move |row_match| RowMatch { holds: row_match.holds & is_identified, ..row_match });
        match &mut self.limit {
            RowLimit::All { tables, cells } => {
                sums.account.add_rows(row_matches.clone(), row.changes, u64::from(is_identified));
                for RowMatch { table, cell, once_per_person, holds } in row_matches {
                    // Packed into one word to save memory with millions of persons.
                    let packed_key =
                        (((number as usize * *tables + table) as u64) << CELL_BITS) | cell as u64;
                    sums.add_to_cell(
                        (table, cell),
                        row.cells,
                        holds && (!once_per_person || cells.insert(packed_key)),
                        rng,
                    );
                }
            }
            RowLimit::Sampled(sampler) => sampler.offer(row, row_matches, &mut sums.account.counts),
        }
    }

    /// Adds the sampled rows to the sums. Call this once the whole dataset has been scanned.
    pub(super) fn finish(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        if let RowLimit::Sampled(sampler) = self.limit {
            sampler.add_to(sums, rng);
        }
    }
}
