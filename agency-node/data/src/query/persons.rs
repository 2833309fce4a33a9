//! Whose rows count where persons are protected.
//!
//! With noise these are up to so many of each person in each table of sums, drawn at random (`draw.rs`). Without noise
//! nobody's have to be bounded: all of them count.

use std::collections::{HashMap, HashSet};

use rand_core::CryptoRng;
use tributary_job::query::{MOST_SUMS, Person, QuerySpec};

use super::cells::CellValue;
use super::draw::{Draw, Who, mixed};
use super::sums::{Matching, Sums};
use crate::persons::Name;

/// Bits of a cell's number: there are [`MOST_SUMS`] at most.
pub(super) const CELL: u32 = usize::BITS - MOST_SUMS.leading_zeros();

/// The persons of a table.
pub(super) struct Persons {
    /// In the order of their first rows.
    numbers: HashMap<Name, u32>,
    /// What is drawn follows from it.
    key: u64,
    counted: Counted,
}

/// Which rows of a person count.
enum Counted {
    /// All. Of tables in which persons are counted: the cells in which somebody has been.
    All { tables: usize, cells: HashSet<u64> },
    /// So many.
    Some(Draw),
}

impl Persons {
    /// Nobody yet. What is drawn follows from a number of `rng`.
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

    /// The person with this name, or nobody, whose rows count nowhere and take as long.
    #[inline]
    pub(super) fn find(&mut self, name: Option<Name>) -> Who {
        let (is_somebody, name) = (name.is_some(), name.unwrap_or_else(|| Name::of(b"")));
        let next = self.numbers.len() as u32;
        let number = *self.numbers.entry(name).or_insert(next);
        Who { number, is_somebody, seed: name.numbers().fold(self.key, mixed) }
    }

    /// Says whose rows come next.
    pub(super) fn prefetch(&self, persons: &[Who]) {
        if let Counted::Some(draw) = &self.counted {
            draw.prefetch(persons);
        }
    }

    /// Takes a row of a person, as it stands in front of each table.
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
                    // Of millions of persons each byte counts.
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

    /// Adds what has not been added yet, once every row has been seen.
    pub(super) fn finish(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        if let Counted::Some(draw) = self.counted {
            draw.add_to(sums, rng);
        }
    }
}
