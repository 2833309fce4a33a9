//! Selects the rows that contribute to a query when the privacy unit is a person.
//!
//! With noise, a limited number of each person's rows is sampled (`sampling.rs`) for each *table of sums*, that is,
//! each set of aggregates that share a filter. Without noise, no contribution bound is needed and all rows contribute.

use std::collections::{HashMap, HashSet};

use rand_core::CryptoRng;
use tributary_job::query::{MAX_SUMS, Person, QuerySpec};

use super::cells::CellValue;
use super::sampling::{PersonRef, RowSampler, splitmix};
use super::sums::{RowMatch, Sums};
use crate::persons::PersonKey;

/// Bits in a result cell's index. There are at most [`MAX_SUMS`] cells.
pub(super) const CELL_BITS: u32 = usize::BITS - MAX_SUMS.leading_zeros();

/// The persons seen while scanning a dataset, with the state that bounds their contributions.
pub(super) struct Persons {
    /// Person indices, assigned in order of first appearance.
    indices: HashMap<PersonKey, u32>,
    /// The random key from which each row's pseudorandom rank is derived. The ranks decide which of a person's rows are
    /// sampled.
    key: u64,
    limit: RowLimit,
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
            u32::MAX => (0, RowLimit::All { tables: spec.tables.len(), cells: HashSet::new() }),
            max_rows => (
                rng.next_u64(),
                RowLimit::Sampled(RowSampler::new(max_rows, sums.summed_columns())),
            ),
        };
        Self { indices: HashMap::new(), key, limit }
    }

    /// Looks up or registers a person. Rows without an identifier are assigned to a placeholder person. They contribute
    /// nothing, but take as long to process as other rows, so that timing does not reveal them.
    #[inline]
    pub(super) fn find(&mut self, person_key: Option<PersonKey>) -> PersonRef {
        let (is_identified, person_key) =
            (person_key.is_some(), person_key.unwrap_or_else(|| PersonKey::new(b"")));
        let next = self.indices.len() as u32;
        let number = *self.indices.entry(person_key).or_insert(next);
        PersonRef { number, is_identified, seed: person_key.words().fold(self.key, splitmix) }
    }

    /// Prefetches into the CPU cache the sampling state of the persons whose rows come next.
    pub(super) fn prefetch(&self, persons: &[PersonRef]) {
        if let RowLimit::Sampled(sampler) = &self.limit {
            sampler.prefetch(persons);
        }
    }

    /// Adds a person's row, given its match result for each table of sums.
    #[inline]
    pub(super) fn add(
        &mut self,
        person: PersonRef,
        (row, tables): (&[CellValue], impl Iterator<Item = RowMatch>),
        sums: &mut Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) {
        let require_identifier = |row_match: RowMatch| RowMatch {
            holds: row_match.holds & person.is_identified,
            ..row_match
        };
        let row_matches = tables.map(require_identifier);
        match &mut self.limit {
            RowLimit::All { tables, cells } => {
                for RowMatch { table, cell, once_per_person, holds } in row_matches {
                    // Packed into one word to save memory with millions of persons.
                    let packed_key = (((person.number as usize * *tables + table) as u64)
                        << CELL_BITS)
                        | cell as u64;
                    sums.add_to_cell(
                        (table, cell),
                        row,
                        holds && (!once_per_person || cells.insert(packed_key)),
                        rng,
                    );
                }
            }
            RowLimit::Sampled(sampler) => {
                let person_row = sampler.register_row(person);
                row_matches.for_each(|row_match| sampler.offer(&person_row, row_match, row));
            }
        }
    }

    /// Adds the sampled rows to the sums. Call this once the whole dataset has been scanned.
    pub(super) fn finish(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        if let RowLimit::Sampled(sampler) = self.limit {
            sampler.add_to(sums, rng);
        }
    }
}
