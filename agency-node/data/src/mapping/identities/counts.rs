//! Counts what the rules do with a table's rows, for the agency's own staff. No job depends on this module.

use super::census::{Census, RowFacts, Tagged, widen};
use crate::mapping::periods::{Month, PeriodCounts};

/// Exact counts of a table's rows and identifiers. They must not leave the agency. Rows that the mapping's filter leaves out
/// are counted only as earlier versions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnitCounts {
    /// The rows that jobs get.
    pub used: u64,
    /// The rows by period. It is empty without periods.
    pub periods: PeriodCounts,
    /// The rows that no job gets, because they lack the identifier of their person or record.
    pub unidentified: u64,
    /// The used rows that lack a watched key.
    pub keyless: u64,
    /// The rows that a later version replaces.
    pub superseded: u64,
    /// The records whose last version the stated order does not decide.
    pub unordered: u64,
    /// The records for which only the order of one file's rows decides between equal values.
    pub tied: u64,
    /// The file whose rows win a tie.
    pub last_file: Option<String>,
    /// The records that the mapping's filter leaves out only because their last version lacks a cell.
    pub undecided: u64,
    /// The rows that were replaced under a key such as `0` or `999`, which has more rows than any other.
    pub placeholders: u64,
    /// The records whose versions write the key differently, such as `017` and `17`.
    pub respelled: u64,
    /// The used rows whose own date lies outside their unit's period.
    pub held: u64,
    /// The used rows whose watched key another used row has.
    pub repeated: u64,
    /// The most used rows with one watched key.
    pub most_repeats: u64,
    /// The watched keys that are used in several periods.
    pub spanning: u64,
    /// The watched keys that are used, but no longer in the period in which they were first read.
    pub moved: u64,
}

impl Census {
    pub(super) fn count(&self) -> UnitCounts {
        let mut counts = UnitCounts::default();
        let periods = self.filter.iter().flat_map(|filter| &filter.periods);
        counts.periods.used.extend(periods.map(|period| (*period, 0)));
        for row in self.rows.iter().filter(|row| !row.is_identified && row.is_selected) {
            if self.names_units() {
                counts.unidentified += 1;
            } else if self.count_row(row.month.map(widen), &mut counts) && !row.is_malformed {
                counts.keyless += u64::from(self.identifier.is_some());
            }
        }
        for group in self.groups() {
            if self.names_units() {
                self.count_unit(group, &mut counts);
            } else {
                self.count_watched(group, &mut counts);
            }
        }
        if let Some(versions) = &self.versions {
            counts.last_file.clone_from(&versions.last_file);
            counts.placeholders = self.count_placeholders();
        }
        counts
    }

    fn count_placeholders(&self) -> u64 {
        let nines =
            (2..=18).flat_map(|digits| ["9".repeat(digits), format!("-{}", "9".repeat(digits))]);
        let texts =
            ["0", "-1", "-9", "unknown", "none", "tbd"].map(str::to_owned).into_iter().chain(nines);
        let suspects: Vec<u128> =
            texts.map(|text| self.hasher.hash(text.as_bytes(), &mut Vec::new()).hash()).collect();
        let is_suspect =
            |group: &&[Tagged]| group.first().is_some_and(|row| suspects.contains(&row.hash()));
        let usual =
            self.groups().filter(|group| !is_suspect(group)).map(<[_]>::len).max().unwrap_or(1);
        self.groups()
            .filter(|group| group.len() > usual && is_suspect(group))
            .map(|group| group.len() as u64 - 1)
            .sum()
    }

    fn count_unit(&self, group: &[Tagged], counts: &mut UnitCounts) {
        let (month, mut rows) = (self.first_month(group), group);
        if let Some(versions) = &self.versions {
            rows = group
                .get(versions.find_last(group)..)
                .and_then(|rest| rest.get(..1))
                .unwrap_or_default();
            counts.superseded += (group.len() - rows.len()) as u64;
            counts.unordered += u64::from(versions.is_unordered(group));
            counts.tied += u64::from(versions.is_tied_in_file(group));
            counts.undecided +=
                rows.iter().filter(|row| self.facts(**row).is_undecided).count() as u64;
            counts.respelled += u64::from(versions.is_respelled(group));
        }
        let period_of = |month| self.filter.as_ref()?.period_of(month?);
        for row in self.selected(rows) {
            let is_used = self.count_row(month, counts);
            counts.held +=
                u64::from(is_used && period_of(row.month.map(widen)) != period_of(month));
        }
    }

    fn count_watched(&self, group: &[Tagged], counts: &mut UnitCounts) {
        let used = self.selected(group).filter(|row| self.count_row(row.month.map(widen), counts));
        let used = used.count() as u64;
        counts.repeated += used.saturating_sub(1);
        counts.most_repeats = counts.most_repeats.max(used);
        let Some(filter) = &self.filter else { return };
        let periods = || self.months(group).filter_map(|month| filter.period_of(month));
        counts.spanning += u64::from(periods().min() != periods().max());
        if let Some(first) = self.remembered(group).and_then(|month| filter.period_of(month)) {
            counts.moved += u64::from(used > 0 && periods().all(|period| period != first));
        }
    }

    fn selected(&self, rows: &[Tagged]) -> impl Iterator<Item = RowFacts> {
        rows.iter().map(|row| self.facts(*row)).filter(|row| row.is_selected)
    }

    /// Counts a row whose period follows from `month`, and returns whether jobs get it.
    fn count_row(&self, month: Option<Month>, counts: &mut UnitCounts) -> bool {
        let is_used = self.filter.as_ref().is_none_or(|filter| counts.periods.add(filter, month));
        counts.used += u64::from(is_used);
        is_used
    }
}
