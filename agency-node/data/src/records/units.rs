//! The rows that jobs get, by period and version, and the local account of the others. This module knows no budget.

use std::sync::Arc;

use super::Records;
use crate::DataError;
use crate::mapping::identities::{FirstMonths, Identifier, UnitSource};
use crate::mapping::periods::{Month, PeriodCounts, PeriodFilter};

impl Records {
    /// Sets the key that the dataset's card confirms.
    #[must_use]
    pub fn with_confirmed_key(self, key: Option<String>) -> Self {
        Self { mapping: self.mapping.with_confirmed_key(key), ..self }
    }

    /// Sets the list that keeps each person or record in its first period.
    #[must_use]
    pub fn with_first_months(self, list: Arc<dyn FirstMonths>) -> Self {
        Self { first_months: Some(list), ..self }
    }

    /// Confines every read to the last versions and to a filter's periods. Call it again whenever the table may have changed.
    pub(super) fn select_units(&self, filter: Option<&PeriodFilter>) -> Result<Self, DataError> {
        // A database may return a record's versions in another order each time.
        let records = if self.mapping.has_versions() { self.snapshot()? } else { self.clone() };
        let mapping = records.read_units(|source| records.mapping.select_units(filter, source))?;
        Ok(Self { mapping, ..records })
    }

    /// Counts the rows in and outside a filter's periods.
    ///
    /// # Errors
    /// As [`Records::count_units`].
    pub fn count_periods(&self, filter: &PeriodFilter) -> Result<PeriodCounts, DataError> {
        Ok(self.count_units(Some(filter))?.1.periods)
    }

    /// Counts the values of `identifier` that the `list` of another dataset has, or its table `other` if that may be read.
    ///
    /// # Errors
    /// If this table cannot be read, or lacks the column.
    pub fn count_known_units(
        &self,
        identifier: &Identifier,
        list: &dyn FirstMonths,
        other: Option<&Self>,
    ) -> Result<u64, DataError> {
        self.read_units(|own| match other {
            Some(other) => other.read_units(|theirs| {
                self.mapping.count_known_units(
                    (identifier, own),
                    list,
                    Some((&other.mapping, theirs)),
                )
            }),
            None => self.mapping.count_known_units((identifier, own), list, None),
        })
    }

    /// Counts the rows that `other`, another mapping of this table, would move out of their period or unopened month.
    /// There are none if this mapping no longer finds the date, as after a column was renamed.
    ///
    /// # Errors
    /// If `other` cannot read the dates.
    pub fn count_moved_rows(
        &self,
        other: &Self,
        filter: &PeriodFilter,
    ) -> Result<usize, DataError> {
        // A database may return its rows in another order each time.
        let other = other.snapshot()?;
        let own = Self { mapping: self.mapping.clone(), ..other.clone() };
        let after = other.mapping.months(&filter.rule, other.open()?)?;
        let before = own.open().and_then(|table| own.mapping.months(&filter.rule, table));
        // After a mapping that dates no row, the next one would have nothing to be compared with.
        if after.is_empty() {
            return Ok(before.unwrap_or_default().len());
        }
        let is_moved = |(line, month): &(u64, Month)| {
            let found = after.binary_search_by_key(line, |(line, _)| *line).ok();
            found.and_then(|at| after.get(at)).is_some_and(|(_, new)| {
                match filter.period_of(*month) {
                    Some(period) => filter.period_of(*new) != Some(period),
                    None => new != month,
                }
            })
        };
        Ok(before.unwrap_or_default().into_iter().filter(is_moved).count())
    }

