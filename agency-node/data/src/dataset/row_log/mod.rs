//! What became of each row of a [`Dataset`]'s table, and the two forms of its row account: exact counts for the table's
//! owner, and a vector of bounded sensitivity for the statistics round.

use std::collections::BTreeMap;

use tributary_job::account::{Change, Fate, Omission, RowAccount, RowCounter};
use tributary_job::model::person_sizes::{SIZE_BINS, size_bin};
use tributary_job::spec::{DataSpec, RowCause, RowOutcome};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::Dataset;
use crate::chunked::ChunkedRows;
use crate::persons::Persons;

/// The fixed-point representation of a weight of 1. Shares are rounded down, so a unit's shares add up to at most 1.
const ONE: u64 = 1 << 32;

/// The rows that one record stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    /// Number of the table's rows: 1, except for the later windows of a document (0) and for windows of the joined texts
    /// of a person, which each hold the person's number of rows.
    pub rows: u32,
    /// The changes to these rows, and their omission if they have no label; sorted and distinct.
    pub changes: Vec<RowOutcome>,
    /// See [`TextProblem::Blank`].
    pub lacks_text: bool,
}

/// Why a record's texts tell a classifier nothing, so that a person must code it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextProblem {
    /// Every text that the model reads is empty, has no word, or is a marker for a missing value.
    Blank,
    /// The encoder's text is mostly unknown tokens.
    Unreadable,
}

/// The fates of a table's rows.
pub(super) struct RowLog {
    /// Number of rows that the reader has read.
    pub read: u64,
    /// See [`Dataset::labelled_blanks`].
    pub labelled_blanks: u64,
    /// The distinct origins. Most tables have few.
    pub origins: Vec<Origin>,
    /// Each record's index in `origins`.
    pub origin_of: ChunkedRows<u32>,
    /// The rows left out, by person index. Persons without any usable row follow those who have records.
    pub left_out_by_person: BTreeMap<u32, BTreeMap<RowOutcome, u64>>,
    /// The rows left out that belong to no known person.
    pub left_out: BTreeMap<RowOutcome, u64>,
    /// Whether a person's texts were joined before they were split into windows.
    pub has_joined_texts: bool,
    /// The column that defines a unit of several records.
    pub unit_cause: RowCause,
}

/// Rows that have the same outcomes.
struct RowGroup {
    rows: u64,
    /// Any number of changes, and at most one omission, which takes their place in an account.
    outcomes: Vec<RowOutcome>,
}

impl RowLog {
    fn origin(&self, record: u32) -> Option<&Origin> {
        self.origins.get(*self.origin_of.row(record as usize).first()? as usize)
    }
}

impl Dataset {
    /// Returns the exact account of the table's rows. It must not leave the agency. `is_private` tells whether the job
    /// clips the records of a person or document together. `spec` may limit a text's windows more than the specification
    /// that the table was read with, because that limit's default depends on the number of texts.
    pub fn row_account(&self, spec: &DataSpec, is_private: bool) -> RowAccount {
        let (mut used, mut counts) = (0, BTreeMap::<RowOutcome, u64>::new());
        let sample_size = self.sample_size().filter(|_| is_private);
        let sample_size = sample_size.map(|size| size.min(spec.windows_per_text() as usize));
        self.visit_all(sample_size, |RowGroup { rows, outcomes }| {
            let omission =
                outcomes.iter().find(|one| matches!(one.fate, Fate::LeftOut(_))).copied();
            used += if omission.is_some() { 0 } else { rows };
            let outcomes = omission.map_or(outcomes, |omission| vec![omission]);
            outcomes.into_iter().for_each(|outcome| *counts.entry(outcome).or_default() += rows);
        });
        let items: Vec<_> = counts.keys().map(|outcome| spec.to_item(*outcome)).collect();
        let columns = items.iter().map(|item| item.column.clone().unwrap_or_default());
        let mut counter = RowCounter::new(columns.collect());
        counter.count_read(self.log.read);
        counter.count_used(used);
        for (index, (item, rows)) in items.iter().zip(counts.into_values()).enumerate() {
            let column = item.column.as_ref().map(|_| index);
            match item.fate {
                Fate::LeftOut(reason) => counter.count_left_out(reason, column, rows),
                Fate::Changed(change) => counter.count_changed(change, column, rows),
                Fate::Used => {}
            }
        }
        counter.account()
    }

