//! Applies a dataset's later versions and deletions to an extract of it, for the agency's own commands. No job depends on this
//! module.

use std::cmp::Ordering;

use super::UnitSource;
use super::census::{Census, Tagged};
use crate::error::DataError;
use crate::mapping::Mapping;

impl Mapping {
    /// Like [`Mapping::select_units`], for an extract of a `dataset` with versions. It also leaves out the records that the
    /// dataset has deleted or replaced, and returns their number.
    ///
    /// # Errors
    /// If either table cannot be read, or lacks a column of its rule.
    pub fn select_current(
        &self,
        source: UnitSource<'_>,
        (dataset, their_source): (&Self, UnitSource<'_>),
    ) -> Result<(Self, u64), DataError> {
        // Without a node's list, both tables hash their keys alike.
        let take = |mapping: &Self, source: UnitSource<'_>| {
            let source = UnitSource { first_months: None, ..source };
            let whole = Self { admitted: None, ..mapping.clone() };
            whole.take_census(whole.identifier(None), None, source)
        };
        let mut census = take(self, source)?;
        let outdated = census.forget_outdated(&take(dataset, their_source)?);
        Ok((self.confine(None, census), outdated))
    }
}

impl Census {
    /// Forgets the records of an extract that its `dataset` has deleted or replaced, and returns their number.
    fn forget_outdated(&mut self, dataset: &Self) -> u64 {
        let (mut current, mut outdated) = (Vec::new(), 0);
        for group in self.groups() {
            if self.is_outdated(group, dataset).unwrap_or(false) {
                outdated += 1;
            } else {
                current.extend_from_slice(group);
            }
        }
        self.identified = current;
        outdated
    }

    /// Returns `None` if the dataset does not have the record.
    fn is_outdated(&self, group: &[Tagged], dataset: &Self) -> Option<bool> {
        let (own, theirs) = (self.versions.as_ref()?, dataset.versions.as_ref()?);
        let rest = &dataset.identified[group.first()?.find_in(&dataset.identified)?..];
        let known = rest.chunk_by(|a, b| a.hash() == b.hash()).next()?;
        let is_deleted = !dataset.facts(*known.get(theirs.find_last(known))?).is_selected;
        // A record that the extract itself deletes is no loss.
        let is_kept = self.facts(*group.get(own.find_last(group))?).is_selected;
        let is_older = match own.compare_last(group, (theirs, known)) {
            Some(Ordering::Less) => true,
            Some(Ordering::Greater) => false,
            Some(Ordering::Equal) | None => is_deleted,
        };
        Some(is_kept && is_older)
    }
}
