//! The records that a command may learn from, score or show: those that remain after versions, deletions and periods.
//!
//! This module has the only constructors of that type, so no reader can bypass these rules by accident.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use tributary_catalogue::Codebook;

use super::Records;
use crate::mapping::CardRules;
use crate::mapping::identities::{KeyRule, UnitCounts};
use crate::periods::PeriodFilter;
use crate::source::Inventory;
use crate::{DataError, Dataset};

/// The last version of each record of a table, in the periods that were asked for. A record whose last version the mapping's
/// filter excludes is deleted, and none of its rows is read.
///
/// The selection is valid for the table's present rows, so select again whenever the table may have changed.
#[derive(Debug, Clone)]
pub struct SelectedRecords {
    records: Records,
    /// The key of the held-out split, or `None` for that of simulations.
    split_secret: Option<NodeSecret>,
}

/// The secret from which a node derives its split.
#[derive(Clone)]
struct NodeSecret(Arc<[u8]>);

impl Records {
    /// Returns the records of a job at a node: the last versions in its `periods`, if the dataset has any, split with the
    /// node's `secret`.
    ///
    /// # Errors
    /// As [`Mapping::select_units`](crate::mapping::Mapping::select_units).
    pub fn for_job(
        &self,
        periods: Option<&PeriodFilter>,
        secret: &[u8],
    ) -> Result<SelectedRecords, DataError> {
        let split_secret = Some(NodeSecret(secret.into()));
        Ok(SelectedRecords { records: self.select_units(periods)?, split_secret })
    }

    /// Returns the rows that a job in a filter's periods gets, and counts what becomes of all rows.
    ///
    /// # Errors
    /// If the table cannot be read, or lacks a column of the rules.
    pub fn count_units(
        &self,
        filter: Option<&PeriodFilter>,
    ) -> Result<(SelectedRecords, UnitCounts), DataError> {
        let records = self.snapshot()?;
        let (mapping, counts) =
            records.read_units(|source| records.mapping.count_units(filter, source))?;
        Ok((SelectedRecords::new(Self { mapping, ..records }), counts))
    }

    /// Returns the last versions in all periods, for an agency's own use. Records that are already selected stay as they are.
    ///
    /// The table may be an extract that lacks the columns of the rule about versions. Without the key, each row is a
    /// record. The column of the order is needed only if a key repeats.
    ///
    /// # Errors
    /// If the table cannot be read, or has versions but not the column that orders them.
    pub fn last_versions(&self) -> Result<SelectedRecords, DataError> {
        let rule = self.mapping.key_rule().filter(|_| self.mapping.has_versions());
        let Some(rule) = rule.filter(|_| !self.mapping.selects_units()) else {
            return Ok(SelectedRecords::new(self.clone()));
        };
        let records = self.snapshot()?;
        match records.count_units(None) {
            // In a format without a header, an absent key shows only in the rows.
            Ok((_, counts))
                if counts.used + counts.superseded == 0 && records.columns()?.is_none() =>
            {
                Ok(SelectedRecords::new(records))
            }
            Ok((selected, _)) => Ok(selected),
            Err(_) if records.lacks_versions(rule) => Ok(SelectedRecords::new(records)),
            Err(error) => Err(error),
        }
    }

    /// Returns all rows, also earlier versions and those of deleted records. It is for `predict` alone, which answers for the
    /// rows that it is given, and learns nothing from them.
    pub fn all_rows_for_predict(&self) -> SelectedRecords {
        SelectedRecords::new(self.clone())
    }

    /// Whether the table lacks the key, or has no key twice.
    fn lacks_versions(&self, rule: &KeyRule) -> bool {
        if let Err(error) = self.check_columns(std::slice::from_ref(&rule.column)) {
            return matches!(error, DataError::MissingColumn { .. } | DataError::Mapping(_));
        }
        let unordered = Self { mapping: self.mapping.clone().without_order(), ..self.clone() };
        unordered.count_units(None).is_ok_and(|(_, counts)| counts.superseded == 0)
    }
}

impl SelectedRecords {
    /// As [`Records::with_codebook`].
    #[must_use]
    pub fn with_codebook(self, codebook: &Codebook) -> Self {
        Self { records: self.records.with_codebook(codebook), ..self }
    }

    /// As [`Records::with_card_rules`].
    #[must_use]
    pub fn with_card_rules(self, rules: CardRules) -> Self {
        Self { records: self.records.with_card_rules(rules), ..self }
    }