    /// Counts all rows by outcome, for a job without noise that uses the first `used_records` records. A row with several
    /// changes is divided among them.
    pub fn count_rows(&self, outcomes: &[RowOutcome], used_records: usize) -> Vec<f64> {
        let mut counts = vec![0; outcomes.len()];
        self.visit_all(None, |group| {
            for (index, share) in shares(&group, 1, outcomes) {
                counts[index] = share.saturating_add(counts[index]);
            }
        });
        let excess =
            if self.is_language_model { 0 } else { self.len().saturating_sub(used_records) };
        let mut counts: Vec<f64> = counts.into_iter().map(to_float).collect();
        for (outcome, count) in outcomes.iter().zip(&mut counts) {
            match outcome.fate {
                Fate::Used => *count -= excess as f64,
                Fate::LeftOut(Omission::RowLimit) => *count += excess as f64,
                _ => {}
            }
        }
        counts
    }

    /// Whether a record's text or answer was truncated to the context.
    pub fn is_text_cut(&self, record: u32) -> bool {
        let cut = RowOutcome::changed(Change::Cut, RowCause::Text);
        self.log.origin(record).is_some_and(|origin| origin.changes.contains(&cut))
    }

    /// Returns why a record cannot be coded automatically, whatever the model's confidence.
    pub fn text_problem(&self, record: u32) -> Option<TextProblem> {
        let Origin { changes, lacks_text, .. } = self.log.origin(record)?;
        let is_unknown = |change: &RowOutcome| change.fate == Fate::Changed(Change::UnknownTokens);
        let unreadable = changes.iter().any(is_unknown).then_some(TextProblem::Unreadable);
        lacks_text.then_some(TextProblem::Blank).or(unreadable)
    }

    /// Returns the number of rows that have a label, and were left out for lack of a text. It must not leave the agency.
    pub fn labelled_blanks(&self) -> u64 {
        self.log.labelled_blanks
    }

    /// Returns the number of privacy units that have no record, because all of their rows were left out.
    pub fn units_without_records(&self) -> usize {
        match &self.persons {
            Some(persons) => self.log.left_out_by_person.range(persons.len() as u32..).count(),
            None => self.log.left_out.values().sum::<u64>() as usize,
        }
    }

    /// Counts the rows of privacy units by outcome. Each unit divides a weight of at most 1 equally among its rows, and
    /// each row divides its weight among its changes, so one unit changes the result by at most 1 in L1 norm.
    ///
    /// `units` are indices of persons, documents or records. `units_without_records` are ascending indices below
    /// [`Dataset::units_without_records`].
    pub fn count_units(
        &self,
        outcomes: &[RowOutcome],
        units: &[u32],
        units_without_records: &[u32],
    ) -> BoundedSum {
        let mut counts = Accumulator::new(outcomes.len(), Bound::inclusive(1.0));
        let mut add_unit = |groups: Vec<RowGroup>| {
            let rows = groups.iter().map(|group| group.rows).sum();
            counts.add(|out| {
                for (index, share) in groups.iter().flat_map(|group| shares(group, rows, outcomes))
                {
                    out.add(index, to_float(share));
                }
            });
        };
        units.iter().for_each(|unit| add_unit(self.groups_of(*unit, self.sample_size())));
        if let Some(persons) = &self.persons {
            let first = persons.len() as u32;
            units_without_records.iter().for_each(|at| add_unit(self.left_out_of(first + at)));
        } else {
            let mut start = 0;
            for (outcome, rows) in &self.log.left_out {
                let range = start..start + rows;
                let sampled =
                    units_without_records.iter().filter(|at| range.contains(&u64::from(**at)));
                sampled
                    .for_each(|_| add_unit(vec![RowGroup { rows: 1, outcomes: vec![*outcome] }]));
                start = range.end;
            }
        }
        counts.finish()
    }

