//! The list in which a node remembers the month of each identifier's earliest date, as it was when a job first read it. This
//! module defines the entries, and leaves their storage to the node.

use std::fmt;
use std::num::NonZeroU16;

use super::census::{Census, HASH_BYTES, Tagged, shorten};
use crate::error::DataError;
use crate::mapping::periods::Budget;

/// An entry is an identifier's keyed hash, the year in two bytes, big-endian, and the month.
const ENTRY_BYTES: usize = HASH_BYTES + 3;

/// The entries of a full block, which then has about a megabyte.
const ENTRIES_PER_BLOCK: usize = 1 << 16;

/// The stored first months of one dataset's identifiers.
pub trait FirstMonths: fmt::Debug + Send + Sync {
    /// Returns the key of the hashes.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn secret(&self) -> Result<Vec<u8>, DataError>;

    /// Whether the list grows. A preview's does not, because it would make a mistaken date permanent.
    fn is_storing(&self) -> bool;

    /// Passes the blocks of a `scope` to [`Settlement::recall`]: first the dataset's own, and then those of the other datasets
    /// of its `budget`, each oldest first. If the list grows, it then stores [`Settlement::new_blocks`] durably. No other
    /// writer may come in between.
    ///
    /// # Errors
    /// If the store fails. No row may then be used.
    fn settle(
        &self,
        scope: &str,
        budget: Option<&Budget>,
        settlement: &mut Settlement<'_>,
    ) -> Result<(), DataError>;
}

/// The identifiers of a table while they are compared with the list.
pub struct Settlement<'a> {
    census: &'a mut Census,
}

impl<'a> Settlement<'a> {
    pub(super) fn new(census: &'a mut Census) -> Self {
        Self { census }
    }

    /// Takes note of a stored block. The first entry of an identifier holds.
    ///
    /// # Errors
    /// If the block is damaged.
    pub fn recall(&mut self, block: &[u8], is_own: bool) -> Result<(), DataError> {
        let damaged = || DataError::FirstMonths("a block is damaged".to_owned());
        let (entries, []) = block.as_chunks::<ENTRY_BYTES>() else { return Err(damaged()) };
        let Census { identified, rows, .. } = &mut *self.census;
        for [hash @ .., high, low, month] in entries {
            let year = NonZeroU16::new(u16::from_be_bytes([*high, *low])).ok_or_else(damaged)?;
            let first = Tagged::new(hash, 0).find_in(identified).and_then(|at| identified.get(at));
            if let Some(row) = first.and_then(|first| rows.get_mut(first.number() as usize)) {
                row.remembered.get_or_insert((year, *month));
                row.is_stored |= is_own;
            }
        }
        Ok(())
    }

    /// Returns the blocks with the entries that the dataset's own list lacks. The last block may be empty.
    ///
    /// They cover all open periods, because a job from before the periods may have read any. An identifier whose earliest date
    /// lies in no open period has not been read, so that date can still be corrected.
    pub fn new_blocks(&self) -> impl Iterator<Item = Vec<u8>> {
        let census = &*self.census;
        let mut entries = census.groups().filter_map(move |group| {
            let first = *group.first().filter(|first| !census.facts(**first).is_stored)?;
            let budget = &census.filter.as_ref()?.budget;
            let (year, month) =
                shorten(census.first_month(group).filter(|month| budget.is_open(*month))?)?;
            Some(first.hash_bytes().chain(year.get().to_be_bytes()).chain([month]))
        });
        let mut has_more = true;
        std::iter::from_fn(move || {
            let block: Vec<u8> = entries.by_ref().take(ENTRIES_PER_BLOCK).flatten().collect();
            let is_full = block.len() == ENTRIES_PER_BLOCK * ENTRY_BYTES;
            std::mem::replace(&mut has_more, is_full).then_some(block)
        })
    }
}