    /// Leaves out the records that `dataset` has deleted or replaced, and returns their number. These records are an extract
    /// of it, such as one night's part or an earlier export.
    ///
    /// # Errors
    /// If the dataset has versions, and cannot be read.
    pub fn omit_outdated(&mut self, dataset: &Records) -> Result<u64, DataError> {
        let rule = self.mapping.key_rule().filter(|_| self.mapping.has_versions());
        if rule.is_none_or(|rule| self.check_columns(std::slice::from_ref(&rule.column)).is_err()) {
            return Ok(0);
        }
        let mut own = self.mapping.clone();
        if !own.selects_units() {
            own = own.without_order();
        }
        let (mapping, outdated) = self.read_units(|source| {
            dataset.read_units(|theirs| own.select_current(source, (&dataset.mapping, theirs)))
        })?;
        if outdated > 0 {
            self.records.mapping = mapping;
        }
        Ok(outdated)
    }

    /// As [`Records::without_unusable`].
    #[must_use]
    pub fn without_unusable(self, files: &Inventory) -> Self {
        Self { records: self.records.without_unusable(files), ..self }
    }

    /// As [`Records::snapshot`].
    ///
    /// # Errors
    /// As [`Records::snapshot`].
    pub fn snapshot(&self) -> Result<Self, DataError> {
        Ok(Self { records: self.records.snapshot()?, split_secret: self.split_secret.clone() })
    }

    pub(super) fn split(&self, mut data: Dataset) -> Dataset {
        if let Some(secret) = &self.split_secret {
            data = data.with_split_secret(&secret.0);
        }
        data
    }

    fn new(records: Records) -> Self {
        Self { records, split_secret: None }
    }
}

/// The path, the format and the checks of the table are those of the whole table.
impl Deref for SelectedRecords {
    type Target = Records;

    fn deref(&self) -> &Records {
        &self.records
    }
}

impl fmt::Debug for NodeSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Source;
    use crate::source::{Row, Table as _};

    const MAPPING: &str =
        "rows = \"note != 'deleted'\"\n[key]\ncolumn = 'id'\nrepeats = 'versions'\norder = 'at'\n";

    fn notes(
        table: &str,
        select: impl Fn(&Records) -> Result<SelectedRecords, DataError>,
    ) -> Result<String, DataError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.csv");
        std::fs::write(&path, table).unwrap();
        let selected = select(&Records::new(path, Source::File, Some(MAPPING)).unwrap())?;
        let (mut table, mut row, mut notes) = (selected.open_mapped()?, Row::default(), Vec::new());
        table.select(&["note".to_owned()])?;
        while table.next(&mut row)? {
            notes.push(String::from_utf8_lossy(row.untrimmed_text(0)).into_owned());
        }
        Ok(notes.join(" "))
    }

    #[test]
    fn only_predict_reads_earlier_versions_and_deleted_records() {
        let table = "id,at,note\na,2,new\na,1,old\nb,1,gone\nb,2,deleted\n";
        assert_eq!(notes(table, Records::last_versions).unwrap(), "new");
        assert_eq!(notes(table, |records| records.for_job(None, &[])).unwrap(), "new");
        assert_eq!(
            notes(table, |records| records.last_versions()?.last_versions()).unwrap(),
            "new"
        );
        let all = notes(table, |records| Ok(records.all_rows_for_predict()));
        assert_eq!(all.unwrap(), "new old gone");
    }

    #[test]
    fn an_extract_loses_the_records_that_its_dataset_has_deleted_or_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("dataset.csv");
        let rows = "id,at,note\na,1,old\na,2,new\nb,1,gone\nb,2,deleted\n7,1,same\n8,2,deleted\n";
        std::fs::write(&path, rows).unwrap();
        let dataset = Records::new(path, Source::File, Some(MAPPING)).unwrap();
        for (extract, expected, outdated) in [
            ("id,at,note\na,1,old\nB,1,gone\n7,1,same\nd,1,other\n", "same other", 2),
            ("id,at,note\na,3,newer\nb,3,restored\n8,2,deleted\n", "newer restored", 0),
            ("id,note\na,unordered\nb,gone\n008,gone\n", "unordered", 2),
            ("note\nunknown\n", "unknown", 0),
        ] {
            let found = notes(extract, |records| {
                let mut selected = records.last_versions()?;
                assert_eq!(selected.omit_outdated(&dataset)?, outdated, "{extract}");
                Ok(selected)
            });
            assert_eq!(found.unwrap(), expected);
        }
    }

    #[test]
    fn an_extract_needs_the_order_only_if_it_has_versions() {
        let read = |table| notes(table, Records::last_versions);
        assert_eq!(read("note\none\ntwo\n").unwrap(), "one two");
        assert_eq!(read("id,note\na,one\nb,two\n").unwrap(), "one two");
        let error = read("id,note\na,one\na,two\n").unwrap_err();
        assert!(error.to_string().contains("\"at\""), "{error}");
    }
}
