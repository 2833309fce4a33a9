//! Selects the rows that count when the privacy unit is a person.
//!
//! With noise, a limited number of each person's rows is sampled for each table of sums (`sampling.rs`). Without noise
//! no bound is needed, and all rows count.

use std::collections::{HashMap, HashSet};

use rand_core::CryptoRng;
use tributary_job::query::{MOST_SUMS, Person, QuerySpec};

use super::cells::CellValue;
use super::draw::{Draw, Who, mixed};
use super::sums::{Matching, Sums};
use crate::persons::Name;

/// Bits in a result cell's index. There are at most [`MOST_SUMS`] cells.
pub(super) const CELL: u32 = usize::BITS - MOST_SUMS.leading_zeros();

/// The persons of a table.
pub(super) struct Persons {
    /// Person indices, assigned in order of first appearance.
    numbers: HashMap<Name, u32>,
    /// The random key from which sampling ranks are derived.
    key: u64,
    counted: Counted,
}

/// The limit on a person's rows.
enum Counted {
    /// All rows count. For tables that count distinct persons, `cells` records each (person, table, cell) seen.
    All { tables: usize, cells: HashSet<u64> },
    /// Only a bounded sample counts.
    Some(Draw),
}

impl Persons {
    /// Creates an empty set of persons. If rows are sampled, the key is drawn from `rng`.
    pub(super) fn new(
        person: &Person,
        spec: &QuerySpec,
        sums: &Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) -> Self {
        let (key, counted) = match person.records {
            u32::MAX => (0, Counted::All { tables: spec.tables.len(), cells: HashSet::new() }),
            most => (rng.next_u64(), Counted::Some(Draw::new(most, sums.summed()))),
        };
        Self { numbers: HashMap::new(), key, counted }
    }

    /// Looks up or registers a person. Rows without an identifier get a placeholder, which contributes nothing but
    /// takes the same time.
    #[inline]
    pub(super) fn find(&mut self, name: Option<Name>) -> Who {
        let (is_somebody, name) = (name.is_some(), name.unwrap_or_else(|| Name::of(b"")));
        let next = self.numbers.len() as u32;
        let number = *self.numbers.entry(name).or_insert(next);
        Who { number, is_somebody, seed: name.numbers().fold(self.key, mixed) }
    }

    /// Prefetches the state of the persons whose rows come next.
    pub(super) fn prefetch(&self, persons: &[Who]) {
        if let Counted::Some(draw) = &self.counted {
            draw.prefetch(persons);
        }
    }

    /// Adds a person's row, given its match result for each table.
    #[inline]
    pub(super) fn add(
        &mut self,
        who: Who,
        (row, tables): (&[CellValue], impl Iterator<Item = Matching>),
        sums: &mut Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) {
        let of =
            |matching: Matching| Matching { holds: matching.holds & who.is_somebody, ..matching };
        let matchings = tables.map(of);
        match &mut self.counted {
            Counted::All { tables, cells } => {
                for Matching { table, cell, once, holds } in matchings {
                    // Packed into one word to save memory with millions of persons.
                    let place =
                        (((who.number as usize * *tables + table) as u64) << CELL) | cell as u64;
                    sums.put((table, cell), row, holds && (!once || cells.insert(place)), rng);
                }
            }
            Counted::Some(draw) => {
                let whose = draw.person(who);
                matchings.for_each(|matching| draw.take(&whose, matching, row));
            }
        }
    }

    /// Adds the sampled rows to the sums after the last row.
    pub(super) fn finish(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        if let Counted::Some(draw) = self.counted {
            draw.add_to(sums, rng);
        }
    }
}
