//! The units whose rows a job reads, and the decision about each row.

use std::fmt;

use super::census::{Census, HASH_BYTES, Hasher, Tagged};
use super::{Identifier, Meaning};

/// The mean number of units in a bucket, which then fills two cache lines.
const UNITS_PER_BUCKET: usize = 8;

/// The units in a job's periods.
pub(in crate::mapping) struct Admitted {
    pub(in crate::mapping) identifier: Identifier,
    pub(in crate::mapping) has_periods: bool,
    hasher: Hasher,
    /// Each unit with the location of its last version, sorted.
    units: Vec<Tagged>,
    /// Where each of the equal ranges of hashes begins in `units`, and where the last one ends.
    buckets: Vec<usize>,
}

/// The state of one pass over the table.
#[derive(Default)]
pub(in crate::mapping) struct Pass {
    /// Whether each record has been read. No change of the table can then give it twice.
    is_read: Vec<bool>,
    buffer: Vec<u8>,
}

impl Admitted {
    /// Returns `None` if each row is judged by itself.
    pub(super) fn new(mut census: Census) -> Option<Self> {
        let identifier = census.identifier.clone().filter(Identifier::names_units)?;
        // Each unit replaces the first of its rows, so that a large table needs no second list.
        let mut units = std::mem::take(&mut census.identified);
        let (mut start, mut kept) = (0, 0);
        while let Some(group) = units[start..].chunk_by(|a, b| a.hash() == b.hash()).next() {
            let is_read = census.filter.as_ref().is_none_or(|filter| {
                census.first_month(group).and_then(|month| filter.period_of(month)).is_some()
            });
            let location =
                census.versions.as_ref().map_or(0, |versions| versions.locate_last(group));
            let unit = group[0].with_number(location);
            start += group.len();
            units[kept] = unit;
            kept += usize::from(is_read);
        }
        units.truncate(kept);
        units.shrink_to_fit();
        let count = kept / UNITS_PER_BUCKET + 1;
        let start_of = |bucket| units.partition_point(|unit| bucket_of(*unit, count) < bucket);
        let buckets = (0..=count).map(start_of).collect();
        let has_periods = census.filter.is_some();
        Some(Self { identifier, has_periods, hasher: census.hasher, units, buckets })
    }

    /// Whether the row with this identifier and location is read.
    pub(in crate::mapping) fn admits(
        &self,
        identifier: &[u8],
        location: u32,
        pass: &mut Pass,
    ) -> bool {
        let hash = self.hasher.hash(identifier, &mut pass.buffer);
        let bucket = bucket_of(hash, self.buckets.len() - 1);
        let (start, end) = (self.buckets[bucket], self.buckets[bucket + 1]);
        let Some(at) = hash.find_in(&self.units[start..end]).map(|at| start + at) else {
            return false;
        };
        if self.identifier.meaning == Meaning::Person {
            return true;
        }
        pass.is_read.resize(self.units.len(), false);
        self.units[at].number() == location && !std::mem::replace(&mut pass.is_read[at], true)
    }
}

/// Omits the hashes and their key.
impl fmt::Debug for Admitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.identifier, f)
    }
}

fn bucket_of(unit: Tagged, count: usize) -> usize {
    (((unit.hash() >> (8 * HASH_BYTES - 32)) * count as u128) >> 32) as usize
}