    /// Returns the histogram of rows per person, to which each of `persons` adds a weight of 1.
    pub fn count_person_sizes(&self, persons: &[u32]) -> BoundedSum {
        let mut counts = Accumulator::new(SIZE_BINS, Bound::inclusive(1.0));
        let Some(grouped) = &self.persons else { return counts.finish() };
        // The weights are multiples of 2^-12, so their sums are exact.
        for person in persons {
            let (bin, above) = size_bin(grouped.all_rows_of(*person).len());
            counts.add(|out| {
                out.add(bin, 1.0 - above);
                out.add(bin + 1, above);
            });
        }
        counts.finish()
    }

    fn units(&self) -> Option<&Persons> {
        self.persons.as_ref().or(self.texts.as_ref())
    }

    fn sample_size(&self) -> Option<usize> {
        self.units()?.sample_size()
    }

    /// Visits every row that the reader has accounted for. `sample_size` is as in [`Self::groups_of`].
    fn visit_all(&self, sample_size: Option<usize>, mut visit: impl FnMut(RowGroup)) {
        let units = self.units().map_or(self.len(), Persons::len) as u32;
        (0..units).flat_map(|unit| self.groups_of(unit, sample_size)).for_each(&mut visit);
        let without_records = self.log.left_out_by_person.range(units..).map(|(person, _)| *person);
        without_records.flat_map(|person| self.left_out_of(person)).for_each(&mut visit);
        to_groups(&self.log.left_out).for_each(visit);
    }

    /// Returns the rows of a person, document or record. They count as sampled if the unit has more than `sample_size` records.
    fn groups_of(&self, unit: u32, sample_size: Option<usize>) -> Vec<RowGroup> {
        let (log, own_row) = (&self.log, [unit]);
        let records = self.units().map_or(&own_row[..], |units| units.all_rows_of(unit));
        let is_sampled = sample_size.is_some_and(|size| records.len() > size);
        let sampled = is_sampled.then_some(RowOutcome::changed(Change::Sampled, log.unit_cause));
        let origins = records.iter().take(if log.has_joined_texts { 1 } else { usize::MAX });
        let origins = origins.filter_map(|record| log.origin(*record));
        let used = origins.filter(|origin| origin.rows > 0).map(|origin| RowGroup {
            rows: u64::from(origin.rows),
            outcomes: origin.changes.iter().copied().chain(sampled).collect(),
        });
        used.chain(self.left_out_of(unit)).collect()
    }

    fn left_out_of(&self, person: u32) -> Vec<RowGroup> {
        self.log.left_out_by_person.get(&person).into_iter().flat_map(to_groups).collect()
    }
}

fn to_groups(counts: &BTreeMap<RowOutcome, u64>) -> impl Iterator<Item = RowGroup> {
    counts.iter().map(|(outcome, rows)| RowGroup { rows: *rows, outcomes: vec![*outcome] })
}

/// Divides `group.rows / divisor` among the group's outcomes. Returns the index and share of those that are `counted`.
fn shares(
    group: &RowGroup,
    divisor: u64,
    counted: &[RowOutcome],
) -> impl Iterator<Item = (usize, u64)> {
    let outcomes = RowOutcome::select_counted(&group.outcomes, counted);
    let share = group.rows.saturating_mul(ONE) / (divisor.max(1) * outcomes.len() as u64);
    outcomes.into_iter().filter_map(move |outcome| Some((outcome.position_in(counted)?, share)))
}

fn to_float(count: u64) -> f64 {
    count as f64 / ONE as f64
}

#[cfg(test)]
mod tests;
