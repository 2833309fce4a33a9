//! Numbers the persons of a table in order of first appearance.
//!
//! With millions of persons in random order, every lookup misses the processor's caches. The index is therefore an
//! open-addressing table whose entries can be prefetched for many rows at once, so that those misses overlap.

use std::hint::select_unpredictable;

use crate::identifier::{IdentifierRule, PersonKey};
use crate::person_sample::splitmix;
use crate::prefetch::prefetch;
use crate::source::Cell;

/// The initial number of buckets, a power of two.
const INITIAL_BUCKETS: usize = 1 << 10;

/// A hash table from identifiers to numbers.
pub(super) struct PersonIndex {
    /// The random key of the hash, so that no table can be made to collide.
    key: u64,
    /// The upper half of a person's hash, and their number plus 1; 0 in a free bucket. At most half are taken.
    buckets: Vec<u64>,
    /// The identifiers by number.
    identifiers: Vec<PersonKey>,
}

/// A person's identifier with its hash.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    identifier: PersonKey,
    /// Depends only on the identifier and the index's key, never on other persons.
    pub(super) hash: u64,
}

impl PersonIndex {
    /// Creates an empty index with a random key.
    pub(super) fn new(key: u64) -> Self {
        Self { key, buckets: vec![0; INITIAL_BUCKETS], identifiers: Vec::new() }
    }

    /// Hashes an identifier.
    #[inline]
    pub(super) fn identify(&self, identifier: PersonKey) -> Identity {
        Identity { identifier, hash: identifier.words().fold(self.key, splitmix) }
    }

    /// Loads into the cache what [`Self::number`] will most likely read for these persons.
    pub(super) fn prefetch(&self, persons: &[Identity]) {
        let homes = persons.iter().map(|person| self.home(person.hash));
        prefetch(&self.buckets, homes.clone(), |bucket| *bucket);
        // The second bucket usually has the person if the first holds another person.
        let numbers = persons.iter().zip(homes).map(|(person, home)| {
            let [first, second] = [home, home + 1].map(|at| self.buckets.get(at).unwrap_or(&0));
            let bucket = select_unpredictable(first >> 32 == person.hash >> 32, *first, *second);
            (bucket as u32).wrapping_sub(1) as usize
        });
        prefetch(&self.identifiers, numbers, |identifier| identifier.ends().into());
    }

    /// Returns a person's number, and registers a new person.
    #[inline]
    pub(super) fn number(&mut self, Identity { identifier, hash }: Identity) -> u32 {
        let mut at = self.home(hash);
        while let Some(bucket) = self.buckets.get(at).copied().filter(|bucket| *bucket != 0) {
            let number = (bucket as u32).wrapping_sub(1);
            if bucket >> 32 == hash >> 32
                && self.identifiers.get(number as usize) == Some(&identifier)
            {
                return number;
            }
            at = (at + 1) & (self.buckets.len() - 1);
        }
        let number = self.identifiers.len() as u32;
        self.identifiers.push(identifier);
        if let Some(bucket) = self.buckets.get_mut(at) {
            *bucket = (hash >> 32 << 32) | (u64::from(number) + 1);
        }
        if 2 * self.identifiers.len() > self.buckets.len() {
            self.grow();
        }
        number
    }

    /// Returns the first bucket for a hash, from the hash's upper half alone.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        (((hash >> 32) * self.buckets.len() as u64) >> 32) as usize
    }

    /// Doubles the buckets. They are ordered by hash, so this reads and writes memory in order.
    #[cold]
    fn grow(&mut self) {
        let doubled = vec![0; 2 * self.buckets.len()];
        let entries = std::mem::replace(&mut self.buckets, doubled);
        for entry in entries.into_iter().filter(|entry| *entry != 0) {
            let mut at = self.home(entry);
            while self.buckets.get(at).is_some_and(|bucket| *bucket != 0) {
                at = (at + 1) & (self.buckets.len() - 1);
            }
            self.buckets.get_mut(at).into_iter().for_each(|bucket| *bucket = entry);
        }
    }
}

/// Returns the key of a cell's text. Whole numbers, which are common identifiers, bypass the general formatting code.
#[inline]
pub(super) fn key_of_cell(
    rule: IdentifierRule,
    cell: Cell<'_>,
    scratch: &mut Vec<u8>,
) -> PersonKey {
    let Cell::Integer(mut number @ 1..) = cell else { return rule.key(cell.text(scratch)) };
    let (mut digits, mut length) = ([0; 19], 0);
    for digit in digits.iter_mut().rev() {
        (*digit, number, length) = (b'0' + (number % 10) as u8, number / 10, length + 1);
        if number == 0 {
            break;
        }
    }
    rule.key(digits.get(digits.len() - length..).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persons_keep_their_numbers_while_the_index_grows() {
        let mut index = PersonIndex::new(7);
        for _ in 0..2 {
            for person in 0..20_000 {
                let identity =
                    index.identify(IdentifierRule::Canonical.key(format!("p{person}").as_bytes()));
                index.prefetch(&[identity]);
                assert_eq!(index.number(identity), person);
            }
        }
    }

    #[test]
    fn a_whole_number_has_the_key_of_its_text() {
        for number in [i64::MIN, -1, 0, 7, 10, 1_000_203, i64::MAX] {
            let key =
                key_of_cell(IdentifierRule::Canonical, Cell::Integer(number), &mut Vec::new());
            assert!(
                key == IdentifierRule::Canonical.key(number.to_string().as_bytes()),
                "{number}"
            );
        }
    }
}