    pub(super) fn read_units<T>(
        &self,
        read: impl FnOnce(UnitSource<'_>) -> Result<T, DataError>,
    ) -> Result<T, DataError> {
        let source = UnitSource {
            open: &|| self.open(),
            is_ordered: !self.is_external(),
            first_months: self.first_months.as_deref(),
        };
        read(source).map_err(|error| error.with_file(&self.path))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::mapping::periods::{DateRule, DateSource};
    use crate::records::{SelectedRecords, Source};
    use crate::source::{Batch, Row, Table as _};

    fn filter(person: Option<&str>, periods: &str) -> PeriodFilter {
        PeriodFilter {
            rule: DateRule {
                date: DateSource::Column("entered".into()),
                person: person.map(str::to_owned),
            },
            periods: periods.split(',').map(|period| period.parse().unwrap()).collect(),
            budget: Default::default(),
        }
    }

    fn table(folder: &Path, text: &str, mapping: &str) -> Records {
        std::fs::write(folder.join("t.csv"), text).unwrap();
        Records::new(folder.join("t.csv"), Source::File, Some(mapping)).unwrap()
    }

    /// Joins the cells of the column `text` that a reader with this identifier gets.
    fn read(records: &SelectedRecords, identifier: Option<&str>) -> String {
        let mut table = records.open_mapped().unwrap().with_person_column(identifier);
        table.select(&["text".to_owned()]).unwrap();
        let (mut row, mut texts) = (Row::default(), Vec::new());
        while table.next(&mut row).unwrap() {
            assert_eq!((row.len(), row.defect()), (1, None));
            texts.extend_from_slice(row.cell(0).text(&mut Vec::new()));
        }
        String::from_utf8(texts).unwrap()
    }

    fn read_in(records: &Records, filter: &PeriodFilter) -> String {
        read(&records.for_job(Some(filter), &[]).unwrap(), None)
    }

    #[test]
    fn a_record_is_read_only_in_the_period_of_its_own_date() {
        let dir = tempfile::tempdir().unwrap();
        let text = "text,entered\na,2025-12-31\nb,2026-01-01T03:00:00Z\nc,1.1.2026\nd,2026\ne,20270105\nf,\ng,soon\nh,2026,x\n";
        let records = table(dir.path(), text, "[file]\ntimezone = '-05:00'");
        assert_eq!(read_in(&records, &filter(None, "..2025")), "ab");
        assert_eq!(read_in(&records, &filter(None, "2026")), "cd");
        let counts = records.count_periods(&filter(None, "..2025,2026")).unwrap();
        assert_eq!(Vec::from_iter(counts.used.into_values()), [2, 2]);
        assert_eq!((Vec::from_iter(counts.unopened), counts.undated), (vec![((2027, 1), 1)], 3));
    }

    #[test]
    fn placeholders_and_serial_numbers_are_in_no_period() {
        let dir = tempfile::tempdir().unwrap();
        let text = "text,entered\na,0001-01-01\nb,1900-01-01\nc,0002\nd,1901-01-01\n";
        assert_eq!(read_in(&table(dir.path(), text, ""), &filter(None, "..2025")), "d");
    }

    #[test]
    fn batches_hold_the_same_rows_and_hide_malformed_ones() {
        let dir = tempfile::tempdir().unwrap();
        let text =
            format!("text,entered\n{}", "a,2025-01-01\nb,2026-01-01\nc,\nd,2026,x\n".repeat(5000));
        let records =
            table(dir.path(), &text, "").for_job(Some(&filter(None, "2026")), &[]).unwrap();
        let (mut table, mut batch, mut rows) =
            (records.open_mapped().unwrap(), Batch::default(), 0);
        table.select(&["text".to_owned()]).unwrap();
        let mut is_expected = Vec::new();
        while table.next_batch(&mut batch).unwrap() {
            assert_eq!((batch.columns.len(), batch.defective), (1, 0));
            let column = &batch.columns[0];
            column.update(&mut is_expected, |at| column.new_cells.untrimmed_text(at) == b"b");
            assert!(column.lookup_rows(&is_expected, false).all(|is_expected| is_expected));
            rows += batch.rows;
        }
        assert_eq!((rows, table.notes().filtered), (5000, 15_000));
    }

    #[test]
    fn a_job_cannot_change_a_date_by_naming_it_as_its_identifier() {
        let dir = tempfile::tempdir().unwrap();
        let records =
            table(dir.path(), "text,entered\na,1.7.2026\n", "written.entered.date = 'M.D.YYYY'");
        let january = records.for_job(Some(&filter(None, "2026-01")), &[]).unwrap();
        assert_eq!(read(&january, Some("entered")), "a");
    }

    #[test]
    fn documents_and_parts_are_dated_by_their_paths() {
        let dir = tempfile::tempdir().unwrap();
        for (folder, text) in
            [("2025", "a"), ("year=2026", "b"), ("2026-03-01", "c"), ("misc", "d")]
        {
            let folder = dir.path().join("2020").join(folder);
            std::fs::create_dir_all(&folder).unwrap();
            std::fs::write(folder.join("note.txt"), text).unwrap();
            std::fs::write(folder.join("visits-2026.csv"), format!("text\n{text}\n")).unwrap();
        }
        let (texts, parts) = (
            "format = 'texts'\npattern = '**/*.txt !*.csv'",
            "format = 'csv'\npattern = '**/*.csv'",
        );
        for (file, level, expected) in
            [(texts, 2_u8, "cb"), (parts, 2, "cb"), (parts, 3, "acdb"), (texts, 4, "")]
        {
            let records =
                Records::new(dir.path().to_owned(), Source::File, Some(&format!("[file]\n{file}")))
                    .unwrap();
            let mut filter = filter(None, "2026");
            filter.rule.date = DateSource::Folder(level.try_into().unwrap());
            assert_eq!(read_in(&records, &filter), expected, "{file} {level}");
        }
    }

    #[test]
    fn a_mapping_that_reads_the_last_update_moves_rows() {
        let dir = tempfile::tempdir().unwrap();
        let with = |mapping| {
            table(dir.path(), "entered,updated,note\n2025,2026,a\n2025,2025-06,b\n", mapping)
        };
        let moved =
            |mapping| with("").count_moved_rows(&with(mapping), &filter(None, "2025")).unwrap();
        assert_eq!(
            [moved("columns.other.from = 'updated'"), moved("columns.entered.from = 'updated'")],
            [0, 1]
        );
        assert_eq!(moved("columns.entered.from = 'note'"), 2);
    }
}
